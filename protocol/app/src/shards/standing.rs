//! A holder is no member of its bucket's cell, so it asks the members. No single operator's answer deletes a shard.

use std::collections::BTreeSet;

use bocage_base::id::{NodeId, OperatorId, TenantId};
use bocage_cell::cell::{Description, shards::SLOTS};
use minicbor::{Decode, Encode};

use crate::data::witnesses_needed;

/// One member's account of a bucket, for one holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Standing {
    #[n(0)]
    pub tenant: TenantId,
    #[n(1)]
    pub app: String,
    #[n(2)]
    pub voters: Vec<NodeId>,
    /// Voters and learners.
    #[n(3)]
    pub members: Vec<NodeId>,
    /// The operators that make a quorum.
    #[n(4)]
    pub witnesses: usize,
    /// The cell lists the holder.
    #[n(5)]
    pub is_appointed: bool,
    /// What each holder is paid for.
    #[n(6)]
    pub slot_bytes: u64,
    /// The bucket is deleted, but may still be restored.
    #[n(7)]
    pub is_removed: bool,
    /// Its data is due for erasure. Nothing else is set then.
    #[n(8)]
    pub is_erased: bool,
    /// All six shards of every segment are available.
    #[n(9)]
    pub is_whole: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// Too few members agree. Nothing changes.
    Unconfirmed,
    Erased,
    /// `is_unanimous`: every member has answered so, and a shard that none of them claims may be deleted.
    Confirmed {
        standing: Standing,
        is_unanimous: bool,
    },
}

impl Standing {
    #[must_use]
    pub fn of(app: &Description, holder: NodeId) -> Self {
        let (shards, voters) = (app.shards().unwrap_or_default(), app.voters().collect::<Vec<_>>());
        Self {
            tenant: app.tenant,
            app: app.app.clone(),
            is_whole: shards.fewest(&voters).is_none_or(|fewest| fewest == SLOTS),
            voters,
            members: app.members.iter().map(|it| it.node).collect(),
            witnesses: witnesses_needed(app),
            is_appointed: shards.holders.iter().any(|it| it.at.node == holder),
            slot_bytes: shards.slot_bytes,
            is_removed: app.removed.is_some(),
            is_erased: false,
        }
    }

    #[must_use]
    pub fn erased() -> Self {
        Self { is_erased: true, ..Self::default() }
    }

    /// Judges the members' `answers`, each with its operator from its certificate. `known` is the last confirmed
    /// standing. Its voters must be among those who confirm the next, unless they have been silent for so long that the
    /// holder `is_orphan`.
    #[must_use]
    pub fn judge(known: Option<&Self>, is_orphan: bool, answers: &[(NodeId, OperatorId, Self)]) -> Verdict {
        let was_voter = |node: &NodeId| known.is_some_and(|it| it.voters.contains(node));
        let operators = |agrees: &dyn Fn(&NodeId, &Self) -> bool| {
            answers.iter().filter(|it| agrees(&it.0, &it.2)).map(|it| it.1).collect::<BTreeSet<_>>().len()
        };
        if known.is_some_and(|known| operators(&|node, it| it.is_erased && was_voter(node)) >= known.witnesses.max(1)) {
            return Verdict::Erased;
        }
        let support = |standing: &Self| {
            let agrees = |node: &NodeId, it: &Self| it.is_like(standing) && standing.members.contains(node);
            let nodes: Vec<_> = answers.iter().filter(|it| agrees(&it.0, &it.2)).map(|it| it.0).collect();
            let former = nodes.iter().filter(|node| was_voter(node)).count();
            let is_confirmed = standing.voters.iter().filter(|it| nodes.contains(it)).count()
                > standing.voters.len() / 2
                && operators(&agrees) >= known.unwrap_or(standing).witnesses.min(2)
                && (former > 0 || known.is_none() || is_orphan);
            is_confirmed.then_some((former, standing.members.iter().all(|it| nodes.contains(it))))
        };
        let confirmed = answers.iter().filter_map(|(_, _, it)| Some((support(it)?, it)));
        let Some(((_, is_unanimous), best)) = confirmed.max_by_key(|(support, _)| *support) else {
            return Verdict::Unconfirmed;
        };
        // The sizes differ for a moment after each change. No minority can raise or lower their median.
        let members = answers.iter().filter(|it| it.2.is_like(best) && best.members.contains(&it.0));
        let mut sizes: Vec<_> = members.map(|it| it.2.slot_bytes).collect();
        sizes.sort_unstable();
        let slot_bytes = sizes.get(sizes.len().saturating_sub(1) / 2).copied().unwrap_or(0);
        Verdict::Confirmed { standing: Self { slot_bytes, ..best.clone() }, is_unanimous }
    }

    fn is_like(&self, other: &Self) -> bool {
        !self.is_erased && *self == Self { slot_bytes: self.slot_bytes, ..other.clone() }
    }
}
