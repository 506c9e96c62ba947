//! The nodes that hold a bucket's cold data as shards. From rules 29 on. See `docs/design/shards.md`.
//!
//! The cell knows no shard. It appoints a holder for each of six slots, and replaces and pays the holders by what a
//! quorum of voters reports.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    codec,
    id::{CellId, ContentHash, NodeId},
    resources::{Price, Resources},
};
use bocage_membership::identity::Signed;
use bocage_scheduling::{capacity::Capabilities, placement::Policy};
use minicbor::{Decode, Encode};

use super::{Candidate, Description, Grant, HostAction, history::Location, state::RULES_OF_INDEX_2};

/// Shards of one segment. Any [`SHARDS_NEEDED`] of them give back its data.
pub const SLOTS: u8 = 6;
pub const SHARDS_NEEDED: u8 = 4;
/// In a bucket's release: the age in seconds from which an object is coded. Without it, none is.
pub const COLD_AFTER_VARIABLE: &str = "COLD_AFTER_SECONDS";
/// What a new holder must have free beyond the shards that exist.
const HEADROOM_BYTES: u64 = 64 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Shards {
    /// None, or one for each slot followed by the successors, which are still being filled.
    #[n(0)]
    pub holders: Vec<Holder>,
    /// The highest number of a holder so far.
    #[n(1)]
    pub numbered: u64,
    /// The size of each slot's shards, as a quorum has reported it.
    #[n(2)]
    pub slot_bytes: u64,
    /// By voter.
    #[n(3)]
    pub reports: BTreeMap<NodeId, ShardReport>,
    /// The last holders that lost or altered shards. They are chosen again only if no other node fits.
    #[n(4)]
    pub dismissed: Vec<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Holder {
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub slot: u8,
    #[n(2)]
    pub at: Location,
    #[n(3)]
    pub price: Price,
}

/// One voter's findings about the segments that it relies on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct ShardReport {
    /// Must rise, so that an old report cannot be replayed.
    #[n(0)]
    pub serial: u64,
    #[n(1)]
    pub slot_bytes: u64,
    /// The holders that have all of their shards, by number.
    #[n(2)]
    pub complete: BTreeSet<u64>,
    /// The holders that should be replaced, by number.
    #[n(3)]
    pub faults: BTreeMap<u64, HolderFault>,
    /// The fewest shards that are available of any segment. `None` without segments.
    #[n(4)]
    pub fewest: Option<u8>,
    /// A release that codes nothing, and under which the voter had no segment left.
    #[n(5)]
    pub released: Option<u64>,
}

/// Why a holder should be replaced, from the least serious on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
pub enum HolderFault {
    /// Its node drains, or its hoster refuses the bucket.
    #[n(0)]
    Leaving,
    /// It is outside the bucket's home, or no longer meets its requirements.
    #[n(1)]
    Misplaced,
    #[n(2)]
    Full,
    #[n(3)]
    Unreachable,
    #[n(4)]
    Missing,
    #[n(5)]
    Altered,
}

/// A voter's proposal of holders: one for each slot at first, and later one successor at a time.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Appointment {
    /// [`Shards::numbered`] as the voter saw it, so that it takes effect at most once.
    #[n(0)]
    pub after: u64,
    #[n(1)]
    pub candidates: Vec<(u8, Candidate, Signed<Grant>)>,
}

impl Shards {
    pub const KEY: &str = "shards/1";
    /// The item of a holder's lines in statements.
    pub const ITEM: &str = "shards";

    /// What holders' grants are for. It differs from the cell's own purpose, so that none can become a vote.
    #[must_use]
    pub fn purpose(cell: CellId) -> ContentHash {
        ContentHash::of(&[Self::KEY.as_bytes(), &cell.0].concat())
    }

    /// The bucket's policy as it applies to a new holder, which is granted like a replica of this size.
    #[must_use]
    pub fn policy(bucket: &Policy, disk_bytes: u64) -> Policy {
        let mut policy = bucket.clone();
        policy.replica = Resources { disk_bytes, ..Resources::default() };
        policy.needs = Some(bucket.replica_needs() | Capabilities::SHARDS);
        (policy.allow_degraded, policy.cut.home_cut) = (false, None);
        policy
    }

    /// What a new holder is asked to have free.
    #[must_use]
    pub const fn wanted_bytes(&self) -> u64 {
        self.slot_bytes.saturating_add(HEADROOM_BYTES)
    }

    /// The slot's holder, and then its successor.
    pub fn of_slot(&self, slot: u8) -> impl Iterator<Item = &Holder> {
        self.holders.iter().filter(move |it| it.slot == slot)
    }

    #[must_use]
    pub fn is_successor(&self, holder: &Holder) -> bool {
        self.of_slot(holder.slot).next().is_some_and(|first| first.number != holder.number)
    }

    /// The fault that a quorum of `voters` has found, or that `policy` shows. No minority can make it more serious.
    #[must_use]
    pub fn fault(&self, holder: &Holder, voters: &[NodeId], policy: &Policy) -> Option<HolderFault> {
        let found = voters.iter().filter_map(|voter| self.reports.get(voter)?.faults.get(&holder.number).copied());
        let is_barred = policy.requires.as_ref().is_some_and(|it| it.bars(holder.at.operator_id).is_some());
        let misplaced = (is_barred || !policy.is_home(holder.at.jurisdiction)).then_some(HolderFault::Misplaced);
        super::billing::vouched(found.collect(), voters.len()).or(misplaced)
    }

    /// The slots that need a new holder, the most urgent first.
    #[must_use]
    pub fn vacancies(&self, voters: &[NodeId], policy: &Policy) -> Vec<u8> {
        let mut slots: Vec<_> = (0..SLOTS)
            .filter_map(|slot| match self.of_slot(slot).collect::<Vec<_>>()[..] {
                [] => Some((None, slot)),
                [holder] => Some((Some(self.fault(holder, voters, policy)?), slot)),
                _ => None,
            })
            .collect();
        slots.sort_by_key(|(fault, _)| std::cmp::Reverse(*fault));
        slots.into_iter().map(|(_, slot)| slot).collect()
    }

    /// The fewest available shards of any segment, as a quorum has reported it. `None` while nothing is coded.
    #[must_use]
    pub fn fewest(&self, voters: &[NodeId]) -> Option<u8> {
        let lacking = voters.iter().filter_map(|voter| Some(SLOTS.saturating_sub(self.reports.get(voter)?.fewest?)));
        super::billing::vouched(lacking.collect(), voters.len()).map(|lacking| SLOTS - lacking)
    }
}

impl HolderFault {
    /// As status shows it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leaving => "leaving",
            Self::Misplaced => "misplaced",
            Self::Full => "full",
            Self::Unreachable => "unreachable",
            Self::Missing => "missing",
            Self::Altered => "altered",
        }
    }
}

impl Appointment {
    pub const KEY: &str = "shard-holders/1";

    #[must_use]
    pub const fn new(after: u64, candidates: Vec<(u8, Candidate, Signed<Grant>)>) -> Self {
        Self { after, candidates }
    }

    /// What a voter signs and submits.
    #[must_use]
    pub fn action(&self) -> HostAction {
        HostAction::Annotate { key: Self::KEY.into(), expected: 0, value: codec::encode(self) }
    }
}

impl Location {
    /// In the ledger, which can gain no field, a holder of shards is a replica whose site ends in this.
    pub const OF_SHARDS: &str = " (encrypted shards)";
}

pub(super) fn cold_after(env: &[(String, String)]) -> Option<Duration> {
    env.iter().find(|(name, _)| name == COLD_AFTER_VARIABLE)?.1.parse().ok().map(Duration::from_secs)
}

impl Description {
    /// `None` unless it is a bucket under rules 29 or later. Any node can read it.
    #[must_use]
    pub fn shards(&self) -> Option<Shards> {
        let is_in_force = self.rules >= RULES_OF_INDEX_2 && self.policy.is_bucket();
        let read = |it: &super::Annotation| codec::decode(Shards::KEY, &it.value).ok();
        is_in_force.then(|| self.annotation(Shards::KEY).and_then(read).unwrap_or_default())
    }

    /// The age from which the tenant wants a bucket's objects coded. `None` for nodes outside the app.
    #[must_use]
    pub fn cold_after(&self) -> Option<Duration> {
        cold_after(&self.env).filter(|_| self.policy.is_bucket())
    }
}
