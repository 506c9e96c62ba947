//! Enforces the default price ceiling, and records when the app's hourly price rises by a fifth.

use std::collections::BTreeMap;

use bocage_base::{
    refusal::{Code, Refusal},
    resources::Currency,
};

use crate::cell::{
    history::Incident,
    state::{State, no, place::Place},
};

impl State {
    pub(in crate::cell::state) fn check_ceiling(
        &self,
        Place { jurisdiction, cost, .. }: &Place,
    ) -> Result<(), Refusal> {
        let ceiling = self.price_ceiling();
        if ceiling.is_some_and(|it| !it.allows(&self.policy, *jurisdiction, cost.per_hour, cost.currency)) {
            return Err(no(Code::Unplaceable, "the instance would exceed the app's price ceiling"));
        }
        Ok(())
    }

    /// The overlap of an instance with its replacement is no rise, and the gap between them is no fall.
    pub(super) fn follow_rate(&mut self) {
        let at_home = self.leases().filter(|lease| !self.policy.is_away(lease.jurisdiction)).count();
        let wanted = self.instances_min().max(self.instances_desired());
        if at_home > wanted || self.joining().is_some() {
            return;
        }
        let (now, is_complete) = (self.rate(), at_home == wanted && wanted > 0);
        let baseline = &mut self.rollouts.get_or_insert_default().rate;
        let (is_known, mut rises) = (!baseline.is_empty(), Vec::new());
        for (currency, to) in now {
            let from = baseline.get(&currency).copied().unwrap_or(0);
            if is_known && to > from && to - from >= from.div_ceil(5) {
                rises.push(Incident::RateRose { from, to, currency });
            } else if !is_complete || (is_known && to >= from) {
                continue;
            }
            baseline.insert(currency, to);
        }
        for rise in &rises {
            self.record_incident(rise);
        }
    }

    fn rate(&self) -> BTreeMap<Currency, u64> {
        let replicas = self.members.costs([None, None]).map(|cost| cost.of(&self.policy.replica));
        let mut rate = BTreeMap::<_, u64>::new();
        for cost in replicas.chain(self.leases.costs().map(|cost| cost.of(&self.policy.instance))) {
            let sum = rate.entry(cost.currency).or_default();
            *sum = sum.saturating_add(cost.per_hour);
        }
        rate
    }
}
