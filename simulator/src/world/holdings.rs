//! Which operator hosts what, and at what price.
//!
//! These figures test the dominance cap, so none comes from offers or from the protocol's share accounting. Instances
//! are those in the simulated runtimes, leaders are the winners of elections, and votes are committed Raft membership.
//! Each node's operator and price come from the scenario.
use std::collections::BTreeMap;

use bocage_protocol::{
    cell::Description,
    id::NodeId,
    resources::{Jurisdiction, Resources},
};

use super::World;
use crate::{
    measure::{Measures, ratio},
    report::Holding,
};

impl World {
    /// The newest description of each app that has not been deleted.
    fn cells(&self) -> impl Iterator<Item = &Description> {
        let declared = self.apps.iter().filter_map(|app| app.newest()).map(|(_, newest)| &**newest);
        let launched = self.launches.iter().filter_map(|launch| launch.newest.as_deref());
        declared.chain(launched).filter(|cell| cell.removed.is_none())
    }

    fn running_member(&self, node: NodeId) -> Option<u32> {
        self.numbers.get(&node).copied().filter(|node| self.is_member(*node))
    }

    pub(super) fn holdings(&self) -> Vec<Holding> {
        let name = |operator: u32| self.population.seating.operators[operator as usize].0.clone();
        self.held().into_iter().map(|((_, operator), held)| Holding { operator: name(operator), ..held }).collect()
    }

    /// Counts by jurisdiction and operator number, without names.
    pub(super) fn held(&self) -> BTreeMap<(Jurisdiction, u32), Holding> {
        let mut held = BTreeMap::<_, Holding>::new();
        let operator = |node: NodeId| {
            let place = self.network.place(self.running_member(node)?);
            Some((place.jurisdiction, place.operator))
        };
        for cell in self.cells() {
            for voter in cell.voters().filter_map(operator) {
                held.entry(voter).or_default().votes += 1;
            }
            // Terms of different recovery epochs cannot be compared.
            let leader =
                if cell.recovered.is_some() { cell.leader } else { self.turns.of(cell.cell).map(|it| it.leader) };
            if let Some(leader) = leader.and_then(operator) {
                held.entry(leader).or_default().leaders += 1;
            }
        }
        for host in &self.hosts {
            let instances = host.instances.values().filter(|it| it.serves || it.parked).count() as u64;
            if instances > 0
                && let Some(operator) = operator(host.id)
            {
                held.entry(operator).or_default().instances += instances;
            }
        }
        held
    }

    /// The price of all replicas and leases on running nodes. `None` without apps.
    pub(super) fn cost_cents_per_hour(&self) -> Option<f64> {
        let price = |node: NodeId, size: &Resources| Some(self.terms(self.running_member(node)?).price.per_hour(size));
        let costs = self.cells().map(|cell| {
            let replicas = cell.members.iter().filter_map(|member| price(member.node, &cell.policy.replica));
            let leases = cell.leases.iter().filter_map(|lease| price(lease.node, &cell.policy.instance));
            replicas.chain(leases).sum::<u64>()
        });
        ratio(costs.reduce(u64::saturating_add)?, 1_000_000)
    }

    pub(super) fn measure_holdings(&self, measures: &mut Measures) {
        let held = self.holdings();
        let largest = |of: fn(&Holding) -> u64| ratio(100 * held.iter().map(of).max()?, held.iter().map(of).sum());
        measures.note("largest_vote_share_percent", largest(|it| it.votes));
        measures.note("largest_leader_share_percent", largest(|it| it.leaders));
        measures.note("largest_instance_share_percent", largest(|it| it.instances));
        measures.note("cost_cents_per_hour", self.cost_cents_per_hour());
    }
}
