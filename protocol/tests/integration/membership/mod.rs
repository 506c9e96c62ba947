//! Membership in a small world: who finds whom, how fast a record spreads and at what price, and what neither a liar, a
//! cut nor garbage can do.
mod world;
mod figures;
mod failure;
mod abroad;
mod garbage;
mod keys;
mod liars;

use std::collections::BTreeMap;

use bocage_protocol::{
    codec::Blob,
    id::NodeId,
    membership::{Input, Message, Parcel, lifetime_among},
    notice::Notice,
    record::{Kind, Scope, Shared, Subject, Tier},
};
use world::{Host, World, demo, identity, law, ms, node_keys, secs, settled};

fn binding(world: &mut World, by: NodeId, host: &str) -> Subject {
    let subject = Subject::of(host.as_bytes());
    world.publish(by, Kind::BINDING, Scope::Mesh, subject, host);
    subject
}

#[test]
fn five_nodes_that_know_one_are_all_neighbours_within_a_second() {
    for seed in 1..=5 {
        let (mut world, nodes) = demo(seed);
        world.run(secs(1));
        for node in &nodes {
            assert_eq!(world.hosts[node].member.neighbours().count(), 4, "seed {seed}: {node:?}");
        }
        for (node, other) in [(nodes[0], nodes[1]), (nodes[1], nodes[0])] {
            assert!(world.record(node, Kind::PRESENCE, Subject(other.0)).is_some(), "seed {seed}: {node:?}");
        }
    }
}

#[test]
fn what_is_said_in_a_small_mesh_is_known_in_one_hop() {
    let (mut world, nodes) = demo(1);
    world.run(secs(2));
    let offer = world.offer(nodes[0], "an offer");
    let subject = binding(&mut world, nodes[4], "guestbook.example.org");
    world.run(ms(30));
    assert!(world.hosts[&nodes[1]].learned.contains_key(&offer), "the other node of FR knows the offer");
    for node in &nodes {
        assert!(world.knows(*node, Kind::BINDING, subject, "guestbook.example.org"), "{node:?}");
    }
}

/// Three of its four neighbours are abroad, and hold nothing of it.
#[test]
fn what_the_only_compatriot_has_missed_is_repaired_within_two_rounds() {
    for seed in 1..=40 {
        let (mut world, nodes) = demo(seed);
        world.run(secs(20));
        world.cut = Box::new(|_, _| true);
        let offer = world.offer(nodes[0], "an offer");
        world.run(ms(500));
        world.cut = Box::new(|_, _| false);
        assert!(!world.hosts[&nodes[1]].learned.contains_key(&offer), "seed {seed}: it was lost");
        // It is compared once it is three seconds old.
        world.run(secs(3) + world.config.repair * 9 / 4);
        assert!(world.hosts[&nodes[1]].learned.contains_key(&offer), "seed {seed}");
    }
}

#[test]
fn a_newcomer_is_told_what_was_said_before_it_came() {
    let mut world = settled(2, 20, &["FR", "DE"], 10);
    let nodes = world.alive();
    let said: Vec<Subject> = (0..30).map(|n| binding(&mut world, nodes[n % 20], &format!("host{n}.example"))).collect();
    world.run(secs(10));
    let late = world.start(500, 3, law("DE"));
    world.run(secs(3));
    for (n, subject) in said.iter().enumerate() {
        assert!(world.knows(late, Kind::BINDING, *subject, &format!("host{n}.example")), "host {n}");
    }
    let known = world.hosts[&late].member.records().of_kind(Tier::Home, Kind::PRESENCE).count();
    assert_eq!(known, world.of(law("DE")).len());
}

/// How many beats of the mesh's tree, and of its only jurisdiction's, come within so many seconds.
fn beats(world: &mut World, seconds: u64) -> [usize; 2] {
    world.beats.clear();
    world.run(secs(seconds));
    [Tier::Mesh, Tier::Home].map(|tier| world.beats.iter().filter(|(of, _)| *of == tier).count())
}

#[test]
fn roots_beat_seldom_in_a_calm_tier_and_at_once_when_it_has_news() {
    let mut world = settled(5, 30, &["FR"], 15);
    world.run(secs(100));
    assert_eq!(beats(&mut world, 320), [10, 10], "and nobody takes his root for lost meanwhile");
    let by = world.alive()[3];
    world.offer(by, "news");
    let [mesh, home] = beats(&mut world, 10);
    assert!(mesh <= 1 && home >= 4, "{mesh} and {home}");
}

#[test]
fn news_gets_round_a_root_that_died_in_a_calm_mesh_and_another_takes_its_place() {
    let mut world = settled(5, 30, &["FR"], 15);
    world.run(secs(100));
    let (root, number) = world.last_beat.expect("somebody beats");
    world.kill(root, secs(1));
    world.run(secs(5));
    let nodes = world.alive();
    let said = binding(&mut world, nodes[3], "host.example");
    world.run(secs(3));
    assert!(nodes.iter().all(|node| world.knows(*node, Kind::BINDING, said, "host.example")));
    world.run(secs(100));
    assert!(world.last_beat.is_some_and(|(new, _)| new != root));
    // As a newcomer says it who has not given that root up yet.
    let from = world.hosts[&nodes[3]].member.neighbours().next().expect("it has neighbours");
    let message = Message::Beat { tier: Tier::Mesh, root, number, hops: 1, untried: None, apart_ms: None };
    world.beats.clear();
    world.input(nodes[3], Input::Received { from, message });
    world.run(secs(1));
    assert!(!world.beats.contains(&(Tier::Mesh, number)), "its last beat does not go round again");
}

#[test]
fn while_a_herald_goes_round_nobody_but_he_spreads_news() {
    let mut world = settled(5, 30, &["FR"], 15);
    let nodes = world.alive();
    let tell = |world: &mut World, to: &[NodeId], said: &[Shared], among| {
        for node in to {
            let message = Message::Found(said.iter().cloned().map(Parcel).collect());
            world.input(*node, Input::Herald { message, among });
        }
    };
    let knowers = |world: &World, hash| world.hosts.values().filter(|host| host.learned.contains_key(&hash)).count();
    tell(&mut world, &nodes, &[], Some(1_000));
    let offer = world.offer(nodes[3], "an offer");
    world.run(secs(1));
    assert_eq!((knowers(&world, offer), world.heralded.len()), (1, 1));
    let said = std::mem::take(&mut world.heralded);
    tell(&mut world, &nodes[..2], &said, Some(1_000));
    world.run(secs(1));
    assert_eq!((knowers(&world, offer), world.heralded.len()), (3, 0), "who heard it from him tells nobody");
    // What a node says of itself lives as long as among so many.
    world.input(nodes[0], Input::Addresses(vec!["/elsewhere".into()]));
    let lives = world.heralded[0].body.expires.since(world.clock().wall);
    assert_eq!(lives, lifetime_among(Kind::PRESENCE, 1_000, secs(0)));
    tell(&mut world, &nodes, &[], None);
    let offer = world.offer(nodes[3], "another offer");
    world.run(secs(1));
    assert_eq!((knowers(&world, offer), world.heralded.len()), (nodes.len(), 1));
}

#[test]
fn news_is_announced_to_all_beside_the_tree_and_in_a_calm_mesh_a_renewal_to_one_each() {
    let mut world = settled(5, 30, &["FR"], 15);
    world.run(secs(20));
    let by = world.alive()[3];
    let told_of = |world: &mut World, content| {
        let hash = world.offer(by, content);
        world.run(secs(5));
        assert!(world.alive().iter().all(|node| world.knows(*node, Kind::OFFER, Subject(by.0), content)));
        let prefix = u64::from_be_bytes(*hash.first_chunk().expect("a hash is longer"));
        let told = world.told.iter().filter(|(record, ..)| *record == prefix);
        let mut by_each = BTreeMap::<NodeId, usize>::new();
        told.for_each(|(_, from, _)| *by_each.entry(*from).or_default() += 1);
        by_each
    };
    let all_told = |by_each: BTreeMap<NodeId, usize>| by_each.values().any(|told| *told > 2);
    assert!(all_told(told_of(&mut world, "an offer")));
    assert!(all_told(told_of(&mut world, "an offer")), "there was news a moment ago");
    world.run(secs(70));
    let renewal = told_of(&mut world, "an offer");
    assert!(renewal.len() > 5 && renewal.values().all(|told| *told == 1), "{renewal:?}");
}

#[test]
fn a_node_at_rest_leaves_its_disk_alone() {
    let mut world = settled(4, 60, &["FR"], 20);
    world.run(secs(30));
    let cached = |host: &Host| host.keyed.get(&Blob::from("membership/peers")).cloned().expect("it has met others");
    let before: Vec<Blob> = world.hosts.values().map(cached).collect();
    world.run(secs(30));
    let changed = before.iter().zip(world.hosts.values().map(cached)).filter(|(before, now)| **before != *now).count();
    assert!(changed * 5 < before.len(), "{changed} of {} wrote their peers anew", before.len());
}

#[test]
fn a_record_of_a_jurisdiction_never_leaves_it() {
    let mut world = settled(3, 40, &["FR", "DE", "BE", "CN"], 10);
    for node in world.alive() {
        world.offer(node, "mine");
    }
    world.run(secs(15));
    assert_eq!(world.strays, 0);
    for node in world.alive() {
        let records = world.hosts[&node].member.records();
        assert_eq!(records.of_kind(Tier::Home, Kind::OFFER).count(), 10, "{node:?}");
        assert_eq!(records.of_kind(Tier::Asked, Kind::OFFER).count(), 0);
    }
}

#[test]
fn both_sides_of_a_healed_cut_know_what_the_other_said() {
    let mut world = settled(4, 40, &["FR", "DE"], 10);
    let nodes = world.alive();
    let left: std::collections::BTreeSet<NodeId> = nodes[..20].iter().copied().collect();
    let side = left.clone();
    world.cut = Box::new(move |a, b| side.contains(a) != side.contains(b));
    world.apply_cut();
    world.run(secs(60));
    let a = binding(&mut world, nodes[0], "left.example");
    let b = binding(&mut world, nodes[39], "right.example");
    let offers: Vec<NodeId> = nodes.clone();
    for node in &offers {
        world.offer(*node, "during the cut");
    }
    world.run(secs(10));
    assert!(!world.knows(nodes[39], Kind::BINDING, a, "left.example"));
    world.cut = Box::new(|_, _| false);
    world.redial();
    world.run(secs(30));
    for node in &nodes {
        assert!(world.knows(*node, Kind::BINDING, a, "left.example"), "{node:?}");
        assert!(world.knows(*node, Kind::BINDING, b, "right.example"), "{node:?}");
        for other in world.of(world.laws[node]) {
            assert!(world.knows(*node, Kind::OFFER, Subject(other.0), "during the cut"), "{node:?} of {other:?}");
        }
    }
}

/// Everybody had found neighbours abroad on his own side, and the mesh stayed in two parts with all links whole.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn two_groups_of_jurisdictions_that_were_cut_apart_become_one_mesh_again() {
    for seed in 1..=5 {
        let mut world = settled(seed, 16, &["FR", "DE", "CN", "HK"], 16);
        world.give_gates(2);
        let west: std::collections::BTreeSet<NodeId> =
            [world.of(law("FR")), world.of(law("DE"))].concat().into_iter().collect();
        world.cut = Box::new(move |a, b| west.contains(a) != west.contains(b));
        world.apply_cut();
        world.run(secs(120));
        let (french, chinese) = (world.of(law("FR"))[0], world.of(law("CN"))[0]);
        binding(&mut world, french, "during.example");
        world.cut = Box::new(|_, _| false);
        world.redial();
        world.link(french, chinese);
        world.run(secs(180));
        let after = binding(&mut world, chinese, "after.example");
        world.run(secs(1));
        assert!(
            world.alive().iter().all(|node| world.knows(*node, Kind::BINDING, after, "after.example")),
            "seed {seed}"
        );
    }
}

#[test]
fn with_every_bootstrap_node_dead_a_restarted_node_finds_the_mesh_by_its_cache() {
    let mut world = settled(5, 20, &["FR", "DE"], 10);
    world.run(secs(40));
    for n in 0..3 {
        world.kill(node_keys(n).node(), ms(500));
    }
    world.run(secs(5));
    let node = node_keys(7).node();
    let old = world.kill(node, ms(500));
    assert!(old.keyed.keys().all(|key| key.starts_with(b"membership/")));
    world.run(secs(5));
    world.start_with(identity(7, 7, law("DE")), old.keyed, 7);
    world.run(secs(10));
    let member = &world.hosts[&node].member;
    assert!(member.neighbours().count() >= 3);
    for other in world.of(law("DE")) {
        assert!(member.records().find(Tier::Home, Kind::PRESENCE, Subject(other.0)).is_some(), "{other:?}");
    }
}

#[test]
fn a_restarted_node_outranks_what_it_said_before() {
    let (mut world, nodes) = demo(6);
    world.run(secs(3));
    let old = world.kill(nodes[1], ms(500));
    world.run(secs(1));
    world.start_with(identity(1, 1, law("FR")), old.keyed, 1);
    world.run(secs(2));
    assert_eq!(world.presence(nodes[0], nodes[1]).incarnation, 2);
}

#[test]
fn a_node_whose_disk_was_set_back_rises_above_its_own_old_word() {
    let (mut world, nodes) = demo(7);
    world.run(secs(3));
    for _ in 0..2 {
        world.kill(nodes[1], ms(500));
        world.run(secs(1));
        world.start_with(identity(1, 1, law("FR")), BTreeMap::new(), 1);
        world.run(secs(12));
    }
    let (here, there) = (world.hosts[&nodes[1]].member.incarnation(), nodes[0]);
    assert_eq!(world.presence(there, nodes[1]).incarnation, here);
}

/// Its version was ahead of all clocks, so repair left it to a broadcast that was long over (hunts, seed 183).
#[test]
fn what_is_lost_after_all_clocks_were_set_back_is_repaired() {
    let mut world = settled(46, 2, &["FR"], 2);
    let [one, other] = [0, 1].map(|number| node_keys(number).node());
    world.ahead = secs(55);
    world.offer(one, "while they are ahead");
    world.run(secs(1));
    world.ahead = secs(0);
    world.cut = Box::new(|_, _| true);
    world.offer(one, "lost");
    world.run(ms(400));
    world.cut = Box::new(|_, _| false);
    assert!(!world.knows(other, Kind::OFFER, Subject(one.0), "lost"));
    world.run(secs(25));
    assert!(world.knows(other, Kind::OFFER, Subject(one.0), "lost"));
}

#[test]
fn a_node_whose_clock_is_off_signs_nothing_until_it_is_right() {
    let (mut world, nodes) = demo(8);
    world.run(secs(2));
    world.input(nodes[0], Input::ClockOff(true));
    let before = world.record(nodes[0], Kind::PRESENCE, Subject(nodes[0].0)).unwrap();
    world.input(nodes[0], Input::Addresses(vec!["/elsewhere".to_owned()]));
    world.run(secs(70));
    assert_eq!(world.record(nodes[0], Kind::PRESENCE, Subject(nodes[0].0)).unwrap(), before);
    world.input(nodes[0], Input::ClockOff(false));
    world.run(secs(1));
    assert_eq!(*world.presence(nodes[1], nodes[0]).addresses, ["/elsewhere"]);
}

#[test]
fn a_presence_is_renewed_for_ever_and_what_a_dead_node_said_expires() {
    let (mut world, nodes) = demo(10);
    world.run(secs(300));
    let is_present = |world: &World, of: NodeId| world.record(nodes[0], Kind::PRESENCE, Subject(of.0)).is_some();
    assert!(is_present(&world, nodes[1]) && is_present(&world, nodes[2]));
    world.offer(nodes[1], "dying");
    world.kill(nodes[1], ms(500));
    world.run(secs(125));
    assert!(world.record(nodes[0], Kind::OFFER, Subject(nodes[1].0)).is_none());
    assert!(!is_present(&world, nodes[1]) && is_present(&world, nodes[2]));
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || {
        let mut world = settled(11, 30, &["FR", "DE"], 10);
        let victim = world.alive()[5];
        world.kill(victim, secs(1));
        world.run(secs(20));
        let learned: Vec<_> = world.hosts.values().map(|host| host.learned.clone()).collect();
        (world.messages, learned)
    };
    assert_eq!(run(), run());
}

#[test]
fn a_quiet_mesh_says_little_and_refuses_nothing() {
    let mut world = settled(12, 50, &["FR", "DE"], 12);
    world.run(secs(20));
    let before = world.messages;
    world.run(secs(60));
    let per_node_and_second = (world.messages - before) / 50 / 60;
    assert!(per_node_and_second <= 25, "{per_node_and_second}");
    for host in world.hosts.values() {
        let refused = host.notices.iter().find(|notice| matches!(notice, Notice::RecordRefused { .. }));
        assert_eq!(refused, None);
        assert!(host.verdicts.is_empty(), "{:?}", host.verdicts);
    }
}

#[test]
fn what_a_node_says_of_itself_is_renewed_along_with_an_offer_that_changes_unless_it_is_fresh() {
    let mut world = settled(14, 6, &["FR"], 6);
    let node = node_keys(3).node();
    let presence = |world: &World| world.record(node, Kind::PRESENCE, Subject(node.0)).map(|it| it.body.order);
    let before = presence(&world);
    while presence(&world) == before {
        world.run(secs(1));
    }
    let fresh = presence(&world);
    // Its life is two minutes, and it is renewed by itself after one.
    world.run(secs(20));
    world.offer(node, "changed soon");
    assert_eq!(presence(&world), fresh);
    world.run(secs(20));
    world.offer(node, "changed late");
    assert_ne!(presence(&world), fresh);
}

/// Of other countries newcomers know one gate each: far fewer places than there are nodes.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn nodes_do_not_push_each_other_out_of_the_few_places_abroad_for_ever() {
    let laws = ["AT", "BE", "CN", "DE", "ES", "FR", "IT", "NL", "PL", "SE"];
    let mut world = settled(15, 20, &laws, 20);
    for number in 20..200 {
        world.start(number, number % 40, law(laws[number % laws.len()]));
        world.run(ms(30));
        world.give_gates(1);
    }
    world.run(secs(60));
    let before = world.courted;
    world.run(secs(60));
    let asked = world.courted - before;
    assert!(asked <= 5 * 200, "{asked} times in a minute");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn nobody_in_a_quiet_mesh_looks_for_neighbours_for_ever() {
    for laws in [["FR", "DE"].as_slice(), &["FR"; 40], &[["FR"; 30].as_slice(), &["CN"]].concat()] {
        let mut world = settled(13, 60, laws, 20);
        world.run(secs(240));
        let before = world.courted;
        world.run(secs(60));
        let asked = world.courted - before;
        let links = world.links.len() * 2 / 60;
        assert!(asked <= 90, "{asked} times in a minute, {links} links a node, {} jurisdictions", laws.len());
    }
}
