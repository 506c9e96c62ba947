//! A CA limits the new certificates of a whole zone, so each tenant may use only a part of them.

use std::{collections::BTreeMap, time::Duration};

use bocage_base::time::Timestamp;
use minicbor::{Decode, Encode};

use super::{Certificates, Failure, Stage};

const WEEK: Duration = Duration::from_hours(7 * 24);
/// A name over the budget is considered again after this, in case an operator has raised the limit.
const RECONSIDER_AFTER: Duration = Duration::from_hours(1);

/// One tenant's new names in the zone during the last week, as one node has seen them. It outlives their apps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Budget {
    #[n(0)]
    spent: BTreeMap<String, Timestamp>,
}

impl Budget {
    /// Reserves the new ones among `names`, and returns a failure for each that exceeds `limit`. A retry is free.
    pub fn spend(
        &mut self,
        stored: &Certificates,
        names: &[String],
        limit: usize,
        now: Timestamp,
    ) -> BTreeMap<String, Failure> {
        self.expire(now);
        let mut failures = BTreeMap::new();
        for name in names.iter().filter(|name| stored.is_new(name)) {
            if self.spent.len() < limit || self.spent.contains_key(name) {
                self.spent.entry(name.clone()).or_insert(now);
                continue;
            }
            let reason = format!(
                "you have used your budget of {limit} new names a week in the mesh's zone\n\
                 Wait, add a domain of your own, or ask the app's operators to raise acme.new_names_per_week."
            );
            failures.extend([stored.failure(name, Stage::Ca, &reason, |_| now + RECONSIDER_AFTER)]);
        }
        failures
    }

    /// Counts those of `names` that any member has had certified for the first time.
    pub fn observe(&mut self, stored: &Certificates, names: &[String], now: Timestamp) {
        for certificate in &stored.issued {
            for name in certificate.new_names.iter().flatten().filter(|name| names.contains(name)) {
                self.spent.entry(name.clone()).or_insert(certificate.not_before.min(now));
            }
        }
        self.expire(now);
    }

    fn expire(&mut self, now: Timestamp) {
        self.spent.retain(|_, at| now.since(*at).max(at.since(now)) < WEEK);
    }
}
