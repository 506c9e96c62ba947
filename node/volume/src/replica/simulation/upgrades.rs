//! Groups of mixed versions, and what later versions change.
use raft::eraftpb::Entry;

use super::*;
use crate::replica::{control::Control, disk, version};

impl World {
    fn mixed(seed: u64, outdated: impl IntoIterator<Item = usize>) -> Self {
        let mut world = Self::new(seed, 3);
        world.outdated.extend(outdated);
        world.guarded()
    }

    fn upgrade(&mut self, index: usize) {
        if self.outdated.remove(&index) {
            self.crash(index);
            self.start(index);
        }
    }

    fn version(&mut self) -> u64 {
        let index = self.voter();
        self.replica(index).unwrap().control().version()
    }
}

#[test]
fn the_version_rises_with_the_last_member_and_keeps_outdated_nodes_out() -> Verdict {
    let mut world = World::mixed(0, [2, 3]);
    world.converge()?;
    assert_eq!(world.version(), version::FIRST);
    world.upgrade(2);
    world.converge()?;
    assert_eq!(world.version(), version::LATEST);
    world.desire(&[0, 1, 3]);
    world.run(30 * SECOND)?;
    assert_eq!((world.members(true), world.members(false)), ([0, 1, 2].into(), [].into()));
    world.upgrade(3);
    world.converge()
}

#[test]
fn marks_and_trash_wait_for_the_last_member_of_the_second_version() -> Verdict {
    let mut world = World::new(0, 3);
    (world.outdated, world.outdated_version) = ([2].into(), version::SECOND);
    world.heal();
    world.converge()?;
    let before = world.replica(0).unwrap().control().clone();
    assert_eq!((before.version(), &before.timeline), (version::SECOND, &None));
    for action in [Action::TrashVolume("data".into(), 1), Action::PurgeVolume("data".into()), Action::DiscardTree(1)] {
        let mut control = before.clone();
        control.apply(Command::Request { id: 1, after: 0, action });
        assert_eq!(control, before);
    }
    world.upgrade(2);
    world.converge()?;
    assert!(world.replica(2).unwrap().control().timeline.is_some());
    Ok(())
}

#[test]
fn a_decoder_that_knows_no_stamps_reads_a_stamped_entry() {
    let data = crate::replica::command::stamp(&encode(&Command::Raise(version::THIRD)), u64::MAX);
    assert_eq!(version::raised_by(&Entry { data, ..Entry::default() }), Some(version::THIRD));
}

#[test]
fn a_dead_member_delays_the_raise_and_must_be_upgraded_to_return() -> Verdict {
    let mut world = World::mixed(0, [2]);
    world.converge()?;
    world.crash(2);
    for expected in [version::FIRST, version::LATEST] {
        world.run(version::ABSENCE_MAX / 2 + 30 * SECOND)?;
        assert_eq!(world.replica(0).unwrap().control().version(), expected);
    }
    world.start(2);
    world.run(10 * SECOND)?;
    assert_eq!((world.members(true), world.members(false)), ([0, 1].into(), [].into()));
    world.upgrade(2);
    world.converge()
}

pub(super) fn upgrade_during(seeds: std::ops::Range<u64>, last: u64) {
    for seed in seeds {
        let mut world = World::mixed(seed, 0..NODES);
        world.daemons.are_guarding = last == version::FOURTH;
        world.heal();
        world.lossy = true;
        for _ in 0..40 {
            world.disturb();
            let (index, pause) = (world.below(3 * NODES), [50, 600, 4000][world.below(3)]);
            world.upgrade(index);
            assert_eq!(world.run(Duration::from_millis(pause)), Ok(()), "seed {seed}");
        }
        (0..NODES).for_each(|index| world.upgrade(index));
        assert_eq!((world.converge_or_recover(), world.version()), (Ok(()), last), "seed {seed}");
    }
}

#[test]
fn acknowledged_writes_survive_upgrades_during_faults() {
    upgrade_during(0..8, version::THIRD);
    upgrade_during(0..8, version::FOURTH);
}

#[test]
fn a_former_member_does_not_hold_the_version_back() {
    upgrade_during(177..178, version::THIRD);
}

#[test]
fn a_replica_halts_before_an_entry_of_a_newer_version() {
    let mut world = World::writing(0, 1, 0);
    let replica = world.replica(0).unwrap();
    let mut control = replica.control().clone();
    let entry =
        Entry { index: control.applied + 1, data: encode(&Command::Raise(version::LATEST + 1)), ..Entry::default() };
    let error = disk::apply(replica.disk_mut(), &mut control, &entry).err().unwrap();
    assert_eq!((error.kind(), &control), (std::io::ErrorKind::Unsupported, replica.control()));
}

#[test]
fn the_first_version_skips_newer_requests() {
    for action in [Action::StopWriter { stream: 1, fence: true }, Action::Decline { member: 1, snapshot: 1 }] {
        let mut control = Control::default();
        control.apply(Command::Request { id: 1, after: 0, action });
        assert_eq!(control, Control::default());
    }
}

#[test]
fn a_daily_snapshot_keeps_the_retention_that_it_was_taken_under() {
    let mut control = World::writing(0, 1, 0).replica(0).unwrap().control().clone();
    let mut take = |day: u64, kept| {
        control.plan.as_mut().unwrap().snapshots_kept = kept;
        let content = Content { root: [0; 32], bytes: 1, time: day * 86_400, reason: Reason::Daily };
        control.apply(Command::Request { id: day, after: 0, action: Action::AddSnapshot { member: 1, content } });
        control.snapshots.values().map(|record| record.content.time / 86_400).collect::<Vec<_>>()
    };
    (0..4).for_each(|day| drop(take(day, 6)));
    assert_eq!(take(4, 1), [0, 1, 2, 3, 4]);
    assert_eq!(take(5, 1), [0, 1, 2, 3, 5]);
    assert_eq!(take(6, 1), [1, 2, 3, 6]);
    assert_eq!(take(9000, 1), [3, 6, 9000], "a wrong clock deletes little");
}
