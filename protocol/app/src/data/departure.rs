//! Decides when a former member may delete its copy. It asks each voter itself, and no single answer is enough.

use std::collections::BTreeSet;

use bocage_base::id::{NodeId, OperatorId};
use bocage_cell::cell::{Description, data::DataReport};
use minicbor::{Decode, Encode};

/// What a member tells any other node about an app and its own copy.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Testimony {
    /// The app is deleted, and its data is no longer kept.
    #[n(0)]
    pub is_removed: bool,
    #[n(1)]
    pub is_bucket: bool,
    /// The volumes' recovery epoch.
    #[n(2)]
    pub epoch: u64,
    #[n(3)]
    pub voters: BTreeSet<NodeId>,
    #[n(4)]
    pub members: BTreeSet<NodeId>,
    /// As it is now. `None` if the app has no bulk data.
    #[n(5)]
    pub report: Option<DataReport>,
}

impl Testimony {
    /// From a node that has erased the app.
    #[must_use]
    pub fn erased() -> Self {
        let (voters, members) = (BTreeSet::new(), BTreeSet::new());
        Self { is_removed: true, is_bucket: false, epoch: 0, voters, members, report: None }
    }

    #[must_use]
    pub fn new(app: &Description, mut report: Option<DataReport>) -> Self {
        if let Some(report) = &mut report {
            report.used_percent.clear();
        }
        Self {
            is_removed: app.is_erased(),
            is_bucket: app.policy.is_bucket(),
            epoch: app.volume_epoch(),
            voters: app.voters().collect(),
            members: app.members.iter().map(|it| it.node).collect(),
            report,
        }
    }
}

/// How many operators must agree to a deletion. A member records this while it can still verify it.
#[must_use]
pub fn witnesses_needed(app: &Description) -> usize {
    app.members.iter().filter(|it| it.votes).map(|it| it.operator).collect::<BTreeSet<_>>().len() / 2 + 1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Departure {
    /// The copy may still be needed.
    Unconfirmed,
    /// The app is deleted, and its data is due for erasure.
    Removed,
    /// Every voter has the data, in this recovery epoch.
    Replaced { epoch: u64 },
}

impl Departure {
    /// `answers` has each node's operator from its certificate, and `needed` is [`witnesses_needed`].
    #[must_use]
    pub fn judge(me: NodeId, needed: usize, answers: &[(NodeId, OperatorId, Testimony)]) -> Self {
        let operators = |agrees: &dyn Fn(NodeId, &Testimony) -> bool| {
            answers.iter().filter(|it| agrees(it.0, &it.2)).map(|it| it.1).collect::<BTreeSet<_>>().len()
        };
        let Some((_, _, first)) = answers.first() else { return Self::Unconfirmed };
        if operators(&|_, it| it.is_removed) >= needed.max(1) {
            return Self::Removed;
        }
        let has_data = |node: NodeId, it: &Testimony| {
            (it.epoch, &it.voters) == (first.epoch, &first.voters)
                && it.voters.contains(&node)
                && !it.members.contains(&me)
                && it.report.as_ref().is_some_and(|report| report.is_in_service() && report.missing_chunks == 0)
        };
        let all_have_it =
            first.voters.iter().all(|voter| answers.iter().any(|it| it.0 == *voter && has_data(it.0, &it.2)));
        if all_have_it && operators(&has_data) >= needed.max(1) {
            Self::Replaced { epoch: first.epoch }
        } else {
            Self::Unconfirmed
        }
    }
}
