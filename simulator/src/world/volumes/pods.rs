//! An instance starts once it can write to its volume, and serves only while it can.

use bocage_protocol::io::{Input, InstanceChange};

use crate::{
    volume::TICK,
    world::{Event, InstanceTurn, SECOND, World},
};

/// A start fails if the volume is not usable after this long.
const CATCH_UP_MAX: u64 = 120 * SECOND;

pub(super) struct Pod {
    turn: InstanceTurn,
    /// `None` once it has started.
    waits_since: Option<u64>,
}

impl World {
    /// Returns whether the start has to wait for a volume.
    pub(in crate::world) fn awaits_volume(&mut self, node: u32, turn: &InstanceTurn) -> bool {
        if turn.release.is_none() || self.volumes.apps.is_empty() {
            return false;
        }
        // The start can overtake the reply that tells the world whose cell this is.
        if self.stood.is_none() && !self.by_cell.contains_key(&turn.id.cell) {
            self.queue.push(self.at + TICK, node, Event::Instance(Box::new(*turn)));
            return true;
        }
        let Some(app) = self.volume_app(turn.id.cell) else { return false };
        if self.is_ordered(node, turn) {
            let pod = Pod { turn: *turn, waits_since: Some(self.at) };
            self.volume_mut(app).pods.insert(node, pod);
        }
        true
    }

    fn is_ordered(&self, node: u32, turn: &InstanceTurn) -> bool {
        let host = &self.hosts[node as usize];
        host.life == turn.life && host.instances.get(&turn.id).is_some_and(|it| it.generation == turn.generation)
    }

    pub(super) fn claim_volume(&mut self, app: u32) {
        let mut pods = std::mem::take(&mut self.volume_mut(app).pods);
        pods.retain(|node, pod| self.is_ordered(*node, &pod.turn));
        let volume = self.volume_mut(app);
        for (node, replica) in &mut volume.group.replicas {
            replica.claim = pods.get(node).map(|pod| pod.turn.id.number);
        }
        volume.pods = pods;
    }

    pub(super) fn tend_pods(&mut self, app: u32, wrote: &[u32]) {
        for (node, mut pod) in std::mem::take(&mut self.volume_mut(app).pods) {
            let InstanceTurn { id, generation, .. } = pod.turn;
            if let Some(running) = self.host(node).instances.get_mut(&id) {
                running.serves = wrote.contains(&node);
            }
            if wrote.contains(&node) && pod.waits_since.take().is_some() {
                self.instance(node, &pod.turn);
            }
            if self.is_responsive(node) && pod.waits_since.is_some_and(|since| self.at > since + CATCH_UP_MAX) {
                let change = InstanceChange::Lost("its volumes have no quorum".into());
                self.give(node, Input::Instance { id, generation, change });
            } else {
                self.volume_mut(app).pods.insert(node, pod);
            }
        }
    }
}
