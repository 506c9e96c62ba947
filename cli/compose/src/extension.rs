//! The top-level `x-bocage`. Keys that are not about containers pass through to the manifest parser.

use bocage_workload::{ReleaseCommand, app_name};

use crate::{
    command,
    document::PROJECT_NAME,
    error::Result,
    ingress::Public,
    keys,
    node::{Node, Value},
    translate::Translator,
};

/// Manifest keys for which a single value stands for a list of one.
const LISTS: [&str; 9] = [
    "place.home",
    "place.away",
    "domains.names",
    "recovery.operators",
    "tcp.allow",
    "cache.at",
    "cache.exclude",
    "cache.ignore_cookies",
    "cache.ignore_parameters",
];

impl Translator<'_> {
    pub(crate) fn extension(&mut self) {
        self.project.name = app_name(&self.variables.values[PROJECT_NAME]);
        self.project.options.follows_docker = !self.project.previous.is_legacy;
        self.project.options.omit_port = !self.project.previous.is_legacy;
        self.attempt(|this| {
            for (key, node) in this.root.optional("x-bocage", Node::map)?.into_iter().flatten() {
                this.project.setting_locations.insert(key.clone(), node.at.clone());
                this.attempt(|it| it.option(key, node));
            }
            if this.project.name.is_empty() {
                return Err(this.root.error(
                    "the project's name has no ASCII letter or digit",
                    "Set a top-level `name`, such as `name: shop`.",
                ));
            }
            Ok(())
        });
    }

    fn option(&mut self, key: &str, node: &Node) -> Result {
        match key {
            "app" if app_name(node.text()?) == node.text()? => self.project.name = node.string()?,
            "app" => return Err(node.expected("an app name", "up to 63 of a-z, 0-9 and interior -")),
            "public" => self.project.pending.public = self.public(node)?,
            "port_variable" => self.project.options.omit_port = !node.boolean()?,
            // These have their own steps.
            "keep" | "ship" | "memory" | "secrets" => {}
            "split" => self.project.pending.splits = Some(node.boolean()?),
            "http2" => self.project.pending.http2 = node.boolean()?,
            "release_command" => self.release_command(node)?,
            "allowed_outbound_hosts" => {
                self.project.app.outbound = Some(node.items().iter().map(outbound_host).collect::<Result<_>>()?);
            }
            "scratch" if node.bytes()? < 1 << 20 => {
                return Err(node.expected("at least 1 MiB", "a size with a unit, such as 2g"));
            }
            "scratch" => self.project.app.scratch_bytes = node.bytes()?,
            "start_timeout" => self.project.app.start_timeout_ms = node.millis()?,
            "home" | "away" | "voters" | "max_price" | "allow_degraded" => self.set("place", key, node)?,
            "domains" if !node.is_map() => self.set(key, "names", node)?,
            "cache" if !node.is_map() => {
                let is_on = node.boolean().map_err(|_| node.expected("settings", "`paths: { /: 30s }`, or true"))?;
                self.project.settings.extend(is_on.then(|| (key.into(), toml::Table::new().into())));
            }
            "routes" | "tcp" | "allow_from" => {
                let entries = node.items().iter().map(|it| self.toml(key, it)).collect::<Result<_>>()?;
                self.project.settings.insert(key.into(), toml::Value::Array(entries));
            }
            "place" => node.map()?.iter().try_for_each(|(key, node)| self.set("place", key, node))?,
            _ => {
                let value = self.toml(key, node)?;
                self.project.settings.insert(key.into(), value);
            }
        }
        Ok(())
    }

    fn public(&self, node: &Node) -> Result<Public> {
        if let Ok(public) = node.boolean() {
            return Ok(if public { Public::Automatic } else { Public::Nothing });
        }
        let invalid = || node.expected("a service and port", "\"web:8080\", or false");
        let text = node.as_text().filter(|it| it.parse::<u32>().is_err()).ok_or_else(invalid)?;
        let (name, port) = match text.split_once(':') {
            Some((name, port)) => (name, Some(port.trim().parse().ok().filter(|it| *it != 0).ok_or_else(invalid)?)),
            None => (text, None),
        };
        Ok(Public::Service { name: self.enabled(name, node)?, port, at: node.at.clone() })
    }

    fn release_command(&mut self, node: &Node) -> Result {
        self.check_long(node, &keys::RELEASE)?;
        let written = node.short_or("command")?;
        // Unlike `command`, this key is ours, so `migrate && seed` can do what it appears to.
        let command = match written.as_text().map(str::trim) {
            Some(script) if script.contains(command::OPERATORS) || script.contains(['$', '\n']) => {
                command::shell(script)
            }
            _ => self.words(written)?,
        };
        if command.is_empty() {
            return Err(written.error("the release command is empty", "Give a command, or remove the key."));
        }
        match node.optional("service", |it| self.enabled(it.text()?, it))? {
            Some(service) => self.project.app.release_command = Some(ReleaseCommand { service, command }),
            None => self.project.pending.release_command = Some((command, node.at.clone())),
        }
        Ok(())
    }

    fn set(&mut self, section: &str, key: &str, node: &Node) -> Result {
        let value = self.toml(&format!("{section}.{key}"), node)?;
        self.project.setting_locations.entry(section.into()).or_insert_with(|| node.at.clone());
        let table = self.project.settings.entry(section).or_insert_with(|| toml::Table::new().into());
        if table.as_table_mut().expect("only this function writes the section").insert(key.into(), value).is_some() {
            return Err(node.error(format!("`{key}` is set both in x-bocage and in x-bocage.{section}"), "Remove one."));
        }
        Ok(())
    }

    fn toml(&mut self, path: &str, node: &Node) -> Result<toml::Value> {
        self.variables.budget.spend(path.len(), &node.at)?;
        self.project.setting_locations.entry(path.into()).or_insert_with(|| node.at.clone());
        let is_list = LISTS.contains(&path) || path.starts_with("require.");
        Ok(match &node.value {
            Value::Null => return Err(node.error(format!("`{path}` has no value"), "Give it one, or remove it.")),
            Value::Text(text) if is_list => text.split(',').map(str::trim).collect::<Vec<_>>().into(),
            Value::List(_) if is_list => node.strings()?.into(),
            Value::Text(text) if path.starts_with("env.") || path.starts_with("cron.") => text.as_str().into(),
            Value::Text(_)
                if matches!(
                    path,
                    "place.allow_degraded"
                        | "http.retry_keyed"
                        | "routes.strip_prefix"
                        | "routes.http2"
                        | "routes.sticky"
                ) =>
            {
                node.boolean()?.into()
            }
            Value::Text(text) => match (text.to_lowercase().parse::<bool>(), text.parse::<i64>()) {
                (Ok(boolean), _) => boolean.into(),
                (_, Ok(number)) if number.to_string() == *text => number.into(),
                _ => text.as_str().into(),
            },
            Value::List(items) => {
                toml::Value::Array(items.iter().map(|it| self.toml(path, it)).collect::<Result<_>>()?)
            }
            Value::Map(map) => {
                let entries = map.iter().map(|(key, it)| Ok((key.clone(), self.toml(&format!("{path}.{key}"), it)?)));
                toml::Value::Table(entries.collect::<Result<_>>()?)
            }
        })
    }
}

fn outbound_host(node: &Node) -> Result<String> {
    bocage_workload::outbound_host(node.text()?)
        .ok_or_else(|| node.expected("a host", "HOST or HOST:PORT, such as \"*.example.com:443\""))
}
