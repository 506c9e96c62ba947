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
        for (key, group) in charges(names.iter().filter(|name| stored.is_new(name)), names) {
            if self.spent.len() < limit || self.spent.contains_key(&key) {
                self.spent.entry(key).or_insert(now);
                continue;
            }
            let reason = format!(
                "you have used your budget of {limit} new names a week in the mesh's zone\n\
                 Wait, add a domain of your own, or ask the app's operators to raise acme.new_names_per_week."
            );
            failures.extend(group.iter().map(|it| stored.failure(it, Stage::Ca, &reason, |_| now + RECONSIDER_AFTER)));
        }
        failures
    }

    /// Counts those of `names` that any member has had certified for the first time.
    pub fn observe(&mut self, stored: &Certificates, names: &[String], now: Timestamp) {
        for certificate in &stored.issued {
            let new = certificate.new_names.iter().flatten().filter(|name| names.contains(name));
            for (key, _) in charges(new, names) {
                self.spent.entry(key).or_insert(certificate.not_before.min(now));
            }
        }
        self.expire(now);
    }

    fn expire(&mut self, now: Timestamp) {
        self.spent.retain(|_, at| now.since(*at).max(at.since(now)) < WEEK);
    }
}

/// Groups the new names of one certificate by what each is charged as. A CA counts certificates, so subdomains are free
/// beside their new parent, and otherwise count as one name together.
fn charges<'a>(new: impl Iterator<Item = &'a String>, all: &[String]) -> Vec<(String, Vec<&'a str>)> {
    let parent = |name: &str| name.split_once('.').and_then(|(_, parent)| all.iter().find(|it| *it == parent));
    let (mut below, own): (Vec<_>, Vec<_>) = new.map(String::as_str).partition(|name| parent(name).is_some());
    let mut groups = Vec::new();
    for name in own {
        let its = below.extract_if(.., |it| parent(it).is_some_and(|parent| parent == name));
        groups.push((name.to_owned(), its.chain([name]).collect()));
    }
    below.sort_unstable();
    groups.extend((!below.is_empty()).then(|| (below.join(" "), below)));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subdomains_cost_at_most_one_name_an_order() {
        let all = ["app.t.zone", "a.app.t.zone", "b.app.t.zone"].map(String::from);
        assert_eq!([0, 1, 2, 3].map(|known| charges(all[known..].iter(), &all).len()), [1, 1, 1, 0]);
        let refused = |limit| Budget::default().spend(&Certificates::default(), &all, limit, Timestamp(0)).len();
        assert_eq!([0, 1].map(refused), [3, 0]);
    }
}
