//! Which voter copies the data of a restore or undelete, and when. See `docs/design/operations.md`.
//!
//! Apply admits one runner at a time, so the turns here only save rejected claims.

#[cfg(test)]
mod tests;

use std::time::Duration;

use bocage_base::time::{Instant, Timestamp};
use bocage_cell::internal::operation::{Operation, Phase, RUNNER_SILENCE_MAX, Report, Step};

use crate::{Action, Controller, Record as _, View, record::record};

/// The runner reports its progress this often.
const HEARTBEAT: Duration = Duration::from_secs(3);
/// Each voter's head start over the next.
const TURN: Duration = Duration::from_secs(2);
/// A replica becomes ready without a change to the cell.
const POLL: Duration = Duration::from_secs(1);
/// The pause after a failed attempt doubles from a second up to this.
const RETRY_MAX: Duration = Duration::from_mins(1);
/// No wait for an expiry is longer, because the clock can be set.
const EXPIRY_CHECK: Duration = Duration::from_hours(1);

record!(Report, Report::KEY, cbor);

/// What a voter knows of itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct CopyFacts {
    /// Whether it has a current replica of the volumes, or runs the bucket's gateway.
    pub is_ready: bool,
    /// The chain of that replica's history.
    pub chain: Option<u64>,
    /// By its running attempt.
    pub copied_bytes: u64,
}

/// One voter's part in one app's operations.
#[derive(Debug, Default)]
pub struct Copier {
    attempt: Option<Attempt>,
    /// The attempts that had begun when this node sent its claim.
    claimed_after: Option<u32>,
    due_since: Option<Instant>,
    /// A report changes the operation, and not the record that carried it.
    has_reported: bool,
}

#[derive(Debug)]
struct Attempt {
    /// The operation's id, and the attempt's number.
    of: (u64, u32),
    end: Option<Step>,
}

impl Controller for Copier {
    type Facts = CopyFacts;
    /// Copies the data. It must stop once this attempt is no longer the operation's.
    type Task = Operation;
    /// [`Step::Finish`] or [`Step::Fail`].
    type Outcome = Step;

    fn step(&mut self, view: &View<'_>, facts: &CopyFacts) -> Action<Operation> {
        if std::mem::take(&mut self.has_reported) {
            return Action::Read;
        }
        let (app, due_since) = (view.app, self.due_since.take());
        let is_voter = app.removed.is_none() && app.voters().any(|voter| voter == view.me);
        let operation = Operation::of(app).filter(|_| is_voter);
        if let Some(action) = self.follow_attempt(view, operation.as_ref(), facts) {
            return action;
        }
        let Some(operation) = operation else { return Action::Idle };
        let now = view.now.wall;
        let is_mine = operation.runner.is_some_and(|runner| runner.node == view.me);
        if is_mine && self.claimed_after.take_if(|before| operation.attempts > *before).is_some() {
            self.attempt = Some(Attempt { of: (operation.id, operation.attempts), end: None });
            return Action::Run(operation);
        }
        if let Some(runner) = operation.runner.filter(|runner| !is_mine && now < runner.heard + RUNNER_SILENCE_MAX) {
            return Action::Wait((runner.heard + RUNNER_SILENCE_MAX).since(now).min(RUNNER_SILENCE_MAX));
        }
        match operation.expires() {
            None => Action::Idle,
            Some(at) if at <= now && !is_mine => self.report(view, &operation, Step::Expire),
            Some(at) if operation.phase != Phase::Copying => Action::Wait(at.since(now).min(EXPIRY_CHECK)),
            Some(_) if !facts.is_ready || now < retry_at(&operation) => Action::Wait(POLL),
            Some(_) => {
                let due_since = *self.due_since.insert(due_since.unwrap_or(view.now.instant));
                let turn = due_since + TURN * rank(view, &operation);
                if view.now.instant < turn {
                    return Action::Wait(turn.since(view.now.instant));
                }
                self.claimed_after = Some(operation.attempts);
                self.report(view, &operation, Step::Claim { chain: facts.chain })
            }
        }
    }

    fn finished(&mut self, end: Step) {
        if let Some(attempt) = &mut self.attempt {
            attempt.end = Some(end);
        }
    }
}

impl Copier {
    /// `None` once the attempt has ended, and its result is recorded or no longer wanted.
    fn follow_attempt(
        &mut self,
        view: &View<'_>,
        operation: Option<&Operation>,
        facts: &CopyFacts,
    ) -> Option<Action<Operation>> {
        let Attempt { of, end } = self.attempt.as_ref()?;
        let current = operation.filter(|operation| (operation.id, operation.attempts) == *of);
        match (current.and_then(|operation| Some((operation, operation.runner?))), end.clone()) {
            (Some((operation, _)), Some(end)) => Some(self.report(view, operation, end)),
            (Some((operation, runner)), None) if view.now.wall.since(runner.heard) >= HEARTBEAT => {
                Some(self.report(view, operation, Step::Progress { copied_bytes: facts.copied_bytes }))
            }
            (_, None) => Some(Action::Wait(POLL)),
            // This node's own copy may be older than its claim.
            (None, Some(_)) if !view.is_current && operation.is_some() => Some(Action::Read),
            (None, Some(_)) => {
                self.attempt = None;
                None
            }
        }
    }

    fn report(&mut self, view: &View<'_>, operation: &Operation, step: Step) -> Action<Operation> {
        self.has_reported = view.is_current;
        view.if_current(|| Action::Write(Report { id: operation.id, step }.replacing(view.app)))
    }
}

fn retry_at(operation: &Operation) -> Timestamp {
    let pause = Duration::from_millis(500 << operation.attempts.min(8)).min(RETRY_MAX);
    operation.failure.as_ref().map_or(Timestamp(0), |failure| failure.at + pause)
}

/// The place of this voter in the order of turns. The one that failed or fell silent comes last.
fn rank(view: &View<'_>, operation: &Operation) -> u32 {
    let silent = operation.runner.map(|runner| runner.node).filter(|node| *node != view.me);
    let last = silent.or(operation.failure.as_ref().map(|failure| failure.node));
    let mut voters: Vec<_> = view.app.voters().collect();
    // The volumes' group is usually led where the instance runs, and a bucket's gateway is there.
    voters.sort_by_key(|node| (Some(*node) == last, view.app.leases.iter().all(|lease| lease.node != *node), *node));
    (0..).zip(voters).find_map(|(rank, node)| (node == view.me).then_some(rank)).unwrap_or(0)
}
