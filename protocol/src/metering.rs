//! Times the meters of this node's cells, reports them and signs their statements. See `docs/design/billing.md`.
//!
//! A meter runs on this node's monotonic clock while its host and a quorum of voters are linked. That needs no message,
//! so cells sleep between rounds, and a wrong wall clock changes no amount.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use minicbor::{Decode, Encode};

use crate::{
    agenda::Agenda,
    cell::{
        Description,
        billing::{Account, Action, Amount, Meter, Reading, Series, Statement, StatementId, Suspension, Vote},
        state::RULES_OF_USAGE,
    },
    id::{CellId, NodeId, TenantId},
    identity::NodeIdentity,
    machine::Deadline,
    resources::Jurisdiction,
    time::{Instant, Now, millis},
};

/// The clock is read this often. If a reading is late by as much again, the process was paused and witnessed nothing.
const PULSE: Duration = Duration::from_secs(5);
/// The time from a lost or new link to the round that saves the counts.
const AFTER_CHANGE: Duration = Duration::from_millis(500);
/// The wait for the last voters' readings, and before a report is first repeated.
const PATIENCE: Duration = Duration::from_secs(2);
/// The longest wait before a report is repeated.
const REPEAT_MAX: Duration = Duration::from_mins(1);

/// What a driver tells the meters.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Order {
    /// Nothing is metered before this.
    #[n(0)]
    Start(#[n(0)] Schedule),
    /// This statement is on the driver's disk, so the node may sign the next.
    #[n(1)]
    Stored(#[n(0)] StatementId),
    /// Asks for an [`Estimate`] of each app here, or of one tenant's. It wakes no cell.
    #[n(2)]
    Estimate(#[n(0)] Option<TenantId>),
    /// Keeps links to these nodes, to deliver statements. Replaces the last set.
    #[n(3)]
    Link(#[n(0)] BTreeMap<NodeId, Jurisdiction>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Schedule {
    /// Between rounds of readings. A quorum that crashes at once loses the use since the last.
    #[n(0)]
    pub round: Duration,
    /// Between statements, counted from midnight UTC.
    #[n(1)]
    pub period: Duration,
}

impl Default for Schedule {
    fn default() -> Self {
        Self { round: Duration::from_hours(1), period: Duration::from_hours(24) }
    }
}

/// One voter's view of an app's use since its last statement.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Estimate {
    #[n(0)]
    pub statement: Statement,
    /// This month's cost in millionths, and the budget.
    #[n(1)]
    pub budget: Option<(u64, crate::resources::Money)>,
    #[n(2)]
    pub suspension: Option<Suspension>,
}

#[derive(Debug)]
pub(crate) struct Metering {
    me: NodeId,
    schedule: Schedule,
    /// Includes this node.
    linked: BTreeSet<NodeId>,
    /// The time for which this process has been running, as of `pulsed`.
    clock: Duration,
    pulsed: Instant,
    cells: BTreeMap<CellId, Watch>,
    agenda: Agenda<CellId>,
}

#[derive(Debug, Default)]
struct Watch {
    series: Option<Series>,
    members: usize,
    voters: Vec<NodeId>,
    /// By rising meter number, as of `clock`.
    counts: Vec<Count>,
    clock: Duration,
    /// The current round, and when it was first seen.
    round: (u64, Instant),
    next_round: Instant,
    stored: Option<StatementId>,
    sent: Option<Sent>,
}

#[derive(Debug)]
struct Count {
    meter: u64,
    /// `None` while the meter is stopped.
    host: Option<NodeId>,
    total: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    step: Step,
    to: NodeId,
    at: Instant,
    wait: Duration,
}

/// Each with its round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Open,
    Read(u64),
    Draft(u64),
    Sign(u64),
}

impl Metering {
    pub(crate) fn new(me: NodeId, schedule: Schedule, mut linked: BTreeSet<NodeId>, now: Now) -> Self {
        linked.insert(me);
        Self {
            me,
            schedule,
            linked,
            clock: Duration::ZERO,
            pulsed: now.instant,
            cells: BTreeMap::new(),
            agenda: Agenda::default(),
        }
    }

    pub(crate) fn link(&mut self, now: Now, node: NodeId, up: bool) {
        if node == self.me || self.linked.contains(&node) == up {
            return;
        }
        self.pulse(now);
        for (cell, watch) in &mut self.cells {
            let votes = watch.voters.contains(&node);
            if votes || watch.counts.iter().any(|count| count.host == Some(node)) {
                watch.advance(self.clock, &self.linked);
            }
            // Counts live in memory, so the other voters commit theirs before a second one can fail.
            if votes {
                watch.next_round = watch.next_round.min(now.instant + AFTER_CHANGE);
                self.agenda.set(*cell, Some(deadline(now.instant + AFTER_CHANGE)));
            }
        }
        if up {
            self.linked.insert(node);
        } else {
            self.linked.remove(&node);
        }
    }

    pub(crate) fn stored(&mut self, id: StatementId) {
        self.cells.entry(id.series.cell).and_modify(|watch| watch.stored = Some(id));
    }

    pub(crate) fn forget(&mut self, cell: CellId) {
        self.cells.remove(&cell);
        self.agenda.set(cell, None);
    }

    /// Takes in a cell's state, and returns the report that is due to its leader.
    pub(crate) fn review(&mut self, now: Now, app: &Description, identity: &NodeIdentity) -> Option<(NodeId, Action)> {
        if app.rules < RULES_OF_USAGE || app.account().map_or(app.removed.is_some(), |it| it.is_closed) {
            self.forget(app.cell);
            return None;
        }
        self.pulse(now);
        self.agenda.set(app.cell, None);
        let regular = self.schedule.next_round(now, app.cell);
        let is_new = !self.cells.contains_key(&app.cell);
        let watch = self.cells.entry(app.cell).or_insert_with(|| Watch { next_round: regular, ..Watch::default() });
        watch.advance(self.clock, &self.linked);
        if let Some(account) = app.account() {
            watch.adopt(account, now.instant, regular);
        }
        // A new or restarted member catches up from the others' next readings.
        if (is_new || watch.members != app.members.len()) && app.account().is_some() {
            watch.next_round = watch.next_round.min(now.instant + AFTER_CHANGE);
        }
        (watch.members, watch.voters) = (app.members.len(), app.voters().collect());

        let to = app.leader.filter(|_| watch.has_quorum(&self.linked))?;
        let (due, step) = match app.account() {
            Some(account) => watch.next_step(account, account.seat(self.me)?, now),
            None => (to == self.me).then_some((now.instant, Step::Open))?,
        };
        let before = watch.sent.filter(|sent| (sent.step, sent.to) == (step, to));
        let due = before.map_or(due, |sent| due.max(sent.at + sent.wait));
        if now.instant < due {
            self.agenda.set(app.cell, Some(deadline(due)));
            return None;
        }
        let wait = before.map_or(PATIENCE, |sent| REPEAT_MAX.min(sent.wait * 2));
        watch.sent = Some(Sent { step, to, at: now.instant, wait });
        self.agenda.set(app.cell, Some(deadline(now.instant + wait)));
        let action = match step {
            Step::Open => Action::Open,
            Step::Draft(_) => Action::Draft,
            Step::Sign(_) => Action::Sign(app.account()?.draft.as_ref()?.0.attest(identity)),
            Step::Read(round) => {
                let period = millis(self.schedule.period).max(1);
                let vote =
                    Vote { round, wall: now.wall, is_due: now.wall.0 / period != app.account()?.since.0 / period };
                Action::Read(Reading {
                    vote,
                    totals_ms: watch.counts.iter().map(|it| (it.meter, millis(it.total))).collect(),
                })
            }
        };
        Some((to, action))
    }

    pub(crate) fn estimate(&mut self, now: Now, app: &Description) -> Option<Estimate> {
        self.pulse(now);
        let (watch, account) = (self.cells.get_mut(&app.cell)?, app.account()?);
        watch.advance(self.clock, &self.linked);
        let total_ms = |meter: u64, _: &Meter| millis(watch.total(meter));
        let mut statement = account.statement(app.tenant, &app.app, now.wall, total_ms);
        // The mandate is large, and an estimate needs it only for the margin.
        if statement.clauses().margin_basis_points == 0 {
            statement.mandate = None;
        }
        Some(Estimate {
            statement,
            budget: account.spending(total_ms).map(|(spent, _)| spent).zip(account.budget),
            suspension: account.suspension.clone(),
        })
    }

    /// The cells to review now.
    pub(crate) fn due(&mut self, now: Now) -> Vec<CellId> {
        self.pulse(now);
        std::iter::from_fn(|| self.agenda.pop_due(now)).collect()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Deadline> {
        let pulse = (!self.cells.is_empty()).then(|| deadline(self.pulsed + PULSE));
        pulse.into_iter().chain(self.agenda.first()).min()
    }

    fn pulse(&mut self, now: Now) {
        let elapsed = now.instant.since(std::mem::replace(&mut self.pulsed, now.instant));
        if elapsed <= PULSE * 2 {
            self.clock += elapsed;
        }
    }
}

impl Schedule {
    /// The same moment on all of a cell's voters, and a different one for each cell.
    fn next_round(self, now: Now, cell: CellId) -> Instant {
        let every = millis(self.round).max(1);
        let offset = u64::from_le_bytes(cell.0.as_chunks::<8>().0[0]) % every;
        let wait = every - now.wall.0.wrapping_add(offset) % every;
        // Clocks differ slightly, so the round that was just seen may have been this one.
        now.instant + Duration::from_millis(if wait < every / 60 { every } else { wait })
    }
}

impl Watch {
    fn has_quorum(&self, linked: &BTreeSet<NodeId>) -> bool {
        self.voters.iter().filter(|voter| linked.contains(*voter)).count() > self.voters.len() / 2
    }

    fn advance(&mut self, clock: Duration, linked: &BTreeSet<NodeId>) {
        let elapsed = clock.saturating_sub(std::mem::replace(&mut self.clock, clock));
        if self.has_quorum(linked) {
            for count in self.counts.iter_mut().filter(|it| it.host.is_some_and(|host| linked.contains(&host))) {
                count.total += elapsed;
            }
        }
    }

    fn total(&self, meter: u64) -> Duration {
        self.counts.binary_search_by_key(&meter, |it| it.meter).map_or(Duration::ZERO, |at| self.counts[at].total)
    }

    /// Follows the account's meters, and catches up with time that a quorum saw while this node did not.
    fn adopt(&mut self, account: &Account, now: Instant, regular: Instant) {
        if self.series.replace(account.next.series) != Some(account.next.series) {
            self.counts.clear();
        }
        let counts = account.meters.iter().map(|(number, meter)| Count {
            meter: *number,
            host: meter.stopped.is_none().then_some(meter.tariff.node),
            total: self.total(*number).max(Duration::from_millis(meter.accrued_ms)),
        });
        self.counts = counts.collect();
        if self.round.0 != account.round {
            (self.round, self.next_round) = ((account.round, now), regular);
        }
    }

    fn next_step(&self, account: &Account, seat: usize, now: Now) -> (Instant, Step) {
        let (me, vote) = account.voters[seat];
        if vote.round < account.round {
            return (now.instant, Step::Read(account.round));
        }
        if let Some((draft, round)) = &account.draft
            && !draft.is_signed_by(me.node)
            && account.last.as_ref().is_none_or(|(id, _)| self.stored == Some(*id))
        {
            return (now.instant, Step::Sign(*round));
        }
        if account.is_due() {
            return (self.round.1 + PATIENCE, Step::Draft(account.round));
        }
        let notice = account.suspension.as_ref().filter(|it| it.scale.is_none() && vote.wall < it.from);
        let early = notice.map(|it| it.from.since(now.wall)).into_iter().chain(self.until_budget(account, seat));
        let due = early.map(|wait| now.instant + wait).fold(self.next_round, Instant::min);
        (due, Step::Read(account.round.saturating_add(1)))
    }

    /// The time until the budget is used up. `None` once this voter has reported that.
    fn until_budget(&self, account: &Account, seat: usize) -> Option<Duration> {
        const HOUR_MS: u64 = 3_600_000;
        let (reported, Amount { micros: budget, .. }) =
            account.spending(|_, it| it.reported_ms.get(seat).copied().unwrap_or(0))?;
        let after = |ms: u64| {
            let total_ms =
                |number: u64, it: &Meter| millis(self.total(number)).saturating_add(it.stopped.map_or(ms, |_| 0));
            account.spending(total_ms).map_or(0, |(spent, _)| spent)
        };
        let (left, hourly) = (budget.saturating_sub(after(0)), after(HOUR_MS) - after(0));
        let wait = Duration::from_millis(left.saturating_mul(HOUR_MS) / hourly.max(1));
        (reported < budget).then(|| if left == 0 { wait } else { wait.max(PATIENCE) })
    }
}

const fn deadline(at: Instant) -> Deadline {
    Deadline { at, reason: "metering" }
}
