//! Measured round trips and `near`.

use bocage_base::codec;

use super::*;
use crate::{
    capacity::Capabilities,
    shares::{self, Counts, Holdings, MeshView, Shares},
};

/// Nodes on a line: operator, country, price of a core, and position in milliseconds.
type Line<'a> = &'a [(&'a str, &'a str, u64, u16)];

const COASTS: Line<'_> = &[
    ("west", "US", 100, 70),
    ("a", "US", 110, 0),
    ("b", "US", 120, 4),
    ("middle", "US", 130, 35),
    ("c", "US", 140, 8),
];

/// `report` gives what a node says of a true round trip.
fn survey(line: Line<'_>, report: impl Fn(&str, u16) -> Option<u16>) -> (Vec<Capacity>, Locality) {
    let node = |(index, (operator, country, price, _)): (usize, &(&str, &str, u64, u16))| {
        let name = index.to_string();
        let mut node = TestNode::new(operator, &name, &name, country).asking(*price);
        node.offer.capabilities = Some(Capabilities::COMPONENT | Capabilities::VOLUME);
        capacity_of(&node)
    };
    let (mesh, mut round_trips): (Vec<_>, _) = (line.iter().enumerate().map(node).collect(), RoundTrips::default());
    for (node, from) in mesh.iter().zip(line) {
        let peers = mesh.iter().zip(line);
        let said = peers.filter_map(|(peer, to)| Some((peer.offer.node, report(from.0, from.3.abs_diff(to.3))?)));
        if let Some(read) = Measurements::read(&said.collect::<Measurements>().beside(Holdings::default())) {
            round_trips.insert(node.offer.node, node.by.operator, read);
        }
    }
    (mesh, Locality { round_trips: round_trips.into(), near: Vec::new() })
}

fn at(node: &Capacity) -> Location {
    (node.offer.node, node.by.standing.jurisdiction)
}

fn with_volumes() -> Request {
    all(Policy { needs: Some(Capabilities::VOLUME), ..policy(&[], &[]) })
}

fn steered(shares: &Shares, request: &Request, mesh: &[Capacity], locality: &Locality) -> Result<Plan, Unplaceable> {
    let steering = Steering { shares, unreliable: &BTreeSet::new(), rebalances: None };
    steering.plan_in(locality, None, request, mesh).inspect(|plan| check(request, plan).unwrap())
}

fn place(request: &Request, mesh: &[Capacity], locality: &Locality) -> Plan {
    steered(&Shares::default(), request, mesh, locality).unwrap()
}

#[test]
fn it_takes_two_owners_to_lower_an_estimate() {
    for (name, other, country, [there, back], expected) in [
        ("no reports", "b", "DE", [None, None], Some("13 ms estimated")),
        ("both ends", "b", "DE", [Some(3), Some(4)], Some("4 ms measured")),
        ("one end understates", "b", "DE", [Some(0), Some(80)], Some("80 ms measured")),
        ("one end, lower", "b", "DE", [Some(1), None], Some("13 ms estimated")),
        ("one end, higher", "b", "DE", [None, Some(80)], Some("80 ms measured")),
        ("one owner", "a", "DE", [Some(1), Some(1)], Some("13 ms estimated")),
        ("an unlisted country", "b", "XX", [Some(7), Some(7)], Some("7 ms measured")),
        ("one end there", "b", "XX", [None, Some(1)], None),
    ] {
        let line = [("a", "FR", 1, 0), (other, country, 1, 0)];
        let (mesh, locality) = survey(&line, |by, _| if by == "a" { there } else { back });
        let found = locality.round_trips.between(at(&mesh[0]), at(&mesh[1]));
        assert_eq!(found.map(|it| it.to_string()).as_deref(), expected, "{name}");
    }
}

#[test]
fn older_nodes_read_holdings_with_measurements() {
    let content =
        |peers: u8| (0..peers).map(|it| (NodeId([it; 32]), 9)).collect::<Measurements>().beside(Holdings::default());
    assert_eq!(content(0), codec::encode(&Holdings::default()));
    assert_eq!(codec::decode("holdings", &content(32)).ok(), Some(Holdings::default()));
    assert_eq!([0, 32, 33].map(|peers| Measurements::read(&content(peers)).is_some()), [false, true, false]);
}

#[test]
fn volume_replicas_follow_measurements() {
    type Report = fn(&str, u16) -> Option<u16>;
    let cases: [(&str, Report, [&str; 3], &str); 5] = [
        ("no measurements", |_, _| None, ["west", "a", "b"], "west"),
        ("honest nodes", |_, ms| Some(ms), ["a", "b", "c"], "c"),
        ("a far node lies", |by, ms| Some(if by == "west" { 0 } else { ms }), ["a", "b", "c"], "c"),
        ("a far node is silent", |by, ms| (by != "west").then_some(ms), ["a", "b", "c"], "c"),
        ("a close node is old", |by, ms| (by != "c").then_some(ms), ["a", "b", "c"], "c"),
    ];
    for (name, report, founders, replacement) in cases {
        let (mesh, locality) = survey(COASTS, report);
        assert_eq!(names(&place(&with_volumes(), &mesh, &locality).voters), founders, "{name}");
        let current = (1..).zip(&mesh[1..4]).map(|(id, it)| as_current(it, Role::Vote, id)).collect();
        let repair = Request { current, want: Want::Replica { replaces: Some(ReplicaId(3)) }, ..with_volumes() };
        assert_eq!(names(&place(&repair, &mesh, &locality).voters), [replacement], "{name}");
        let stateless = all(policy(&[], &[]));
        assert_eq!(place(&stateless, &mesh, &locality), plan(&stateless, &mesh).unwrap(), "{name}");
    }
}

#[test]
fn instances_go_near_where_the_rules_allow() {
    let line: Line<'_> = &[
        ("db", "DE", 150, 0),
        ("db", "FR", 150, 1),
        ("dear", "FR", 900, 1),
        ("close", "FR", 160, 8),
        ("x", "FR", 100, 70),
        ("y", "FR", 110, 70),
        ("z", "FR", 120, 70),
    ];
    let (mesh, mut locality) = survey(line, |_, ms| Some(ms));
    locality.near = vec![at(&mesh[0])];
    let request = |home: &[&str], min, max_price: Option<u64>| {
        let mut policy = policy(home, &[]);
        (policy.scale.min, policy.scale.max) = (min, 4);
        all(Policy { max_price: max_price.map(|minor| Money { minor, currency: "EUR".parse().unwrap() }), ..policy })
    };
    let current = vec![as_current(&mesh[0], Role::Instance, 1), as_current(&mesh[2], Role::Instance, 2)];
    for (name, request, expected) in [
        ("the same node", request(&[], 1, None), &[0][..]),
        ("distinct operators first", request(&[], 3, None), &[0, 3, 4]),
        ("only at home", request(&["FR"], 1, None), &[3]),
        ("a high price only within max_price", request(&[], 2, Some(100)), &[0, 2]),
        ("scaling up", Request { current, want: Want::Instance, ..request(&[], 1, None) }, &[3]),
    ] {
        let found = place(&request, &mesh, &locality);
        let nodes = found.instances.iter().filter_map(|it| mesh.iter().position(|node| node.offer.node == it.node));
        assert_eq!(nodes.collect::<Vec<_>>(), expected, "{name}");
        assert_eq!(found.voters, plan(&request, &mesh).unwrap().voters, "{name}");
    }

    let row = |index: usize, instances| {
        let counts = Counts { instances, ..Counts::default() };
        shares::Row { placed: counts, capped: counts, ..shares::Row::empty(law("FR"), mesh[index].by.operator) }
    };
    let view = MeshView { cap_permille: Some(400), rows: vec![row(3, 20), row(4, 2)], ..MeshView::default() };
    let capped = steered(&Shares::of(&view), &request(&["FR"], 1, None), &mesh, &locality).unwrap();
    assert_eq!(names(&capped.instances), ["db"], "the closest operator is above the cap");
}

#[test]
fn an_app_with_volumes_takes_its_voters_along() {
    let line = [COASTS, &[("x", "US", 200, 72), ("y", "US", 210, 75)]].concat();
    let (mesh, mut locality) = survey(&line, |_, ms| Some(ms));
    assert_eq!(names(&place(&with_volumes(), &mesh, &locality).voters), ["a", "b", "c"]);
    locality.near = vec![at(&mesh[6])];
    let found = place(&with_volumes(), &mesh, &locality);
    assert_eq!((names(&found.voters), names(&found.instances)), (vec!["west", "x", "y"], vec!["y"]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn distances_never_cost_fault_tolerance(
        nodes in prop::collection::vec((0..6_usize, 0..4_usize, 100..400_u64, 0..60_u16), 3..9),
        (is_near, allow_degraded) in any::<(bool, bool)>(),
    ) {
        let (operators, countries) = (["a", "b", "c", "d", "e", "f"], ["FR", "BE", "DE", "US"]);
        let line: Vec<_> = nodes.iter().map(|it| (operators[it.0], countries[it.1], it.2, it.3)).collect();
        let ((mut mesh, mut locality), mut request) = (survey(&line, |_, ms| Some(ms)), with_volumes());
        locality.near.extend(is_near.then(|| at(&mesh[0])));
        request.policy.allow_degraded = allow_degraded;
        if let Ok(guess) = plan(&request, &mesh) {
            let found = place(&request, &mesh, &locality);
            prop_assert!(found.grade >= guess.grade && found.voters.len() >= guess.voters.len());
            mesh.reverse();
            prop_assert_eq!(place(&request, &mesh, &locality), found);
        }
    }
}
