//! What hosters have decided about an app, from rules 27 on. See `docs/design/contracts.md`.
//!
//! Hosters sign [`Directive`]s and [`Takedown`]s. One of the app's nodes submits each as an [`Update`], and the cell
//! keeps the result as its [`Contract`].

mod directive;
pub(crate) mod signer;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    codec,
    id::{NodeId, OperatorId},
    time::Timestamp,
};
use bocage_membership::identity::Signed;
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};

pub use self::directive::{Directive, HOLDS_MAX, Takedown};
use super::{
    Description,
    billing::{Account, Clauses, Mandate, Trial},
    state::RULES_OF_CONTRACTS,
};

/// The least time for which a terminated app stays suspended and exportable.
pub const TERMINATION_MIN: Duration = Duration::from_hours(30 * 24);

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Contract {
    /// Operators that joined the mesh after this are announced to the tenant.
    #[n(0)]
    pub since: Timestamp,
    /// The announced operators, each with the time from which it may hold the app.
    #[n(1)]
    pub newcomers: BTreeMap<OperatorId, Timestamp>,
    /// Of the billing hoster's last directive that was applied.
    #[n(2)]
    pub serial: u64,
    #[n(3)]
    pub hold: Option<Signed<Takedown>>,
    /// During a hold: the `min` and `max` to restore.
    #[n(4)]
    pub(super) scale: Option<(u32, u32)>,
    /// When the app is deleted, unless its suspension is lifted first.
    #[n(5)]
    pub deletion: Option<Timestamp>,
    /// The quota that is in force.
    #[n(6)]
    pub trial: Option<Trial>,
    /// Terms that name another invite. They apply once a statement has closed the current period.
    #[n(7)]
    pub successor: Option<Mandate>,
    /// Each node's last refusal or withdrawal of one, with its operator's name.
    #[n(8)]
    pub refusals: BTreeMap<NodeId, (String, Signed<Takedown>)>,
    /// See [`Intent::needs_hoster`](super::rollout::Intent::needs_hoster).
    #[n(9)]
    pub needs_hoster: bool,
    /// For Bocage's own crates.
    #[doc(hidden)]
    #[n(10)]
    pub orphaned: Option<signer::Orphaned>,
    /// The voters that have reported the billing hoster's exclusion. For Bocage's own crates.
    #[doc(hidden)]
    #[n(11)]
    pub witnesses: Option<BTreeSet<NodeId>>,
}

/// The value of an annotation under [`Contract::KEY`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Update {
    #[n(0)]
    Directive(#[n(0)] Signed<Directive>),
    /// With the name of its signer's operator.
    #[n(1)]
    Refusal(#[n(0)] String, #[n(1)] Signed<Takedown>),
    /// An operator has joined the mesh under this name.
    #[n(2)]
    Newcomer(#[n(0)] OperatorId, #[n(1)] String),
    /// A voter has seen the mesh exclude this operator, which is the app's billing hoster. From rules 30 on.
    #[n(3)]
    Excluded(#[n(0)] OperatorId),
}

impl Contract {
    pub const KEY: &str = "contract/1";

    /// The refusals that are in force: the node, its operator's name and the reason.
    pub fn refusing(&self) -> impl Iterator<Item = (NodeId, &str, String)> {
        self.refusals.iter().filter_map(|(node, (name, it))| Some((*node, &name[..], it.open().ok()?.reason?)))
    }

    /// The announced operators whose notice has not passed. Naming one in `require.operators` waives it.
    pub fn pending(&self, policy: &Policy, now: Timestamp) -> impl Iterator<Item = (OperatorId, Timestamp)> {
        let announced = self.newcomers.iter().map(|(operator, from)| (*operator, *from));
        announced.filter(move |(operator, from)| now < *from && !is_named(policy, *operator))
    }
}

pub(super) fn is_named(policy: &Policy, operator: OperatorId) -> bool {
    policy.requires.as_ref().is_some_and(|it| it.operators.contains(&operator))
}

impl Account {
    /// Those that the tenant has accepted.
    #[must_use]
    pub fn clauses(&self) -> Clauses {
        self.mandate.as_ref().map(Mandate::clauses).unwrap_or_default()
    }

    /// Whether a suspension is in force.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.suspension.as_ref().is_some_and(|it| it.scale.is_some())
    }
}

impl Description {
    /// `None` under older rules, and for nodes outside the app.
    #[must_use]
    pub fn contract(&self) -> Option<Contract> {
        let annotation = self.annotation(Contract::KEY).filter(|_| self.rules >= RULES_OF_CONTRACTS)?;
        codec::decode(Contract::KEY, &annotation.value).ok()
    }

    /// The policy for finding a new node, which leaves out the operators whose notice has not passed.
    #[must_use]
    pub fn search_policy(&self, now: Timestamp) -> Policy {
        let mut policy = self.policy.clone();
        for (operator, _) in self.contract().unwrap_or_default().pending(&self.policy, now) {
            policy.requires.get_or_insert_default().exclude_operators.push(operator);
        }
        policy
    }
}
