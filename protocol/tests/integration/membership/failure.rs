//! Who is down, who says so, and what it takes.
use std::{collections::BTreeSet, time::Duration};

use bocage_protocol::{
    codec,
    id::{NodeId, OperatorId},
    membership::{Config, Draft, Input, Liveness, Verdict},
    record::{Kind, Scope, Subject, Tier},
};

use super::world::{Host, World, demo, law, ms, node_keys, secs, settled, settled_with};

pub(crate) fn last_verdict(world: &World, at: NodeId, about: NodeId) -> Option<Liveness> {
    world.hosts[&at].verdicts.iter().rev().find(|(_, node, ..)| *node == about).map(|(_, _, state, _)| *state)
}

/// Who relies on a node, in order.
pub(crate) fn watchers_of(world: &World, node: NodeId) -> Vec<NodeId> {
    world.hosts.iter().filter(|(_, host)| host.vigils.keeps(node)).map(|(watcher, _)| *watcher).collect()
}

/// Verdicts that a node has signed and holds.
pub(crate) fn accusations_by(world: &World, node: NodeId) -> usize {
    let verdicts = world.hosts[&node].member.records().of_kind(Tier::Home, Kind::VERDICT);
    verdicts.filter(|record| record.signer().0 == node.0).count()
}

pub(crate) fn lie(world: &mut World, liar: NodeId, about: NodeId, incarnation: u64) {
    accuse(world, liar, about, incarnation, Liveness::Down);
}

pub(crate) fn accuse(world: &mut World, liar: NodeId, about: NodeId, incarnation: u64, state: Liveness) {
    world.input(liar, Input::Say(accusation(world, liar, about, incarnation, state)));
}

pub(crate) fn accusation(world: &World, liar: NodeId, about: NodeId, incarnation: u64, state: Liveness) -> Draft {
    let verdict = Verdict { about, incarnation, state, observer: liar };
    Draft {
        kind: Kind::VERDICT,
        scope: Scope::Jurisdiction(world.laws[&about]),
        subject: Verdict::subject(about, liar),
        line: 0,
        generation: incarnation,
        lifetime: secs(120),
        content: codec::encode(&verdict),
    }
}

#[test]
fn a_dead_node_is_down_within_three_and_a_half_seconds_by_the_word_of_several_operators() {
    let mut world = settled(21, 24, &["FR"], 8);
    let victim = node_keys(9).node();
    world.kill(victim, secs(1));
    world.run(ms(3_500));
    let mut evidence_seen = 0;
    for (node, host) in &world.hosts {
        assert_eq!(last_verdict(&world, *node, victim), Some(Liveness::Down), "{node:?}");
        let (_, _, _, evidence) = host.verdicts.last().unwrap();
        let operators: BTreeSet<OperatorId> = evidence
            .iter()
            .map(|signed| host.member.records().certificate(&NodeId(signed.key().0)).unwrap().operator)
            .collect();
        assert!(operators.len() >= 2);
        assert!(evidence.iter().all(|signed| signed.verify().is_ok()));
        evidence_seen += 1;
    }
    assert_eq!(evidence_seen, 23);
    assert!(world.hosts.values().all(|host| host.verdicts.iter().all(|(_, about, ..)| *about == victim)));
}

/// Observers give an answer time to cross it, and no more.
#[test]
fn an_ocean_between_all_nodes_delays_the_word_of_a_death_by_a_few_crossings() {
    let took = |delay| {
        let mut world = World::new(48);
        (world.delay, world.bootstrap) = (delay, vec![node_keys(0).node()]);
        let nodes: Vec<NodeId> = (0..6).map(|number| world.start(number, number, law("FR"))).collect();
        world.run(secs(30));
        let died = world.now;
        world.kill(nodes[5], secs(1));
        world.run(secs(20));
        let known = |host: &Host| host.verdicts.iter().find(|it| it.1 == nodes[5]).expect("all hear of it").0;
        world.hosts.values().map(known).max().expect("five are left").since(died)
    };
    let (near, far) = (took(ms(15)), took(ms(235)));
    println!("all know of a death after {near:?} at 30 ms, after {far:?} at 470 ms");
    assert!(far <= near + secs(2), "{far:?} against {near:?}");
}

/// Its neighbours dropped it and kept their links: it went on counting on them, and heard of news by repair only.
#[test]
fn who_was_called_down_in_error_has_neighbours_again_that_know_it() {
    let mut world = settled(21, 24, &["FR"], 8);
    let victim = node_keys(9).node();
    let incarnation = world.presence(victim, victim).incarnation;
    for liar in watchers_of(&world, victim) {
        lie(&mut world, liar, victim, incarnation);
    }
    world.run(secs(90));
    assert!(world.hosts.values().any(|host| host.verdicts.iter().any(|(_, _, state, _)| *state == Liveness::Down)));
    let neighbours = |node: NodeId| world.hosts[&node].member.neighbours().collect::<Vec<_>>();
    assert!(neighbours(victim).len() >= 2 && neighbours(victim).into_iter().all(|it| neighbours(it).contains(&victim)));
}

#[test]
fn where_two_of_three_observers_stand_still_others_step_in_for_them() {
    for seed in 21..25 {
        let mut world = settled(seed, 24, &["FR"], 8);
        let victim = node_keys(9).node();
        let watchers = watchers_of(&world, victim);
        assert_eq!(watchers.len(), 3, "seed {seed}");
        world.kill(victim, secs(60));
        world.stall(&watchers[..2], secs(4));
        for node in world.alive().into_iter().filter(|node| !watchers.contains(node)) {
            assert_eq!(last_verdict(&world, node, victim), Some(Liveness::Down), "seed {seed}, {node:?}");
        }
        world.run(secs(10));
        for (node, stalled) in
            world.alive().into_iter().flat_map(|node| watchers[..2].iter().map(move |it| (node, *it)))
        {
            assert_ne!(last_verdict(&world, node, stalled), Some(Liveness::Down), "seed {seed}, {node:?}");
        }
    }
}

#[test]
fn after_the_first_word_the_others_who_watch_a_node_do_not_wait_until_it_is_silent_for_them_too() {
    for seed in 25..29 {
        let mut world = settled(seed, 24, &["FR"], 8);
        let victim = node_keys(9).node();
        let watchers = watchers_of(&world, victim);
        world.delay = ms(5);
        world.kill(victim, secs(60));
        lie(&mut world, watchers[0], victim, 1);
        // Nobody is silent before it was not heard for two seconds.
        world.run(ms(700));
        for watcher in &watchers[1..] {
            assert_eq!(last_verdict(&world, *watcher, victim), Some(Liveness::Down), "seed {seed}");
        }
    }
}

#[test]
fn where_nobody_is_missing_nobody_is_asked() {
    let mut world = settled(20, 24, &["FR"], 8);
    let before = world.pings;
    world.run(secs(30));
    assert_eq!(world.pings, before);
    world.kill(node_keys(9).node(), secs(20));
    world.run(secs(10));
    assert!(world.pings > before);
}

#[test]
fn observers_that_stood_still_together_call_nobody_down() {
    let mut world = settled(22, 24, &["FR"], 8);
    let stalled = [9, 10, 11].map(|n| node_keys(n).node());
    world.stall(&stalled, secs(5));
    // Most links broke: a few nodes are heard at once, all others a little later.
    world.cut = Box::new(move |a, b| stalled.contains(a) != stalled.contains(b) && (a.0[0] ^ b.0[0]) % 4 != 0);
    world.run(ms(1_200));
    world.cut = Box::new(|_, _| false);
    world.run(secs(10));
    let called = |host: &Host| host.verdicts.iter().any(|(_, about, ..)| !stalled.contains(about));
    assert!(!world.hosts.values().any(called));
    for signer in stalled {
        assert_eq!(accusations_by(&world, signer), 0, "{signer:?}");
    }
}

#[test]
fn a_node_that_merely_stalled_is_back_within_two_seconds() {
    let mut world = settled(22, 24, &["FR"], 8);
    let stalled = node_keys(9).node();
    world.cut = Box::new(move |a, b| *a == stalled || *b == stalled);
    world.run(secs(8));
    let other = node_keys(10).node();
    assert_eq!(last_verdict(&world, other, stalled), Some(Liveness::Down));
    world.cut = Box::new(|_, _| false);
    world.redial();
    let incarnation = world.hosts[&stalled].member.incarnation();
    world.run(secs(2));
    let back = world
        .alive()
        .into_iter()
        .filter(|node| *node != stalled)
        .all(|node| last_verdict(&world, node, stalled) == Some(Liveness::Alive));
    assert!(back);
    assert!(world.hosts[&stalled].member.incarnation() >= incarnation);
    world.run(secs(10));
    assert_eq!(last_verdict(&world, other, stalled), Some(Liveness::Alive));
}

/// They stopped watching him, and he refutes an accuser only twice a minute: so long he was down for all (hunts, seed 194).
#[test]
fn observers_whom_newcomers_have_displaced_still_take_their_words_back() {
    let mut world = settled(22, 6, &["FR"], 6);
    let (accused, other) = (node_keys(4).node(), node_keys(5).node());
    world.stall(&[accused], secs(5));
    world.run(secs(2));
    world.cut = Box::new(move |a, b| *a == accused || *b == accused);
    world.run(secs(5));
    assert_eq!(last_verdict(&world, other, accused), Some(Liveness::Down));
    for number in 6..18 {
        world.start(number, number, law("FR"));
    }
    world.run(secs(5));
    world.cut = Box::new(|_, _| false);
    world.redial();
    let first: Vec<NodeId> = (0..6).map(|number| node_keys(number).node()).collect();
    let incarnation = world.hosts[&accused].member.incarnation();
    let accuses = |world: &World, by: &NodeId| {
        let said = world.record(other, Kind::VERDICT, Verdict::subject(accused, *by));
        let said = said.and_then(|record| codec::decode::<Verdict>("verdict", &record.body.content).ok());
        said.is_some_and(|said| said.state == Liveness::Down && said.incarnation == incarnation)
    };
    let accusers: Vec<NodeId> = first.into_iter().filter(|by| accuses(&world, by)).collect();
    assert!(accusers.len() >= 2);
    world.run(secs(3));
    assert!(accusers.iter().all(|by| !accuses(&world, by)));
}

/// It refused them as too far ahead, so it refuted nothing, and was down for all others until that time had come (hunts, seed 4307).
#[test]
fn verdicts_that_were_signed_while_all_clocks_were_ahead_count_no_more_once_they_are_right() {
    // Beyond two minutes observers go back with their versions.
    for ahead_s in [100, 200] {
        let mut world = settled_with(23, 6, &["FR"], 6, Config { record_lifetime: secs(600), ..Config::default() });
        let accused = node_keys(4).node();
        world.ahead = secs(ahead_s);
        world.stall(&[accused], secs(5));
        let accusers = |world: &World| {
            world.alive().into_iter().filter(|node| last_verdict(world, *node, accused) == Some(Liveness::Down)).count()
        };
        assert_eq!(accusers(&world), 5);
        world.ahead = secs(0);
        world.run(secs(5));
        assert_eq!(accusers(&world), 0);
        world.run(secs(60));
        world.kill(accused, secs(1));
        world.run(secs(5));
        assert_eq!(accusers(&world), 5, "its death is known as ever");
    }
}

#[test]
fn who_comes_back_after_its_presence_ended_is_not_counted_as_down_any_more() {
    let mut world = settled(21, 24, &["FR"], 8);
    let victim = node_keys(9).node();
    world.cut = Box::new(move |a, b| *a == victim || *b == victim);
    world.run(secs(200));
    world.cut = Box::new(|_, _| false);
    world.run(secs(30));
    for (node, host) in world.hosts.iter().filter(|(node, _)| **node != victim) {
        assert!(host.verdicts.iter().any(|(_, about, state, _)| (*about, *state) == (victim, Liveness::Down)));
        assert_eq!(last_verdict(&world, *node, victim), Some(Liveness::Alive), "{node:?}");
    }
}

#[test]
fn a_dead_node_is_counted_as_down_for_as_long_as_its_presence_holds() {
    let config = Config { record_lifetime: secs(20), ..Config::default() };
    let mut world = settled_with(21, 24, &["FR"], 8, config);
    let (victim, other) = (node_keys(9).node(), node_keys(10).node());
    world.kill(victim, secs(1));
    world.run(secs(30));
    assert!(world.record(other, Kind::PRESENCE, Subject(victim.0)).is_some(), "longer than the first verdicts");
    assert_eq!(last_verdict(&world, other, victim), Some(Liveness::Down));
}

#[test]
fn a_node_that_hears_a_verdict_on_itself_refutes_it() {
    let mut world = settled(23, 12, &["FR"], 6);
    let (liar, about) = (node_keys(1).node(), node_keys(2).node());
    lie(&mut world, liar, about, 1);
    world.run(secs(2));
    assert_eq!(world.hosts[&about].member.incarnation(), 2);
    for node in world.alive() {
        assert_eq!(last_verdict(&world, node, about), None, "{node:?}");
    }
}

/// Seed 59 of a hunt: what was said of a node, and what took it back, were lost on the way to some.
#[test]
fn who_is_counted_as_down_and_heard_all_the_same_is_shown_what_is_said_of_him() {
    is_shown_verdicts_that_last(secs(120));
}

/// Who came back from a cut in their last ten seconds counted as down until they ended: no comparison covers them.
#[test]
fn he_is_shown_verdicts_too_that_are_about_to_end() {
    is_shown_verdicts_that_last(secs(9));
}

fn is_shown_verdicts_that_last(lifetime: Duration) {
    let config = Config { repair: secs(3_600), ..Config::default() };
    let mut world = settled_with(26, 3, &["FR"], 3, config);
    let [about, ..] = [0, 1, 2].map(|n| node_keys(n).node());
    let others = [1, 2].map(|n| node_keys(n).node());
    world.cut = Box::new(move |from, to| *to == about && *from != about);
    for liar in others {
        world.input(liar, Input::Say(Draft { lifetime, ..accusation(&world, liar, about, 1, Liveness::Down) }));
    }
    // Too short for them to miss it themselves: they would take that back as soon as they hear it.
    world.run(ms(200));
    for node in others {
        assert_eq!(last_verdict(&world, node, about), Some(Liveness::Down), "{node:?}");
    }
    world.cut = Box::new(|_, _| false);
    world.run(secs(8));
    assert_eq!(world.hosts[&about].member.incarnation(), 2, "it refuted them");
    for node in others {
        assert_eq!(last_verdict(&world, node, about), Some(Liveness::Alive), "{node:?}");
    }
}

#[test]
fn one_operator_that_lies_evicts_nobody_however_many_nodes_it_has() {
    let mut world = settled(24, 24, &["FR"], 6);
    // Four nodes of one operator, each saying of every other that it is down, again and again.
    let liars: Vec<NodeId> = (0..24).filter(|n| n % 6 == 1).map(|n| node_keys(n).node()).collect();
    for round in 1..=5 {
        for liar in &liars {
            for about in world.alive().into_iter().filter(|node| !liars.contains(node)) {
                lie(&mut world, *liar, about, round);
            }
        }
        world.run(secs(3));
    }
    assert!(world.hosts.values().all(|host| host.verdicts.is_empty()));
}

#[test]
fn a_silent_operator_cannot_evict_a_live_node() {
    let mut world = settled(25, 24, &["FR"], 6);
    // One operator's nodes neither hear nor answer anybody: they are down, all others stay.
    let silent: BTreeSet<NodeId> = (0..24).filter(|n| n % 6 == 1).map(|n| node_keys(n).node()).collect();
    let them = silent.clone();
    world.cut = Box::new(move |a, b| them.contains(a) != them.contains(b));
    world.run(secs(30));
    for (node, host) in world.hosts.iter().filter(|(node, _)| !silent.contains(*node)) {
        let evicted: Vec<_> = host.verdicts.iter().filter(|(_, about, ..)| !silent.contains(about)).collect();
        assert!(evicted.is_empty(), "{node:?}: {evicted:?}");
    }
}

#[test]
fn a_node_that_is_itself_cut_off_accuses_nobody() {
    let mut world = settled(26, 24, &["FR"], 8);
    let alone = node_keys(9).node();
    world.cut = Box::new(move |a, b| *a == alone || *b == alone);
    world.run(secs(15));
    assert!(world.hosts[&alone].verdicts.is_empty());
    assert_eq!(accusations_by(&world, alone), 0);
}

#[test]
fn a_node_that_hears_hardly_anybody_accuses_nobody_at_first() {
    let config = Config { observers: 12, ..Config::default() };
    let mut world = settled_with(26, 24, &["FR"], 12, config);
    let [alone, friend] = [9, 10].map(|n| node_keys(n).node());
    // The friend hears nobody else either, who could vouch for the others.
    let pair = [alone, friend];
    world.cut = Box::new(move |a, b| pair.contains(a) != pair.contains(b));
    world.run(secs(10));
    assert_eq!(accusations_by(&world, alone), 0);
    world.run(secs(10));
    assert!(accusations_by(&world, alone) > 0, "it is not silent for ever");
}

#[test]
fn where_an_operator_is_alone_in_its_jurisdiction_those_outside_decide() {
    for (seed, victim) in [(27, 2), (28, 3), (29, 4), (30, 0)] {
        let (mut world, nodes) = demo(seed);
        world.run(secs(2));
        world.give_gates(4);
        // A member of its cell elsewhere wants to know.
        let member = nodes[(victim + 2) % 5];
        world.input(member, Input::Subscribe { subject: Subject(nodes[victim].0), wanted: true });
        world.run(secs(5));
        world.kill(nodes[victim], secs(1));
        world.run(secs(6));
        let state = last_verdict(&world, member, nodes[victim]);
        assert!(matches!(state, Some(Liveness::UnreachableFrom(_))), "victim {victim}: {state:?}");
        let (.., evidence) = world.hosts[&member].verdicts.last().unwrap();
        assert!(evidence.len() >= 2);
    }
}

/// It did where it counted again for any reason before it had refuted them, and never counted once more.
#[test]
fn a_node_never_counts_itself_as_down() {
    let mut world = settled(45, 5, &["FR"], 5);
    let nodes = world.alive();
    // Each time one more is refuted, who is not again so soon: the last time nobody is.
    for _ in &nodes {
        let incarnation = world.hosts[&nodes[0]].member.incarnation();
        for observer in &nodes[1..] {
            accuse(&mut world, *observer, nodes[0], incarnation, Liveness::Down);
        }
        world.run(secs(1));
    }
    world.input(nodes[0], Input::Subscribe { subject: Subject(nodes[0].0), wanted: false });
    assert_eq!(last_verdict(&world, nodes[0], nodes[0]), None);
}

/// A hundred and fifty nodes in France, five in Germany, and one alone in Belgium, which starts last.
fn large_and_small() -> (World, NodeId) {
    let laws: Vec<&str> = [["DE"; 5].as_slice(), &["FR"; 150]].concat();
    let mut world = settled(40, laws.len(), &laws, laws.len());
    world.give_gates(4);
    world.run(secs(3));
    let alone = world.start(laws.len(), laws.len(), law("BE"));
    world.run(secs(3));
    world.give_gates(4);
    world.run(secs(3));
    (world, alone)
}

#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn a_large_jurisdiction_leaves_the_gates_to_those_who_need_them_and_no_gate_judges_its_nodes() {
    let (mut world, alone) = large_and_small();
    let (french, german) = (world.of(law("FR")), world.of(law("DE")));
    let watchers = watchers_of(&world, alone);
    assert_eq!(watchers.len(), 6, "all its observers watch it");
    let is_watched_abroad =
        |node: &NodeId| watchers_of(&world, *node).iter().any(|it| world.laws[it] != world.laws[node]);
    assert!(german.iter().all(is_watched_abroad));
    assert!(!french.iter().any(is_watched_abroad), "though they were while they were few");

    let about = french[0];
    let incarnation = world.hosts[&about].member.incarnation();
    world.kill(about, secs(60));
    for gate in &german {
        accuse(&mut world, *gate, about, incarnation, Liveness::UnreachableFrom(law("DE")));
    }
    world.run(secs(1));
    let heard = |node: &&NodeId| world.record(**node, Kind::VERDICT, Verdict::subject(about, german[0])).is_some();
    assert!(french[1..].iter().filter(heard).count() > 100);
    assert!(french[1..].iter().all(|node| last_verdict(&world, *node, about).is_none()));
    world.run(secs(3));
    assert!(french[1..].iter().all(|node| last_verdict(&world, *node, about) == Some(Liveness::Down)));
}
