//! What wears the world down: machines that are slow, clocks that are set, and crowds of clients.
use bocage_protocol::random::Seed;

use super::{Event, MILLI, SECOND, World};
use crate::scenario::What;

impl Event {
    /// Whether a node has work with it.
    pub(super) const fn is_work(&self) -> bool {
        matches!(self, Self::Frame { .. } | Self::Wake { .. } | Self::Later { .. })
    }
}

impl World {
    /// What a node does takes so long from now on.
    pub(super) fn slow_down(&mut self, node: u32, takes: u64) {
        let at = self.at;
        let host = self.host(node);
        let (before, now) = (host.slow > 0, takes > 0);
        host.slow = takes;
        host.disturbed_at = host.disturbed_at.max(at);
        self.slow_nodes = self.slow_nodes + u32::from(now) - u32::from(before);
    }

    /// A slow node is busy with what it just did.
    pub(super) fn be_busy(&mut self, node: u32) {
        let at = self.at;
        if let Some(host) = self.hosts.get_mut(node as usize).filter(|host| host.slow > 0 && host.runs()) {
            host.stalled_until = host.stalled_until.max(at + host.slow);
            self.touch(What::Slow, node);
        }
    }

    /// A node's wall clock is set ahead by so much, or back.
    pub(super) fn set_clock(&mut self, node: u32, by_ms: i64) {
        let host = &mut self.hosts[node as usize];
        host.clock.jump(by_ms);
        // Others hear nothing that is dated more than a minute ahead, and versions go back only with a clock that was two ahead.
        let unheard_ms = if (-120_000..-60_000).contains(&by_ms) { by_ms.unsigned_abs() - 60_000 } else { 0 };
        host.disturbed_at = host.disturbed_at.max(self.at + unheard_ms * MILLI);
    }

    /// A jump of these clocks is undone. With the last, whoever was outvoted may speak again.
    pub(super) fn set_clocks_back(&mut self, nodes: &[u32], by_ms: i64) {
        for node in nodes {
            self.set_clock(*node, -by_ms);
        }
        if self.lasting(What::ClockJump).next().is_none() {
            for host in self.hosts.iter_mut().filter(|host| host.is_outvoted) {
                (host.is_outvoted, host.disturbed_at) = (false, host.disturbed_at.max(self.at));
            }
        }
    }

    /// Clients come back sooner; those that are away do now.
    pub(super) fn crowd(&mut self, stream: Seed) -> u64 {
        self.crowd_changes();
        self.call_back(self.scenario.workload.think_ms * MILLI / self.crowd, stream);
        self.clients.len() as u64
    }

    /// Once all has healed clients come within this, or the time to converge would be their pause. Many sleeping apps are not woken all at once.
    pub(super) fn soon(&self) -> u64 {
        (100 * MILLI + self.apps.len() as u64 * 3 * MILLI).min(self.scenario.settle_s * SECOND / 3)
    }

    /// Clients that do nothing come back within so long.
    pub(super) fn call_back(&mut self, within: u64, stream: Seed) {
        let mut rng = stream.split("clients").rng();
        let idle: Vec<u32> =
            (0u32..).zip(&self.clients).filter(|(_, client)| client.is_idle()).map(|(number, _)| number).collect();
        for client in idle {
            let after = rng.below(within + 1);
            self.client_later(client, after);
        }
    }

    /// The greatest counts, of those that last.
    pub(super) fn crowd_changes(&mut self) {
        self.crowd = self.lasting(What::Crowd).map(|fault| fault.due.spec.times).max().unwrap_or(1);
    }
}
