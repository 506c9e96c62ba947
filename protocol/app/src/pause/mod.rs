//! Takes a node out of service for a reboot, in turn with the other voters of its cells, and brings it back.
//!
//! Unlike a [`Controller`](crate::Controller), a [`Pauser`] looks at all of a node's apps at once. Its state is lost
//! with the daemon, and a daemon that starts gives back whatever its cells still show. See `docs/design/pauses.md`.

mod assess;
mod requests;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    id::{CellId, NodeId},
    time::{Instant, Now},
};
use bocage_cell::{
    cell::{Description, InstanceState, data::DataBug},
    internal::{
        Successor,
        pause::{PAUSE_MAX, Pauses, Request, Stage},
    },
};

pub use self::assess::{Exposure, Hindrance, exposure, hindrance};
use self::{
    assess::{must_move, runs_on, takes_turn, vacates},
    requests::Requests,
};

/// An order that is not repeated for this long is dropped, unless it is confirmed. Its command was interrupted.
const ORDER_MAX: Duration = Duration::from_secs(10);
/// Instances that move at the same time, each to another node. On one node, they would wait for each other to start.
const MOVES_AT_ONCE: usize = 3;
/// The wait for one instance to move.
const MOVE_MAX: Duration = Duration::from_mins(1);
/// A node that a fault holds up for this long gives its turns to others.
const FAULT_MAX: Duration = Duration::from_mins(1);
/// An instance starts slowly on a node that is catching up, so none returns before all copies are current, or this long
/// has passed.
const BUSY_MAX: Duration = Duration::from_mins(1);
/// A node whose copy is not current this long after its return leaves that to the cell's repairs.
const CATCH_UP_MAX: Duration = Duration::from_mins(10);

/// One of the node's apps.
#[derive(Clone, Copy, Debug)]
pub struct Hosted<'a> {
    pub app: &'a Description,
    /// This node's copy of its data is current now. The committed report may date from before the reboot.
    pub is_current: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// The node has no order and no claim.
    #[default]
    Running,
    Waiting,
    /// It holds all its turns, and this many instances have yet to move.
    Moving(usize),
    /// It may stay down for this long.
    Paused(Duration),
    /// This many cells still hold its claim.
    Resuming(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Or idle, once no claim is left.
    Resuming,
    Claiming,
    Leaving,
    Paused {
        until: Instant,
    },
}

#[derive(Clone, Copy, Debug)]
struct Order {
    absence: Duration,
    repeated: Instant,
    /// It was repeated while the node was paused, so its command has seen that.
    is_confirmed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Move {
    began: Instant,
    /// `None` for an app without a successor, whose cell chooses a node.
    to: Option<NodeId>,
}

#[derive(Debug)]
pub struct Pauser {
    me: NodeId,
    order: Option<Order>,
    phase: Phase,
    /// When this phase began. `None` before the first step.
    began: Option<Instant>,
    /// Those that began in this phase.
    moves: BTreeMap<CellId, Move>,
    held_up_since: Option<Instant>,
    /// After a failed attempt, no other begins before then.
    rests_until: Instant,
    requests: Requests,
}

impl Pauser {
    #[must_use]
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            order: None,
            phase: Phase::Resuming,
            began: None,
            moves: BTreeMap::new(),
            held_up_since: None,
            rests_until: Instant::START,
            requests: Requests::default(),
        }
    }

    /// Asks for a pause, and must be repeated until it has been given to a paused node. It can then only lengthen it.
    pub fn order(&mut self, now: Instant, absence: Duration) {
        let absence = absence.min(PAUSE_MAX);
        let is_confirmed = matches!(self.phase, Phase::Paused { .. });
        self.order = Some(Order { absence, repeated: now, is_confirmed });
        if matches!(self.phase, Phase::Paused { until } if until + ORDER_MAX < now + absence) {
            self.phase = Phase::Paused { until: now + absence };
            self.requests.forget();
        }
    }

    pub fn resume(&mut self) {
        self.order = None;
    }

    /// Call this when an app changes, and every second unless the last result was [`Progress::Running`]. The caller
    /// submits the requests, and need not wait for their outcomes.
    pub fn step(
        &mut self,
        Now { instant: now, wall }: Now,
        apps: &[Hosted<'_>],
        is_up: &dyn Fn(NodeId) -> bool,
    ) -> (Progress, Vec<(CellId, Request)>) {
        let mut apps: Vec<_> = apps.iter().filter(|hosted| hosted.app.removed.is_none()).copied().collect();
        apps.sort_by_key(|hosted| hosted.app.cell);
        if DataBug::UnorderedClaims.is_planted() {
            apps.sort_by_key(|hosted| !runs_on(hosted.app, self.me));
        }
        let phase = self.phase;
        self.order.take_if(|order| match phase {
            Phase::Paused { until } if order.is_confirmed => now >= until,
            _ => now > order.repeated + ORDER_MAX,
        });
        if self.order.is_none() && phase != Phase::Resuming {
            self.enter(now, Phase::Resuming);
        }
        let is_ordered = self.order.is_some() && !DataBug::IgnoredTurn.is_planted();
        let hindrances = apps.iter().filter(|_| is_ordered).filter_map(|it| hindrance(it.app, self.me, wall, is_up));
        let hindrances: Vec<_> = hindrances.collect();
        let progress = match self.phase {
            Phase::Resuming => self.give_back(now, &apps),
            Phase::Claiming => self.claim(now, &apps, &hindrances),
            Phase::Leaving => self.leave(now, &apps, &hindrances),
            Phase::Paused { until } => {
                self.announce_absence(now, &apps, until.since(now));
                Progress::Paused(until.since(now))
            }
        };
        (progress, std::mem::take(&mut self.requests.due))
    }

    /// Claims the cells in the order of their ids. In any other order, two nodes could each wait for the other.
    fn claim(&mut self, now: Instant, apps: &[Hosted<'_>], hindrances: &[Hindrance]) -> Progress {
        let mut holds_all = !self.is_held_up(now, hindrances.iter().any(|it| it.is_fault()));
        let me = self.me;
        for Hosted { app, .. } in apps.iter().filter(|hosted| takes_turn(hosted.app, me)) {
            let is_committed = self.ask(now, app, holds_all.then_some(Stage::Waiting));
            holds_all &= is_committed && self.has_turn(app);
        }
        if holds_all && hindrances.is_empty() {
            self.enter(now, Phase::Leaving);
        }
        Progress::Waiting
    }

    fn leave(&mut self, now: Instant, apps: &[Hosted<'_>], hindrances: &[Hindrance]) -> Progress {
        let me = self.me;
        let has_left = |app: &Description| !runs_on(app, me) && is_started(app);
        let (mut left, mut is_stuck, mut stages) = (0, false, Vec::new());
        for Hosted { app, .. } in apps {
            if vacates(app, me) && self.has_turn(app) {
                let to = Successor::of(app).map(|successor| successor.node);
                self.begin_move(Move { began: now, to }, app, apps, has_left);
            }
            let is_begun = self.moves.contains_key(&app.cell);
            let is_moving = self.is_moving(now, app, has_left);
            left += usize::from(is_moving || (vacates(app, me) && !is_begun));
            is_stuck |= is_begun && !is_moving && must_move(app, me);
            if takes_turn(app, me) || (is_begun && vacates(app, me)) {
                stages.push((app, if is_begun { Stage::Vacating } else { Stage::Waiting }));
            }
        }
        let is_safe = hindrances.is_empty() && apps.iter().all(|hosted| self.has_turn(hosted.app));
        let absence = self.order.map_or(Duration::ZERO, |order| order.absence);
        if left == 0 && !is_stuck && is_safe {
            if self.announce_absence(now, apps, absence) {
                self.enter(now, Phase::Paused { until: now + absence });
                return Progress::Paused(absence);
            }
        } else {
            for (app, stage) in stages {
                self.ask(now, app, Some(stage));
            }
        }
        let is_advancing = apps.iter().any(|hosted| self.is_moving(now, hosted.app, has_left));
        if is_stuck || self.is_held_up(now, !is_advancing) {
            self.enter(now, Phase::Resuming);
            // Two nodes that have failed together must not try again together.
            self.rests_until = now + FAULT_MAX / 2 + FAULT_MAX * u32::from(me.0[0]) / 256;
        }
        Progress::Moving(left)
    }

    /// Returns whether every cell has committed it.
    fn announce_absence(&mut self, now: Instant, apps: &[Hosted<'_>], absence: Duration) -> bool {
        let (me, mut is_committed) = (self.me, true);
        for Hosted { app, .. } in apps.iter().filter(|hosted| takes_turn(hosted.app, me)) {
            let stage = if self.has_turn(app) { Stage::Absent } else { Stage::Waiting };
            is_committed &= self.requests.ensure((now, me), app, Some(stage), absence) && stage == Stage::Absent;
        }
        is_committed
    }

    /// Releases each cell once this node's copy is current and its instance is back.
    fn give_back(&mut self, now: Instant, apps: &[Hosted<'_>]) -> Progress {
        let me = self.me;
        let began = *self.began.get_or_insert(now);
        let is_late = now > began + CATCH_UP_MAX;
        let is_behind = |hosted: &Hosted<'_>| !hosted.is_current && Pauses::of(hosted.app).is_away(me);
        let is_busy = now < began + BUSY_MAX && apps.iter().any(is_behind);
        let is_back = |app: &Description| app.leases.iter().all(|lease| lease.node == me) && is_started(app);
        let mut left = 0;
        for &Hosted { app, is_current } in apps {
            let pauses = Pauses::of(app);
            left += usize::from(pauses.stage_of(me).is_some());
            let stage = match pauses.claim_of(me).filter(|claim| claim.stage != Stage::Waiting) {
                Some(_) if !is_current && !self.moves.contains_key(&app.cell) => {
                    (!is_late).then_some(Stage::CatchingUp)
                }
                Some(claim) if claim.is_home && !is_back(app) => {
                    let back = Move { began: now, to: Some(me) };
                    if self.moves.contains_key(&app.cell) || (!is_busy && self.begin_move(back, app, apps, is_back)) {
                        self.is_moving(now, app, is_back).then_some(Stage::Returning)
                    } else {
                        Some(Stage::CatchingUp)
                    }
                }
                _ => None,
            };
            self.ask(now, app, stage);
        }
        if left > 0 {
            return Progress::Resuming(left);
        }
        if self.order.is_none() {
            return Progress::Running;
        }
        if now >= self.rests_until {
            self.enter(now, Phase::Claiming);
        }
        Progress::Waiting
    }

    /// Returns whether the move has begun, now or earlier.
    fn begin_move(
        &mut self,
        new: Move,
        app: &Description,
        apps: &[Hosted<'_>],
        is_done: impl Fn(&Description) -> bool + Copy,
    ) -> bool {
        if self.moves.contains_key(&app.cell) {
            return true;
        }
        let moving = apps.iter().filter(|other| self.is_moving(new.began, other.app, is_done));
        let targets: Vec<_> = moving.map(|other| self.moves[&other.app.cell].to).collect();
        let has_slot = targets.len() < MOVES_AT_ONCE && (new.to.is_none() || !targets.contains(&new.to));
        if has_slot {
            self.moves.insert(app.cell, new);
        }
        has_slot
    }

    fn is_moving(&self, now: Instant, app: &Description, is_done: impl Fn(&Description) -> bool) -> bool {
        self.moves.get(&app.cell).is_some_and(|begun| now < begun.began + MOVE_MAX) && !is_done(app)
    }

    /// A node without a vote needs none.
    fn has_turn(&self, app: &Description) -> bool {
        let pauses = Pauses::of(app);
        !takes_turn(app, self.me)
            || pauses.turn().is_some_and(|turn| turn.node == self.me)
            || (DataBug::IgnoredTurn.is_planted() && pauses.claim_of(self.me).is_some())
    }

    fn is_held_up(&mut self, now: Instant, has_fault: bool) -> bool {
        self.held_up_since = has_fault.then(|| self.held_up_since.unwrap_or(now));
        self.held_up_since.is_some_and(|since| now > since + FAULT_MAX)
    }

    fn ask(&mut self, now: Instant, app: &Description, stage: Option<Stage>) -> bool {
        self.requests.ensure((now, self.me), app, stage, Duration::ZERO)
    }

    fn enter(&mut self, now: Instant, phase: Phase) {
        (self.phase, self.began, self.held_up_since) = (phase, Some(now), None);
        self.moves.clear();
    }
}

/// Also true of an app that is not meant to run.
fn is_started(app: &Description) -> bool {
    app.leases.iter().all(|lease| lease.state != InstanceState::Starting || lease.is_parked())
}
