//! Links that the daemon needs beyond those of its state machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use bocage_protocol::{command::Command, id::NodeId};
use bocage_task::lock;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::Host;

/// A link is kept this long after it was last asked for.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// The wait for a link that the daemon has asked for.
const LINK_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Links {
    wanted: Mutex<BTreeMap<NodeId, Instant>>,
    asked: Notify,
}

impl Host {
    pub(crate) fn want_links(&self, peers: impl IntoIterator<Item = NodeId>) {
        lock(&self.links.wanted).extend(peers.into_iter().map(|peer| (peer, Instant::now())));
        self.links.asked.notify_one();
    }

    /// Returns when there is a link, or after a few seconds without one.
    pub(crate) async fn link_to(&self, peer: NodeId) {
        let began = Instant::now();
        self.want_links([peer]);
        while !self.mesh.is_up(peer) && began.elapsed() < LINK_MAX {
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// As last measured. `None` without a link.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        if node == self.apps.me { Some(Duration::ZERO) } else { self.mesh.round_trip(node) }
    }

    /// Never ends.
    pub(crate) async fn keep_links(&self) {
        let mut linked = BTreeSet::new();
        loop {
            let _ = timeout(KEPT_FOR, self.links.asked.notified()).await;
            lock(&self.links.wanted).retain(|_, asked| asked.elapsed() < KEPT_FOR);
            let peers: BTreeSet<_> = lock(&self.links.wanted).keys().copied().collect();
            if peers != linked && self.apps.ask(Command::Link(peers.clone())).await.is_ok() {
                linked = peers;
            }
        }
    }
}
