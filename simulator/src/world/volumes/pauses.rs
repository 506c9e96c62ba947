//! Hosters that run `bocage node pause` and then reboot, with the real [`Pauser`] on their nodes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_protocol::{
    app::internal::{Hosted, Pauser, Progress},
    cell::{self, HostReport},
    command::Command,
    id::NodeId,
    internal::Successor,
};

use crate::{
    Property,
    check::pauses::Turns,
    scenario::{Fault, Select, What},
    world::{SECOND, Waiting, World, watch::ASK_MAX},
};

/// A hoster asks for this much longer than its machine is off.
const MARGIN_S: u64 = 60;

#[derive(Default)]
pub(super) struct Pauses {
    /// By node, once it has been asked to pause. `None` while its daemon is dead.
    pausers: BTreeMap<u32, Option<Pauser>>,
    /// By node: how long its machine will be off. `None`: permanently.
    orders: BTreeMap<u32, Option<u64>>,
    pub(super) turns: Turns,
}

impl World {
    pub(super) fn order_pause(&mut self, node: u32, for_s: Option<u64>) {
        self.volumes.pauses.pausers.entry(node).or_default();
        self.volumes.pauses.orders.insert(node, for_s);
    }

    pub(super) fn forget_pause(&mut self, node: u32) {
        self.volumes.pauses.pausers.entry(node).and_modify(|pauser| *pauser = None);
    }

    pub(super) fn tend_pauses(&mut self) {
        if self.volumes.pauses.pausers.is_empty() {
            return;
        }
        // Like any fault, a reboot must be over when the faults end.
        let left = self.end_of_faults().saturating_sub(self.at);
        self.volumes.pauses.orders.retain(|_, for_s| for_s.unwrap_or(0) * SECOND < left);
        let nodes: Vec<_> = self.volumes.pauses.pausers.keys().copied().collect();
        for node in nodes {
            if self.is_responsive(node) {
                self.step_pauser(node);
            }
        }
        let is_owed = !self.volumes.pauses.orders.is_empty() && self.is_sound();
        let found = self.volumes.pauses.turns.advance(self.at, is_owed);
        self.note(Property::Availability, None, found);
    }

    fn step_pauser(&mut self, node: u32) {
        let host = &self.hosts[node as usize];
        let (me, now) = (host.id, host.clock.now(self.at));
        let slot = self.volumes.pauses.pausers.get_mut(&node).and_then(Option::take);
        let (mut pauser, order) =
            (slot.unwrap_or_else(|| Pauser::new(me)), self.volumes.pauses.orders.get(&node).copied());
        match order {
            Some(for_s) => pauser.order(now.instant, Duration::from_secs(for_s.unwrap_or(0) + MARGIN_S)),
            None => pauser.resume(),
        }
        let view = |(app, volume): (&u32, &super::Volume)| Some((*app, Arc::clone(volume.views.get(&node)?)));
        let views: Vec<_> = self.volumes.apps.iter().filter_map(view).collect();
        let is_current = |app: u32| self.replica_report(app, node).is_in_service();
        let hosted: Vec<_> =
            views.iter().map(|(app, view)| Hosted { app: view, is_current: is_current(*app) }).collect();
        let (progress, requests) = pauser.step(now, &hosted, &|peer: NodeId| self.can_call(node, self.numbers[&peer]));
        self.volumes.pauses.pausers.insert(node, Some(pauser));
        for (cell, request) in requests {
            let Some((_, view)) = views.iter().find(|(_, view)| view.cell == cell) else { continue };
            let report = HostReport { cell, line: view.line, action: request.action() };
            let command = Box::new(cell::Command::Report(self.hosts[node as usize].identity.seal(&report)));
            self.ask(node, Waiting::Offered, None, Command::Submit { cell, command }, ASK_MAX);
        }
        if let (Progress::Paused(left), Some(for_s)) = (progress, order) {
            self.switch_off(node, left, for_s);
        }
    }

    fn switch_off(&mut self, node: u32, paused_for: Duration, for_s: Option<u64>) {
        self.tally.count("volume_reboots");
        self.volumes.pauses.orders.remove(&node);
        let paused_until = self.at + paused_for.as_secs() * SECOND;
        let off_until = for_s.map_or(u64::MAX, |for_s| self.at + for_s * SECOND);
        let cells: Vec<_> = self.volume_views().map(|(_, view)| self.numbered(view.voters())).collect();
        let found = self.volumes.pauses.turns.stops(self.at, node, (paused_until, off_until), cells.into_iter());
        self.note(Property::Always, Some(node), found);
        let at_s = (self.at - self.stood.unwrap_or(0)) / SECOND;
        let what = if for_s.is_some() { What::Power } else { What::Leave };
        let who = Select { node: Some(node), ..Select::default() };
        self.add_fault(Fault { for_s, who, ..Fault::new(at_s, what) });
    }

    /// Whether every app has all its copies and a successor, or is only waiting for an instance to move.
    fn is_sound(&self) -> bool {
        self.network.is_whole()
            && self.network.is_calm()
            && self.volume_views().all(|(app, view)| {
                self.serving_voters(app, view).count() == view.members.len() && Successor::recorded(view).is_some()
            })
    }
}
