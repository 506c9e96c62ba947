//! Cells that fall asleep, and what wakes them.
use std::time::Duration;

use bocage_base::{id::NodeId, machine::Machine as _};
use bocage_membership::membership::Liveness;

use super::world::{Knobs, STORE, World};
use crate::cell::{
    Answer, Barrier, Input, InstanceState, Message, RaftMessage, Reached, Seeking, Write, replica::mend::STALL_MAX,
};

const PATIENCE: Duration = Duration::from_secs(3);

/// A cell whose hosts renew until all has been announced, and that sleeps then.
fn asleep(knobs: Knobs) -> World {
    asleep_by(5, knobs)
}

fn asleep_by(seed: u64, knobs: Knobs) -> World {
    let mut world = World::new(seed, 3, 1, knobs);
    for round in 1..8 {
        world.run(Duration::from_secs(3));
        renew(&mut world, round);
    }
    let took = world.run_until(Duration::from_secs(20), all_sleep);
    took.expect("a quiet cell falls asleep");
    world
}

pub(super) fn renew(world: &mut World, serial: u64) {
    let Some(leader) = world.leader() else { return };
    let holders: Vec<NodeId> = world.state(leader).leases().map(|lease| lease.node).collect();
    for node in holders {
        let Some(site) = world.sites.iter().position(|site| site.host.node() == node) else { continue };
        let command = world.sites[site].host.renewal(world.state(leader), serial, InstanceState::Running);
        world.propose(leader, command, PATIENCE);
    }
}

fn all_sleep(world: &World) -> bool {
    (0..3).all(|site| world.sites[site].replica.as_ref().is_some_and(super::super::Replica::is_asleep))
}

fn term(world: &World) -> u64 {
    (0..3).map(|site| world.replica(site).raw.raft.term).max().unwrap()
}

fn write(world: &mut World, site: usize, seq: u64) -> bool {
    let put = Write::Set { store: STORE.into(), key: "k".into(), value: b"v".as_slice().into() };
    let command = world.write(seq, vec![put]);
    let request = world.propose(site, command, PATIENCE);
    world.run_until(PATIENCE, |world| world.outcomes.contains_key(&request));
    matches!(world.outcomes.get(&request), Some(Reached::Yes(_)))
}

#[test]
fn a_quiet_cell_has_no_timer_and_sends_nothing() {
    let mut world = asleep(Knobs::default());
    let (sent, term) = (world.sent, term(&world));
    world.run(Duration::from_hours(2));
    assert_eq!(world.sent, sent);
    for site in 0..3 {
        assert_eq!(world.replica(site).poll_timeout(), None, "site {site}");
    }
    assert_eq!(self::term(&world), term);
    world.assert_sound();
}

/// Its link may stand when a node is called down, and then nothing else would wake the cell.
#[test]
fn a_sleeping_leader_that_hears_of_a_lost_voter_seeks_another_once_that_lasts() {
    let mut world = asleep(Knobs { places: true, ..Knobs::default() });
    let leader = world.leading();
    let node = world.sites[(leader + 1) % 3].host.node();
    let evidence = [leader, 3].map(|by| world.sites[by].host.verdict(node, Liveness::Down)).to_vec();
    world.input(leader, Input::Verdict { node, down: true, evidence });
    let sought = |world: &World| world.sought.iter().any(|(_, need)| need.role == Seeking::Replica);
    world.run(STALL_MAX.saturating_sub(Duration::from_secs(1)));
    assert!(!sought(&world), "it may merely stand still");
    world.run(Duration::from_secs(2));
    assert!(sought(&world));
}

/// An idle app whose away jurisdiction was unknown or partitioned at its deploy never got its read replica.
#[test]
fn a_quiescent_leader_searches_again_for_a_read_replica_that_nobody_granted() {
    for rests in [false, true] {
        let mut world = asleep(Knobs { away: vec!["NL"], rests, ..Knobs::default() });
        let leader = world.leading();
        world.run(Duration::from_hours(1));
        let searches = world.sought.len();
        world.run(Duration::from_hours(1));
        assert!((5..=7).contains(&(world.sought.len() - searches)), "{:?}", &world.sought[searches..]);

        world.knobs.places = true;
        let has_copy = |world: &World| world.state(leader).copies().count() == 1;
        world.run_until(Duration::from_mins(11), has_copy).expect("the next search finds a node");
        world.run(Duration::from_mins(1));
        renew(&mut world, 8);
        world.run_until(Duration::from_mins(1), all_sleep).expect("a cell that lacks nothing is quiescent");
        assert_eq!(world.replica(leader).poll_timeout(), None);
        world.assert_sound();
    }
}

/// Seed 10 of `sleepers.toml`: it was replaced while its node was away, heard nothing of it, and was in the way of its successor.
#[test]
fn a_replica_whose_node_is_known_by_a_later_one_wakes_to_ask_whether_it_has_left() {
    let mut world = asleep(Knobs::default());
    let leader = world.leading();
    let (from, site) = (world.sites[leader].host.node(), (leader + 1) % 3);
    let (own, by) = (world.replica(site).replica().0, world.replica(leader).replica().0);
    for (to, wakes) in [(own + 2, true), (0, false)] {
        let message = RaftMessage { kind: 8, to, from: by, term: term(&world), ..RaftMessage::default() };
        world.input(site, Input::Received { from, message: Message::Raft { line: 1, message } });
        assert_eq!(world.replica(site).is_asleep(), !wakes, "{to}");
        world.run_until(Duration::from_secs(30), all_sleep).expect("it has not left, and all sleep again");
    }
    world.assert_sound();
}

#[test]
fn the_first_write_and_the_first_read_wake_it_and_it_falls_asleep_again() {
    for rests in [false, true] {
        let mut world = asleep(Knobs { rests, ..Knobs::default() });
        let (leader, term) = (world.leading(), term(&world));
        for seq in 1..4 {
            world.run(Duration::from_hours(1));
            let before = world.now;
            assert!(write(&mut world, leader, seq));
            assert!(world.now.since(before) < Duration::from_millis(50), "{:?}", world.now.since(before));
            assert!(world.run_until(Duration::from_secs(8), all_sleep).is_some());
            let request = world.read(leader, Barrier::Linear, PATIENCE);
            world.run(Duration::from_millis(50));
            let Some(Reached::Yes(answered)) = world.answers.get(&request) else { panic!("not answered at once") };
            assert!(matches!(answered.answers[0], Answer::Value(_)));
            assert!(world.run_until(Duration::from_secs(8), all_sleep).is_some());
        }
        assert_eq!(self::term(&world), term, "nobody campaigned");
        world.assert_sound();
    }
}

/// Or each write to an app that is seldom used would begin with all those before it.
#[test]
fn a_replica_that_falls_asleep_leaves_little_to_read_to_whoever_wakes_it() {
    let mut world = asleep(Knobs::default());
    let leader = world.leading();
    for seq in 1..=100 {
        assert!(write(&mut world, leader, seq));
    }
    let left = |world: &World| -> Vec<u64> {
        let saved = world.sites[..3].iter().map(|site| site.disk.as_ref()?.snapshot.as_ref());
        let saved = saved.map(|it| it.expect("a cell begins with a snapshot").meta.index);
        saved.map(|index| world.applied(leader) - index).collect()
    };
    assert!(left(&world).iter().all(|entries| *entries >= 100), "{:?}", left(&world));
    world.run_until(Duration::from_secs(8), all_sleep).expect("nobody writes any more");
    world.run(Duration::from_secs(1));
    assert!(left(&world).iter().all(|entries| *entries < 100), "{:?}", left(&world));
    assert!(world.run_until(Duration::from_secs(1), all_sleep).is_some(), "to write that wakes nobody");
}

#[test]
fn no_lease_ends_for_a_silence_that_was_the_cells_own() {
    for rests in [false, true] {
        let mut world = asleep(Knobs { rests, ..Knobs::default() });
        let leader = world.leading();
        let before = world.state(leader).leases().count();
        world.run(Duration::from_hours(1));
        // Awake for almost as long as a lease lasts, with nobody renewing.
        for seq in 1..9 {
            assert!(write(&mut world, leader, seq));
            world.run(Duration::from_secs(1));
        }
        assert_eq!(world.state(leader).leases().count(), before);
    }
}

#[test]
fn a_cell_that_loses_its_leader_in_its_sleep_elects_another() {
    for rests in [false, true] {
        let mut world = asleep(Knobs { rests, ..Knobs::default() });
        let leader = world.leading();
        world.kill(leader);
        let other = |world: &World| world.leader().is_some_and(|now| now != leader);
        let took = world.run_until(Duration::from_secs(10), other).expect("the others noticed");
        assert!(took < Duration::from_secs(3), "{took:?}");
        let next = world.leading();
        assert!(write(&mut world, next, 1));
        assert!(!world.replica(next).is_asleep(), "it has a voter to replace");
        world.restart_at(Duration::ZERO, leader);
        let took = world.run_until(Duration::from_secs(20), all_sleep);
        assert!(took.is_some(), "whole again, it sleeps");
        world.assert_sound();
    }
}

#[test]
fn members_that_restart_are_told_who_leads_and_the_cell_sleeps_again() {
    for rests in [false, true] {
        for crashed in 0..3 {
            let mut world = asleep(Knobs { rests, ..Knobs::default() });
            let leader = world.leading();
            world.kill(crashed);
            world.restart_at(Duration::from_millis(100), crashed);
            world.run(Duration::from_millis(200));
            assert!(world.run_until(Duration::from_secs(30), all_sleep).is_some(), "member {crashed}");
            let leads = world.leading();
            assert!(crashed == leader || leads == leader, "only a leader's own restart costs it the lead");
            assert!(write(&mut world, leads, 1));
            world.assert_sound();
        }
    }
}

#[test]
fn a_cut_in_its_sleep_leaves_the_majority_writing_and_one_leader_after_healing() {
    for rests in [false, true] {
        let mut world = asleep(Knobs { rests, ..Knobs::default() });
        let leader = world.leading();
        let others: Vec<usize> = (0..3).filter(|site| *site != leader).collect();
        for other in &others {
            world.cut(leader, *other, true);
        }
        world.run(Duration::from_secs(5));
        let next = others.iter().copied().find(|site| world.replica(*site).is_leader()).expect("the majority elects");
        assert!(!world.replica(leader).is_leader(), "it saw that it leads nobody");
        assert!(write(&mut world, next, 1));
        for other in &others {
            world.cut(leader, *other, false);
        }
        assert!(world.run_until(Duration::from_secs(30), all_sleep).is_some());
        assert_eq!(world.applied(leader), world.applied(next));
        world.assert_sound();
    }
}

#[test]
fn lost_words_delay_sleep_and_harm_nothing() {
    let mut world = asleep(Knobs { loss_per_mille: 200, ..Knobs::default() });
    let leader = world.leading();
    world.run(Duration::from_mins(10));
    assert!(all_sleep(&world) || world.run_until(Duration::from_mins(1), all_sleep).is_some());
    assert_eq!(world.leader(), Some(leader));
    assert!(write(&mut world, leader, 1));
    world.assert_sound();
}

#[test]
fn only_its_leader_puts_a_replica_to_sleep_and_only_where_its_log_ends() {
    let mut world = asleep(Knobs::default());
    let leader = world.leading();
    let [one, other] = [(leader + 1) % 3, (leader + 2) % 3];
    assert!(write(&mut world, leader, 1));
    world.run(Duration::from_millis(1_200));
    assert!(!all_sleep(&world) && world.applied(one) == world.applied(leader), "awake, and nothing to do");
    let (line, term, index) = (world.replica(one).line(), term(&world), world.applied(one));
    let said = [
        (other, line, term, index, false),
        (leader, line, term, index + 1, false),
        (leader, line, term, index - 1, false),
        (leader, line, term + 1, index, false),
        (leader, line + 1, term, index, false),
        (leader, line, term, index, true),
    ];
    for (by, line, term, index, sleeps) in said {
        let from = world.sites[by].host.node();
        let message = Message::Sleep { line, term, index };
        world.input(one, super::super::Input::Received { from, message });
        assert_eq!(world.replica(one).is_asleep(), sleeps, "site {by} said {line} {term} {index}");
    }
}

/// Cells that write, fall asleep, leave memory, are cut and crash, over and over.
#[test]
#[cfg_attr(debug_assertions, ignore = "long: run with --release")]
fn replicas_that_leave_memory_between_crashes_and_cuts_agree_and_lose_nothing() {
    let (mut rested, mut written) = (0, 0);
    for seed in 0..24 {
        let mut world = asleep_by(seed, Knobs { rests: true, delay_us: (200, 5_000), ..Knobs::default() });
        (0..2).for_each(|target| world.add_client(target));
        for round in 0..10 {
            let [one, other] = [0, 1].map(|_| world.rng.index(3).unwrap());
            let later = Duration::from_millis(world.rng.below(4_000));
            match world.rng.below(3) {
                0 => world.cut(one, other, true),
                1 => {
                    world.crash_at(later / 4, one);
                    world.restart_at(later, one);
                }
                _ => {}
            }
            world.run(later / 2);
            world.start_clients();
            world.run(Duration::from_millis(500));
            renew(&mut world, 100 + round);
            world.run(later);
            world.stop_clients();
            world.cut(one, other, false);
            renew(&mut world, 200 + round);
            world.run_until(Duration::from_secs(8), all_sleep);
        }
        world.start_clients();
        world.run(Duration::from_secs(5));
        world.stop_clients();
        let idle = world.run_until(Duration::from_secs(5), World::clients_are_idle);
        assert!(idle.is_some(), "seed {seed}: a client hangs");
        world.run(Duration::from_secs(1));
        world.assert_sound();
        let count = i64::try_from(world.acknowledged.len()).unwrap();
        assert_eq!(
            world.acknowledged.last().copied().unwrap_or(0),
            count,
            "seed {seed}: an op was applied twice, or lost"
        );
        let applied: Vec<u64> = (0..3).map(|site| world.applied(site)).collect();
        assert!(applied.iter().all(|index| *index == applied[0]), "seed {seed}: {applied:?}");
        (rested, written) = (rested + world.rested, written + count);
    }
    assert!(rested > 500 && written > 10_000, "{rested} came back, {written} writes");
}
