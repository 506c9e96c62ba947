use std::time::Duration;

use bocage_base::id::{NodeId, OperatorId};
use bocage_cell::cell::data::{
    Data, DataReport,
    DataState::{self, Behind, Copying, Current, Failed, Unavailable},
    Reported,
};
use bocage_scheduling::placement::Volume;

use super::*;
use crate::testing::World;

fn world() -> World {
    let mut world = World::new();
    world.app.policy.set_volume(Volume { name: "data".into(), size_bytes: 1 << 30, snapshots: 7 });
    world.put(&Data::default());
    world
}

fn report(state: DataState, index: Option<u64>) -> DataReport {
    let mut report = DataReport::default();
    (report.state, report.position) = (state, index.map(|index| (0, 1, index)));
    (report.votes, report.has_leader) = (state == Current, state == Current);
    report
}

fn committed(world: &mut World, reporter: &mut DataReporter, seen: DataReport) -> Reported {
    world.settle(reporter, &Some(seen));
    world.app.data().unwrap().members.into_values().next().unwrap_or_default()
}

#[test]
fn a_fault_is_reported_at_once_a_lapse_if_it_lasts_and_ordinary_writes_never() {
    let (mut world, mut reporter) = (world(), DataReporter::default());
    for (second, state, expected) in [
        (0, Copying, (0, Copying)),
        (1, Current, (1, Current)),
        (60, Current, (1, Current)),
        (61, Behind, (1, Current)),
        (65, Current, (1, Current)),
        (70, Behind, (1, Current)),
        (75, Behind, (2, Behind)),
        (80, Behind, (2, Behind)),
        (85, Behind, (3, Behind)),
        (86, Current, (4, Current)),
        (87, Failed, (5, Failed)),
    ] {
        world.second = second;
        let known = committed(&mut world, &mut reporter, report(state, Some(second)));
        assert_eq!((known.serial, known.report.state), expected, "second {second}");
    }
}

#[test]
fn a_silent_runner_is_reported_at_once_but_not_one_unanswered_query() {
    let (mut world, mut reporter) = (world(), DataReporter::default());
    committed(&mut world, &mut reporter, report(Current, Some(1)));
    let mut seen = report(Unavailable, None);
    assert_eq!(committed(&mut world, &mut reporter, seen.clone()).report.state, Current);
    seen.problem = Some("its runner does not answer".into());
    assert_eq!(committed(&mut world, &mut reporter, seen).report.state, Unavailable);
}

#[test]
fn a_whole_copy_can_be_recovered_from_while_its_runner_is_silent() {
    let testimony = Testimony::new(&world().app, Some(report(Unavailable, Some(9))));
    assert_eq!(Survivor::new(NodeId([1; 32]), true, Some(&testimony)).objection(), None);
}

#[test]
fn a_problem_of_a_current_copy_is_reported_when_it_begins_and_ends() {
    let (mut world, mut reporter) = (world(), DataReporter::default());
    for problem in [None, Some("its disk is full"), None] {
        let mut seen = report(Current, None);
        seen.problem = problem.map(str::to_owned);
        assert_eq!(committed(&mut world, &mut reporter, seen).report.problem.as_deref(), problem);
    }
}

#[test]
fn a_volume_that_hovers_at_a_threshold_is_reported_once() {
    let (mut world, mut reporter) = (world(), DataReporter::default());
    for (used, expected) in [
        (79, None),
        (81, Some(81)),
        (78, Some(81)),
        (98, Some(81)),
        (100, Some(100)),
        (97, Some(100)),
        (90, Some(90)),
        (76, None),
    ] {
        let mut seen = report(Current, Some(1));
        seen.used_percent = [("data".into(), used), ("deleted".into(), 100)].into();
        let known = committed(&mut world, &mut reporter, seen).report.used_percent;
        assert_eq!(known.into_values().collect::<Vec<_>>(), Vec::from_iter(expected), "{used} %");
    }
}

#[test]
fn the_wait_for_a_voter_grows_with_the_data() {
    for (bytes, seconds) in [(1 << 20, 0), (1 << 30, 102), (200 << 30, 600)] {
        let mut seen = report(Current, Some(1));
        seen.stored_bytes = bytes;
        let known = committed(&mut world(), &mut DataReporter::default(), seen);
        assert_eq!(known.report.repair_delay, Duration::from_secs(seconds));
    }
}

#[test]
fn recovery_prefers_the_newest_usable_copy_to_the_newest_cell_log() {
    let app = world().app;
    let copies = [(Copying, None), (Failed, Some(9)), (Unavailable, None), (Behind, Some(5)), (Behind, Some(7))];
    let survivor = |(n, (state, index))| {
        Survivor::new(NodeId([n; 32]), true, Some(&Testimony::new(&app, Some(report(state, index)))))
    };
    let mut survivors: Vec<_> = (0..).zip(copies).map(survivor).collect();
    rank(&mut survivors);
    let usable = survivors.iter().map_while(|it| it.objection().is_none().then_some(it.node.0[0]));
    assert_eq!(usable.collect::<Vec<_>>(), [4, 3]);
    assert!(has_lost_quorum(&survivors));
    survivors.push(survivor((5, (Current, Some(9)))));
    assert!(!has_lost_quorum(&survivors));
}

#[test]
fn a_full_disk_only_breaks_ties_between_copies() {
    for (index, best) in [(7, 1), (8, 0)] {
        let survivor = |(n, state, index)| {
            Survivor::new(NodeId([n; 32]), true, Some(&Testimony::new(&world().app, Some(report(state, Some(index))))))
        };
        let mut survivors = [(0, DataState::Full, index), (1, Behind, 7)].map(survivor);
        rank(&mut survivors);
        assert_eq!((survivors[0].node.0[0], survivors[0].objection()), (best, None));
    }
}

#[test]
fn a_bucket_recovers_from_a_whole_copy_before_a_partial_one() {
    let survivor = |(n, (state, stored_bytes))| {
        let mut testimony = Testimony::new(&world().app, Some(report(state, None)));
        (testimony.is_bucket, testimony.report.as_mut().unwrap().stored_bytes) = (true, stored_bytes);
        Survivor::new(NodeId([n; 32]), state != Copying, Some(&testimony))
    };
    let mut survivors: Vec<_> = (0..).zip([(Copying, 0), (Copying, 5), (Behind, 9)]).map(survivor).collect();
    rank(&mut survivors);
    assert!(survivors.iter().map(|it| (it.node.0[0], it.objection().is_none())).eq([(2, true), (1, true), (0, false)]));
    assert!(!has_lost_quorum(&survivors));
}

#[test]
fn a_former_member_deletes_its_copy_only_on_the_evidence_of_a_quorum() {
    use Departure::{Removed, Replaced, Unconfirmed};
    type Change = fn(&mut Vec<(NodeId, OperatorId, Testimony)>);
    const ME: NodeId = NodeId([9; 32]);
    let cases: &[(&str, Change, Departure)] = &[
        ("all have it", |_| {}, Replaced { epoch: 1 }),
        ("none answers", Vec::clear, Unconfirmed),
        ("one is silent", |it| it.truncate(2), Unconfirmed),
        ("one is copying", |it| it[1].2.report = Some(report(Copying, None)), Unconfirmed),
        ("chunks are missing", |it| it[1].2.report.as_mut().unwrap().missing_chunks = 1, Unconfirmed),
        ("still a member", |it| it[2].2.members.extend([ME]), Unconfirmed),
        ("one claims to be the only voter", |it| it[0].2.voters = [it[0].0].into(), Unconfirmed),
        ("one operator runs them all", |it| (it[1].1, it[2].1) = (it[0].1, it[0].1), Unconfirmed),
        ("one claims a deletion", |it| (it[0].2.is_removed, it[0].2.report) = (true, None), Unconfirmed),
        ("two confirm it", |it| (it[0].2.is_removed, it[1].2.is_removed) = (true, true), Removed),
    ];
    let app = world().app;
    for (name, change, expected) in cases {
        let testimony = Testimony::new(&app, Some(report(Current, Some(1))));
        let mut answers = app.members.iter().map(|it| (it.node, it.operator, testimony.clone())).collect();
        change(&mut answers);
        assert_eq!(Departure::judge(ME, witnesses_needed(&app), &answers), *expected, "{name}");
    }
}
