//! What a pod shares with the pods that update it: its holder, volumes and connections.
//!
//! A base has one member, or two during an update. The last to leave releases it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bocage_task::lock;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Sandbox, resources::Resources};
use crate::holder::Plan;
use crate::net::{buckets::Backlog, filter::Filter, meter::Meter, outbound::Gateway, private::Private, topology::Link};
use crate::{Result, api::Context};

#[derive(Default)]
pub(crate) struct Base {
    /// Starts the ids of its containers, and no others.
    pub(super) prefix: String,
    pub(crate) buckets: Backlog,
    pub(crate) hairpins: Backlog,
    pub(crate) private: Private,
    pub(crate) meter: Meter,
    /// Stops its members, and implies `disconnect`.
    pub(crate) kill: CancellationToken,
    /// Ends its traffic and background tasks.
    pub(crate) disconnect: CancellationToken,
    /// Locked while a pod joins or leaves.
    pub(super) resources: tokio::sync::Mutex<Resources>,
    /// Oldest first.
    members: Mutex<Vec<Arc<Gateway>>>,
    /// Each ends the listeners on a link.
    links: Mutex<BTreeMap<Link, DropGuard>>,
    /// What the holder has applied.
    pub(super) filter: tokio::sync::Mutex<Filter>,
    numbers: AtomicUsize,
}

impl Base {
    pub(crate) fn new(prefix: String) -> Self {
        let kill = CancellationToken::new();
        Self { prefix, disconnect: kill.child_token(), kill, ..Self::default() }
    }

    /// For a plan or a container.
    pub(super) fn next_number(&self) -> usize {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.disconnect.clone().run_until_cancelled_owned(task));
    }

    pub(crate) fn members(&self) -> Vec<Arc<Gateway>> {
        lock(&self.members).clone()
    }

    pub(super) fn add_member(&self, gateway: Arc<Gateway>) {
        lock(&self.members).push(gateway);
    }

    /// Returns the member that stays.
    pub(super) fn remove_member(&self, name: &str) -> Option<Arc<Sandbox>> {
        let mut members = lock(&self.members);
        members.retain(|member| member.sandbox.pod.name != name);
        let staying = members.last().map(|member| member.sandbox.clone());
        let used = staying.as_ref().map(|sandbox| sandbox.plan.links()).unwrap_or_default();
        lock(&self.links).retain(|link, _| used.contains(link));
        staying
    }

    /// The token is cancelled when no member uses the link any more.
    pub(crate) fn open_link(&self, link: Link) -> CancellationToken {
        let closed = self.disconnect.child_token();
        lock(&self.links).insert(link, closed.clone().drop_guard());
        closed
    }

    /// The newest member on a link, and its service there. That one knows the names of added services.
    pub(crate) fn user_of(&self, link: Link) -> Option<(Arc<Gateway>, usize)> {
        let service = |plan: &Plan| plan.link_owners().find(|owner| plan.link_of(*owner) == link);
        lock(&self.members).iter().rev().find_map(|member| Some((member.clone(), service(&member.sandbox.plan)?)))
    }

    /// Leads each service's address to its newest self that is open for connections.
    pub(super) async fn route(&self) -> Result<()> {
        let mut applied = self.filter.lock().await;
        let (members, mut wanted) = (self.members(), Filter::default());
        for Sandbox { pod, plan, .. } in members.iter().map(|member| &*member.sandbox) {
            wanted.add(plan, |service| pod.progress(service).is_open && !pod.stop.is_cancelled());
        }
        if let Some(member) = members.first().filter(|_| *applied != wanted) {
            // If this is cancelled, nobody knows which filter applies.
            *applied = Filter::default();
            member.sandbox.holder.filter(wanted.clone()).await?;
            *applied = wanted;
        }
        Ok(())
    }
}

/// Sets the memory and CPU shares of a plan's pool and of its containers that run already.
pub(super) fn apply_limits(plan: &Plan, pool_bytes: u64) -> Result<()> {
    plan.apply_limits(pool_bytes).or_cannot("set the services' limits")
}
