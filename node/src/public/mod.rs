//! The node's face to the internet: certificates, DNS and invited tenants. See `docs/design/hostnames.md`.
//!
//! An app's certificates are one record in its cell. `certificates` seals their keys, `custody` shares them, and
//! `issuer` orders them. `survey` asks an app's nodes what they serve, for redirects, challenges and the DNS
//! `directory`. `ownership` checks domains for the router, and [`invites`] admits tenants. `tcp` serves public
//! TCP ports, and `addresses` lists them with the routes. `nearby` connects remote caches to TLS and DNS.

mod accounts;
mod setup;
pub(crate) mod certificates;
mod custody;
mod budgets;
mod issuer;
mod rotation;
pub(crate) mod own_certificate;
pub(crate) mod s3;
mod survey;
mod directory;
pub(crate) mod nearby;
mod tcp;
mod addresses;
mod ownership;
pub mod invites;
mod invite_uses;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use bocage_edge::PeerClient;
use bocage_protocol::{
    app::certificates::Issuer,
    capacity::Capabilities,
    id::{CellId, MeshId},
};
use bocage_task::{internal::Interval, lock};
use futures::future::OptionFuture;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use tokio::sync::{Notify, Semaphore};

use crate::{apps::Host, leaving::Leaving};

pub(crate) use accounts::AcmeCa;
pub use addresses::Address;
pub use certificates::Sealed;
pub use ownership::proof_token;
pub use s3::S3Endpoint;
pub(crate) use setup::{Ca, Setup};

/// Names in `public.addresses` are resolved again after this, for dynamic DNS.
const RESOLVE_AGAIN: Duration = Duration::from_secs(30);
/// ACME orders that one node runs at once.
const ORDERS_MAX: usize = 4;

pub(crate) struct Public {
    pub(crate) host: Arc<Host>,
    pub(crate) setup: Setup,
    mesh_id: MeshId,
    leaving: Leaving,
    peers: PeerClient,
    addresses: Mutex<BTreeMap<String, Vec<IpAddr>>>,
    held: Mutex<BTreeMap<CellId, Arc<custody::Held>>>,
    surveys: survey::Surveys,
    nearby: nearby::Nearby,
    tcp: tcp::State,
    s3: OnceLock<Weak<s3::Endpoint>>,
    /// Held while a DNS query has this node dial another.
    dialling: tokio::sync::Mutex<()>,
    /// Wakes `ownership`.
    claims_changed: Notify,
    orders: Semaphore,
    /// Requests for renewal advice, which all apps make at a start and which must not delay orders.
    enquiries: Semaphore,
    /// Held while a budget's file changes.
    budgets: tokio::sync::Mutex<()>,
    expiry: Family<[(&'static str, String); 2], Gauge>,
    failures: Counter,
}

impl Public {
    pub(crate) fn new(
        host: Arc<Host>,
        setup: Setup,
        mesh_id: MeshId,
        leaving: Leaving,
        registry: &mut Registry,
    ) -> Self {
        host.provide(Capabilities::PUBLIC_EDGE.when(!setup.public.addresses.is_empty()));
        host.provide(Capabilities::PUBLIC_TCP.when(setup.tcp.is_some()));
        let (expiry, failures) = (Family::default(), Counter::default());
        let help = "When the first of an app's certificates expires";
        registry.register("bocage_certificate_expiry_timestamp_seconds", help, expiry.clone());
        registry.register("bocage_certificate_failures", "Failed certificate orders", failures.clone());
        Self {
            peers: PeerClient::new(host.mesh.clone()),
            addresses: Mutex::default(),
            held: Mutex::default(),
            surveys: survey::Surveys::default(),
            nearby: nearby::Nearby::default(),
            tcp: tcp::State::default(),
            s3: OnceLock::new(),
            dialling: tokio::sync::Mutex::default(),
            claims_changed: Notify::new(),
            orders: Semaphore::new(ORDERS_MAX),
            enquiries: Semaphore::new(ORDERS_MAX),
            budgets: tokio::sync::Mutex::default(),
            host,
            setup,
            mesh_id,
            leaving,
            expiry,
            failures,
        }
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let apps = &self.host.apps;
        // Separate loops, so that a slow CA or a lost quorum never delays loading a key or a challenge.
        tokio::join!(
            apps.reconcile(|cell| self.load(cell)),
            apps.reconcile(|cell| self.share(cell)),
            OptionFuture::from(self.setup.ca.is_some().then(|| apps.control::<Issuer>(self.clone()))),
            OptionFuture::from(self.setup.new_names_per_week.map(|_| apps.reconcile(|cell| self.observe_budget(cell)))),
            self.check_ownership(),
            self.resolve_addresses(),
        );
    }

    /// The addresses that DNS gives for this node.
    pub(crate) fn published(&self) -> Vec<IpAddr> {
        lock(&self.addresses).values().flatten().copied().collect()
    }

    async fn resolve_addresses(&self) {
        if self.setup.public.addresses.is_empty() {
            return;
        }
        let round = || async {
            for name in &self.setup.public.addresses {
                match tokio::net::lookup_host((name.as_str(), 0)).await {
                    Ok(found) => drop(lock(&self.addresses).insert(name.clone(), found.map(|it| it.ip()).collect())),
                    Err(error) => tracing::warn!(%error, name, "cannot resolve a name in public.addresses"),
                }
            }
        };
        Interval::every(RESOLVE_AGAIN).run(round).await;
    }
}
