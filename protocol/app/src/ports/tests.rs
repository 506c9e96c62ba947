use bocage_base::{codec, id::NodeId};
use bocage_cell::cell::{Annotation, deletion::Deletion};

use super::*;
use crate::testing::{Case, World, at, wait};

const FIRST: u16 = 20_000;
const OWN: RangeInclusive<u16> = FIRST..=FIRST + 9;
const MINUTE: Duration = Duration::from_mins(1);

fn facts(targets: &str) -> Facts {
    Facts::new(targets.split_whitespace().map(Into::into), MINUTE)
}

fn run(world: &mut World, ledger: &mut Ledger, targets: &str) -> Action<Request> {
    let mut allotter = Allotter::default();
    loop {
        match world.settle(&mut allotter, &facts(targets)) {
            Action::Run(request) => allotter.finished(ledger.allot(OWN, &request, |_| true)),
            other => return other,
        }
    }
}

fn request(cell: u8, tenant: u8, count: usize) -> Request {
    Request { cell: CellId::of(&[cell]), tenant: TenantId::of(&[tenant]), version: 0, held: BTreeSet::new(), count }
}

fn empty(world: &mut World) {
    world.put(&Ports { cell: world.app.cell, held: BTreeMap::new() });
}

#[test]
fn a_port_survives_additions_rollbacks_and_renames() {
    let (mut world, mut ledger) = (World::new(), Ledger::default());
    for (second, targets, held, action) in [
        (0, "", "", Action::Idle),
        (0, "ssh", "0=ssh", Action::Idle),
        (1, "mqtt ssh ssh", "0=ssh 1=mqtt", Action::Idle),
        (2, "", "0=ssh 1=mqtt", wait(60)),
        (3, "mqtt", "0=ssh 1=mqtt", wait(59)),
        (4, "broker", "0=ssh 1=broker", wait(58)),
        (62, "broker", "1=broker", Action::Idle),
    ] {
        world.second = second;
        assert_eq!(run(&mut world, &mut ledger, targets), action, "{targets}");
        let ports = Ports::of(&world.app).held.into_iter().map(|(port, it)| format!("{}={}", port - FIRST, it.target));
        assert_eq!(ports.collect::<Vec<_>>().join(" "), held);
    }
}

#[test]
fn nothing_is_allotted_out_of_turn() {
    let cases: [Case<Action<Request>>; 3] = [
        ("a follower", |it| it.app.leader = Some(it.node(1)), wait(3)),
        ("no quorum", |it| it.has_quorum = false, Action::Read),
        ("deleted", |it| it.app.removed = Some(at(0)), Action::Idle),
    ];
    for (name, change, expected) in cases {
        let mut world = World::new();
        change(&mut world);
        assert_eq!(world.settle(&mut Allotter::default(), &facts("ssh")), expected, "{name}");
    }
}

#[test]
fn a_port_is_added_only_to_the_version_that_it_was_allotted_for() {
    let (mut world, mut allotter) = (World::new(), Allotter::default());
    world.settle(&mut allotter, &facts("ssh"));
    allotter.finished(vec![FIRST]);
    empty(&mut world);
    assert!(matches!(world.settle(&mut allotter, &facts("ssh")), Action::Run(Request { version: 1, .. })));
    allotter.finished(Vec::new());
    assert_eq!(world.settle(&mut allotter, &facts("ssh")), wait(20));
}

#[test]
fn a_copied_or_forged_record_holds_nothing() {
    let mut world = World::new();
    for (cell, port) in [(CellId::of(b"other"), FIRST), (world.app.cell, 22)] {
        world.put(&Ports { cell, held: [(port, Held { target: "ssh".into(), dropped: None })].into() });
        assert_eq!(Ports::of(&world.app).find("ssh"), None);
    }
}

#[test]
fn a_port_is_freed_only_on_evidence_and_after_its_quarantine() {
    fn erase(world: &mut World) {
        let mut deletion = Deletion::default();
        (deletion.erased, world.app.removed) = (Some(at(0)), Some(at(0)));
        let annotation = Annotation { version: 1, by: world.node(0), value: codec::encode(&deletion) };
        world.app.hosting.get_or_insert_default().annotations.insert(Deletion::KEY.into(), annotation);
    }
    // Whether it is free after the quarantine, if the app is then silent and if it answers.
    let cases: [Case<[bool; 2]>; 5] = [
        ("in use", |_| {}, [false, false]),
        ("the write is in flight", |it| it.app.hosting = None, [false, false]),
        ("it can be undeleted", |it| it.app.removed = Some(at(0)), [false, false]),
        ("released", empty, [false, true]),
        ("erased", erase, [true, true]),
    ];
    for (name, change, [if_silent, if_answering]) in cases {
        let (mut world, mut ledger) = (World::new(), Ledger::default());
        run(&mut world, &mut ledger, "ssh");
        change(&mut world);
        let app = Some(&world.app);
        for (second, read, is_free) in
            [(0, app, false), (59, app, false), (60, None, if_silent), (60, app, if_answering)]
        {
            ledger.review(world.app.cell, read, at(second), MINUTE);
            assert_eq!(
                ledger.clone().allot(OWN, &request(1, 1, 1), |_| true) == [FIRST],
                is_free,
                "{name} at {second}"
            );
        }
    }
}

#[test]
fn one_tenant_cannot_use_up_a_range() {
    let mut ledger = Ledger::default();
    for (cell, tenant, count, given) in [(1, 1, 6, 6), (1, 1, 6, 6), (2, 1, 6, 2), (3, 1, 1, 0), (4, 2, 6, 2)] {
        assert_eq!(ledger.allot(OWN, &request(cell, tenant, count), |_| true).len(), given);
    }
}

#[test]
fn ports_that_a_peer_claims_or_another_program_has_are_skipped() {
    let (mut ledger, peer) = (Ledger::default(), NodeId::default());
    ledger.observe(
        OWN,
        peer,
        &Claim { range: Some(FIRST + 3..=FIRST + 99), used: [(FIRST, CellId::default())].into() },
    );
    assert_eq!(ledger.allot(OWN, &request(1, 1, 8), |port| port != FIRST + 1), [FIRST + 2]);
    assert_eq!(ledger.rivals(), [peer].into());
    ledger.observe(OWN, peer, &Claim { range: None, used: ledger.used().collect() });
    assert_eq!((ledger.rivals().len(), ledger.available(OWN)), (0, 9));
}

#[test]
fn only_a_deleted_app_of_the_same_tenant_and_name_passes_its_ports_on() {
    type Change = fn(&mut Description);
    let cases: [(&str, Change, Option<u16>); _] = [
        ("deleted", |_| {}, Some(FIRST + 1)),
        ("still live", |old| old.removed = None, None),
        ("another name", |old| old.app = "other".into(), None),
        ("another tenant", |old| old.tenant = TenantId::of(b"other"), None),
    ];
    for (case, change, expected) in cases {
        let (mut old, mut ledger) = (World::new(), Ledger::default());
        run(&mut old, &mut ledger, "mqtt ssh");
        let heir = Description { cell: CellId::of(b"heir"), hosting: None, ..old.app.clone() };
        old.app.removed = Some(at(1));
        change(&mut old.app);
        for _ in 0..2 {
            let inherited =
                ledger::inherit_ports(&mut ledger, &heir, &[old.app.clone()], &["ssh".into(), "new".into()]);
            assert_eq!(Vec::from_iter(inherited), Vec::from_iter(expected.map(|port| ("ssh".into(), port))), "{case}");
        }
        assert_eq!(ledger.used().any(|used| used == (FIRST + 1, heir.cell)), expected.is_some(), "{case}");
    }
}
