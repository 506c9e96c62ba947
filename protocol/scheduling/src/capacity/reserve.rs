//! The room that a node keeps free for the failure of others: Ganeti's N+1 rule, over operators and sites.
//!
//! Only one operator or site is assumed to fail at a time, so a node keeps the largest of their sums and not the total.
//! See `docs/design/reserves.md`.

use std::{cmp::Reverse, collections::BTreeMap};

use bocage_base::{
    codec::{self, Blob},
    id::{NodeId, OperatorId},
    resources::{Jurisdiction, Price, Resources, Site},
};
use bocage_membership::record::Known;
use minicbor::{Decode, Encode};

use super::{Capabilities, Capacity, Offer};

/// Failure domains in a published reserve. The smallest are left out, and the host's own check covers them.
const PUBLISHED_DOMAINS_MAX: usize = 32;

/// A fingerprint of an operator or a site.
type Domain = u64;

/// The failures that take a node down: that of its operator, and that of its site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Domains {
    #[n(0)]
    operator: u64,
    /// Sites with the same name and jurisdiction are one site, also under different operators.
    #[n(1)]
    site: u64,
}

/// What each failure would bring to a node. It never includes CPU, for which a failover does not wait.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Reserve {
    /// The largest amount of each resource in `by_domain`.
    #[n(0)]
    total: Resources,
    #[n(1)]
    by_domain: BTreeMap<u64, Resources>,
    /// The part of each sum that is for replacement replicas, and so is promised to no app.
    #[n(2)]
    replacements: BTreeMap<u64, Resources>,
}

/// An [`Offer`] with the reserve in a further field, which older nodes skip.
#[derive(Encode, Decode)]
struct OfferWithReserve {
    #[n(0)]
    node: NodeId,
    #[n(1)]
    total: Resources,
    #[n(2)]
    used: Resources,
    #[n(3)]
    price: Price,
    #[n(4)]
    capabilities: Option<Capabilities>,
    /// Absent while it is empty.
    #[n(5)]
    reserve: Option<Reserve>,
}

impl Domains {
    #[must_use]
    pub fn new(operator: OperatorId, jurisdiction: Jurisdiction, site: &Site) -> Self {
        let site = [jurisdiction.as_str().as_bytes(), site.0.as_bytes()].concat();
        Self { operator: fingerprint("bocage operator domain", &operator.0), site: fingerprint("bocage site", &site) }
    }

    #[must_use]
    pub fn of(node: &Capacity) -> Self {
        Self::new(node.by.operator, node.by.standing.jurisdiction, &node.by.standing.site)
    }

    const fn both(self) -> [Domain; 2] {
        [self.operator, self.site]
    }
}

impl Reserve {
    /// Leaves nothing of an offer for new work.
    #[must_use]
    pub fn all_of(offer: &Resources) -> Self {
        let total = Resources { cpu_millis: 0, ..*offer };
        Self { total, by_domain: [(Domain::default(), total)].into(), replacements: BTreeMap::new() }
    }

    /// What the failure of a node in `domains` could bring.
    #[must_use]
    pub fn for_loss_of(&self, domains: Domains) -> Resources {
        let sums = domains.both().map(|domain| self.by_domain.get(&domain).copied().unwrap_or_default());
        larger(&sums[0], &sums[1])
    }

    /// The room to keep free.
    #[must_use]
    pub const fn total(&self) -> Resources {
        self.total
    }

    /// Counts work that comes here if a node in `domains` fails.
    pub fn add(&mut self, domains: Domains, need: &Resources) {
        for domain in domains.both() {
            self.add_to(domain, need);
        }
    }

    /// The same for this node's part of a replacement replica.
    pub fn add_replacement(&mut self, domains: Domains, part: &Resources) {
        self.add(domains, part);
        for domain in domains.both() {
            self.mark_replacement(domain, part);
        }
    }

    /// Without the room for replacement replicas.
    #[must_use]
    pub fn promises(&self) -> Self {
        self.less(|domain| self.replacements.get(&domain).copied())
    }

    /// The [promises](Self::promises) that remain once the instance of one of them has come here.
    #[must_use]
    pub fn other_promises(&self, domains: Domains, size: &Resources) -> Self {
        self.promises().less(|domain| domains.both().contains(&domain).then_some(*size))
    }

    fn less(&self, part_of: impl Fn(Domain) -> Option<Resources>) -> Self {
        let mut rest = Self::default();
        for (domain, sum) in &self.by_domain {
            rest.add_to(*domain, &sum.less(&part_of(*domain).unwrap_or_default()));
        }
        rest
    }

    /// The total after [`Self::add`].
    #[must_use]
    pub fn total_with(&self, domains: Domains, need: &Resources) -> Resources {
        let sums = domains.both().map(|domain| self.by_domain.get(&domain).copied().unwrap_or_default());
        sums.iter().fold(self.total, |total, sum| larger(&total, &sum.plus(need)))
    }

    /// What [`Self::add`] would take from the room for new work.
    #[must_use]
    pub fn growth(&self, domains: Domains, need: &Resources) -> Resources {
        self.total_with(domains, need).less(&self.total)
    }

    /// The work of both.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let mut merged = self.clone();
        for (domain, need) in &other.by_domain {
            merged.add_to(*domain, need);
        }
        for (domain, part) in &other.replacements {
            merged.mark_replacement(*domain, part);
        }
        merged
    }

    fn mark_replacement(&mut self, domain: Domain, part: &Resources) {
        let sum = self.replacements.entry(domain).or_default();
        *sum = sum.plus(&without_cpu(part));
    }

    fn add_to(&mut self, domain: Domain, need: &Resources) {
        let sum = self.by_domain.entry(domain).or_default();
        *sum = sum.plus(&without_cpu(need));
        self.total = larger(&self.total, sum);
    }

    /// The reserve in an offer's record. It is empty for a node that keeps none.
    #[must_use]
    pub fn published_in(record: &Known) -> Self {
        if !record.says::<Offer>().is_some_and(|offer| offer.supports(Capabilities::RESERVES)) {
            return Self::default();
        }
        let offer = codec::decode::<OfferWithReserve>("offer", &record.body.content);
        offer.ok().and_then(|offer| offer.reserve).unwrap_or_default()
    }

    /// The content of an offer's record.
    #[must_use]
    pub fn publish(&self, offer: &Offer) -> Blob {
        let Offer { node, total, used, price, capabilities } = *offer;
        codec::encode(&OfferWithReserve { node, total, used, price, capabilities, reserve: self.abridged() })
    }

    /// With only its largest sums. `None` if it has none.
    pub(crate) fn abridged(&self) -> Option<Self> {
        let mut largest: Vec<_> = self.by_domain.iter().map(|(domain, sum)| (*domain, *sum)).collect();
        largest.sort_by_key(|(_, sum)| Reverse((sum.memory_bytes, sum.disk_bytes)));
        largest.truncate(PUBLISHED_DOMAINS_MAX);
        let by_domain: BTreeMap<_, _> = largest.into_iter().collect();
        let mut replacements = self.replacements.clone();
        replacements.retain(|domain, _| by_domain.contains_key(domain));
        (!by_domain.is_empty()).then_some(Self { total: self.total, by_domain, replacements })
    }

    /// The offer as new work finds it. The reserve is not load, or a node with a large one would get no instances.
    #[must_use]
    pub fn deduct_from(&self, offer: &Offer) -> Offer {
        Offer { total: offer.total.less(&self.total), ..*offer }
    }
}

#[must_use]
pub const fn without_cpu(resources: &Resources) -> Resources {
    Resources { cpu_millis: 0, ..*resources }
}

/// Of each reserved resource.
fn larger(a: &Resources, b: &Resources) -> Resources {
    Resources {
        cpu_millis: 0,
        memory_bytes: a.memory_bytes.max(b.memory_bytes),
        disk_bytes: a.disk_bytes.max(b.disk_bytes),
    }
}

fn fingerprint(kind: &str, name: &[u8]) -> Domain {
    let hash = blake3::derive_key(kind, name);
    u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use bocage_membership::record::{Kind, Scope, Subject};

    use super::*;
    use crate::capacity::fixture::{TestNode, law};

    fn at(operator: u8, site: &str) -> Domains {
        Domains::new(OperatorId([operator; 32]), law("FR"), &Site(site.into()))
    }

    fn need(memory_bytes: u64, disk_bytes: u64) -> Resources {
        Resources { cpu_millis: 500, memory_bytes, disk_bytes }
    }

    #[test]
    fn the_reserve_is_the_largest_sum_of_one_operator_or_site() {
        type Case<'a> = (&'a str, &'a [(Domains, Resources)], [u64; 2]);
        let cases: [Case<'_>; 5] = [
            ("nothing", &[], [0, 0]),
            ("independent failures share it", &[(at(1, "a"), need(4, 1)), (at(2, "b"), need(3, 1))], [4, 1]),
            ("one operator, two sites", &[(at(1, "a"), need(4, 1)), (at(1, "b"), need(3, 1))], [7, 2]),
            ("one site, two operators", &[(at(1, "a"), need(4, 1)), (at(2, "a"), need(3, 1))], [7, 2]),
            ("each resource by itself", &[(at(1, "a"), need(4, 1)), (at(2, "b"), need(1, 9))], [4, 9]),
        ];
        for (name, apps, [memory_bytes, disk_bytes]) in cases {
            let mut reserve = Reserve::default();
            for (domains, need) in apps {
                let expected = reserve.total().plus(&reserve.growth(*domains, need));
                reserve.add(*domains, need);
                assert_eq!(reserve.total(), expected, "{name}");
            }
            assert_eq!(reserve.total(), Resources { cpu_millis: 0, memory_bytes, disk_bytes }, "{name}");
        }
    }

    #[test]
    fn the_promises_leave_out_replacements_and_the_one_that_is_used() {
        let (first, second) = (at(1, "a"), at(2, "b"));
        let mut reserve = Reserve::default();
        reserve.add(first, &need(100, 0));
        reserve.add(first, &need(100, 0));
        reserve.add(second, &need(150, 0));
        reserve.add_replacement(second, &need(70, 0));
        for reserve in [Reserve::default().merged(&reserve), reserve.abridged().unwrap(), reserve] {
            let without = |domains, size| reserve.other_promises(domains, &need(size, 0));
            let kept = [reserve.clone(), reserve.promises(), without(first, 100), without(second, 150)];
            assert_eq!(kept.map(|kept| kept.total().memory_bytes), [220, 200, 150, 200]);
        }
        let paused = Reserve::all_of(&need(500, 0));
        assert_eq!(paused.other_promises(first, &need(100, 0)), paused);
    }

    #[test]
    fn an_older_node_reads_the_same_offer_and_a_long_table_keeps_its_largest_rows() {
        let mut node = TestNode::new("ada", "ada-1", "attic", "FR");
        node.offer.capabilities = Some(Capabilities::RESERVES);
        let mut reserve = Reserve::default();
        assert_eq!(reserve.publish(&node.offer), codec::encode(&node.offer));
        for number in 1..=100 {
            reserve.add(at(number, &number.to_string()), &need(number.into(), 0));
        }
        let (scope, subject) = (Scope::Jurisdiction(law("FR")), Subject(node.id().0));
        let record = node.record(Kind::OFFER, scope, subject, reserve.publish(&node.offer), 1);
        let published = Reserve::published_in(&record);
        assert_eq!(record.says::<Offer>(), Some(&node.offer));
        assert_eq!((published.total(), published.by_domain.len()), (reserve.total(), PUBLISHED_DOMAINS_MAX));
        assert_eq!(published.growth(at(99, "99"), &need(5, 0)).memory_bytes, 4);
    }
}
