//! Gives the edge its caches, and counts their use. See `docs/design/cache.md`.
//!
//! A member caches its own apps, from their descriptions. `voter` also keeps those apps' remote caches informed.
//! `remote` is the other end of that, on a node that only caches, and `disk` stores its pages.

mod accounts;
pub(crate) mod voter;
pub(crate) mod remote;
mod disk;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::body::{Body, to_bytes};
use bocage_edge::internal::{CachePlan, Caches};
use bocage_protocol::{
    app::internal::cache::Warden,
    cell::Description,
    codec,
    id::{CellId, NodeId},
    internal::cache::{Cache, Settings},
};
use bocage_task::{internal::Interval, lock};
use minicbor::{Decode, Encode};
use tokio::time::timeout;

use self::accounts::{Counted, Uses};
use crate::{apps::Host, instances::Instances, public::Public};

/// The time for a call between a voter and a remote cache, which may be a second's round trip apart.
const CALL_MAX: Duration = Duration::from_secs(5);
/// An answer to such a call. It has an app's certificates.
const ANSWER_BYTES_MAX: usize = 512 << 10;
/// Between two readings of the caches' counters.
const COUNT_EVERY: Duration = Duration::from_secs(5);

pub(crate) struct Caching {
    host: Arc<Host>,
    public: Arc<Public>,
    instances: Arc<Instances>,
    caches: Arc<Caches>,
    /// The apps that this node caches as a member.
    own: Mutex<BTreeSet<CellId>>,
    pub(crate) uses: Uses,
    visits: voter::Visits,
    holdings: Mutex<BTreeMap<CellId, Arc<remote::Holding>>>,
}

impl Caching {
    pub(crate) fn new(public: Arc<Public>, instances: Arc<Instances>, caches: Arc<Caches>) -> Self {
        let (own, uses, visits, holdings) = Default::default();
        Self { host: public.host.clone(), public, instances, caches, own, uses, visits, holdings }
    }

    /// The background work, which never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let apps = &self.host.apps;
        // Separate loops, so that a remote cache that does not answer never delays a purge here.
        tokio::join!(
            apps.reconcile(|cell| self.follow(cell)),
            apps.reconcile(|cell| self.notify_remotes(cell)),
            apps.control::<Warden>(self.clone()),
            Interval::every(COUNT_EVERY).run(|| async { self.count() }),
            self.hold_remotes(),
        );
    }

    async fn follow(&self, cell: CellId) -> Option<Duration> {
        let app = self.host.apps.get(cell).await;
        let mut own = lock(&self.own);
        match app.as_deref().and_then(|app| self.plan_of(app)) {
            Some(plan) => {
                // A remote cache here would not log.
                if own.insert(cell) {
                    self.caches.remove(cell);
                }
                self.caches.put(cell, plan, || Box::new(Counted::new(&self.host, cell, Some(self.instances.clone()))));
            }
            None if own.remove(&cell) => drop(self.caches.remove(cell)),
            None => {}
        }
        if app.is_none_or(|app| app.removed.is_some()) {
            self.uses.forget(cell);
        }
        None
    }

    fn plan_of(&self, app: &Description) -> Option<CachePlan> {
        let cache = Cache::of(app).filter(|_| app.members.iter().any(|member| member.node == self.host.apps.me))?;
        let mut settings = Settings::of(&app.env)?;
        // A release may come from a program that did not reserve it.
        settings.size_bytes = settings.size_bytes.min(app.policy.replica.memory_bytes);
        let is_changing = cache.showing.is_changing;
        Some(CachePlan { settings, generation: cache.generation(app)?, is_changing, remote: None })
    }

    /// Moves the counts of this node's own apps into their history.
    pub(crate) fn count(&self) {
        for cell in lock(&self.own).iter() {
            if let Some(cache) = self.caches.get(*cell) {
                self.uses.add(*cell, accounts::taken_from(&cache));
            }
        }
    }

    /// `None` unless the peer answers in time.
    async fn call<T: for<'b> Decode<'b, ()>>(&self, peer: NodeId, path: &str, message: &impl Encode<()>) -> Option<T> {
        let request = http::Request::post(path).body(Body::from(codec::encode(message).0)).ok()?;
        // The probe finds out within seconds if the link has died.
        let _probing = self.host.mesh.is_up(peer).then(|| self.host.mesh.watch(peer))?;
        let exchange = async {
            let response = self.host.mesh.request(peer, request).await.ok().filter(|it| it.status().is_success())?;
            to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.ok()
        };
        codec::decode("a peer's answer", &timeout(CALL_MAX, exchange).await.ok()??).ok()
    }
}
