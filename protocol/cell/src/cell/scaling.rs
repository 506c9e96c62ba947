//! The autoscaler: from the concurrency that hosts report to a number of instances. From rules 21 on.
//!
//! It grows at once, and shrinks to the most that was needed within the cooldown, like the stabilisation window of
//! the Kubernetes autoscaler. It runs at apply, so any change to it needs a new rules version.

use std::time::Duration;

use bocage_base::{id::NodeId, resources::Resources, time::Timestamp};
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};

use super::{Description, LeaseInfo, Workload, state::RULES_OF_USAGE};

/// What a parked lease reserves.
pub const PARKED: Resources = Resources { cpu_millis: 1, memory_bytes: 1 << 20, disk_bytes: 0 };
/// What a parked app's replica reserves for its log, beside its data.
const PARKED_LOG_BYTES: u64 = 8 << 20;
/// Growth pauses this long after an instance joins or leaves, because reports count the requests that moved twice.
const SETTLE: Duration = Duration::from_secs(2);
/// An app grows above this percentage of its target.
const GROW_PERCENT: u64 = 110;
/// It shrinks only as far as the remaining instances stay within this percentage.
const SHRINK_PERCENT: u64 = 80;

/// What a host reports of an instance's work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct InstanceLoad {
    /// Mean requests in flight, in thousandths.
    #[n(0)]
    pub concurrency_milli: u32,
    /// Nothing runs. The lease stays in routes, and its host starts the instance on a request.
    #[n(1)]
    pub parked: bool,
}

/// Why an app has fewer instances than its load needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum GrowthLimit {
    #[n(0)]
    Max,
    /// Another instance at the lowest price that the app pays would exceed `max_price`.
    #[n(1)]
    Price,
    #[n(2)]
    Budget,
    /// No further node has granted a lease so far.
    #[n(3)]
    Capacity,
}

/// The autoscaler's part of a cell's state. Counts are of instances at home.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Scaling {
    /// The count to keep. 0: `scale.min` suffices.
    #[n(0)]
    pub desired: u32,
    /// The count that the reported load needs, whatever the limits.
    #[n(1)]
    pub needed: u32,
    #[n(2)]
    pub limit: Option<GrowthLimit>,
    /// The size of the app's keys, while all its leases are parked.
    #[n(3)]
    pub parked_bytes: Option<u64>,
    /// The count that the present load justifies.
    #[n(4)]
    level: u32,
    /// Higher levels within the cooldown, in descending order, each with the time at which it ended.
    #[n(5)]
    recent: Vec<(u32, Timestamp)>,
    #[n(6)]
    serving: u32,
    #[n(7)]
    parks: bool,
    /// When `serving` or `parks` changed, until that has settled.
    #[n(8)]
    changed: Option<Timestamp>,
}

/// What the autoscaler sees of its cell.
#[derive(Clone, Copy)]
pub(super) struct Observed {
    pub(super) now: Timestamp,
    pub(super) concurrency_milli: u64,
    pub(super) serving: u32,
    /// The most instances that may run.
    pub(super) ceiling: u32,
}

impl Scaling {
    /// Whether time alone will change something. The cell must then stay awake, so that hosts renew.
    pub(super) fn is_pending(&self) -> bool {
        self.changed.is_some() || !self.recent.is_empty()
    }

    /// Returns whether the load is too much even for the ceiling.
    pub(super) fn step(&mut self, policy: &Policy, observed: Observed) -> bool {
        let Observed { now, concurrency_milli, serving, ceiling } = observed;
        let count_at = |percent: u64| {
            let each = u64::from(policy.scale.target_concurrency.max(1)) * 10 * percent;
            u32::try_from(concurrency_milli.div_ceil(each)).unwrap_or(u32::MAX)
        };
        // A host without a replica learns of a new `min` only when it renews.
        if (self.serving > 0 && self.serving != serving) || self.parks != policy.scale.parks() {
            self.changed = Some(now);
        }
        self.changed.take_if(|at| !(*at..*at + SETTLE).contains(&now));
        (self.serving, self.parks, self.needed) = (serving, policy.scale.parks(), count_at(100));

        let floor = policy.scale.min.max(1);
        let current = self.desired.max(floor);
        let grows = count_at(GROW_PERCENT) > current && self.changed.is_none();
        let level = if grows { self.needed } else { count_at(SHRINK_PERCENT).min(current) }.min(ceiling);
        let level = if level > floor { level } else { 0 };
        self.recent.push((std::mem::replace(&mut self.level, level), now));
        self.recent.retain_mut(|(count, ended)| {
            // Cell time can be set back.
            *ended = now.min(*ended);
            *count > level.max(floor) && now < *ended + policy.cooldown()
        });
        self.desired = self.recent.first().map_or(level, |(count, _)| ceiling.min(*count));
        count_at(GROW_PERCENT) > ceiling
    }
}

impl LeaseInfo {
    /// See [`InstanceLoad::parked`].
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.load.is_some_and(|load| load.parked)
    }

    /// As last reported. Hosts do not report small changes.
    #[must_use]
    pub fn concurrency_milli(&self) -> u32 {
        self.load.map_or(0, |load| load.concurrency_milli)
    }
}

impl Description {
    /// Whether hosts park the app's idle instances.
    #[must_use]
    pub const fn parks(&self) -> bool {
        self.rules >= RULES_OF_USAGE && self.policy.scale.parks()
    }

    /// What the app reserves on a node, as far as its cell knows.
    #[must_use]
    pub fn reserved_on(&self, node: NodeId) -> Resources {
        self.reserved_with(node, LeaseInfo::is_parked)
    }

    /// As [`Self::reserved_on`], for a host, which knows first whether its lease is parked.
    #[must_use]
    pub fn reserved_with(&self, node: NodeId, is_parked: impl Fn(&LeaseInfo) -> bool) -> Resources {
        let replica = self.members.iter().find(|member| member.node == node).map(|_| self.reserved_by_replica());
        let leases = self.leases.iter().filter(|lease| lease.node == node);
        leases.fold(replica.unwrap_or_default(), |sum, lease| {
            sum.plus(if is_parked(lease) { &PARKED } else { &self.policy.instance })
        })
    }

    fn reserved_by_replica(&self) -> Resources {
        if self.is_erased() {
            return Resources::default();
        }
        let full = self.policy.replica;
        // Volumes and CRDT stores stay in use while the cell is on disk only.
        let unloads = !self.policy.has_volumes() && !self.policy.is_bucket() && self.policy.converging.is_empty();
        let Some(keys) = self.scaling.as_ref().and_then(|it| it.parked_bytes).filter(|_| unloads) else { return full };
        let contents = self.releases.iter().map(|release| &release.workload).filter_map(Workload::stored);
        let stored = contents.map(|(_, size)| size).chain([keys]).fold(PARKED_LOG_BYTES, u64::saturating_add);
        Resources { disk_bytes: stored.min(full.disk_bytes), ..PARKED }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The counts that follow from one load per second, each with the second at which it begins.
    fn changes(loads: impl IntoIterator<Item = u64>) -> Vec<(u64, u32)> {
        let (mut scaling, mut counts) = (Scaling::default(), Vec::new());
        for (second, load) in (0..).zip(loads) {
            let (now, serving) = (Timestamp(second * 1_000), scaling.desired.max(1));
            scaling.step(&Policy::default(), Observed { now, concurrency_milli: load * 1_000, serving, ceiling: 20 });
            counts.push((second, scaling.desired.max(1)));
        }
        counts.dedup_by_key(|(_, count)| *count);
        counts
    }

    #[test]
    fn it_grows_at_once_and_shrinks_one_cooldown_later() {
        assert_eq!(changes([55, 56].into_iter().chain([0; 40])), [(0, 1), (1, 2), (32, 1)]);
        assert_eq!(changes([5_000, 400, 80].into_iter().chain([0; 40])), [(0, 20), (31, 10), (32, 2), (33, 1)]);
    }

    #[test]
    fn neither_bursts_nor_a_load_near_a_threshold_make_it_flap() {
        assert_eq!(changes((0..600).map(|second| if second % 25 == 0 { 200 } else { 0 })), [(0, 4)]);
        assert_eq!(changes((0..600).map(|second| if second % 200 < 100 { 115 } else { 85 })), [(0, 3)]);
    }

    #[test]
    fn requests_that_move_to_a_new_instance_are_not_counted_twice() {
        assert_eq!(changes([100, 150, 125, 100, 100, 300]), [(0, 2), (5, 6)]);
    }
}
