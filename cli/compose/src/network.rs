//! A service's networks, and the names that resolve to it.

use std::collections::BTreeSet;

use bocage_workload::Service;

use crate::{
    error::Result,
    keys,
    node::Node,
    translate::{Translator, valid_name},
};

impl Translator<'_> {
    pub(crate) fn names(&mut self, service: &mut Service, node: &Node) -> Result {
        let name = |node: &Node| valid_name(node.text()?, node);
        let given = |key| node.get(key).filter(|it| it.as_text() != Some(""));
        service.hostname = given("hostname").map(name).transpose()?;
        let aliases =
            node.optional("networks", Node::map)?.into_iter().flatten().flat_map(|(_, it)| it.list("aliases"));
        let mut aliases: BTreeSet<_> =
            aliases.chain(given("container_name")).chain(given("hostname")).map(name).collect::<Result<_>>()?;
        for link in self.active.values().flat_map(|other| other.list("links")) {
            if let Some((_, alias)) = link.text()?.split_once(':').filter(|(target, _)| *target == service.name) {
                aliases.insert(valid_name(alias, link)?);
            }
        }
        aliases.remove(&service.name);
        service.aliases = aliases.into_iter().collect();
        Ok(())
    }

    pub(crate) fn networks(&mut self, service: &mut Service, node: &Node) -> Result {
        if let Some(mode) = node.get("network_mode") {
            match mode.text()? {
                "" | "bridge" | "default" => {}
                "none" => {
                    service.networks = vec![format!("none.{}", self.project.app.services.len())];
                    service.internal = true;
                    return Ok(());
                }
                "host" => return Err(keys::host_access("`network_mode: host`", mode)),
                other => {
                    return Err(mode.error(
                        format!("`network_mode: {other}` is unsupported"),
                        "Remove it, and connect to other services by name.",
                    ));
                }
            }
        }
        service.internal = true;
        for (name, attachment) in node.optional("networks", Node::map)?.into_iter().flatten() {
            self.check_keys(attachment, &keys::ATTACHMENT)?;
            service.internal &= self.is_internal(name, attachment)?;
            service.networks.push(valid_name(name, attachment)?);
        }
        if service.networks.is_empty() {
            service.internal = self.is_internal("default", node)?;
        }
        Ok(())
    }

    fn is_internal(&mut self, name: &str, user: &Node) -> Result<bool> {
        let network = match self.declared("networks", name, user) {
            Err(_) if name == "default" => return Ok(false),
            result => result?,
        };
        self.check_keys(network, &keys::NETWORK)?;
        if let Some(driver) = network.get("driver").filter(|it| !matches!(it.as_text(), Some("bridge" | "overlay"))) {
            return Err(keys::host_access(&format!("network driver `{}`", driver.text()?), driver));
        }
        if is_external(network)? {
            self.warn(format!("Network {name} is external, but on Bocage it connects only this app's services."));
        }
        network.flag("internal")
    }
}

/// `external: true`, or the older `external: {name: ...}`.
pub(crate) fn is_external(resource: &Node) -> Result<bool> {
    Ok(resource.get("external").is_some_and(Node::is_map) || resource.flag("external")?)
}
