//! Prices what each node holds: the current release's resources at the unit prices of the node's grant.

use bocage_base::resources::{Price, Resources};

use super::{State, place::Cost};
use crate::cell::{
    InstanceState,
    billing::{Item, Tariff, Voter},
    shards::{Holder, HolderFault, Shards},
};

/// Stored bytes are rounded up to this, so that small writes start no new meter.
const STORAGE_STEP_BYTES: u64 = 1 << 20;

impl State {
    /// Follows every change of members, leases or policy.
    pub(super) fn update_meters(&mut self) {
        let Some(mut account) = self.hosting.as_mut().and_then(|it| it.account.take()) else { return };
        self.members.costs_mut().for_each(|cost| *cost = cost.of(&self.policy.replica));
        self.leases.costs_mut().for_each(|cost| *cost = cost.of(&self.policy.instance));
        account.set_voters(&self.billing_voters());
        account.set_tariffs(if self.removed.is_some() { Vec::new() } else { self.tariffs() });
        if self.removed.is_some() && !std::mem::replace(&mut account.is_ending, true) {
            account.start_round();
        }
        self.hosting.get_or_insert_default().account = Some(account);
    }

    pub(super) fn billing_voters(&self) -> Vec<Voter> {
        self.members.voters().map(|voter| Voter { node: voter.node, operator_id: voter.operator }).collect()
    }

    fn tariffs(&self) -> Vec<Tariff> {
        let policy = &self.policy;
        let code = self.releases.current().release.workload.stored().map_or(0, |(_, size)| size);
        let volumes = policy.volumes.iter().map(|volume| volume.size_bytes).fold(0, u64::saturating_add);
        let stored = code.saturating_add(self.bytes()).saturating_add(self.reserved_object_bytes());
        let stored = stored.div_ceil(STORAGE_STEP_BYTES).saturating_mul(STORAGE_STEP_BYTES);
        let disk = |disk_bytes| Resources { disk_bytes, ..Resources::default() };
        let of_replica = [
            (Item::Replica, Resources { disk_bytes: 0, ..policy.replica }),
            (Item::Storage, disk(stored.min(policy.replica.disk_bytes.saturating_sub(volumes)))),
            (Item::Volume, disk(volumes)),
        ];
        let mut held = Vec::new();
        for (it, cost) in self.members.iter().zip(self.members.costs([None, None])) {
            let items = of_replica.into_iter().filter(|(_, resources)| *resources != Resources::default());
            held.extend(items.map(|item| (it.node, it.operator, &it.operator_name, it.jurisdiction, cost, item)));
        }
        for (it, cost) in
            self.leases.iter().zip(self.leases.costs()).filter(|(it, _)| it.state == InstanceState::Running)
        {
            // A member is already paid for storing the code.
            let parked = disk(if self.replica_of(it.node).is_some() { 0 } else { code });
            let item = if it.is_parked() { (Item::Parked, parked) } else { (Item::Instance, policy.instance) };
            held.push((it.node, it.operator, &it.operator_name, it.jurisdiction, cost, item));
        }
        let mut tariffs: Vec<_> = held
            .into_iter()
            .map(|(node, operator_id, operator, jurisdiction, cost, (item, resources))| Tariff {
                node,
                operator_id,
                operator: operator.clone(),
                jurisdiction,
                item: item.name().into(),
                resources,
                price_per_hour_micro: cost.of(&resources).per_hour,
                currency: cost.currency,
            })
            .collect();
        tariffs.extend(self.shard_tariffs());
        tariffs.extend(self.cache_tariffs());
        tariffs
    }

    /// A holder that a quorum finds without its shards is not paid, and a successor only once it has taken over.
    fn shard_tariffs(&self) -> Vec<Tariff> {
        let Some(shards) = self.shards.as_ref().filter(|it| it.slot_bytes > 0) else { return Vec::new() };
        let disk_bytes = shards.slot_bytes.div_ceil(STORAGE_STEP_BYTES).saturating_mul(STORAGE_STEP_BYTES);
        let (resources, voters) = (Resources { disk_bytes, ..Resources::default() }, self.voter_nodes());
        let is_paid = |it: &&Holder| {
            !shards.is_successor(it) && shards.fault(it, &voters, &self.policy) < Some(HolderFault::Missing)
        };
        let tariff = |Holder { at, price, .. }: &Holder| Tariff {
            node: at.node,
            operator_id: at.operator_id,
            operator: at.operator.clone(),
            jurisdiction: at.jurisdiction,
            item: Shards::ITEM.into(),
            resources,
            price_per_hour_micro: price.per_hour(&resources),
            currency: price.currency,
        };
        shards.holders.iter().filter(is_paid).map(tariff).collect()
    }
}

impl Cost {
    /// The same grant applied to these resources.
    pub(super) fn of(self, resources: &Resources) -> Self {
        let price = self.price.unwrap_or_else(|| self.split(resources));
        Self { per_hour: price.per_hour(resources), price: Some(price), ..self }
    }

    /// A grant from before rules 21 recorded only its total. Divides that in the ratio of a new node's prices.
    fn split(self, granted: &Resources) -> Price {
        let ratio = Price {
            currency: self.currency,
            cpu_core_hour: 80 << 30,
            memory_gib_hour: 30 << 30,
            disk_gib_hour: 1 << 30,
        };
        let whole = u128::from(ratio.per_hour(granted).max(1));
        let part =
            |weight: u64| u64::try_from(u128::from(weight) * u128::from(self.per_hour) / whole).unwrap_or(u64::MAX);
        Price {
            cpu_core_hour: part(ratio.cpu_core_hour),
            memory_gib_hour: part(ratio.memory_gib_hour),
            disk_gib_hour: part(ratio.disk_gib_hour),
            ..ratio
        }
    }
}
