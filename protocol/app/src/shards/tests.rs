use std::collections::BTreeMap;

use bocage_base::id::{NodeId, OperatorId};
use bocage_cell::cell::{
    Command, HostReport, Outcome, Role, State,
    fixture::{self, Founding},
    shards::{Appointment, COLD_AFTER_VARIABLE, HolderFault, ShardReport, Shards},
    state::RULES_MAX,
};
use bocage_membership::identity::Signed;
use bocage_scheduling::capacity::Capabilities;

use super::*;
use crate::{
    Action,
    testing::{World, wait},
};

/// A bucket whose holders have the numbers 1 to 6.
fn world() -> World {
    let (hosts, mut founding) = (fixture::hosts(9), Founding::of(&fixture::hosts(3)));
    founding.release.policy.needs = Some(Capabilities::BLOBS | Capabilities::BUCKET);
    founding.release.env = vec![(COLD_AFTER_VARIABLE.into(), "0".into())];
    let mut genesis = founding.genesis();
    genesis.rules = RULES_MAX;
    let mut state = State::found(&genesis).unwrap();
    let (purpose, policy) = (Shards::purpose(state.cell()), Shards::policy(state.policy(), 1));
    let candidates = (0..)
        .zip(&hosts[3..])
        .map(|(slot, it)| (slot, it.candidate(), it.grant(purpose, Role::Learn, state.tenant_id(), &policy)));
    let report = HostReport { cell: state.cell(), line: 1, action: Appointment::new(0, candidates.collect()).action() };
    let entry = fixture::entry(&state, Command::Report(Signed::seal(&hosts[0].keys, &report)));
    assert!(matches!(state.apply(2, &entry).outcome, Outcome::Written { .. }));
    World { app: state.description(), ..World::new() }
}

/// Steps a reporter that has seen this of holder 1, and returns the committed report.
fn report(world: &mut World, reporter: &mut ShardReporter, second: u64, slot_bytes: u64, seen: Seen) -> ShardReport {
    let holders = BTreeMap::from([(world.app.shards().unwrap().holders[0].at.node, seen)]);
    world.second = second;
    assert_eq!(world.settle(reporter, &Some(Findings { slot_bytes, fewest: Some(5), holders })), wait(2));
    world.app.shards().unwrap().reports[&world.node(0)].clone()
}

#[test]
fn an_unreachable_holder_gets_as_long_as_a_copy_would_take() {
    for (mib, seconds) in [(1, 30), (1_000, 100), (1 << 20, 600)] {
        let (mut world, mut reporter, lost) =
            (world(), ShardReporter::default(), Seen::Faulty(HolderFault::Unreachable));
        let steps = [(0, lost), (5, Seen::Complete), (10, lost), (9 + seconds, lost), (10 + seconds, lost)];
        let faults =
            steps.map(|(second, seen)| report(&mut world, &mut reporter, second, mib << 20, seen).faults.len());
        assert_eq!(faults, [0, 0, 0, 0, 1], "{mib} MiB");
    }
}

#[test]
fn lost_shards_count_until_the_holder_is_complete_again_even_across_a_restart() {
    let mut world = world();
    for (seen, fault, serial) in [
        (Seen::Filling, None, 1),
        (Seen::Filling, None, 1),
        (Seen::Faulty(HolderFault::Leaving), Some(HolderFault::Leaving), 2),
        (Seen::Filling, None, 3),
        (Seen::Faulty(HolderFault::Missing), Some(HolderFault::Missing), 4),
        (Seen::Filling, Some(HolderFault::Missing), 4),
        (Seen::Faulty(HolderFault::Unreachable), Some(HolderFault::Missing), 4),
        (Seen::Complete, None, 5),
    ] {
        let report = report(&mut world, &mut ShardReporter::default(), 0, 1, seen);
        assert_eq!((report.faults.get(&1).copied(), report.serial), (fault, serial), "{seen:?}");
        assert_eq!(report.complete.contains(&1), seen == Seen::Complete);
    }
}

#[test]
fn a_voter_releases_the_holders_only_when_it_has_no_segment_and_coding_is_off() {
    for (is_off, fewest, released) in [(false, None, None), (true, Some(6), None), (true, None, Some(1))] {
        let mut world = world();
        world.app.env.retain(|_| !is_off);
        world.settle(&mut ShardReporter::default(), &Some(Findings { slot_bytes: 1, fewest, ..Findings::default() }));
        assert_eq!(world.app.shards().unwrap().reports[&world.node(0)].released, released);
    }
    assert_eq!(World::new().settle(&mut ShardReporter::default(), &Some(Findings::default())), Action::Idle);
}

#[test]
fn a_holder_follows_a_quorum_and_deletes_only_when_all_members_answer() {
    let node = |number: u8| NodeId([number; 32]);
    let of = |voters: &[u8], learners: &[u8]| Standing {
        voters: voters.iter().copied().map(node).collect(),
        members: voters.iter().chain(learners).copied().map(node).collect(),
        witnesses: voters.len() / 2 + 1,
        ..Standing::default()
    };
    let (known, erased) = (of(&[1, 2, 3], &[]), Standing::erased());
    let (moved, alone, regrown, strangers) = (of(&[1, 2, 4], &[]), of(&[1], &[]), of(&[1], &[4]), of(&[7, 8, 9], &[]));
    let confirmed = |standing: &Standing, is_unanimous| Verdict::Confirmed { standing: standing.clone(), is_unanimous };
    let inflated = Standing { slot_bytes: 99, ..known.clone() };
    for (story, is_orphan, answers, verdict) in [
        ("all", false, vec![(1, &known), (2, &known), (3, &inflated)], confirmed(&known, true)),
        ("one is down", false, vec![(1, &known), (2, &known)], confirmed(&known, false)),
        ("one lies", false, vec![(1, &alone), (2, &known), (3, &known)], confirmed(&known, false)),
        ("only a liar answers", false, vec![(1, &alone)], Verdict::Unconfirmed),
        ("a voter was replaced", false, vec![(1, &moved), (2, &moved), (4, &moved)], confirmed(&moved, true)),
        ("recovered, and growing", false, vec![(1, &regrown), (4, &regrown)], confirmed(&regrown, true)),
        ("strangers", false, vec![(7, &strangers), (8, &strangers), (9, &strangers)], Verdict::Unconfirmed),
        ("after a month", true, vec![(7, &strangers), (8, &strangers), (9, &strangers)], confirmed(&strangers, true)),
        ("erased by one", false, vec![(1, &erased), (8, &erased), (9, &erased)], Verdict::Unconfirmed),
        ("erased", false, vec![(1, &erased), (3, &erased)], Verdict::Erased),
    ] {
        let answers: Vec<_> =
            answers.into_iter().map(|(by, it)| (node(by), OperatorId([by; 32]), it.clone())).collect();
        assert_eq!(Standing::judge(Some(&known), is_orphan, &answers), verdict, "{story}");
    }
    let one_operator = [1, 4].map(|by| (node(by), OperatorId::default(), regrown.clone()));
    assert_eq!(Standing::judge(Some(&known), false, &one_operator), Verdict::Unconfirmed);
}
