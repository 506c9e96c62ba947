//! Carries out a group's operation from the main app's nodes. See `docs/design/operations.md`.
//!
//! Visits can be repeated, and reports name the agenda that they are about, so several nodes may drive at once.

#[cfg(test)]
mod tests;

use std::time::Duration;

use bocage_base::{
    id::{CellId, ContentHash},
    refusal::{Certainty, Code, Refusal},
    time::Instant,
};
use bocage_cell::{
    cell::{Description, HostReport, InstanceState, rollout},
    internal::{
        group_operation::{Finding, GroupOperation, Kind, Order, Part, Progress, Report, Stop, Verb, Visit},
        operation::{Operation, Phase},
    },
};

use crate::{Action, Bug, Controller, RETRY, Record as _, View, record::record};

/// A part that has not answered for this long fails the operation, or is visited again after the others.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// A step fails when its part has had no instance that could start it for this long.
const UNPLACED_MAX: Duration = Duration::from_secs(90);
/// A container app's own start timeout usually ends a step before this.
const STEP_MAX: Duration = Duration::from_hours(2);
/// A step passes without a part's remaining instances if none of them has been updated for this long.
const STRAGGLING_MAX: Duration = Duration::from_mins(10);
/// The pause between two looks at a part grows from the first of these to the second.
const LOOK: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// No wait for an expiry is longer, because the clock can be set.
const EXPIRY_CHECK: Duration = Duration::from_mins(10);

record!(Report, Report::KEY, cbor);

/// Work in a part's cell, of which the node need not be a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Errand {
    /// Sign and submit this.
    Send(HostReport),
    /// Read its description from its leader.
    Look(CellId),
}

/// How an errand ended. Only a look yields a description.
pub type ErrandResult = Result<Option<Description>, Refusal>;

/// One node's part in one app's group operations. Its timers restart with each leader, which only delays a verdict.
#[derive(Debug, Default)]
pub struct Conductor {
    turn: Option<Turn>,
    /// The turn whose errand is under way.
    busy_with: Option<(ContentHash, u32)>,
    answer: Option<ErrandResult>,
    /// A report changes the operation, and not the record that carried it.
    has_reported: bool,
}

/// The work on the first entry of the agenda.
#[derive(Debug)]
struct Turn {
    /// The operation's id and serial.
    of: (ContentHash, u32),
    since: Instant,
    last_answer: Instant,
    last_placed: Instant,
    next_errand: Instant,
    is_accepted: bool,
    /// The lowest count of the part's stragglers, and when it was first seen.
    fewest_stragglers: Option<(u32, Instant)>,
    finding: Option<Finding>,
}

impl Controller for Conductor {
    type Facts = ();
    type Task = Errand;
    type Outcome = ErrandResult;

    fn step(&mut self, view: &View<'_>, (): &()) -> Action<Errand> {
        if std::mem::take(&mut self.has_reported) {
            return Action::Read;
        }
        let (app, operation) = (view.app, GroupOperation::of(view.app));
        let expiries = [operation.as_ref().and_then(GroupOperation::expires), Part::of(app).and_then(|it| it.expires)];
        let expires = expiries.into_iter().flatten().min().filter(|_| view.is_leader());
        if expires.is_some_and(|at| at <= view.now.wall) {
            return view.if_current(|| self.report(view, &Report::Expire));
        }
        let driven = operation.as_ref().and_then(|operation| self.drive(view, operation));
        driven.unwrap_or_else(|| {
            self.turn = None;
            expires.map_or(Action::Idle, |at| Action::Wait(at.since(view.now.wall).min(EXPIRY_CHECK)))
        })
    }

    fn finished(&mut self, answer: ErrandResult) {
        let of = self.busy_with.take();
        self.answer = self.turn.as_ref().filter(|turn| Some(turn.of) == of).map(|_| answer);
    }
}

impl Conductor {
    /// `None` if the operation has ended, or it is not this node's to drive.
    fn drive(&mut self, view: &View<'_>, operation: &GroupOperation) -> Option<Action<Errand>> {
        let (signed, stop) = (operation.order.as_ref()?, operation.next()?);
        let order = signed.open().ok().filter(|order| is_driver(view, order))?;
        let (of, now) = ((operation.id, operation.serial), view.now.instant);
        if self.turn.take_if(|turn| turn.of != of).is_some() {
            self.answer = None;
        }
        let turn = self.turn.get_or_insert_with(|| Turn::new(of, now));
        if let Some(answer) = self.answer.take() {
            turn.hear(&order, stop, answer, now);
        }
        if stop.verb == Verb::AwaitData {
            turn.finding = readiness(view.app);
        } else if view.has(Bug::HalfAppliedSecret) && (order.kind, stop.verb) == (Kind::Secrets, Verb::Undo) {
            turn.finding = Some(Finding::Passed);
        }
        if let Some(finding) = turn.finding.clone() {
            return Some(self.report(view, &Report::Visited { id: of.0, serial: of.1, finding }));
        }
        if self.busy_with.is_some() || stop.verb == Verb::AwaitData {
            return Some(Action::Wait(LOOK.1));
        }
        if now < turn.next_errand {
            return Some(Action::Wait(turn.next_errand.since(now)));
        }
        let cell = order.parts.get(stop.part as usize)?.cell;
        let visit = Visit { order: signed.clone(), verb: stop.verb };
        self.busy_with = Some(of);
        Some(Action::Run(if turn.is_accepted { Errand::Look(cell) } else { Errand::Send(visit.report(cell)) }))
    }

    fn report(&mut self, view: &View<'_>, report: &Report) -> Action<Errand> {
        self.has_reported = true;
        Action::Write(report.replacing(view.app))
    }
}

impl Turn {
    const fn new(of: (ContentHash, u32), now: Instant) -> Self {
        Self {
            of,
            since: now,
            last_answer: now,
            last_placed: now,
            next_errand: now,
            is_accepted: false,
            fewest_stragglers: None,
            finding: None,
        }
    }

    fn hear(&mut self, order: &Order, stop: Stop, answer: ErrandResult, now: Instant) {
        match answer {
            Err(refusal) if (refusal.code, refusal.certainty) == (Code::Conflict, Certainty::Definite) => {
                self.finding = Some(Finding::Failed(refusal.detail));
            }
            Err(_) => {
                self.finding = (now.since(self.last_answer) >= SILENCE_MAX).then_some(Finding::Silent);
                self.next_errand = now + RETRY;
            }
            Ok(None) => {
                let is_new = order.parts[stop.part as usize].is_new;
                let restarts = stop.verb == Verb::Undo && order.can_undo && !is_new;
                (self.is_accepted, self.last_answer) = (true, now);
                self.finding = (!restarts && !matches!(stop.verb, Verb::Run(_))).then_some(Finding::Passed);
            }
            Ok(Some(app)) => {
                self.last_answer = now;
                self.next_errand = now + (now.since(self.since) / 10).clamp(LOOK.0, LOOK.1);
                let finding = self.judge(order, &app, now);
                // The part has been restored, whether or not that starts.
                self.finding = if stop.verb == Verb::Undo { finding.map(|_| Finding::Passed) } else { finding };
            }
        }
    }

    fn judge(&mut self, order: &Order, app: &Description, now: Instant) -> Option<Finding> {
        if app.leases.iter().any(|lease| !matches!(lease.state, InstanceState::Failed(_))) {
            self.last_placed = now;
        }
        let part = Part::of(app).filter(|part| part.operation == order.id);
        let stragglers = part.as_ref().map_or(0, |part| part.stragglers);
        let error = match part.map(|part| part.progress) {
            Some(Progress::Settled) => return (!self.waits_for(stragglers, now)).then_some(Finding::Passed),
            Some(Progress::Failed) => "it did not start",
            None => "another command has changed the app meanwhile",
            Some(Progress::Starting) if now.since(self.last_placed) >= UNPLACED_MAX => "no node can run an instance",
            Some(Progress::Starting) if now.since(self.since) >= STEP_MAX => "it did not start within two hours",
            Some(Progress::Starting) => return None,
        };
        Some(Finding::Failed(error.into()))
    }

    fn waits_for(&mut self, stragglers: u32, now: Instant) -> bool {
        self.fewest_stragglers.take_if(|(fewest, _)| stragglers < *fewest);
        let (_, since) = *self.fewest_stragglers.get_or_insert((stragglers, now));
        stragglers > 0 && now.since(since) < STRAGGLING_MAX
    }
}

/// The leader drives. If it has joined since the order, the parts would refuse it, and the other voters do.
fn is_driver(view: &View<'_>, order: &Order) -> bool {
    let is_named = |node| order.drivers.contains(&node);
    let stands_in = view.app.leader.is_some_and(|leader| !is_named(leader));
    is_named(view.me) && view.app.voters().any(|voter| voter == view.me) && (view.is_leader() || stands_in)
}

/// Whether a restored main app has its data and serves.
fn readiness(app: &Description) -> Option<Finding> {
    let failed = |error: &str| Some(Finding::Failed(error.into()));
    match Operation::of(app) {
        Some(copy) if copy.phase == Phase::Failed => return failed("its data was not restored"),
        Some(copy) if copy.is_incomplete() => return None,
        Some(copy) if copy.failure.is_some() => return failed("it cannot start"),
        _ => {}
    }
    match app.rollout()?.phase {
        _ if app.policy.scale.max == 0 => Some(Finding::Passed),
        rollout::Phase::Healthy => Some(Finding::Passed),
        rollout::Phase::Failed(_) => failed("it did not start"),
        _ => None,
    }
}
