//! Tables of what a node promises, refuses and gives up. The node under test is host 1, and hosts 0, 2 and 3 write.

use std::collections::BTreeSet;

use super::*;
use crate::{
    capacity::{Capabilities, Offer, Terms},
    cell::{
        Annotation, Cause, Eviction, InstanceState, Objections, Placement, State,
        fixture::{self, FOUNDED, Host},
        rollout::{Ceiling, Rollout},
        state::RULES_MAX,
    },
    codec,
    internal::{
        Obstacle,
        pause::{Claim, Pauses, Stage},
    },
    placement::{Grade, Measurements, Volume},
    shares::{Holdings, MeshView, Reporter},
};

const ME: usize = 1;
const MIB: u64 = 1 << 20;
const CAPABILITIES: [Capabilities; 3] = [Capabilities::BLOBS, Capabilities::VOLUME, Capabilities::RESERVES];

struct World {
    hosts: Vec<Host>,
    apps: Vec<Description>,
    reserves: Reserves,
    free_mib: u64,
    has_offer: bool,
    lost: BTreeSet<usize>,
    /// The free memory that other hosts report.
    offers: BTreeMap<usize, u64>,
    reported_reserves: BTreeMap<NodeId, Reserve>,
    now: Instant,
    moves: Vec<(usize, Placement)>,
}

fn memory(mib: u64) -> Resources {
    Resources { cpu_millis: 4_000, memory_bytes: mib * MIB, disk_bytes: 1 << 40 }
}

fn capabilities() -> Capabilities {
    CAPABILITIES.into_iter().fold(Capabilities::NONE, |all, one| all | one)
}

impl World {
    /// One database of 100 MiB for each of `writers`. Its voters are the writer, host 4 and this node.
    fn new(free_mib: u64, writers: &[usize]) -> Self {
        let hosts = fixture::hosts(6);
        let app = |(number, writer): (u8, &usize)| {
            let voters = if *writer == ME { [ME, 4, 0] } else { [*writer, 4, ME] };
            let mut app =
                State::found(&fixture::genesis(&voters.map(|host| hosts[host].clone()))).unwrap().description();
            (app.cell, app.rules, app.leader) = (CellId([number; 32]), RULES_MAX, Some(hosts[4].node()));
            app.policy.set_volume(Volume { name: "data".into(), size_bytes: MIB, snapshots: 0 });
            (app.policy.home, app.policy.instance.memory_bytes) = (Vec::new(), 100 * MIB);
            (app.grade, app.leases[0].state) = (Grade::Site, InstanceState::Running);
            app
        };
        let (apps, reserves) = ((0..).zip(writers).map(app).collect(), Reserves::new(hosts[ME].node()));
        let (lost, offers, reported_reserves, moves) = Default::default();
        Self {
            hosts,
            apps,
            reserves,
            free_mib,
            has_offer: true,
            lost,
            offers,
            reported_reserves,
            now: Instant::START,
            moves,
        }
    }

    fn annotate(&mut self, app: usize, by: usize, action: HostAction) {
        let HostAction::Annotate { key, expected, value } = action else { panic!("{action:?}") };
        let annotation = Annotation { version: expected + 1, by: self.hosts[by].node(), value };
        self.apps[app].hosting.get_or_insert_default().annotations.insert(key, annotation);
    }

    fn promise(&mut self, app: usize, by: usize) {
        self.annotate(app, by, Promise::action(Promise::wanted_by(&self.apps[app]), &self.apps[app]));
    }

    fn record_pauses(&mut self, app: usize, by: usize, claims: Vec<Claim>) {
        let value = codec::encode(&Pauses { claims, ..Pauses::default() });
        self.annotate(app, by, HostAction::Annotate { key: Pauses::KEY.into(), expected: 0, value });
    }

    fn review(&mut self) -> Vec<Step> {
        for app in &self.apps {
            self.reserves.update(self.now, app.cell, Some(&Arc::new(app.clone())), false);
        }
        let linked = (0..self.hosts.len()).filter(|host| !self.lost.contains(host));
        let linked = linked.map(|host| self.hosts[host].node()).collect();
        let node = Conditions {
            terms: self.has_offer.then(|| Terms { total: memory(self.free_mib), price: fixture::price() }),
            capabilities: capabilities(),
            used: Resources::default(),
            granted: Resources::default(),
            held: Reserve::default(),
            linked: &linked,
        };
        let report = |(host, free_mib): (&usize, &u64)| {
            let (node, price, capabilities) = (self.hosts[*host].node(), fixture::price(), Some(capabilities()));
            let offer = Offer { node, total: memory(*free_mib), used: Resources::default(), price, capabilities };
            Reporter { by: self.hosts[*host].identity().certified().clone(), offer: Some(offer), is_down: false }
        };
        let mesh = MeshView { nodes: self.offers.iter().map(report).collect(), ..MeshView::default() };
        self.reserves.review(self.now, &node, || Reports { mesh, reserves: self.reported_reserves.clone() })
    }

    /// Reviews once a second, and commits every write.
    fn run(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..=seconds {
            for step in self.review() {
                match step {
                    Step::Propose(app, action) => self.annotate(app.cell.0[0].into(), ME, action),
                    Step::GiveUp(cell, objection) => self.moves.push((cell.0[0].into(), objection.placement)),
                }
            }
            self.now = self.now + Duration::from_secs(1);
        }
        self
    }

    /// For each app: `+` promised here, `o` promised elsewhere, the obstacle's initial, or `.` for nothing yet.
    fn stances(&self) -> String {
        let me = self.hosts[ME].node();
        let stance = |app: &Description| {
            let refusal = Waits::of(app).for_a(Wanted::Successor).next().map(|wait| wait.obstacle);
            match (Successor::of(app), refusal) {
                (Some(successor), _) if successor.node == me => '+',
                (Some(_), _) => 'o',
                (None, Some(Obstacle::Memory)) => 'm',
                (None, Some(Obstacle::Price)) => 'p',
                (None, Some(_)) => 'u',
                (None, None) => '.',
            }
        };
        self.apps.iter().map(stance).collect()
    }
}

#[test]
fn a_node_promises_what_fits_if_any_one_peer_fails() {
    let cases: [(u64, &[usize], &str); 5] = [
        (99, &[0], "m"),
        (100, &[0, 2, 3], "+++"),
        (100, &[0, 0, 2], "+m+"),
        (250, &[0, 0, 0, 2, 2], "++m++"),
        (100, &[ME], "."),
    ];
    for (free_mib, writers, expected) in cases {
        assert_eq!(World::new(free_mib, writers).run(5).stances(), expected, "{free_mib} MiB for {writers:?}");
    }
}

#[test]
fn a_standby_with_room_to_spare_promises_before_one_whose_reserve_would_grow() {
    let mut world = World::new(500, &[0, 2, 0]);
    world.promise(0, ME);
    assert_eq!(world.run(0).stances(), "++.");
    world.promise(2, 4);
    assert_eq!(world.run(5).stances(), "++o");
}

#[test]
fn a_promise_ends_with_its_grounds() {
    fn dear(world: &mut World) {
        let ceiling = Some(Ceiling::new(0, fixture::price().currency, world.apps[0].policy.instance));
        let mut rollout = Rollout::default();
        rollout.ceiling = ceiling;
        let value = codec::encode(&rollout);
        world.annotate(0, 0, HostAction::Annotate { key: Rollout::KEY.into(), expected: 0, value });
    }
    type Case = (&'static str, fn(&mut World), &'static str);
    let cases: [Case; 8] = [
        ("nothing changes", |_| {}, "+"),
        ("the room is used", |world| world.free_mib = 99, "m"),
        ("the node drains", |world| world.has_offer = false, "u"),
        ("the price exceeds the ceiling", dear, "p"),
        ("the app grows within the room", |world| world.apps[0].policy.instance.memory_bytes = 150 * MIB, "+"),
        ("the app outgrows it", |world| world.apps[0].policy.instance.memory_bytes = 151 * MIB, "m"),
        ("the app stops", |world| world.apps[0].policy.scale.max = 0, "."),
        ("the lease has ended, and the promise is due", |world| world.apps[0].leases.clear(), "+"),
    ];
    for (name, change, expected) in cases {
        let mut world = World::new(150, &[0]);
        change(world.run(5));
        assert_eq!(world.run(5).stances(), expected, "{name}");
        assert_eq!(Promise::is_signed_by(&world.apps[0], world.hosts[ME].node()), expected == "+", "{name}");
    }
}

#[test]
fn the_promise_to_a_lost_writer_is_withdrawn_last() {
    let mut world = World::new(100, &[0, 2]);
    // Both writers have one operator, so only one promise fits.
    world.apps[1].leases[0].operator = world.apps[0].leases[0].operator;
    world.promise(0, ME);
    world.promise(1, ME);
    world.lost.insert(2);
    assert_eq!(world.run(5).stances(), "m+");
}

#[test]
fn a_standby_takes_over_from_a_successor_that_stays_away() {
    let mut world = World::new(100, &[0]);
    world.promise(0, 4);
    world.lost.insert(4);
    assert_eq!(world.run(8).stances(), "o");
    assert_eq!(world.run(2).stances(), "+");
}

#[test]
fn a_promise_holds_its_room_before_it_commits_and_is_repeated_ever_more_slowly() {
    let mut world = World::new(100, &[0]);
    let proposes = |second: &u64| {
        world.now = Instant::START + Duration::from_secs(*second);
        !world.review().is_empty()
    };
    assert_eq!((0..40).filter(proposes).collect::<Vec<_>>(), [2, 3, 5, 9, 17, 33]);
    assert_eq!(world.reserves.reserve().total().memory_bytes, 100 * MIB);
}

#[test]
fn replacement_replicas_get_room_only_where_another_operator_could_take_them() {
    for (writers, expected_mib) in [(&[0, 0][..], 0), (&[0, 2], 16)] {
        let world = World::new(0, writers);
        let apps: Vec<_> = world.apps.iter().cloned().map(Arc::new).collect();
        // Host 4 votes in both, and this node keeps half of each of its 16 MiB.
        assert_eq!(Ledger::of(world.hosts[ME].node(), &apps).reserve().total().memory_bytes, expected_mib * MIB);
    }
}

#[test]
fn a_full_standby_gives_up_one_replica_at_a_time_if_another_node_has_room() {
    for (offers, expected) in [(vec![], 0), (vec![(5, 115)], 0), (vec![(4, 999)], 0), (vec![(5, 116)], 2)] {
        let mut world = World::new(0, &[0, 2]);
        world.offers = offers.iter().copied().collect();
        assert_eq!(world.run(29).moves, []);
        assert_eq!(world.run(5).moves.len(), expected / 2, "{offers:?}");
        assert_eq!(world.run(10).moves.len(), expected, "{offers:?}");
        assert!(world.moves.iter().all(|(_, placement)| matches!(placement, Placement::Replica(_))));
    }
}

#[test]
fn a_replica_moves_to_a_node_whose_reserve_already_covers_the_app() {
    // Host 5 reserves this much for the loss of that writer. The app's writer is host 0, and its replica takes 16 MiB.
    for (writer, reserved_mib, free_mib, moves) in
        [(2, 100, 16, 1), (2, 100, 15, 0), (2, 70, 46, 1), (2, 70, 45, 0), (0, 100, 115, 0), (0, 100, 116, 1)]
    {
        let mut reserve = Reserve::default();
        let promise = Promise::wanted_by(&World::new(0, &[writer]).apps[0]).unwrap();
        reserve.add(promise.domains, &Resources { memory_bytes: reserved_mib * MIB, ..promise.size });
        let content = reserve.report(Holdings::default(), Measurements::default());
        let mut world = World::new(0, &[0]);
        world.offers.insert(5, free_mib);
        world.reported_reserves.insert(world.hosts[5].node(), Reserve::reported_in(&content).unwrap());
        assert_eq!(world.run(35).moves.len(), moves, "{writer} {reserved_mib} {free_mib}");
    }
}

#[test]
fn a_replica_may_move_into_the_room_for_replacements() {
    // Host 5 has nothing outside its reserve, which covers the app. The replica takes 16 MiB.
    for (replacements_mib, moves) in [(16, 1), (15, 0)] {
        let mut world = World::new(0, &[0]);
        let promise = Promise::wanted_by(&World::new(0, &[2]).apps[0]).unwrap();
        let mut reserve = Reserve::default();
        reserve.add(promise.domains, &promise.size);
        reserve.add_replacement(promise.domains, &Resources { memory_bytes: replacements_mib * MIB, ..promise.size });
        world.offers.insert(5, 0);
        world.reported_reserves.insert(world.hosts[5].node(), reserve);
        assert_eq!(world.run(35).moves.len(), moves, "{replacements_mib} MiB");
    }
}

#[test]
fn a_writer_may_move_into_its_own_reserve_but_not_into_that_of_another() {
    // The successor has nothing outside its reserve, and has promised 100 MiB to the writer.
    for (promised_to_host_2, moves) in [(false, 1), (true, 0)] {
        let mut world = World::new(0, &[ME, 2]);
        world.promise(0, 4);
        let mut reserve = Reserve::default();
        for app in &world.apps[..=usize::from(promised_to_host_2)] {
            let promise = Promise::wanted_by(app).unwrap();
            reserve.add(promise.domains, &promise.size);
        }
        world.offers.insert(4, 0);
        world.reported_reserves.insert(world.hosts[4].node(), reserve);
        assert_eq!(world.run(200).moves.len(), moves, "{promised_to_host_2}");
    }
}

#[test]
fn a_failover_without_a_promise_leaves_the_room_of_those_that_are_due() {
    // Apps 0 and 1 are promised, and app 2 is not. Its writer is that of app 0.
    for (asker, has_failed, lost, granted, owed_mib) in [
        (2, None, None, None, 100),
        (2, None, None, Some(0), 0),
        (2, Some(1_usize), None, None, 200),
        (2, None, Some(2), None, 200),
        (0, Some(1), None, None, 0),
    ] {
        let mut world = World::new(100, &[0, 2, 0]);
        world.promise(0, ME);
        world.promise(1, ME);
        if let Some(app) = has_failed {
            world.apps[app].leases[0].state = InstanceState::Failed(String::new());
        }
        world.review();
        let is_gone = |node| lost.is_some_and(|host: usize| world.hosts[host].node() == node);
        let owed = world.reserves.owed(CellId([asker; 32]), is_gone, |cell| granted == Some(cell.0[0]));
        assert_eq!(owed.memory_bytes, owed_mib * MIB, "{asker} {has_failed:?} {lost:?} {granted:?}");
    }
}

#[test]
fn an_app_that_fits_on_none_of_its_voters_gets_another() {
    for (is_stranded, moves) in [(true, 1), (false, 0)] {
        let mut world = World::new(0, &[0]);
        world.apps[0].leases.clear();
        world.offers.insert(5, 116);
        let at = (&world.apps[0].members[0]).into();
        let wait = is_stranded.then_some(Wait { wanted: Wanted::Instance, at, obstacle: Obstacle::Memory });
        if let Some(action) = Waits::update(&world.apps[0], Wanted::Instance, None, Vec::from_iter(wait)) {
            world.annotate(0, 4, action);
        }
        assert_eq!(world.run(35).moves.len(), moves);
    }
}

#[test]
fn a_standby_stays_if_its_replacement_would_make_the_data_less_safe() {
    for (grade, moves) in [(Grade::Jurisdiction, 0), (Grade::Site, 1)] {
        let mut world = World::new(0, &[0]);
        world.offers.insert(5, 116);
        world.apps[0].grade = grade;
        world.apps[0].members[0].jurisdiction = world.hosts[5].identity().certified().standing.jurisdiction;
        assert_eq!(world.run(35).moves.len(), moves, "{grade:?}");
    }
}

#[test]
fn a_writer_moves_only_if_another_app_gains_a_successor_by_it() {
    for (needed_mib, successor_has_mib, moves) in [(100, 100, true), (100, 99, false), (101, 100, false)] {
        let mut world = World::new(0, &[ME, 2]);
        world.apps[1].policy.instance.memory_bytes = needed_mib * MIB;
        world.promise(0, 4);
        world.offers.insert(4, successor_has_mib);
        assert_eq!(world.run(170).moves, []);
        let expected = Vec::from_iter(moves.then_some((0, Placement::Instance(1))));
        assert_eq!(world.run(30).moves, expected, "{needed_mib} MiB, {successor_has_mib} MiB");
    }
}

#[test]
fn a_host_recognises_a_failover_from_its_own_replica() {
    fn object(world: &mut World, cause: Cause) {
        let against = vec![Objection { placement: Placement::Instance(1), cause, reason: String::new() }];
        let objections = Objections { against, made: FOUNDED };
        let all = world.apps[0].voters().map(|voter| (voter, objections.clone())).collect();
        world.apps[0].hosting.get_or_insert_default().objections = all;
    }
    fn evict(world: &mut World) {
        let eviction = Eviction { replica: None, instance: Some(1), reason: String::new(), made: FOUNDED };
        world.apps[0].hosting.get_or_insert_default().evictions.insert(world.hosts[0].node(), eviction);
    }
    fn lose_the_lease(world: &mut World) {
        world.promise(0, ME);
        world.apps[0].leases.clear();
    }
    fn lose_it_unreserved(world: &mut World) {
        world.run(5).apps[0].leases.clear();
    }
    fn stop_and_start(world: &mut World) {
        world.run(5).promise(0, 4);
        world.apps[0].leases.clear();
        (world.apps[0].leader, world.apps[0].policy.scale.max) = (Some(world.hosts[ME].node()), 0);
        world.run(5).apps[0].policy.scale.max = 1;
    }
    type Case = (&'static str, fn(&mut World), bool);
    let cases: [Case; 10] = [
        ("the writer is well", |world| world.promise(0, ME), false),
        ("only the other standby is lost", |world| world.lost.extend([4]), false),
        ("the writer is lost", |world| world.lost.extend([0]), true),
        ("it has failed", |world| world.apps[0].leases[0].state = InstanceState::Failed(String::new()), true),
        ("its hoster evicts it", evict, true),
        ("it has lost a required claim", |world| object(world, Cause::Claim), true),
        ("it only moves for balance", |world| object(world, Cause::Cap), false),
        ("its tenant stops it and starts it again", stop_and_start, false),
        ("it had no successor, and its dead voter has been replaced", lose_it_unreserved, true),
        ("the promised writer's lease has ended", lose_the_lease, true),
    ];
    for (name, change, expected) in cases {
        let mut world = World::new(0, &[0]);
        change(&mut world);
        let is_gone = |node| world.lost.iter().any(|host| world.hosts[*host].node() == node);
        assert_eq!(world.reserves.is_failover(&world.apps[0], is_gone), expected, "{name}");
    }
}

#[test]
fn beside_old_voters_an_app_without_an_instance_is_down_unless_it_was_stopped() {
    // What this node sees in turn: `scale.min`, `scale.max`, and whether an instance runs.
    type Seen = (u32, u32, bool);
    let (running, down, stopped) = ((1, 1, true), (1, 1, false), (0, 0, false));
    let cases: [(&str, u32, &[Seen], bool); 7] = [
        ("its instance is well", 29, &[running], false),
        ("its instance here has ended", 29, &[running, down], true),
        ("it was down when this node joined or restarted", 29, &[down], true),
        ("its tenant stops it and starts it again", 29, &[running, stopped, down, down], false),
        ("it fails after such a start", 29, &[stopped, down, running, down], true),
        ("its tenant asks for more instances", 29, &[running, (3, 3, true)], false),
        ("new standbys would have recorded a run", RULES_MAX, &[down], false),
    ];
    for (name, rules, seen, expected) in cases {
        let mut world = World::new(0, &[ME]);
        let leases = world.apps[0].leases.clone();
        for &(min, max, runs) in seen {
            let app = &mut world.apps[0];
            (app.rules, app.policy.scale.min, app.policy.scale.max) = (rules, min, max);
            app.leases = if runs { leases.clone() } else { Vec::new() };
            world.run(5);
        }
        assert!(!Promise::has_been_wanted(&world.apps[0]), "{name}");
        assert_eq!(world.reserves.is_failover(&world.apps[0], |_| false), expected, "{name}");
    }
}

#[test]
fn a_pause_withdraws_no_promise_and_marks_those_whose_room_it_uses() {
    let mut world = World::new(100, &[0, 2]);
    let promises = |world: &World| [0, 1].map(|app| Successor::recorded(&world.apps[app]).map(|it| it.promise.is_lent));
    assert_eq!(promises(world.run(3)), [Some(false); 2]);

    let (home, me) = (world.hosts[0].node(), world.hosts[ME].node());
    let claim = Claim { node: home, stage: Stage::Absent, until: FOUNDED, serial: 1, turn_began: None, is_home: true };
    let pause = |world: &mut World, claims: Vec<Claim>, writer, free_mib| {
        world.record_pauses(0, 0, claims);
        (world.apps[0].leases[0].node, world.free_mib) = (writer, free_mib);
    };
    pause(&mut world, vec![claim], me, 0);
    assert_eq!(promises(world.run(600)), [Some(false), Some(true)]);
    assert!(world.apps.iter().all(|app| Successor::dependable(app).is_none()) && world.moves.is_empty());

    pause(&mut world, Vec::new(), home, 100);
    assert!(world.run(1).apps.iter().all(|app| Successor::dependable(app).is_some()));
}

#[test]
fn a_second_pause_gets_room_only_if_all_of_it_fits_beside_the_first() {
    // Host 0 writes apps 0 and 1, and host 2 apps 2 and 3. Both are vacating.
    let cases = [
        (2_u8, &[0_usize; 0][..], &[0_u8; 0][..], false, 0),
        (1, &[], &[0], false, 0),
        (2, &[], &[0], false, 200),
        (2, &[0], &[], false, 200),
        (2, &[0], &[1], false, 100),
        (3, &[0], &[2], false, 0),
        (2, &[0], &[], true, 0),
    ];
    for (asker, visitors, granted, is_second_lost, owed_mib) in cases {
        let writers = [0, 0, 2, 2];
        let mut world = World::new(200, &writers);
        for (app, writer) in writers.into_iter().enumerate() {
            world.promise(app, ME);
            let node = world.hosts[writer].node();
            let claim =
                Claim { node, stage: Stage::Vacating, until: FOUNDED, serial: 1, turn_began: None, is_home: true };
            world.record_pauses(app, writer, vec![claim]);
        }
        for app in visitors {
            world.apps[*app].leases[0].node = world.hosts[ME].node();
        }
        world.review();
        let is_gone = |node| is_second_lost && node == world.hosts[2].node();
        let owed = world.reserves.owed(CellId([asker; 32]), is_gone, |cell| granted.contains(&cell.0[0]));
        assert_eq!(owed.memory_bytes, owed_mib * MIB, "{asker} {visitors:?} {granted:?} {is_second_lost}");
    }
}
