//! A new database of 100 MiB on a booked mesh. Node 0 is the cheapest, and the others cost the same.

use std::sync::Arc;

use bocage_membership::record::{Kind, Scope, Subject};

use super::*;
use crate::{
    capacity::{Capabilities, Offer},
    internal::{Domains, Reserve, successor_in},
};

const MIB: u64 = 1 << 20;

/// The MiB that are free outside its reserve, and the nodes that it has promised 100 MiB to.
type Booked = (u64, &'static [usize]);

/// The countries repeat.
fn booked(nodes: &[Booked], countries: &[&str]) -> Vec<Capacity> {
    let country = |number: usize| countries[number % countries.len()];
    let node = |number: usize| {
        let name = number.to_string();
        TestNode::new(&name, &name, &name, country(number)).asking(if number == 0 { 900 } else { 1_000 })
    };
    let booked = |(number, (free_mib, promised)): (usize, &Booked)| {
        let (mut this, mut reserve) = (node(number), Reserve::default());
        for writer in *promised {
            reserve.add(Domains::of(&capacity_of(&node(*writer))), &database().instance);
        }
        this.offer.capabilities = Some(Capabilities::BLOBS | Capabilities::VOLUME | Capabilities::RESERVES);
        this.offer.total.memory_bytes = 1 << 40;
        this.offer.used.memory_bytes = (1 << 40) - free_mib * MIB - reserve.total().memory_bytes;
        let (scope, subject) = (Scope::Jurisdiction(law(country(number))), Subject(this.id().0));
        let offered = this.record(Kind::OFFER, scope, subject, reserve.publish(&this.offer), 1);
        let offer: Arc<Offer> = Arc::new(reserve.deduct_from(&this.offer));
        Capacity { offered, offer, ..capacity_of(&this) }
    };
    nodes.iter().enumerate().map(booked).collect()
}

fn database() -> Policy {
    let mut policy = Policy::default();
    policy.instance.memory_bytes = 100 * MIB;
    policy.set_volume(Volume { name: "data".into(), size_bytes: MIB, snapshots: 0 });
    policy
}

/// The writer and the successor.
fn placed(policy: Policy, nodes: &[Booked]) -> Option<(usize, Option<usize>)> {
    placed_in(&["FR"], policy, nodes)
}

fn placed_in(countries: &[&str], policy: Policy, nodes: &[Booked]) -> Option<(usize, Option<usize>)> {
    let (mesh, request) = (booked(nodes, countries), all(policy));
    let plan = plan(&request, &mesh).ok()?;
    assert_eq!((check(&request, &plan), plan.voters.len()), (Ok(()), 3));
    let number = |node: NodeId| mesh.iter().position(|it| it.offer.node == node).unwrap();
    let successor = successor_in(&plan, &request.policy, &mesh.iter().collect::<Vec<_>>());
    Some((number(plan.instances[0].node), successor.map(|(node, _)| number(node))))
}

#[test]
fn the_successor_is_the_node_whose_reserve_grows_least() {
    for spare in 1..5 {
        let mut nodes: [Booked; 5] = [(900, &[]), (900, &[0]), (900, &[0]), (900, &[0]), (900, &[0])];
        nodes[spare] = (900, if spare == 1 { &[2] } else { &[1] });
        assert_eq!(placed(database(), &nodes), Some((0, Some(spare))));
    }
}

#[test]
fn a_standby_needs_room_only_for_what_its_reserve_lacks() {
    let cases: [(&[Booked], _); 4] = [
        (&[(16, &[2]), (116, &[]), (16, &[])], Some((1, Some(0)))),
        (&[(16, &[1]), (116, &[]), (16, &[0])], Some((1, Some(2)))),
        (&[(16, &[]), (116, &[]), (16, &[1])], None),
        (&[(16, &[2]), (115, &[]), (16, &[0])], None),
    ];
    for (nodes, expected) in cases {
        assert_eq!(placed(database(), nodes), expected, "{nodes:?}");
    }
}

#[test]
fn allow_degraded_accepts_three_copies_without_a_successor() {
    let policy = Policy { allow_degraded: true, ..database() };
    assert_eq!(placed(policy, &[(16, &[]), (116, &[]), (16, &[])]), Some((1, None)));
}

#[test]
fn a_writer_and_its_successor_share_a_country_only_if_they_must() {
    let countries = ["FR", "FR", "DE", "BE"];
    for (third, successor) in [((16, &[][..]), 1), ((16, &[3]), 2)] {
        let nodes: [Booked; 4] = [(116, &[]), (116, &[]), third, (16, &[])];
        assert_eq!(placed_in(&countries, database(), &nodes), Some((0, Some(successor))));
    }
}
