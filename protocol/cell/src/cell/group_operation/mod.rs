//! A change to a main app and its tiers, which their cells finish or undo without the CLI. From rules 30 on.
//!
//! It is a two-phase commit with the main app's log as the coordinator's. The CLI stages commands in each [`Part`], and
//! commits one [`Order`] to the main app, whose agenda then lists the visits that remain:
//!
//! ```text
//!   open each part ─► run each step ─► commit each part
//!          └───────────────┴─ a failure ─► undo each part
//! ```
//!
//! See `docs/design/operations.md`.

mod part;

use std::{cmp::Reverse, fmt};

use bocage_base::{
    codec::{self, Blob},
    id::{CellId, ContentHash, NodeId},
    time::Timestamp,
};
use bocage_membership::identity::{Signed, Statement};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{
    Description, TenantAction, Write,
    operation::ORDER_LASTS,
    rollout::Revision,
    state::{RESPONSES_STORE, rules::RULES_OF_OPERATIONS},
};
pub use part::{Part, Progress, STAGING_LASTS, Staging, Verb, Visit};

/// The main app's current or last operation. Only apply changes it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct GroupOperation {
    #[n(0)]
    pub id: ContentHash,
    #[n(1)]
    pub kind: Kind,
    /// Cell time of its order.
    #[n(2)]
    pub since: Timestamp,
    /// `None` once it has ended.
    #[n(3)]
    pub order: Option<Signed<Order>>,
    /// The next visit comes first.
    #[n(4)]
    pub agenda: Vec<Stop>,
    /// Rises with each change of the agenda. Reports name it, so that a late one has no effect.
    #[n(5)]
    pub serial: u32,
    /// The visits in a row that a part did not answer.
    #[n(6)]
    pub silences: u32,
    /// Why it was given up.
    #[n(7)]
    pub failure: Option<Failure>,
    /// Why a part could not be undone or deleted.
    #[n(8)]
    pub leftover: Option<String>,
}

/// What the tenant or a token signs.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Order {
    /// Random. The staged commands name it.
    #[n(0)]
    pub id: ContentHash,
    #[n(1)]
    pub kind: Kind,
    #[n(2)]
    pub issued: Timestamp,
    /// The main app comes first.
    #[n(3)]
    pub parts: Vec<Participant>,
    /// Each runs the next staged command of the part with this index.
    #[n(4)]
    pub steps: Vec<u32>,
    /// The main app's members. The parts take visits from no other node.
    #[n(5)]
    pub drivers: Vec<NodeId>,
    /// Without it, the steps that ran before a failure stay in force.
    #[n(6)]
    pub can_undo: bool,
    /// See [`Staging::replaces`].
    #[n(7)]
    pub replaces: Option<ContentHash>,
}

impl Statement for Order {
    const DOMAIN: &'static str = "bocage/v1/group-order";
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Participant {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub name: String,
    /// What the signer saw. The part takes no step from any other.
    #[n(2)]
    pub revision: Revision,
    /// It was created for this operation.
    #[n(3)]
    pub is_new: bool,
    /// Its last staged command deletes it, which only the commit runs.
    #[n(4)]
    pub is_surplus: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[cbor(index_only)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    #[n(0)]
    Deploy,
    #[n(1)]
    Rollback,
    #[n(2)]
    Secrets,
    #[n(3)]
    Configure,
    #[n(4)]
    Restart,
    /// The steps wait until the main app has its data and serves. An undelete or import is one too.
    #[n(5)]
    Restore,
    /// Like a purge, it has no staged commands and cannot be undone.
    #[n(6)]
    Delete,
    #[n(7)]
    Purge,
}

/// An entry of the agenda.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Stop {
    /// An index into the order's parts.
    #[n(0)]
    pub part: u32,
    #[n(1)]
    pub verb: Verb,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Failure {
    #[n(0)]
    pub at: Verb,
    #[n(1)]
    pub error: String,
}

/// What a signer asks of the main app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Request {
    #[n(0)]
    Begin(#[n(0)] Signed<Order>),
    #[n(1)]
    Cancel(#[n(0)] ContentHash),
}

/// What a voter tells its own cell.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Report {
    /// How the first visit of the agenda ended.
    #[n(0)]
    Visited {
        #[n(0)]
        id: ContentHash,
        #[n(1)]
        serial: u32,
        #[n(2)]
        finding: Finding,
    },
    /// The operation, or the cell's part in one, has outlived its time.
    #[n(1)]
    Expire,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Finding {
    #[n(0)]
    Passed,
    #[n(1)]
    Failed(#[n(0)] String),
    #[n(2)]
    Silent,
}

impl GroupOperation {
    pub const KEY: &str = "group-operation/1";

    /// `None` before rules 30, and for nodes outside the app.
    #[must_use]
    pub fn of(app: &Description) -> Option<Self> {
        let annotation = app.annotation(Self::KEY).filter(|_| app.rules >= RULES_OF_OPERATIONS)?;
        codec::decode(Self::KEY, &annotation.value).ok()
    }

    /// `None` once it has ended.
    #[must_use]
    pub fn next(&self) -> Option<Stop> {
        self.agenda.first().copied()
    }

    /// Whether a failure or a cancellation would still undo it.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.next().is_some_and(|stop| !matches!(stop.verb, Verb::Commit | Verb::Undo))
    }

    /// Whether only parts that do not answer remain.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        !self.agenda.is_empty() && self.silences as usize >= self.agenda.len()
    }

    /// When [`Report::Expire`] gives it up, or ends it if it is decided.
    #[must_use]
    pub fn expires(&self) -> Option<Timestamp> {
        let lasts = if self.is_undecided() { ORDER_LASTS } else { ORDER_LASTS * 2 };
        self.next().map(|_| self.since + lasts)
    }
}

impl Order {
    /// The commands that must be staged in this part.
    #[must_use]
    pub fn commands_of(&self, part: u32) -> usize {
        let is_surplus = self.parts.get(part as usize).is_some_and(|participant| participant.is_surplus);
        self.steps.iter().filter(|step| **step == part).count() + usize::from(is_surplus)
    }

    fn changed_parts(&self) -> impl Iterator<Item = u32> {
        (0..).zip(&self.parts).map(|(index, _)| index).filter(|index| self.commands_of(*index) > 0)
    }

    pub(super) fn agenda(&self) -> Vec<Stop> {
        if self.kind.deletes() {
            let tiers = (0..).zip(&self.parts).skip(1);
            return tiers.map(|(part, _)| Stop { part, verb: Verb::Commit }).collect();
        }
        let each_part = |verb| self.changed_parts().map(move |part| Stop { part, verb });
        let wait = (self.kind == Kind::Restore).then_some(Stop { part: 0, verb: Verb::AwaitData });
        let steps = (0..).zip(&self.steps).map(|(step, part)| Stop { part: *part, verb: Verb::Run(step) });
        each_part(Verb::Open).chain(wait).chain(steps).chain(each_part(Verb::Commit)).collect()
    }

    /// Backwards, but a new part goes only when no other sends it requests.
    pub(super) fn agenda_of_undo(&self) -> Vec<Stop> {
        let mut parts: Vec<_> = self.changed_parts().collect();
        parts.sort_by_key(|part| {
            let is_new = self.parts[*part as usize].is_new;
            (is_new, Reverse(self.steps.iter().rposition(|step| step == part)))
        });
        parts.into_iter().map(|part| Stop { part, verb: Verb::Undo }).collect()
    }
}

impl Failure {
    /// The error of an operation that its signer has cancelled.
    pub const CANCELLED: &str = "it was cancelled";
}

impl Kind {
    #[must_use]
    pub const fn deletes(self) -> bool {
        matches!(self, Self::Delete | Self::Purge)
    }
}

impl Request {
    /// What the tenant or token signs.
    #[must_use]
    pub fn action(&self) -> TenantAction {
        let (store, key) = (RESPONSES_STORE.into(), GroupOperation::KEY.into());
        TenantAction::Write(vec![Write::Set { store, key, value: codec::encode(self) }])
    }

    /// The encoded request of [`Self::action`].
    pub(super) fn carried_by(action: &TenantAction) -> Option<&Blob> {
        let TenantAction::Write(writes) = action else { return None };
        let [Write::Set { store, key, value }] = &writes[..] else { return None };
        (store == RESPONSES_STORE && key == GroupOperation::KEY).then_some(value)
    }
}

impl Report {
    /// Apply takes a report under this key, and stores none.
    pub const KEY: &str = "group-report/1";
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deploy => "deploy",
            Self::Rollback => "rollback",
            Self::Secrets => "change of secrets",
            Self::Configure => "change of settings",
            Self::Restart => "restart",
            Self::Restore => "restore",
            Self::Delete => "deletion",
            Self::Purge => "purge",
        })
    }
}
