//! Shows the [checker](crate::check::volumes) what is true of each volume, and measures it.

use std::{collections::BTreeSet, sync::Arc};

use bocage_protocol::{cell::Description, id::CellId};

use super::recover::Attempt;
use crate::{
    Property,
    check::{reserves::Failover, volumes::Promises},
    measure::{Measures, ms, ratio},
    scenario::VolumeFaultKind,
    volume::TICK,
    world::{Beat, Event, SECOND, WORLD, World},
};

/// The tenant runs `recover` this long after the faults, once, unless the app is fully replicated.
const RECOVER_AFTER: u64 = 90 * SECOND;
/// Silence of up to this length must not move the writer.
const PAUSE_S_MAX: u64 = 12;
/// Long enough for any consequence of a fault to show.
const CALM: u64 = 30 * SECOND;
/// What is left of a move once the cell has acted on its objection.
const MOVE_MAX: u64 = 10 * SECOND;

#[derive(Default)]
pub(super) struct Watch {
    promises: Promises,
    pub(super) failover: Failover,
    /// Nodes that have asked to be replaced by one with room for a failover.
    pub(super) makes_room: BTreeSet<u32>,
    /// Whether the app has no reachable successor, and when that was last so.
    pub(super) is_vacant: bool,
    pub(super) was_vacant: u64,
    /// The time, node and lease number of the last write.
    wrote: Option<(u64, u32, Option<u64>)>,
    /// Until then, nothing has happened that justifies another writer.
    steady_until: u64,
    /// When it last was neither beyond help, nor serving with as many copies as there is room for.
    unsettled: u64,
    has_run_recover: bool,
    recoveries: u64,
    writer_moves: u64,
    outage_max: u64,
    degraded: u64,
    /// The time without writes, after the first.
    down: u64,
}

impl World {
    pub(super) fn watch_volume(&mut self, app: u32, wrote: &[u32]) {
        for node in wrote {
            self.watch_write(app, *node);
        }
        self.watch_failover(app, !wrote.is_empty());
        let (at, Some(view)) = (self.at, self.volume(app).newest.clone()) else { return };
        let wiped =
            self.numbered(view.members.iter().filter(|it| it.votes && !self.holds_vote(&view, it)).map(|it| it.node));
        for node in self.numbered(view.members.iter().map(|it| it.node)) {
            let is_current = self.is_current(app, node) && !wiped.contains(&node);
            self.watch(app).promises.observe(at, node, is_current);
        }
        let healthy = self.serving_voters(app, &view).count();
        let could_serve = self.network.is_whole()
            && self.network.is_calm()
            && healthy > view.voters().count() / 2
            && self.serving_voters(app, &view).any(|node| self.is_willing(app, node) && self.could_run_on(&view, node));
        let found = self.watch(app).promises.fails_over(at, could_serve);
        self.note_volume(app, Property::Availability, found);

        let (is_whole, is_settled) = (healthy >= view.policy.voters as usize, self.unfinished(app).is_none());
        let is_due = self.healed.is_some_and(|healed| at >= healed + RECOVER_AFTER);
        let watch = self.watch(app);
        if let Some((last, ..)) = watch.wrote {
            watch.outage_max = watch.outage_max.max(at - last);
            watch.down += if last == at { 0 } else { TICK };
            watch.degraded += if is_whole { 0 } else { TICK };
        }
        if !is_settled {
            watch.unsettled = at;
        }
        if is_due && !is_whole && !std::mem::replace(&mut watch.has_run_recover, true) {
            self.survey_volume(Attempt::first(app));
        }
    }

    fn watch_write(&mut self, app: u32, node: u32) {
        self.tally.count("volume_writes");
        let (at, version) = (self.at, self.version(app, node).expect("a writer has a copy"));
        let lease = self.volume(app).group.replicas[&node].claim;
        let watch = self.watch(app);
        let mut found = watch.promises.wrote(at, version);
        if watch.wrote.replace((at, node, lease)).is_some_and(|before| (before.1, before.2) != (node, lease)) {
            watch.writer_moves += 1;
            if at < watch.steady_until {
                found = found.and(Err("a short silence has moved the writer".into()));
            }
        }
        self.note_volume(app, Property::Always, found);
    }

    pub(super) fn watch_fault(&mut self, app: u32, what: VolumeFaultKind, for_s: Option<u64>) {
        let at = self.at;
        let is_alone = self.faults.iter().all(|it| it.due.line >= self.scenario.fault.len() && it.began.is_some())
            && self.volumes.faults.iter().all(|it| it.until.saturating_add(CALM) < at)
            && self.volume(app).watch.unsettled + CALM / 3 < at;
        self.volumes.apps.values_mut().for_each(|volume| volume.watch.steady_until = 0);
        if let (VolumeFaultKind::Silence | VolumeFaultKind::BrokenLink, Some(for_s @ ..=PAUSE_S_MAX), true) =
            (what, for_s, is_alone)
        {
            self.tally.count("volume_pauses_checked");
            self.watch(app).steady_until = at + for_s * SECOND + CALM;
        }
    }

    pub(super) fn watch_cell(&mut self, app: u32, view: &Arc<Description>) {
        self.watch_moves(app, view);
        let newest = &mut self.volume_mut(app).newest;
        if newest.as_ref().is_some_and(|it| it.position() > view.position()) {
            return;
        }
        let Some(before) = newest.replace(Arc::clone(view)) else {
            // A founder can be wiped before the first round of descriptions.
            let found = self.described_to_eviction(view);
            return self.note(Property::Eviction, None, found);
        };
        if before.volume_epoch() == view.volume_epoch() {
            let (before, after) = (self.numbered(before.voters()), self.numbered(view.voters()));
            let found = self.volume(app).watch.promises.swapped(self.at, &before, &after);
            let found = found.and(self.volumes.pauses.turns.swapped(self.at, &before, &after));
            self.note_volume(app, Property::Always, found);
        } else {
            self.tally.count("volume_recoveries");
            self.watch(app).recoveries += 1;
        }
    }

    pub(super) fn watch_recovery(&mut self, app: u32, asker: u32, base: u32) {
        let reachable = self.intact(app).filter(|(node, _)| self.can_call(asker, *node));
        let (newest, base) = (reachable.map(|(_, log)| (log.epoch, log.writes)).max(), self.version(app, base));
        let mut found = self.watch(app).promises.recovers(base, newest);
        if self.volume(app).watch.has_run_recover && self.has_quorums(app) {
            found = found.and(Err("it needs a recovery, although a quorum's copies have survived".into()));
        }
        self.note_volume(app, Property::Always, found);
    }

    pub(super) fn watch_deletion(&mut self, app: u32, node: u32) {
        self.tally.count("volume_copies_deleted");
        let others = self.intact(app).filter(|it| it.0 != node).map(|(_, log)| (log.epoch, log.writes)).max();
        self.note_volume(app, Property::Always, Promises::deletes(self.version(app, node), others));
    }

    /// `settle_s` has to allow for the slowest repair, so a run of volumes alone does not wait for all of it.
    pub(super) fn end_once_settled(&mut self) {
        let is_settled = |it: &super::Volume| self.healed.is_some_and(|at| self.at > at.max(it.watch.unsettled) + CALM);
        let deployed = self.apps.iter().filter(|app| !app.is_left_out()).count();
        if self.volume_apps().into_iter().filter(|app| is_settled(self.volume(*app))).count() == deployed
            && (self.checks.convergence.agree() && !self.tally.clients_stopped)
            && !std::mem::replace(&mut self.volumes.is_ending, true)
        {
            self.queue.push(self.at, WORLD, Event::Beat(Beat::Stop));
            self.volumes_later(CALM, super::Step::End);
        }
    }

    /// Reserves are restored minutes after a fault. The last checks must not catch such a move half done.
    pub(super) fn end_between_moves(&mut self) {
        if self.volumes.made_room.is_some_and(|at| self.at < at + MOVE_MAX) {
            return self.volumes_later(MOVE_MAX, super::Step::End);
        }
        self.queue.push(self.at, WORLD, Event::Beat(Beat::Over));
    }

    pub(in crate::world) fn end_volumes(&mut self) {
        for app in self.volume_apps() {
            self.note_volume(app, Property::Eventually, self.unfinished(app).map_or(Ok(()), |what| Err(what.into())));
            if self.is_volume_lost(app) {
                self.tally.count("volumes_lost");
                self.checks.convergence.spare(&self.apps[app as usize].name);
                self.checks.convergence.excuse(&self.apps[app as usize].name);
            } else if self.lacks_room(app) {
                self.tally.count("volumes_without_room");
                self.checks.convergence.spare(&self.apps[app as usize].name);
                self.checks.convergence.excuse(&self.apps[app as usize].name);
            }
        }
    }

    /// Whether it has voters in service, and would fit on none of them.
    fn lacks_room(&self, app: u32) -> bool {
        let Some(view) = self.volume(app).newest.as_ref() else { return false };
        let mut voters = self.serving_voters(app, view).peekable();
        voters.peek().is_some() && !voters.any(|node| self.could_run_on(view, node))
    }

    pub(in crate::world) fn has_no_room_to_run(&self, cell: CellId) -> bool {
        self.volume_app(cell).is_some_and(|app| self.lacks_room(app))
    }

    /// What the app still owes.
    fn unfinished(&self, app: u32) -> Option<&'static str> {
        let volume = self.volume(app);
        let view = volume.newest.as_ref().filter(|_| !self.is_volume_lost(app) && !self.lacks_room(app))?;
        if volume.watch.wrote.is_none_or(|(at, ..)| self.at > at + SECOND) {
            return Some("it does not serve, although an intact copy exists");
        }
        let is_willing = |node: &u32| self.is_willing(app, *node);
        // After its recovery a cell grows to three voters, because it must not pass through four.
        let wanted =
            if view.line > 1 { view.voters().count().max(3) } else { usize::MAX }.min(view.policy.voters as usize);
        let able = self.members().into_iter().filter(|node| self.runner_fault(*node).is_none()).filter(is_willing);
        let has_copy = |node: u32| view.is_hosted_by(self.hosts[node as usize].id);
        let able = able.filter(|node| has_copy(*node) || self.has_room(*node, &view.policy.replica));
        let places = able.map(|node| self.network.place(node)).filter(|it| view.policy.is_home(it.jurisdiction));
        let room = places.map(|it| it.operator).collect::<BTreeSet<_>>().len();
        let is_whole = self.serving_voters(app, view).filter(is_willing).count() == wanted;
        (room >= wanted && !is_whole).then_some("it is not fully replicated, although there is room")
    }

    /// Whether the state of its volume is a reason for the cell to take this node's vote.
    pub(in crate::world) fn may_lose_volume(&self, cell: CellId, node: u32) -> bool {
        self.volume_app(cell).is_some_and(|app| {
            !self.volume(app).watch.promises.has_been(self.at, node, true)
                || self.volumes.faults.iter().any(|it| it.node == Some(node) && self.at < it.until.saturating_add(CALM))
        })
    }

    pub(super) fn watch(&mut self, app: u32) -> &mut Watch {
        &mut self.volume_mut(app).watch
    }

    pub(super) fn note_volume(&mut self, app: u32, property: Property, found: Result<(), String>) {
        let name = &self.apps[app as usize].name;
        let found = found.map_err(|what| format!("{name}: {what} ({})", self.explain_volume(app)));
        self.note(property, None, found);
    }

    pub(in crate::world) fn measure_volumes(&self, measures: &mut Measures) {
        let apps = self.volume_apps();
        let watch = |app: u32| &self.volume(app).watch;
        let mean = |of: &dyn Fn(u32) -> u64| ratio(apps.iter().copied().map(of).sum(), apps.len() as u64);
        measures.note("volume_lost", mean(&|app| self.is_volume_lost(app).into()));
        measures.note("volume_quorum_lost", mean(&|app| (watch(app).recoveries > 0 || !self.has_quorums(app)).into()));
        measures.note("volume_writer_moves", mean(&|app| watch(app).writer_moves));
        measures.note("volume_rollback_ms", mean(&|app| watch(app).promises.lost_writes).map(|it| it * ms(TICK)));
        measures.note("volume_degraded_ms", mean(&|app| watch(app).degraded).map(|it| it * ms(1)));
        measures.note("volume_down_ms", mean(&|app| watch(app).down).map(|it| it * ms(1)));
        measures.note("volume_without_room", mean(&|app| self.lacks_room(app).into()));
        self.measure_reserves(measures);
        measures.note("volume_outage_max_ms", apps.iter().map(|app| watch(*app).outage_max).max().map(ms));
    }
}
