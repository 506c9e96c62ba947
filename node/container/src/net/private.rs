//! Names of the tenant's other apps. Each gets an address whose connections are handed over to the daemon.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr},
    sync::Mutex,
};

use bocage_task::lock;
use bocage_workload::{app_name, is_name};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use super::buckets::Backlog;
use crate::pod::{Pod, Sandbox};

/// Outside the pod's subnet, so that connections are redirected like outbound ones.
const FIRST: Ipv4Addr = Ipv4Addr::new(10, 91, 0, 1);
/// Different `.internal` names that one pod may look up. Further ones do not resolve.
const NAMES_MAX: usize = 16_384;
/// Software takes the existence of these to mean that it runs on another platform.
const FOREIGN: [&str; 6] =
    ["metadata.google", "host.docker", "gateway.docker", "host.containers", "instance-data.ec2", "s3.bocage"];

/// `APP.internal` or `SERVICE.APP.internal`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PrivateName {
    pub app: String,
    pub service: Option<String>,
}

impl PrivateName {
    #[must_use]
    pub const fn new(app: String, service: Option<String>) -> Self {
        Self { app, service }
    }

    /// `host` is lowercase, without a final dot.
    #[must_use]
    pub fn parse(host: &str) -> Option<Self> {
        let rest = host.strip_suffix(".internal").filter(|it| !FOREIGN.contains(it))?;
        let (service, app) = rest.split_once('.').map_or((None, rest), |(service, app)| (Some(service), app));
        (!app.is_empty() && app_name(app) == app && service.is_none_or(is_name))
            .then(|| Self::new(app.into(), service.map(Into::into)))
    }
}

impl fmt::Display for PrivateName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.service.iter().try_for_each(|service| write!(f, "{service}."))?;
        write!(f, "{}.internal", self.app)
    }
}

#[derive(Default)]
pub(crate) struct Private {
    pub(crate) backlog: Backlog<(PrivateName, u16)>,
    /// By address. An address is never reused, because apps cache them.
    resolved: Mutex<Vec<PrivateName>>,
}

impl Pod {
    pub(super) fn link(&self, name: &str) -> Option<PrivateName> {
        self.links.get(&name.to_ascii_lowercase()).cloned()
    }
}

impl Sandbox {
    pub(super) fn resolve_private(&self, service: usize, host: &str) -> Option<Ipv4Addr> {
        let name = self.pod.link(host).or_else(|| PrivateName::parse(host)).filter(|it| self.may_call(service, it))?;
        let mut resolved = lock(&self.pod.base.private.resolved);
        let has_room = resolved.len() < NAMES_MAX || self.pod.link(host).is_some();
        let at = resolved.iter().position(|it| *it == name).or(has_room.then_some(resolved.len()))?;
        if at == resolved.len() {
            resolved.push(name);
        }
        Some((FIRST.to_bits() + u32::try_from(at).ok()?).into())
    }

    pub(super) fn private_name(&self, service: usize, address: IpAddr) -> Option<PrivateName> {
        let IpAddr::V4(address) = address else { return None };
        let at = address.to_bits().checked_sub(FIRST.to_bits())?;
        lock(&self.pod.base.private.resolved).get(at as usize).filter(|it| self.may_call(service, it)).cloned()
    }

    /// A service on internal networks reaches only the rest of its compose file.
    fn may_call(&self, service: usize, name: &PrivateName) -> bool {
        !self.plan.services()[service].internal || self.pod.links.values().any(|it| it == name)
    }

    /// Without volumes the bytes never pass through the runner.
    pub(super) async fn call(&self, inside: TcpStream, name: PrivateName, port: u16) {
        if self.lease.can_lapse() {
            self.lease.held().await;
            self.relay_to_daemon(&self.pod.base.private.backlog, inside, (name, port)).await;
        } else {
            self.pod.base.private.backlog.offer(inside, (name, port)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PrivateName;

    #[test]
    fn only_an_app_or_its_service_has_a_private_name() {
        for host in ["shop.internal", "my_db.shop-2.internal"] {
            assert_eq!(PrivateName::parse(host).unwrap().to_string(), host);
        }
        for host in ["shop", ".internal", "a.b.c.internal", "my_app.internal", "host.docker.internal"] {
            assert_eq!(PrivateName::parse(host), None, "{host}");
        }
    }
}
