//! What those who stand under another law know of a node's fate: its observers there, and its subscribers.
use std::collections::BTreeMap;

use bocage_protocol::{
    id::NodeId,
    membership::{Draft, Input, Liveness},
    notice::Notice,
    record::{Kind, Scope, Subject, Tier},
};

use super::{
    failure::{accusation, accusations_by, accuse, last_verdict, lie, watchers_of},
    world::{World, demo, identity, law, ms, node_keys, secs, settled},
};

/// With real processes, in one run of eight: whoever had asked before that node's observers were drawn counted none of their verdicts,
/// so its cell waited for ever.
#[test]
fn who_asks_about_a_node_that_has_just_started_learns_of_its_death_too() {
    for (seed, victim) in [(36, 2), (37, 3), (38, 4), (39, 0)] {
        let (mut world, nodes) = demo(seed);
        let member = nodes[(victim + 2) % 5];
        world.input(member, Input::Subscribe { subject: Subject(nodes[victim].0), wanted: true });
        world.run(secs(2));
        world.give_gates(4);
        world.run(secs(3));
        world.kill(nodes[victim], secs(1));
        world.run(secs(8));
        let state = last_verdict(&world, member, nodes[victim]);
        assert!(matches!(state, Some(Liveness::UnreachableFrom(_))), "victim {victim}: {state:?}");
    }
}

/// The demo's mesh, once gates watch everybody; with the node that is alone in Germany, and a subscriber of it in France.
fn alone_and_followed(seed: u64) -> (World, NodeId, NodeId) {
    let (mut world, nodes) = demo(seed);
    world.run(secs(2));
    world.give_gates(4);
    world.input(nodes[0], Input::Subscribe { subject: Subject(nodes[2].0), wanted: true });
    world.run(secs(5));
    (world, nodes[2], nodes[0])
}

/// It shunned every gate for 100 s, and named no observers to its subscribers meanwhile (`two-moves.toml`, seed 1075).
#[test]
fn a_node_that_was_cut_off_is_watched_from_outside_again_at_once() {
    let (mut world, about, subscriber) = alone_and_followed(41);
    world.cut = Box::new(move |a, b| *a == about || *b == about);
    world.apply_cut();
    world.run(secs(20));
    world.cut = Box::new(|_, _| false);
    world.redial();
    world.run(secs(5));
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Alive));
    world.kill(about, secs(1));
    world.run(secs(8));
    let state = last_verdict(&world, subscriber, about);
    assert!(matches!(state, Some(Liveness::UnreachableFrom(_))), "{state:?}");
}

/// All who watched it were compatriots of the subscriber, and none of these was asked: its votes moved after five minutes.
#[test]
fn the_death_of_the_only_node_abroad_is_known_to_its_subscribers() {
    let mut world = settled(47, 12, &["FR"], 12);
    let about = world.start(12, 12, law("DE"));
    world.run(secs(2));
    world.give_gates(4);
    let subscriber = *world.of(law("FR")).last().expect("twelve stand there, and only the first four are gates");
    world.link(about, subscriber);
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(10));
    world.kill(about, secs(1));
    world.run(secs(5));
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::UnreachableFrom(law("FR"))));
}

fn rosters_on_disk(world: &World, of: NodeId) -> usize {
    world.hosts[&of].keyed.keys().filter(|key| key.starts_with(b"membership/roster/")).count()
}

/// As [`subscribed`], after both have died and the subscriber has started again from its disk.
fn outlived() -> (World, NodeId, NodeId) {
    let (mut world, about, subscriber) = subscribed();
    world.run(secs(25));
    let disk = world.kill(subscriber, secs(1)).keyed;
    world.kill(about, secs(1));
    world.run(secs(10));
    world.start_with(identity(9, 1, law("DE")), disk, 9);
    assert_eq!(rosters_on_disk(&world, subscriber), 1);
    (world, about, subscriber)
}

/// It knew of no observer, and counted nobody's verdict.
#[test]
fn a_subscriber_that_starts_after_a_death_abroad_learns_of_it() {
    let (mut world, about, subscriber) = outlived();
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(7));
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Down));
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: false });
    world.run(secs(7));
    assert_eq!(rosters_on_disk(&world, subscriber), 0);
}

#[test]
fn who_watches_a_node_that_is_not_followed_after_a_start_is_forgotten() {
    let (mut world, _, subscriber) = outlived();
    world.run(secs(7));
    assert_eq!(rosters_on_disk(&world, subscriber), 0);
}

/// It had named one observer, which is no quorum, and its cell waited five minutes (`two-moves.toml`, seed 1075).
#[test]
fn a_subscriber_elsewhere_counts_the_observers_that_a_node_had_given_up_just_before_its_death() {
    let mut world = settled(43, 4, &["FR", "FR", "FR", "DE"], 3);
    // The subscriber is of its own operator, and so no observer.
    let [about, late, _, subscriber] = [0, 1, 2, 3].map(|number| node_keys(number).node());
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(2));
    world.cut = Box::new(move |a, b| *a == late || *b == late);
    world.run(secs(8));
    assert_eq!(last_verdict(&world, about, late), Some(Liveness::Down));
    world.kill(about, secs(1));
    world.cut = Box::new(|_, _| false);
    world.redial();
    world.run(secs(15));
    assert!(last_verdict(&world, subscriber, about).is_some_and(|state| state != Liveness::Alive));
}

/// Nobody at home remembered its last life, and those abroad kept quiet about it (`two-moves.toml`, seed 1291).
#[test]
fn a_node_without_compatriots_that_lost_its_disk_rises_above_its_own_old_word() {
    let (mut world, about, subscriber) = alone_and_followed(42);
    for keeps_its_disk in [true, false] {
        let old = world.kill(about, ms(500));
        world.run(secs(1));
        let keyed = if keeps_its_disk { old.keyed } else { BTreeMap::new() };
        world.start_with(identity(2, 2, law("DE")), keyed, 2);
        world.give_gates(4);
        world.run(secs(5));
    }
    assert_eq!(world.hosts[&about].member.incarnation(), 3);
    assert_eq!(world.presence(subscriber, about).incarnation, 3);
}

/// Two linked nodes of different jurisdictions, of whom the second has subscribed to the first.
fn subscribed() -> (World, NodeId, NodeId) {
    let mut world = settled(31, 24, &["FR", "DE"], 8);
    world.give_gates(4);
    let (about, subscriber) = (node_keys(8).node(), node_keys(9).node());
    assert_ne!(world.laws[&about], world.laws[&subscriber]);
    world.links.insert((about.min(subscriber), about.max(subscriber)));
    for (node, peer) in [(about, subscriber), (subscriber, about)] {
        let certificate = world.hosts[&peer].certified();
        world.input(node, Input::PeerUp { peer, certificate });
    }
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    (world, about, subscriber)
}

/// A word that came too late to be wanted is not counted as heard: a hunt's seed 1002.
#[test]
fn who_gives_a_subscription_up_and_asks_again_hears_what_is_true_now() {
    let (mut world, about, subscriber) = subscribed();
    let drains = |world: &World| world.presence(subscriber, about).draining.is_some();
    world.run(secs(2));
    assert!(!drains(&world));
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: false });
    world.run(secs(1));
    let since = world.clock().wall;
    world.input(about, Input::Drain(Some(since)));
    world.run(secs(1));
    assert!(!drains(&world), "nobody tells what is not wanted");
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(1));
    assert!(drains(&world));
}

#[test]
fn a_subscriber_elsewhere_hears_how_a_node_is_and_not_what_it_offers() {
    let (mut world, about, subscriber) = subscribed();
    world.run(secs(2));
    let since = world.clock().wall;
    world.input(about, Input::Drain(Some(since)));
    world.offer(about, "for its own jurisdiction");
    world.run(secs(2));
    assert_eq!(world.presence(subscriber, about).draining, Some(since));
    assert!(world.record(subscriber, Kind::OFFER, Subject(about.0)).is_none());
}

/// As [`subscribed`], once the subscriber has heard that the other, who is cut off, is down.
fn cut_off_and_counted_down() -> (World, NodeId, NodeId) {
    let (mut world, about, subscriber) = subscribed();
    world.run(secs(25));
    world.cut = Box::new(move |a, b| *a == about || *b == about);
    world.run(secs(8));
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Down));
    (world, about, subscriber)
}

#[test]
fn a_subscriber_elsewhere_hears_that_a_node_is_down_and_that_it_is_back() {
    let (mut world, about, subscriber) = cut_off_and_counted_down();
    world.cut = Box::new(|_, _| false);
    world.redial();
    world.run(secs(3));
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Alive));
}

/// A hunt's seed 289.
#[test]
fn a_subscriber_elsewhere_who_lost_a_refutation_or_that_verdicts_were_taken_back_is_told_again() {
    for refutes in [true, false] {
        let (mut world, about, subscriber) = cut_off_and_counted_down();
        world.cut = Box::new(move |a, b| *a == subscriber || *b == subscriber);
        world.run(secs(3));
        if refutes {
            let accuser = world.of(world.laws[&about]).into_iter().find(|node| *node != about).expect("it has fellows");
            lie(&mut world, accuser, about, 1);
        }
        world.run(secs(2));
        let has_refuted = world.hosts[&about].member.incarnation() > world.presence(subscriber, about).incarnation;
        assert_eq!((has_refuted, last_verdict(&world, subscriber, about)), (refutes, Some(Liveness::Down)));
        world.cut = Box::new(|_, _| false);
        world.run(secs(5));
        assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Alive), "refutes: {refutes}");
    }
}

/// Those who had told it were asked no more, and the accused never knew. When his panel shrank, two such words were a quorum (hunts, seed 1010).
#[test]
fn a_word_short_of_a_quorum_that_a_subscriber_elsewhere_holds_is_shown_to_the_accused() {
    let (mut world, about, subscriber) = alone_and_followed(48);
    let stands = |world: &World| {
        let mut verdicts = world.hosts[&subscriber].member.records().of_kind(Tier::Asked, Kind::VERDICT);
        let life = world.presence(subscriber, about).incarnation;
        verdicts.any(|verdict| verdict.body.order.generation == life)
    };
    // The subscriber's own word, as after a restart: nobody takes it back, and no compatriot of the accused spreads it.
    let life = world.presence(subscriber, about).incarnation;
    accuse(&mut world, subscriber, about, life, Liveness::UnreachableFrom(law("FR")));
    world.run(secs(1));
    assert!(stands(&world));
    world.run(secs(3));
    assert!(!stands(&world));
    assert_eq!(last_verdict(&world, subscriber, about), None);
}

/// He would refuse it, and so be shown it for as long as it lasts.
#[test]
fn a_word_that_is_meant_for_another_jurisdiction_is_not_shown_to_the_accused() {
    let (mut world, about, subscriber) = alone_and_followed(48);
    let word = accusation(&world, subscriber, about, 1, Liveness::UnreachableFrom(law("FR")));
    world.input(subscriber, Input::Say(Draft { scope: Scope::Jurisdiction(law("FR")), ..word }));
    world.run(secs(20));
    let refusals = world.hosts[&about].notices.iter().filter(|it| matches!(it, Notice::RecordRefused { .. }));
    assert_eq!((refusals.count(), world.hosts[&about].member.incarnation()), (0, 1));
}

#[test]
fn nobody_abroad_steps_in_for_observers_whom_it_hears() {
    let (mut world, about, subscriber) = subscribed();
    let abroad = world.of(world.laws[&subscriber]);
    for node in &abroad {
        world.input(*node, Input::Subscribe { subject: Subject(about.0), wanted: true });
    }
    world.run(secs(25));
    let home = world.of(world.laws[&about]);
    world.kill(about, secs(60));
    // One voice, well before the observers at home have missed it for long.
    let first = home.into_iter().find(|node| *node != about).expect("it is not alone at home");
    lie(&mut world, first, about, 1);
    world.run(secs(10));
    let judges = abroad.iter().filter(|node| accusations_by(&world, **node) > 0).count();
    assert_eq!(judges, 0, "they would say it of a node of their own jurisdiction");
}

#[test]
fn who_asks_about_a_node_no_more_does_not_hold_it_for_down() {
    let (mut world, nodes) = demo(34);
    world.run(secs(2));
    world.give_gates(4);
    let (about, member) = (nodes[2], nodes[4]);
    world.input(member, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(5));
    world.kill(about, secs(1));
    world.run(secs(6));
    assert!(matches!(last_verdict(&world, member, about), Some(Liveness::UnreachableFrom(_))));
    world.input(member, Input::Subscribe { subject: Subject(about.0), wanted: false });
    assert_eq!(last_verdict(&world, member, about), Some(Liveness::Alive), "nobody would tell it otherwise");
}

/// Seed 19 of `simulator/scenarios/converge.toml`: what had been known of it when it was asked about the first time was counted
/// against it.
#[test]
fn who_asks_again_about_a_node_that_is_back_never_holds_it_for_down() {
    let mut world = settled(35, 24, &["FR", "DE"], 8);
    world.give_gates(4);
    let about = node_keys(8).node();
    // No gate, so nobody is watched by it, which would bring it the same.
    let member = *world.of(world.laws[&node_keys(9).node()]).last().expect("its own jurisdiction has nodes");
    world.link(about, member);
    world.input(member, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(25));
    let host = world.kill(about, secs(1));
    world.run(secs(8));
    assert_eq!(last_verdict(&world, member, about), Some(Liveness::Down));
    world.input(member, Input::Subscribe { subject: Subject(about.0), wanted: false });
    world.start_with(host.identity, host.keyed, 8);
    world.run(secs(10));
    assert!(world.hosts[&about].member.incarnation() > 1, "what was said of it counts no more");
    world.link(about, member);
    let before = world.hosts[&member].verdicts.len();
    world.input(member, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(10));
    let said: Vec<_> = world.hosts[&member].verdicts[before..].iter().filter(|(_, node, ..)| *node == about).collect();
    assert!(said.is_empty(), "{said:?}");
}

/// Who watches a node may be told before that they have taken their words back, which is a frame of its own (hunts, seed 399).
#[test]
fn who_asks_about_a_node_no_more_forgets_what_others_said_of_it() {
    let (mut world, about, subscriber) = cut_off_and_counted_down();
    let held = |world: &World| {
        let verdicts = world.hosts[&subscriber].member.records().of_kind(Tier::Asked, Kind::VERDICT);
        verdicts.filter(|record| record.signer().0 != subscriber.0).count()
    };
    assert!(held(&world) >= 2);
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: false });
    assert_eq!(held(&world), 0);
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(5));
    assert!(held(&world) >= 2, "what still stands is said again");
}

#[test]
fn a_subscriber_whose_link_broke_hears_again_what_he_missed() {
    let mut world = settled(35, 24, &["FR", "DE"], 8);
    world.give_gates(4);
    let about = node_keys(8).node();
    // No gate, so nobody is watched by him, which would bring him the same.
    let subscriber = *world.of(world.laws[&node_keys(9).node()]).last().expect("its own jurisdiction has nodes");
    world.link(about, subscriber);
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(1));
    // Nobody else may tell him.
    world.cut = Box::new(move |a, b| *a == subscriber || *b == subscriber);
    world.apply_cut();
    let liar = *world.of(world.laws[&about]).iter().find(|node| **node != about).expect("it has compatriots");
    lie(&mut world, liar, about, 1);
    world.run(secs(2));
    assert_eq!(world.hosts[&about].member.incarnation(), 2, "it refuted the liar");
    world.cut = Box::new(move |a, b| (*a == subscriber) != (*b == subscriber) && *a != about && *b != about);
    world.link(about, subscriber);
    world.run(secs(1));
    let presence = world.record(subscriber, Kind::PRESENCE, Subject(about.0)).expect("a subscriber holds its presence");
    assert_eq!(presence.body.order.generation, 2);
}

#[test]
fn a_subscriber_with_many_links_elsewhere_asks_few() {
    let mut world = settled(33, 40, &["FR", "DE"], 8);
    world.give_gates(4);
    let (about, subscriber) = (node_keys(8).node(), node_keys(9).node());
    let there = world.of(world.laws[&about]);
    assert!(there.len() == 20 && !there.contains(&subscriber));
    for node in &there {
        world.link(*node, subscriber);
    }
    world.run(secs(1));
    world.asked.clear();
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(ms(90));
    assert_eq!(world.asked, [about].into(), "who is heard speaks for himself");
    world.run(secs(125));
    assert_eq!(world.asked, [about].into());
    world.kill(about, secs(60));
    world.run(secs(5));
    assert!((4..=4 + world.config.observers).contains(&world.asked.len()), "{:?}", world.asked);
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Down));
}

#[test]
fn a_subscriber_has_links_to_observers_only_while_he_misses_whom_they_watch() {
    let mut world = settled(33, 60, &["FR", "DE", "BE"], 20);
    world.give_gates(4);
    world.run(secs(25));
    let about = *world.of(law("FR")).last().expect("France has nodes");
    let observers = watchers_of(&world, about);
    let wanted = |world: &World, by: NodeId| observers.iter().filter(|it| world.hosts[&by].wanted.contains(it)).count();
    let is_stranger = |node: &NodeId| wanted(&world, *node) == 0 && !observers.contains(node);
    let subscriber = world.of(law("DE")).into_iter().find(is_stranger).expect("some in Germany do not watch it");
    world.link(about, subscriber);
    world.input(subscriber, Input::Subscribe { subject: Subject(about.0), wanted: true });
    world.run(secs(10));
    assert_eq!(wanted(&world, subscriber), 0);
    world.cut = Box::new(move |a, b| *a == about || *b == about);
    world.run(ms(3_500));
    assert!(wanted(&world, subscriber) >= 3, "those in his country at least");
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Down));
    world.cut = Box::new(|_, _| false);
    world.run(secs(3));
    assert_eq!(last_verdict(&world, subscriber, about), Some(Liveness::Alive));
    assert_eq!(wanted(&world, subscriber), 0);
}

#[test]
fn a_cut_off_jurisdiction_is_unreachable_not_down() {
    let mut world = settled(32, 24, &["FR", "DE", "BE"], 8);
    world.give_gates(4);
    world.run(secs(10));
    let laws = world.laws.clone();
    world.cut = Box::new(move |a, b| (laws[a] == law("FR")) != (laws[b] == law("FR")));
    world.apply_cut();
    world.run(secs(20));
    for host in world.hosts.values() {
        let down = host.verdicts.iter().find(|(_, _, state, _)| *state == Liveness::Down);
        assert_eq!(down, None);
    }
    world.cut = Box::new(|_, _| false);
    world.redial();
    world.run(ms(500));
}
