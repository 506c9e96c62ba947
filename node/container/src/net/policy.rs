//! Where a pod may connect. The check is on the address that is dialled, so DNS rebinding gains nothing.

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    sync::Mutex,
};

use bocage_base::outbound::forbidden;
use bocage_task::lock;
use bocage_workload::Service;

use super::routes::{covers, is_local};
use crate::{Error, Outbound, Result};

/// Addresses that listed names have resolved to. The least recently resolved is forgotten first.
const RESOLVED_MAX: usize = 4_096;
const UNLISTED: &str = "it is not in the app's `outbound` list";

pub(super) struct Policy {
    operator: Outbound,
    /// `None` allows any public address.
    rules: Option<Vec<Rule>>,
    /// With the port of the rule that listed the name. They outlast the TTL, because apps cache longer.
    resolved: Mutex<VecDeque<(IpAddr, Option<u16>)>>,
}

struct Rule {
    host: String,
    port: Option<u16>,
}

impl Rule {
    fn new(text: &str) -> Result<Self> {
        if let Ok(address) = text.trim().parse::<SocketAddr>() {
            return Ok(Self { host: address.ip().to_string(), port: Some(address.port()) });
        }
        if let Ok(ip) = text.trim().parse::<IpAddr>() {
            return Ok(Self { host: ip.to_string(), port: None });
        }
        let invalid = |_| Error::app(format!("invalid outbound host {text:?}\nUse a name or an address, and :PORT."));
        let (host, port) = text.trim().split_once(':').map_or((text.trim(), None), |it| (it.0, Some(it.1)));
        let port = port.map(str::parse).transpose().map_err(invalid)?;
        Ok(Self { host: host.trim_end_matches('.').to_ascii_lowercase(), port })
    }

    fn covers(&self, name: &str) -> bool {
        self.host == name || (self.host.starts_with("*.") && name.ends_with(&self.host[1..]))
    }
}

impl Policy {
    pub(super) fn new(operator: &Outbound, hosts: Option<&[String]>) -> Result<Self> {
        let rules = hosts.map(|hosts| hosts.iter().map(|host| Rule::new(host)).collect()).transpose()?;
        Ok(Self { operator: operator.clone(), rules, resolved: Mutex::default() })
    }

    fn check_service(&self, service: &Service) -> Result<(), &'static str> {
        deny_if(!self.operator.enabled, "this node's operator allows no outbound traffic")?;
        deny_if(service.internal, "the service is on internal networks only")
    }

    /// Queries carry data too, so unlisted names are not looked up. `name` is lowercase, without a final dot.
    pub(super) fn check_name(&self, service: &Service, name: &str) -> Result<(), &'static str> {
        self.check_service(service)?;
        deny_if(self.rules.as_ref().is_some_and(|rules| !rules.iter().any(|rule| rule.covers(name))), UNLISTED)
    }

    pub(super) fn learn(&self, name: &str, address: IpAddr) {
        let mut resolved = lock(&self.resolved);
        for rule in self.rules.iter().flatten().filter(|rule| rule.covers(name)) {
            resolved.retain(|known| *known != (address, rule.port));
            resolved.push_front((address, rule.port));
        }
        resolved.truncate(RESOLVED_MAX);
    }

    pub(super) fn check(&self, service: &Service, target: SocketAddr) -> Result<(), String> {
        let ip = target.ip().to_canonical();
        self.check_service(service)?;
        if let Some(kind) = forbidden(ip) {
            return Err(format!("it is {kind}"));
        }
        deny_if(self.operator.denied_ports.contains(&target.port()), "this node's operator blocks that port")?;
        let denied = self.operator.denied_networks.iter().any(|network| covers(*network, ip));
        deny_if(denied, "this node's operator blocks that network")?;
        deny_if(!self.lists(target), UNLISTED)?;
        let local = is_local(ip).map_err(|error| format!("the node cannot route to it: {error}"))?;
        Ok(deny_if(local, "it is the node itself or on the node's own network")?)
    }

    fn lists(&self, target: SocketAddr) -> bool {
        let Some(rules) = &self.rules else { return true };
        let fits = |(ip, port): (IpAddr, Option<u16>)| ip == target.ip() && port.is_none_or(|it| it == target.port());
        rules.iter().filter_map(|rule| Some((rule.host.parse().ok()?, rule.port))).any(fits)
            || lock(&self.resolved).iter().copied().any(fits)
    }
}

fn deny_if(denied: bool, reason: &'static str) -> Result<(), &'static str> {
    if denied { Err(reason) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_cover_subdomains_only() {
        let policy = Policy::new(&Outbound::default(), Some(&["*.Shop.test:443".into(), "api.test.".into()])).unwrap();
        let allowed = |name: &&str| policy.check_name(&Service::default(), name).is_ok();
        assert!(["a.shop.test", "a.b.shop.test", "api.test"].iter().all(allowed));
        assert!(!["shop.test", "myshop.test", "a.api.test"].iter().any(allowed));
        assert!(Rule::new("api.test:https").is_err());
    }
}
