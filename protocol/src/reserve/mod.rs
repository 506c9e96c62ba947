//! Keeps room on this node for the failovers that it has promised. See `docs/design/reserves.md`.
//!
//! The `ledger` holds what the node's apps ask of it, `review` decides what it promises, and `relief` what it gives up
//! so that others can. This part adds the timers, and turns decisions into writes. It is never told whether a write
//! succeeded: the app's next description shows that.

mod ledger;
mod review;
mod relief;
mod urgency;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use self::{
    ledger::App,
    review::{Recent, Stance, Verdict},
};
use crate::{
    cell::{Description, HostAction, Objection, data::DataBug},
    id::{CellId, NodeId},
    internal::{Promise, Reserve, Successor, Wait, Waits, Wanted},
    machine::Deadline,
    resources::Resources,
    time::Instant,
};

pub use self::{ledger::Ledger, relief::FOR_RESERVES};
pub(crate) use self::{
    relief::{Reports, kept_beside_move, makes_room},
    review::Conditions,
};

/// Changes within this time share one review.
const SETTLE: Duration = Duration::from_millis(100);
/// A promise that has not committed holds its room this long after it was last proposed.
const CLAIM_MAX: Duration = Duration::from_secs(30);
/// The wait before a write is repeated. It doubles each time.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest wait before a write is repeated.
const RETRY_MAX: Duration = Duration::from_secs(20);
/// While an app has no successor, the node looks this often for a move that would help.
const RELIEF_EVERY: Duration = Duration::from_secs(10);
/// The wait before the same app is asked to move again. It doubles each time.
const MOVE_PAUSE_MIN: Duration = Duration::from_mins(1);
/// The longest wait before the same app is asked to move again.
const MOVE_PAUSE_MAX: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(crate) enum Step {
    Propose(Arc<Description>, HostAction),
    /// Ask the cell to move this node's replica or instance.
    GiveUp(CellId, Objection),
}

#[derive(Debug)]
pub(crate) struct Reserves {
    ledger: Ledger,
    /// For some of the ledger's apps.
    timers: BTreeMap<CellId, Timers>,
    /// `None` when outdated.
    reserve: Option<Reserve>,
    review_due: Option<Instant>,
    /// No move begins before then.
    relief_due: Instant,
}

#[derive(Debug, Default)]
struct Timers {
    claimed_until: Option<Instant>,
    vacant_since: Option<Instant>,
    /// The last write, and when to repeat it.
    proposed: Option<(HostAction, Backoff)>,
    moved: Option<Backoff>,
}

#[derive(Clone, Copy, Debug)]
struct Backoff {
    until: Instant,
    pause: Duration,
}

impl Backoff {
    fn after(before: Option<Self>, now: Instant, least: Duration, most: Duration) -> Self {
        let pause = before.map_or(least, |before| most.min(before.pause * 2));
        Self { until: now + pause, pause }
    }
}

impl Reserves {
    pub(crate) fn new(me: NodeId) -> Self {
        let (timers, relief_due) = (BTreeMap::new(), Instant::START);
        Self { ledger: Ledger::of(me, []), timers, reserve: None, review_due: None, relief_due }
    }

    /// Takes in an app's state, or with `None` its departure. `is_promised`: this node agreed to be its successor when
    /// it was created.
    pub(crate) fn update(&mut self, now: Instant, cell: CellId, app: Option<&Arc<Description>>, is_promised: bool) {
        if !self.ledger.update(cell, app) {
            return;
        }
        if !self.ledger.apps.contains_key(&cell) {
            self.timers.remove(&cell);
        } else if is_promised {
            self.timers.entry(cell).or_default().claimed_until = Some(now + CLAIM_MAX);
        }
        self.reserve = None;
        self.review_at(now + SETTLE);
    }

    /// The node's offer, use or links have changed.
    pub(crate) fn stir(&mut self, now: Instant) {
        if !self.ledger.apps.is_empty() {
            self.review_at(now + SETTLE);
        }
    }

    /// Whether the node takes no work, because it is pausing or its instances have yet to return.
    pub(crate) fn is_paused(&self) -> bool {
        !self.ledger.paused.is_empty()
    }

    /// Whether a new instance of the app would replace one that is lost or must leave.
    pub(crate) fn is_failover(&self, app: &Description, is_gone: impl Fn(NodeId) -> bool) -> bool {
        self.ledger.is_failover(app, is_gone)
    }

    /// What new work must leave free.
    pub(crate) fn reserve(&mut self) -> &Reserve {
        self.reserve.get_or_insert_with(|| {
            if DataBug::MissingReserve.is_planted() {
                return Reserve::default();
            }
            let mut reserve = self.ledger.reserve();
            for (cell, _) in self.timers.iter().filter(|(_, timers)| timers.claimed_until.is_some()) {
                let app = &self.ledger.apps[cell];
                let is_committed = app.successor.is_some_and(|successor| successor.node == self.ledger.me);
                if let Some(promise) = app.wanted.filter(|_| !is_committed) {
                    reserve.add(promise.domains, &promise.size);
                }
            }
            reserve
        })
    }

    /// What a failover or repair of `cell` must leave free: the room of the promises that are about to be used and have
    /// no grant yet. One that was promised too yields only if it is the move of a pause, and then only to earlier pauses.
    pub(crate) fn owed(
        &self,
        cell: CellId,
        is_gone: impl Fn(NodeId) -> bool,
        has_grant: impl Fn(CellId) -> bool,
    ) -> Resources {
        let is_promised = self.ledger.promises().any(|(promised, _)| promised == cell);
        let pausing = self.ledger.pauses_to_fit(cell, &is_gone, &has_grant);
        // A runner's failure reaches each of its apps' cells at another moment.
        let asker = self.ledger.apps.get(&cell).and_then(|app| app.wanted);
        let is_due = |(other, promise): &(CellId, Promise)| {
            let app = &self.ledger.apps[other];
            let moves_for_a_pause = pausing.contains(&promise.writer) && app.visitor.is_none();
            let shares_writer = asker.is_some_and(|asker| asker.writer == promise.writer);
            let fails_over_first = !is_promised && (shares_writer || self.is_failover(&app.description, &is_gone));
            moves_for_a_pause || fails_over_first
        };
        let due = self.ledger.promises().filter(is_due).filter(|(other, _)| *other != cell && !has_grant(*other));
        due.fold(Resources::default(), |sum, (_, promise)| sum.plus(&promise.size))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Deadline> {
        self.review_due.map(|at| Deadline { at, reason: "review the reserves" })
    }

    /// Stops reviewing until the next change, for a node that keeps no reserves.
    pub(crate) const fn rest(&mut self) {
        self.review_due = None;
    }

    /// `reports` is read only when a move may be due.
    pub(crate) fn review(
        &mut self,
        now: Instant,
        node: &Conditions<'_>,
        reports: impl FnOnce() -> Reports,
    ) -> Vec<Step> {
        (self.review_due, self.reserve) = (None, None);
        for (cell, app) in &self.ledger.apps {
            let timers = self.timers.entry(*cell).or_default();
            timers.vacant_since = node.is_vacant(self.ledger.me, app).then(|| timers.vacant_since.unwrap_or(now));
            timers.claimed_until.take_if(|until| *until <= now);
        }
        let verdict = review::review(&self.ledger, node, |cell| self.recent(now, cell));
        let cells: Vec<_> = self.ledger.apps.keys().copied().collect();
        let mut steps: Vec<_> =
            cells.into_iter().filter_map(|cell| self.record(now, cell, verdict.stance(cell))).collect();
        steps.extend(self.relieve(now, node, &verdict, reports));
        steps
    }

    fn recent(&self, now: Instant, cell: CellId) -> Recent {
        let Some(timers) = self.timers.get(&cell) else { return Recent::default() };
        let vacant_for = timers.vacant_since.map_or(Duration::ZERO, |since| now.since(since));
        Recent { is_claimed: timers.claimed_until.is_some(), vacant_for }
    }

    /// Brings the app's records in line with this node's stance.
    fn record(&mut self, now: Instant, cell: CellId, stance: Stance) -> Option<Step> {
        let (app, timers) = (&self.ledger.apps[&cell], self.timers.get_mut(&cell)?);
        let (description, action) = (Arc::clone(&app.description), write_for(self.ledger.me, app, stance));
        let is_uncommitted = matches!(stance, Stance::Promises(_)) && action.is_some();
        timers.claimed_until = is_uncommitted.then(|| now + CLAIM_MAX);
        let turns = [review::YIELD, review::SUCCESSOR_SILENCE_MAX, relief::REPLICA_AFTER];
        let next_turn =
            timers.vacant_since.and_then(|since| turns.map(|wait| since + wait).into_iter().find(|at| *at > now));
        // A new leader changes the description, which brings the next review.
        let action = action.filter(|_| description.leader.is_some());
        let repeated = timers.proposed.take().filter(|(before, _)| Some(before) == action.as_ref());
        let backoff = repeated.map(|(_, backoff)| backoff);
        let waiting = backoff.filter(|backoff| backoff.until > now);
        let retry = waiting.unwrap_or_else(|| Backoff::after(backoff, now, RETRY_MIN, RETRY_MAX));
        timers.proposed = action.clone().map(|action| (action, retry));
        for at in [next_turn, action.as_ref().map(|_| retry.until)].into_iter().flatten() {
            self.review_at(at);
        }
        action.filter(|_| waiting.is_none()).map(|action| Step::Propose(description, action))
    }

    /// Begins at most one move, and none during a pause or while another of this node's is under way.
    fn relieve(
        &mut self,
        now: Instant,
        node: &Conditions<'_>,
        verdict: &Verdict,
        reports: impl FnOnce() -> Reports,
    ) -> Option<Step> {
        let is_overdue = |(cell, app): (&CellId, &App)| {
            verdict.fails(app) && self.recent(now, *cell).vacant_for >= relief::REPLICA_AFTER
        };
        // A node without an offer is being emptied anyway.
        if node.terms.is_none() || !self.ledger.apps.iter().any(is_overdue) {
            return None;
        }
        if now < self.relief_due {
            self.review_at(self.relief_due);
            return None;
        }
        self.relief_due = now + RELIEF_EVERY;
        self.review_at(self.relief_due);
        let me = self.ledger.me;
        let is_busy = |app: &App| app.is_frozen() || app.description.moves().any(|(_, node)| node == me);
        if self.ledger.apps.values().any(is_busy) {
            return None;
        }
        let moves = relief::moves(&self.ledger, node, verdict, |cell| self.recent(now, cell), &reports());
        let is_rested = |cell: &CellId| self.timers[cell].moved.is_none_or(|backoff| backoff.until <= now);
        let (cell, objection) = moves.into_iter().find(|(cell, _)| is_rested(cell))?;
        let moved = &mut self.timers.get_mut(&cell)?.moved;
        *moved = Some(Backoff::after(*moved, now, MOVE_PAUSE_MIN, MOVE_PAUSE_MAX));
        Some(Step::GiveUp(cell, objection))
    }

    fn review_at(&mut self, at: Instant) {
        self.review_due = Some(self.review_due.map_or(at, |due| due.min(at)));
    }
}

/// The next write that the stance calls for. A withdrawal goes before its reason.
fn write_for(me: NodeId, app: &App, stance: Stance) -> Option<HostAction> {
    let description = &app.description;
    match stance {
        _ if app.is_frozen() => None,
        Stance::Promises(promise) => {
            let is_recorded = app.successor == Some(Successor { node: me, promise });
            (!is_recorded).then(|| Promise::action(Some(promise), description))
        }
        Stance::Refuses(_) | Stance::Abstains if app.is_signed_here => Some(Promise::action(None, description)),
        Stance::Refuses(obstacle) => {
            let at = description.members.iter().rfind(|member| member.node == me)?.into();
            let wait = Wait { wanted: Wanted::Successor, at, obstacle };
            Waits::update(description, Wanted::Successor, Some(me), vec![wait])
        }
        Stance::Abstains if description.policy.scale.max == 0 && description.leader == Some(me) => {
            Promise::forget(description)
        }
        Stance::Abstains => None,
    }
}
