//! How many instances a service asks for: `deploy.replicas`, `scale`, or a range in its own `x-bocage.scale`.

use crate::{Location, error::Result, keys, node::Node, translate::Translator};

/// The replicas of one service. More are lowered to this.
const REPLICAS_MAX: u32 = 1_000;

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Replicas {
    /// A manifest's `[scale]`, unchecked.
    pub scale: toml::Table,
    /// It comes from `x-bocage`. Compose's own keys are only a wish, because such files ran as one app in 0.2.0.
    pub is_required: bool,
    pub at: Location,
}

impl Translator<'_> {
    pub(crate) fn replicas(&mut self, name: &str, service: &Node) -> Result {
        let count = i64::from(count(service)?.min(REPLICAS_MAX));
        let mut scale = toml::Table::from_iter([("min".into(), count.into())]);
        let range = service.optional("x-bocage", |it| self.range(it))?.flatten();
        for (key, node) in range.map(Node::map).transpose()?.into_iter().flatten() {
            let value = if key == "cooldown" { node.text()?.into() } else { node.number::<u32>()?.into() };
            scale.insert(key.clone(), value);
        }
        if let Some(node) = range.or(written(service).filter(|_| count > 1)) {
            let replicas = Replicas { scale, is_required: range.is_some(), at: node.at.clone() };
            self.project.pending.replicas.insert(name.into(), replicas);
        }
        Ok(())
    }

    fn range<'n>(&mut self, extension: &'n Node) -> Result<Option<&'n Node>> {
        if let Some((key, node)) = extension.map()?.iter().find(|(key, _)| *key != "scale") {
            let help = keys::suggest(key, ["scale"].into_iter());
            let help = help.unwrap_or_else(|| "Move it to the top level of the file.".into());
            return Err(node.error(format!("a service's `x-bocage` takes only `scale`, not `{key}`"), help));
        }
        match extension.entry("scale") {
            Some(range) if !range.is_map() => Err(range.expected("a range", "`scale: {min: 1, max: 5}`")),
            Some(range) => self.check_keys(range, &keys::SCALE).map(|()| Some(range)),
            None => Ok(None),
        }
    }
}

pub(crate) fn count(service: &Node) -> Result<u32> {
    written(service).map_or(Ok(1), Node::number)
}

fn written(service: &Node) -> Option<&Node> {
    service.get("scale").or_else(|| service.get("deploy")?.get("replicas"))
}
