//! Compose's rules for combining a service with its base or override.

use crate::{
    error::Result,
    node::{Map, Node, Tag, Value},
};

pub(crate) fn services(root: &mut Node) -> impl Iterator<Item = &mut Node> {
    root.map_mut().and_then(|root| root.get_mut("services")?.map_mut()).into_iter().flat_map(Map::values_mut)
}

/// Rewrites short syntax as long, so that the two merge.
pub(crate) fn normalize(service: &mut Node) -> Result {
    for (key, node) in service.map_mut().into_iter().flatten() {
        match (key.as_str(), &node.value) {
            ("environment" | "args" | "depends_on" | "networks" | "sysctls", Value::List(items)) => {
                node.value = Value::Map(items.iter().map(pair).collect::<Result<_>>()?);
            }
            ("extra_hosts", Value::Map(hosts)) => {
                let all = hosts.iter().flat_map(|(name, it)| it.items().iter().map(move |it| (name, it)));
                node.value = Value::List(
                    all.map(|(name, it)| Ok(it.with(Value::Text(format!("{name}={}", it.text()?)))))
                        .collect::<Result<_>>()?,
                );
            }
            ("build", Value::Text(_)) => {
                node.value = Value::Map([("context".into(), node.with(node.value.clone()))].into());
            }
            ("build", Value::Map(_)) => normalize(node)?,
            ("env_file" | "tmpfs", Value::Text(_)) => node.value = Value::List(vec![node.with(node.value.clone())]),
            _ => {}
        }
    }
    Ok(())
}

fn pair(item: &Node) -> Result<(String, Node)> {
    let text =
        item.as_text().ok_or_else(|| item.expected("text", "`- \"NAME=value\"`, or `NAME: value` without the dash"))?;
    let (name, value) =
        text.split_once('=').map_or((text, Value::Null), |(name, value)| (name, Value::Text(value.into())));
    Ok((name.into(), item.with(value)))
}

/// Mappings merge by key and lists are appended, unless `replace_lists`. Mounts are deduplicated later.
pub(crate) fn merge(base: &mut Node, over: Node, replace_lists: bool) {
    if over.tag != Tag::None || base.tag == Tag::Reset {
        *base = over;
        return;
    }
    match (&mut base.value, over.value) {
        (Value::Map(map), Value::Map(entries)) => {
            for (key, value) in entries {
                let is_command = matches!(&*key, "command" | "entrypoint" | "test") && !value.is_map();
                match map.get_mut(&key) {
                    Some(old) => merge(old, value, replace_lists || is_command || key == "x-bocage"),
                    None => drop(map.insert(key, value)),
                }
            }
        }
        (Value::List(list), Value::List(items)) if !replace_lists => list.extend(items),
        (Value::Map(_) | Value::List(_), Value::Null) if !replace_lists => {}
        (_, value) => *base = Node { value, at: over.at, tag: over.tag },
    }
}

pub(crate) fn remove_resets(node: &mut Node) {
    let keep = |child: &mut Node| {
        remove_resets(child);
        child.tag != Tag::Reset
    };
    match &mut node.value {
        Value::Map(map) => map.retain(|_, child| keep(child)),
        Value::List(items) => items.retain_mut(keep),
        Value::Null | Value::Text(_) => {}
    }
}
