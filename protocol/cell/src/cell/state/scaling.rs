//! Runs the autoscaler on the state, and works out what limits growth.

use super::{RULES_OF_USAGE, State, place};
use crate::cell::{GrowthLimit, InstanceState, LeaseInfo, scaling::Observed};

impl State {
    /// The leases at home that the app has even without load.
    pub(in crate::cell) fn instances_min(&self) -> usize {
        let scale = self.policy.scale;
        scale.min.max(u32::from(self.rules >= RULES_OF_USAGE && scale.parks())) as usize
    }

    /// See [`crate::cell::Scaling::desired`].
    pub(in crate::cell) fn instances_desired(&self) -> usize {
        self.scaling.as_ref().map_or(0, |it| it.desired as usize)
    }

    pub(in crate::cell) fn is_scaling(&self) -> bool {
        self.scaling.as_ref().is_some_and(|it| it.is_pending())
    }

    /// Returns whether anything changed.
    pub(super) fn autoscale(&mut self) -> bool {
        let scale = self.policy.scale;
        let is_used = self.scaling.is_some() || scale.parks() || self.leases().any(|lease| lease.load.is_some());
        if self.rules < RULES_OF_USAGE || !is_used {
            return false;
        }
        let staying = || self.leases().filter(|lease| lease.retired.is_none());
        let home = || staying().filter(|lease| self.policy.is_home(lease.jurisdiction));
        let serving = || home().filter(|lease| lease.state == InstanceState::Running);
        // Load never takes the place of a remote instance.
        let away = count(staying().filter(|lease| self.policy.is_away(lease.jurisdiction)));
        let room = if self.removed.is_some() { 0 } else { scale.max.saturating_sub(away).max(scale.min) };
        let room = self.trial().map_or(room, |it| room.min(it.instances(&self.policy).max(scale.min).max(1)));
        let ceiling = if self.is_over_budget() { room.min(count(home()).max(scale.min)) } else { room };
        let concurrency_milli = serving().map(|lease| u64::from(lease.concurrency_milli())).sum();

        let mut scaling = self.scaling.clone().unwrap_or_default();
        let is_capped = scaling
            .step(&self.policy, Observed { now: self.time, concurrency_milli, serving: count(serving()), ceiling });
        scaling.limit = if count(home()) < scaling.desired.min(scaling.needed) {
            Some(if self.affords_another() { GrowthLimit::Capacity } else { GrowthLimit::Price })
        } else {
            is_capped.then_some(if ceiling < room { GrowthLimit::Budget } else { GrowthLimit::Max })
        };
        scaling.parked_bytes =
            (self.leases().next().is_some() && self.leases().all(LeaseInfo::is_parked)).then(|| self.bytes());
        self.scaling.replace(scaling) != self.scaling
    }

    fn affords_another(&self) -> bool {
        let cheapest = self.leases.costs().min_by_key(|cost| cost.per_hour);
        place::affordable(&self.policy, self.costs_without([None, None]).chain(cheapest)).is_ok()
    }
}

fn count(leases: impl Iterator) -> u32 {
    u32::try_from(leases.count()).unwrap_or(u32::MAX)
}
