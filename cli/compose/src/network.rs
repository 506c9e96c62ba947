//! A service's networks, and the names that resolve to it.

use std::{collections::BTreeSet, net::IpAddr};

use bocage_workload::{Condition, Dependency, Service, Value, is_name};

use crate::{
    Project,
    error::Result,
    keys,
    node::{Map, Node},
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
                other if other.starts_with("service:") => {
                    let owner = self.enabled(other["service:".len()..].trim(), mode)?;
                    if node.get("networks").is_some()
                        || self.active[&owner[..]]
                            .get("network_mode")
                            .and_then(Node::as_text)
                            .is_some_and(|it| it.starts_with("service:"))
                    {
                        return Err(mode.error(
                            format!("this service cannot join the network of `{owner}`"),
                            "Remove its `networks`, and name a service that has its own network.",
                        ));
                    }
                    if service.depends_on.iter().all(|it| it.service != owner) {
                        service.depends_on.push(Dependency { service: owner.clone(), condition: Condition::Started });
                    }
                    self.project.options_of(&service.name).network_of = Some(owner);
                    return Ok(());
                }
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

    /// A service that joins another's network namespace has the same reach.
    pub(crate) fn share_networks(&mut self) {
        let Project { app, options, .. } = &mut self.project;
        for index in 0..app.services.len() {
            let owner =
                options.services.get(&app.services[index].name).and_then(|it| app.service(it.network_of.as_ref()?));
            if let Some(reach) = owner.map(|it| (it.networks.clone(), it.internal)) {
                (app.services[index].networks, app.services[index].internal) = reach;
            }
        }
    }

    /// The runner assigns addresses, which is harmless unless a service connects to a fixed one.
    pub(crate) fn check_addresses(&mut self) -> Result {
        let words = self.project.app.texts_mut().flat_map(|it| {
            it.split(|it: char| !it.is_ascii_digit() && it != '.').chain(it.split(['[', ']', ' ', ',', '=']))
        });
        let hosts = self.project.options.services.values().flat_map(|it| &it.extra_hosts).map(|it| it.1);
        let used: BTreeSet<IpAddr> = words.filter_map(|it| it.parse().ok()).chain(hosts).collect();
        for (name, service) in self.active.clone() {
            let attachments = service.optional("networks", Node::map)?.into_iter().flat_map(Map::values);
            for node in attachments.flat_map(|it| [it.get("ipv4_address"), it.get("ipv6_address")]).flatten() {
                if node.text()?.parse().is_ok_and(|it| used.contains(&it)) {
                    let message =
                        format!("a service uses the fixed address {}, but `ipv4_address` has no effect", node.text()?);
                    return Err(node.error(message, format!("Connect to the name {name} instead.")));
                }
                self.warn(format!(
                    "Service {name} gets an address in 10.89.0.0/16, not its fixed one. \
                     Correct any setting or file that names the address or its subnet."
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn extra_hosts(&mut self, service: &mut Service, node: &Node) -> Result {
        for item in node.list("extra_hosts") {
            let (text, invalid) =
                (item.text()?, || item.expected("a host and its address", "\"db.example.org:192.0.2.1\""));
            let (name, address) = text.split_once('=').or_else(|| text.split_once(':')).ok_or_else(invalid)?;
            let (name, address) = (name.trim(), address.trim().trim_matches(['[', ']']));
            if address == "host-gateway" || name.contains(Value::PREFIX) {
                self.warn(format!("The extra host {name} is ignored: an app can reach its own URL, but not its host."));
                continue;
            }
            let is_host = name.len() <= 253 && name.split('.').all(is_name);
            let address: IpAddr = address.parse().ok().filter(|_| is_host).ok_or_else(invalid)?;
            if matches!(address, IpAddr::V4(it) if it.is_private()) {
                self.warn(format!("The extra host {name} has a private address, which an app cannot reach."));
            }
            self.project.options_of(&service.name).extra_hosts.push((name.into(), address));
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

pub(crate) fn given_name(resource: &Node) -> Option<&Node> {
    resource.get("name").or_else(|| resource.get("external")?.get("name"))
}
