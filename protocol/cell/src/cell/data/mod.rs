//! What a cell knows about the data outside its log: an app's volumes, or a bucket's chunks. From rules 25 on.
//!
//! Each member reports on its own copy. See `docs/design/data.md`.

mod report;
mod bug;

use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{
    codec,
    id::{NodeId, ReplicaId},
    refusal::{Code, Refusal},
    time::Timestamp,
};
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};

use super::{
    Description, Member, TenantAction, Write,
    state::{RESPONSES_STORE, RULES_OF_DATA},
};

pub use self::{
    bug::{DataBug, PlantedDataBug},
    report::{DataReport, DataState, FILLING_PERCENT, FULL_PERCENT},
};

/// The sizes of one app's volumes together. A snapshot or seed is one blob, which cannot hold much more.
pub const VOLUME_BYTES_MAX: u64 = 240 << 30;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Data {
    /// A member that has not reported yet has no entry. An unreachable member's entry may be out of date.
    #[n(0)]
    pub members: BTreeMap<ReplicaId, Reported>,
    /// The volumes' recovery epoch. `None`: they date from older rules, and use the cell's.
    #[n(1)]
    pub(super) epoch: Option<u64>,
    /// The survivor that a recovery of the volumes starts from, until it has started the new epoch.
    #[n(2)]
    pub base: Option<NodeId>,
    /// The highest lease number that the cell has granted.
    #[n(3)]
    pub last_lease: u64,
}

/// A member's latest report. Apply sets the times, which are the cell's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Reported {
    #[n(0)]
    pub report: DataReport,
    /// Rises with each report.
    #[n(1)]
    pub serial: u64,
    /// When its state last changed.
    #[n(2)]
    pub changed: Timestamp,
    /// When it was last current, or got further than `furthest`.
    #[n(3)]
    pub advanced: Timestamp,
    #[n(4)]
    pub(super) furthest: (Option<(u64, u64, u64)>, u32),
}

/// The members that the cell wants in the volumes' own Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumePlan {
    pub epoch: u64,
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
}

/// The tenant's order to continue the volumes from one copy, after they have lost their quorum and the cell has not.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct VolumeRecovery {
    /// The epoch that ends.
    #[n(0)]
    pub epoch: u64,
    #[n(1)]
    pub base: NodeId,
}

impl Data {
    /// Apply takes only the writer's own report and serial.
    pub const KEY: &str = "data/1";

    #[must_use]
    pub fn of(&self, member: ReplicaId) -> Option<&DataReport> {
        self.members.get(&member).map(|it| &it.report)
    }

    /// The size of the largest copy, roughly.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.members.values().map(|it| it.report.stored_bytes).max().unwrap_or(0)
    }
}

impl VolumeRecovery {
    const KEY: &str = "\0volume-recovery/1";

    #[must_use]
    pub const fn new(epoch: u64, base: NodeId) -> Self {
        Self { epoch, base }
    }

    /// What the tenant signs. Older rules reject it, because its store has no name.
    #[must_use]
    pub fn action(&self) -> TenantAction {
        let (store, key) = (RESPONSES_STORE.into(), Self::KEY.into());
        TenantAction::Write(vec![Write::Set { store, key, value: codec::encode(self) }])
    }

    pub(super) fn of(writes: &[Write]) -> Option<Self> {
        let [Write::Set { store, key, value }] = writes else { return None };
        (store == RESPONSES_STORE && key == Self::KEY).then(|| codec::decode(Self::KEY, value).ok())?
    }
}

impl Description {
    /// Whether it has volumes or is a bucket.
    #[must_use]
    pub fn has_bulk_data(&self) -> bool {
        self.policy.has_volumes() || self.policy.is_bucket()
    }

    /// `None` without [bulk data](Self::has_bulk_data), before rules 25, and for nodes outside the app.
    #[must_use]
    pub fn data(&self) -> Option<Data> {
        let annotation = self.annotation(Data::KEY).filter(|_| self.rules >= RULES_OF_DATA && self.has_bulk_data())?;
        codec::decode(Data::KEY, &annotation.value).ok()
    }

    /// The recovery epoch of the volumes, which rises with each recovery of the cell or of the volumes alone.
    #[must_use]
    pub fn volume_epoch(&self) -> u64 {
        self.data().and_then(|data| data.epoch).unwrap_or(self.line)
    }

    /// Whether a node that has no record of the volumes may start them as a founder. One that has reported a copy has
    /// been wiped since, and must not vote under its old id.
    #[must_use]
    pub fn may_found_volumes(&self, member: &Member) -> bool {
        self.hosting.as_ref().is_some_and(|it| it.volume_founders.contains(&(member.replica, member.node)))
            && self.data().is_none_or(|data| data.of(member.replica).is_none_or(|it| it.position.is_none()))
    }

    #[must_use]
    pub fn volume_plan(&self) -> VolumePlan {
        let base = self.data().and_then(|data| data.base);
        let voters: BTreeSet<_> = base.map_or_else(|| self.voters().collect(), |base| [base].into());
        let members = self.members.iter().filter(|it| it.votes || self.policy.is_home(it.jurisdiction));
        let learners = members.map(|it| it.node).filter(|node| !voters.contains(node)).collect();
        VolumePlan { epoch: self.volume_epoch(), voters, learners }
    }
}

/// Enforces [`VOLUME_BYTES_MAX`]. Volumes that were larger `before` may stay so.
pub fn check_volume_size(policy: &Policy, before: Option<&Policy>) -> Result<(), Refusal> {
    let total = |it: &Policy| it.volumes.iter().fold(0, |sum: u64, volume| sum.saturating_add(volume.size_bytes));
    if total(policy) <= VOLUME_BYTES_MAX.max(before.map_or(0, total)) {
        return Ok(());
    }
    let (asked, most) = (total(policy).div_ceil(1 << 30), VOLUME_BYTES_MAX >> 30);
    let advice = "use smaller sizes, or a bucket for large files";
    let detail = format!("the app's volumes would have {asked} GiB in all, and the limit is {most} GiB: {advice}");
    Err(Refusal::definite(Code::Invalid, detail))
}
