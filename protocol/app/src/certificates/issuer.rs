//! Decides which member orders a certificate, and when. The leader goes first, and another member steps in if it is
//! down or has no CA.
//!
//! ```text
//! due ─► Task::Prove ─► commit the order as a lock ─► Task::Order ─► commit the certificate or the failure
//!                                                       └─► Task::Fallback ─┘
//! ```

use std::{collections::BTreeMap, time::Duration};

use bocage_base::time::{Instant, Timestamp};

use super::{Advice, Certificate, Certificates, Failure, SealedKey, Source, Stage, are_kept_by};
use crate::{Action, Controller, Record as _, View};

/// The leader's head start on work that any member can do, and the pause between attempts.
pub const TURN: Duration = Duration::from_secs(2);
/// Another member takes over an order of this age, which is twice the time that the ACME client allows.
pub const ORDER_AGE_MAX: Duration = Duration::from_mins(10);
/// Timers follow the monotonic clock, so the wall clock is read again at least this often.
const WAIT_MAX: Duration = Duration::from_hours(1);
/// Attempts to commit an order's result. Time without a quorum uses none, because a certificate is costly to lose.
const COMMIT_TRIES_MAX: u32 = 40;
/// The pause after a new certificate proved useless, which keeps the orders within a CA's limits.
const USELESS_PAUSE: Duration = Duration::from_hours(1);
/// The pause between requests for renewal advice, unless the CA names one.
const ADVICE_PAUSE: Duration = Duration::from_hours(6);
/// The shortest such pause. It also bounds the orders if a CA always advises renewal.
const ADVICE_PAUSE_MIN: Duration = Duration::from_hours(1);
/// The longest such pause.
const ADVICE_PAUSE_MAX: Duration = Duration::from_hours(24);
/// The part of the second CA's message that is stored with the first's.
const FALLBACK_CHARS_MAX: usize = 200;

type Failures = BTreeMap<String, Failure>;

/// One member's part in one app's certificates.
#[derive(Debug, Default)]
pub struct Issuer {
    phase: Phase,
    /// Those of the attempt in progress, each with the expiry of the certificate that it had.
    names: BTreeMap<String, Option<Timestamp>>,
    next_advice: Option<Instant>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Watching,
    /// A name is due, and the leader has its turn.
    Yielding {
        until: Instant,
    },
    Working,
    Proven(Failures),
    Locking,
    /// The first CA has failed.
    Refused(Failures),
    /// The second CA is at work, after these failures of the first.
    FallingBack(Failures),
    Advised(Vec<Advice>, Duration),
    Committing {
        outcome: Outcome,
        tries: u32,
    },
    Pausing {
        until: Instant,
    },
}

#[derive(Debug)]
pub struct Facts {
    groups: [Vec<String>; 2],
    reaches_orderer: bool,
    acme_cas: usize,
}

impl Facts {
    /// The app's hostnames that this node can certify, and whether it is connected to the node of the stored order.
    ///
    /// The two groups get separate certificates, so that the zone's rate limit never holds up a tenant's own domain.
    #[must_use]
    pub const fn new(in_zone: Vec<String>, custom: Vec<String>, reaches_orderer: bool) -> Self {
        Self { groups: [in_zone, custom], reaches_orderer, acme_cas: 0 }
    }

    /// How many ACME CAs this node has. One can give renewal advice, and a second is the fallback.
    #[must_use]
    pub fn acme_cas(self, acme_cas: usize) -> Self {
        Self { acme_cas, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Task {
    /// Check that DNS assigns these names to the app, and that its [`super::Budget`] covers them.
    /// The outcome is [`Outcome::Checked`].
    Prove(Vec<String>),
    /// Obtain one certificate for these names.
    Order(Vec<String>),
    /// The same, from the second CA.
    Fallback(Vec<String>),
    /// Ask when to renew the app's certificates. The outcome is [`Outcome::Advised`].
    Advise,
    /// Revoke this certificate. The outcome is [`Outcome::Revoked`].
    Revoke(SealedKey),
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// All names but these are proven.
    Checked(Failures),
    Issued(Certificate),
    /// With the pause that the CA asks for.
    Advised(Vec<Advice>, Option<Duration>),
    Failed {
        failures: Failures,
        /// The directory of a CA that no longer knows the app's account.
        lost_account: Option<String>,
    },
    /// With whether the CA has confirmed it.
    Revoked(SealedKey, bool),
}

impl Controller for Issuer {
    type Facts = Facts;
    type Task = Task;
    type Outcome = Outcome;

    fn step(&mut self, view: &View<'_>, facts: &Facts) -> Action<Task> {
        let (stored, now) = (Certificates::of(view.app), view.now.instant);
        match &self.phase {
            Phase::Working | Phase::FallingBack(_) => return Action::Wait(WAIT_MAX),
            _ if !are_kept_by(view.app, view.me) => return Action::Idle,
            Phase::Yielding { until } | Phase::Pausing { until } if now < *until => {
                return Action::Wait(until.since(now));
            }
            Phase::Proven(_) | Phase::Locking | Phase::Refused(_) | Phase::Committing { .. } if !view.is_current => {
                return Action::Read;
            }
            // Unchanged advice needs no quorum, and so wakes no cell.
            Phase::Advised(advice, _) if !view.is_current && stored.clone().follow(advice, view.now.wall) => {
                return Action::Read;
            }
            _ => {}
        }
        let (phase, action) = match std::mem::take(&mut self.phase) {
            Phase::Yielding { .. } => self.begin(view, facts, &stored, true),
            Phase::Watching | Phase::Pausing { .. } => self.begin(view, facts, &stored, view.is_leader()),
            Phase::Proven(failures) => self.lock(view, facts, stored, failures),
            Phase::Locking if stored.is_ordered_by(view.me) => {
                (Phase::Working, Action::Run(Task::Order(self.ordered(facts))))
            }
            Phase::Committing { outcome, tries } => self.commit(view, &stored, outcome, tries),
            Phase::Refused(failures) => self.fall_back(view, facts, &stored, failures),
            Phase::Advised(advice, again) => {
                self.next_advice = Some(now + again);
                self.commit(view, &stored, Outcome::Advised(advice, None), 0)
            }
            Phase::Locking | Phase::Working | Phase::FallingBack(_) => pause(view, TURN),
        };
        self.phase = phase;
        action
    }

    fn finished(&mut self, outcome: Outcome) {
        self.phase = match (std::mem::take(&mut self.phase), outcome) {
            (_, Outcome::Checked(failures)) => Phase::Proven(failures),
            (_, Outcome::Advised(advice, again)) => {
                Phase::Advised(advice, again.unwrap_or(ADVICE_PAUSE).clamp(ADVICE_PAUSE_MIN, ADVICE_PAUSE_MAX))
            }
            (Phase::FallingBack(first), Outcome::Failed { failures, lost_account }) => Phase::Committing {
                outcome: Outcome::Failed { failures: both(first, failures), lost_account },
                tries: 0,
            },
            (_, Outcome::Failed { failures, lost_account: None }) => Phase::Refused(failures),
            (_, outcome) => Phase::Committing { outcome, tries: 0 },
        };
    }
}

type Next = (Phase, Action<Task>);

impl Issuer {
    fn begin(&mut self, view: &View<'_>, facts: &Facts, stored: &Certificates, has_turn: bool) -> Next {
        let wants_advice = facts.acme_cas > 0
            && self.next_advice.is_none_or(|next| next <= view.now.instant)
            && stored.issued.iter().any(|it| it.source == Source::Acme);
        let order = next_order(view, facts, stored);
        let revocation = stored.next_revocation().filter(|_| facts.acme_cas > 0 && order.is_err());
        let until_revocation = revocation.map_or(WAIT_MAX, |(_, due)| due.since(view.now.wall));
        let yielding = (Phase::Yielding { until: view.now.instant + TURN }, Action::Wait(TURN));
        if let Some((pem, _)) = revocation.filter(|_| until_revocation.is_zero()) {
            return if has_turn { (Phase::Working, Action::Run(Task::Revoke(pem.clone()))) } else { yielding };
        }
        match order {
            Err(_) if wants_advice => (Phase::Working, Action::Run(Task::Advise)),
            Err(wait) => (Phase::Watching, Action::Wait(wait.min(until_revocation))),
            Ok(_) if !has_turn => yielding,
            Ok(names) => {
                self.names = names.iter().map(|name| (name.clone(), expiry(stored, name))).collect();
                (Phase::Working, Action::Run(Task::Prove(names)))
            }
        }
    }

    /// Records the proofs, and takes the lock if a proven name is due.
    fn lock(&mut self, view: &View<'_>, facts: &Facts, mut all: Certificates, failures: Failures) -> Next {
        let is_unchanged = self.names.iter().all(|(name, before)| expiry(&all, name) == *before);
        let is_wanted = |names: Vec<String>| self.names.keys().all(|name| names.contains(name));
        if !is_unchanged || !next_order(view, facts, &all).is_ok_and(is_wanted) {
            return pause(view, TURN);
        }
        self.names.retain(|name, _| !failures.contains_key(name));
        all.failures.retain(|name, failure| failure.stage != Stage::Proof || !self.names.contains_key(name));
        all.record(failures);
        let phase = if self.names.keys().any(|name| all.due(name) <= view.now.wall) {
            all.set_order(view.me, view.now.wall, BTreeMap::new());
            Phase::Locking
        } else {
            Phase::Pausing { until: view.now.instant + TURN }
        };
        (phase, Action::Write(all.replacing(view.app)))
    }

    /// A name that failed validation would fail at any CA, and a brief outage is no reason to change the issuer.
    fn fall_back(&self, view: &View<'_>, facts: &Facts, stored: &Certificates, failures: Failures) -> Next {
        let is_urgent = failures.iter().any(|(name, it)| it.stage == Stage::Ca && !stored.can_wait(name, it.retry));
        if facts.acme_cas > 1 && is_urgent && stored.is_ordered_by(view.me) {
            return (Phase::FallingBack(failures), Action::Run(Task::Fallback(self.ordered(facts))));
        }
        self.commit(view, stored, Outcome::Failed { failures, lost_account: None }, 0)
    }

    /// The attempt's names, in the order that the app lists them.
    fn ordered(&self, facts: &Facts) -> Vec<String> {
        let mut names: Vec<_> = self.names.keys().cloned().collect();
        names.sort_by_key(|name| facts.groups.iter().flatten().position(|it| it == name));
        names
    }

    /// Writes until the record shows the outcome. Applying an outcome twice changes nothing.
    fn commit(&self, view: &View<'_>, stored: &Certificates, outcome: Outcome, tries: u32) -> Next {
        let mut all = stored.clone();
        all.order.take_if(|order| order.by == view.me);
        match &outcome {
            Outcome::Issued(certificate) => self.install(&mut all, certificate.clone(), view.now.wall),
            Outcome::Failed { failures, lost_account } => {
                all.accounts.retain(|directory, _| Some(directory) != lost_account.as_ref());
                all.record(failures.clone());
            }
            Outcome::Advised(advice, _) => _ = all.follow(advice, view.now.wall),
            Outcome::Revoked(pem, is_done) => all.record_revocation(&pem.body, *is_done, view.now.wall),
            Outcome::Checked(_) => {}
        }
        all.retire(&stored.issued, view.now.wall);
        match outcome {
            _ if all == *stored => pause(view, TURN),
            _ if tries < COMMIT_TRIES_MAX => {
                (Phase::Committing { outcome, tries: tries + 1 }, Action::Write(all.replacing(view.app)))
            }
            Outcome::Issued(certificate) => {
                let reason = "cannot store the new certificate: the app may have too many domains";
                let failures = useless(stored, &certificate.names, reason, view.now.wall);
                self.commit(view, stored, Outcome::Failed { failures, lost_account: None }, 0)
            }
            Outcome::Failed { .. } | Outcome::Checked(_) | Outcome::Revoked(..) => pause(view, USELESS_PAUSE),
            Outcome::Advised(..) => pause(view, TURN),
        }
    }

    fn install(&self, all: &mut Certificates, mut certificate: Certificate, now: Timestamp) {
        // The tenant may have uploaded a certificate meanwhile.
        certificate.names.retain(|name| self.names.get(name) == Some(&expiry(all, name)));
        if certificate.names.is_empty() || all.issued.iter().any(|it| it.pem.body == certificate.pem.body) {
            return;
        }
        let new: Vec<_> = certificate.names.iter().filter(|name| all.is_new(name)).cloned().collect();
        certificate.new_names = (certificate.source == Source::Acme && !new.is_empty()).then_some(new);
        let (names, is_due) = (certificate.names.clone(), certificate.renew_at() <= now);
        all.install(certificate);
        if is_due {
            let reason = "the new certificate is already due for renewal: a node's clock may be wrong";
            all.record(useless(all, &names, reason, now));
        }
    }
}

/// The names to order now, or how long to wait.
fn next_order(view: &View<'_>, facts: &Facts, stored: &Certificates) -> Result<Vec<String>, Duration> {
    let now = view.now.wall;
    let first_due = |names: &[String]| names.iter().map(|name| stored.due(name)).min();
    let groups = facts.groups.iter().filter_map(|names| Some((first_due(names)?, names)));
    let (due, names) = groups.min_by_key(|(due, _)| *due).ok_or(WAIT_MAX)?;
    if due > now {
        return Err(due.since(now).min(WAIT_MAX));
    }
    let is_taken = stored.order.as_ref().is_some_and(|order| {
        let age = now.since(order.started).max(order.started.since(now));
        order.by != view.me && facts.reaches_orderer && view.app.is_hosted_by(order.by) && age < ORDER_AGE_MAX
    });
    if is_taken { Err(TURN) } else { Ok(names.iter().filter(|name| stored.may_order(name, now)).cloned().collect()) }
}

/// What to record when both CAs have failed. Every attempt starts at the first CA, so its pause is the least.
fn both(mut first: Failures, second: Failures) -> Failures {
    if second.values().any(|it| it.stage == Stage::Validation) {
        // The other names need not wait for these.
        return second;
    }
    for (name, failure) in &mut first {
        if let Some(other) = second.get(name) {
            failure.reason.push_str("\nThe second CA failed too: ");
            failure.reason.extend(other.reason.chars().take(FALLBACK_CHARS_MAX));
            // The first CA may recover long before the second's limit ends.
            failure.retry = other.retry.clamp(failure.retry, failure.retry + USELESS_PAUSE);
        }
    }
    first
}

fn pause(view: &View<'_>, time: Duration) -> Next {
    (Phase::Pausing { until: view.now.instant + time }, Action::Wait(time))
}

fn expiry(all: &Certificates, name: &str) -> Option<Timestamp> {
    all.find(name).map(|certificate| certificate.not_after)
}

fn useless(all: &Certificates, names: &[String], reason: &str, now: Timestamp) -> Failures {
    names.iter().map(|name| all.failure(name, Stage::Ca, reason, |_| now + USELESS_PAUSE)).collect()
}
