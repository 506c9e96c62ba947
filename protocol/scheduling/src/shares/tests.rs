use std::collections::BTreeSet;

use bocage_base::id::OperatorId;
use bocage_membership::claims::Claims;

use super::{Counts, Holdings, Measure, MeshView, Providers, Row, Shares, UNIT, tally};
use crate::{
    capacity::{
        Capabilities, Capacity,
        fixture::{TestNode, WALL, capacity, law},
    },
    placement::{Plan, Policy, Reason, Request, Steering, Unplaceable, Want},
};

fn row(operator: OperatorId, count: u64) -> Row {
    let counts = Counts { votes: count, leaders: count, instances: count, stored_mib: 0 };
    Row { jurisdiction: law("FR"), operator, placed: counts, capped: counts }
}

/// Operator 0's votes, by the reports of operators 0, 1, 2 and so on.
fn votes(reported: &[u64]) -> u64 {
    let report = |count: &u64| Holdings { rows: vec![row(OperatorId([0; 32]), count * UNIT)], offer: None };
    let reports: Vec<_> = reported.iter().map(report).collect();
    tally((0..).map(|n| OperatorId([n; 32])).zip(&reports)).first().map_or(0, |row| row.placed.votes)
}

/// Operator 0 is the cheapest, and holds 7 of 10.
fn mesh(operators: u64, cap_permille: u32) -> (Vec<Capacity>, Shares) {
    let node = |n: u64| {
        capacity(&TestNode::new(&format!("o{n}"), &format!("n{n}"), &format!("s{n}"), "FR").asking(100 + 1_000 * n))
    };
    let nodes: Vec<_> = (0..operators).map(node).collect();
    let rows = vec![row(nodes[0].by.operator, 7), row(nodes[1].by.operator, 3)];
    (nodes, Shares::of(&MeshView { cap_permille: Some(cap_permille), rows, ..MeshView::default() }))
}

fn plan(steering: Steering<'_>, want: Want, nodes: &[Capacity]) -> Result<Plan, Unplaceable> {
    let (exclude, withheld) = (BTreeSet::new(), BTreeSet::new());
    let request =
        Request { policy: Policy::default(), current: Vec::new(), want, exclude, withheld, at: WALL, salt: 1 };
    steering.plan(None, &request, nodes)
}

fn uses(plan: &Plan, node: &Capacity) -> bool {
    plan.voters.iter().chain(&plan.instances).any(|it| it.node == node.offer.node)
}

#[test]
fn one_operator_cannot_hide_its_work_or_invent_much_for_another() {
    assert_eq!(votes(&[12, 6, 3, 3]), 12);
    assert_eq!(votes(&[0, 4, 4, 4]), 12);
    assert_eq!(votes(&[12, 9_000, 4, 4]), 14);
    assert_eq!(votes(&[0, 9_000]), 0);
}

#[test]
fn the_excess_is_the_part_above_the_cap() {
    let (nodes, shares) = mesh(2, 400);
    let excess = |n: usize| shares.excess_permille(law("FR"), nodes[n].by.operator, Measure::Votes);
    assert_eq!((excess(0), excess(1)), (429, 0));
    assert!(shares.has_excess() && !mesh(2, 700).1.has_excess() && !mesh(2, 1_000).1.has_excess());
}

#[test]
fn the_cap_applies_to_work_that_four_operators_could_take() {
    let (nodes, claims) = (mesh(4, 400).0, Claims::default());
    let is_capped = |nodes: &[Capacity], policy: &Policy| {
        Providers::new(nodes.iter().map(|it| (&it.by.standing, &*it.offer)), &claims).is_capped(
            policy,
            law("FR"),
            &BTreeSet::new(),
        )
    };
    assert!(is_capped(&nodes, &Policy::default()));
    assert!(!is_capped(&nodes[..3], &Policy::default()));
    assert!(!is_capped(&nodes, &Policy { needs: Some(Capabilities::ARM64), ..Policy::default() }));
}

#[test]
fn new_work_avoids_a_dominant_operator_and_says_why() {
    let ((nodes, shares), nobody) = (mesh(4, 400), BTreeSet::new());
    let steering = Steering { shares: &shares, unreliable: &nobody, rebalances: None };
    let capped = plan(steering, Want::All, &nodes).unwrap();
    assert_eq!(capped.rejected, [(nodes[0].offer.node, Reason::Dominant)]);
    assert!(uses(&plan(Steering { shares: &mesh(4, 1_000).1, ..steering }, Want::All, &nodes).unwrap(), &nodes[0]));
    let needed = plan(steering, Want::All, &nodes[..3]).unwrap();
    assert!(uses(&needed, &nodes[0]));
    assert!([&needed.voters[0], &needed.instances[0]].iter().all(|it| it.node != nodes[0].offer.node));
}

#[test]
fn the_cap_blocks_no_repair_but_work_moves_only_to_an_operator_with_room() {
    let ((nodes, shares), nobody) = (mesh(4, 400), BTreeSet::new());
    let repair = Steering { shares: &shares, unreliable: &nobody, rebalances: None };
    let rebalance = Steering { rebalances: Some(nodes[1].by.operator), ..repair };
    for want in [Want::Replica { replaces: None }, Want::Instance] {
        assert!(uses(&plan(repair, want, &nodes[..1]).unwrap(), &nodes[0]));
        assert!(plan(rebalance, want, &nodes[..2]).is_err());
        assert!(uses(&plan(rebalance, want, &nodes).unwrap(), &nodes[2]));
    }
}

#[test]
fn an_operator_that_declines_is_the_last_resort() {
    let (nodes, shares) = mesh(4, 1_000);
    let steering = Steering { shares: &shares, unreliable: &BTreeSet::from([nodes[0].by.operator]), rebalances: None };
    assert!(!uses(&plan(steering, Want::All, &nodes).unwrap(), &nodes[0]));
    assert!(uses(&plan(steering, Want::All, &nodes[..3]).unwrap(), &nodes[0]));
}
