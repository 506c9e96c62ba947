//! Lets an app call its own URL. Its hostnames resolve to an address whose connections are handed over to the daemon,
//! which serves only that app on them.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;

use bocage_task::lock;

use crate::PodSpec;
use crate::holder::Plan;
use crate::pod::Sandbox;

/// Outside the pod's subnet, so that connections to it are redirected like outbound ones.
pub(super) const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 90, 0, 2);
/// A service may well listen on a lower port without declaring it.
const FIRST_LOOPBACK_PORT: u16 = 10_000;

pub(crate) struct Hairpin {
    hostnames: Mutex<Vec<String>>,
    /// curl and others take any name below `localhost` for 127.0.0.1, without a lookup.
    loopback_ports: BTreeSet<u16>,
}

impl Hairpin {
    pub(crate) fn new(spec: &PodSpec) -> Self {
        let is_local = spec.hostnames.iter().any(|name| name.ends_with(".localhost"));
        let ingress = spec.launch.app.ingress.as_ref().map(|it| it.port);
        let ports = spec.edge_ports.range(FIRST_LOOPBACK_PORT..).copied();
        let loopback_ports = ports.filter(|port| is_local && Some(*port) != ingress).collect();
        Self { hostnames: spec.hostnames.clone().into(), loopback_ports }
    }

    pub(crate) fn set_hostnames(&self, hostnames: Vec<String>) {
        *lock(&self.hostnames) = hostnames;
    }

    /// Where the runner listens on a service's loopback interface.
    pub(crate) fn ports(&self, plan: &Plan, service: usize) -> BTreeSet<u16> {
        &self.loopback_ports - &plan.declared_ports(service)
    }
}

impl Sandbox {
    /// The name's position among the app's hostnames, if the service may call them.
    pub(super) fn hairpin_rank(&self, service: usize, name: &str) -> Option<usize> {
        let position = lock(&self.pod.hairpin.hostnames).iter().position(|it| it == name);
        position.filter(|_| !self.plan.services()[service].internal)
    }

    pub(super) fn is_hairpin(&self, service: usize, target: SocketAddr) -> bool {
        (target.ip() == ADDRESS || target.ip().is_loopback())
            && !self.plan.services()[service].internal
            && !lock(&self.pod.hairpin.hostnames).is_empty()
    }
}
