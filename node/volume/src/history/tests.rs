//! The history under a scripted clock, with real files and no Raft.
use raft::eraftpb::Entry;

use super::*;
use crate::{
    Epoch, Error, Node, Result,
    batch::{Key, table},
    codec::{Data, encode},
    replica::{
        command::{Action, Command, Plan, stamp},
        control::Member,
        disk::{self, Contents},
        version,
    },
};

const NOW: u64 = 1_800_000_000_000;
const YEAR: u64 = 365 * 86_400_000;

struct Files(Arc<Store>, Recorder);

impl Contents for Files {
    fn group(&self) -> crate::GroupId {
        crate::GroupId([7; 32])
    }

    fn write(&mut self, batch: Batch, control: &Control) -> io::Result<bool> {
        self.1.append(self.1.prepare(&batch, control), control);
        self.0.apply(batch, &control.trees())
    }

    fn changed(&mut self, control: &Control) {
        self.1.changed(control);
    }
}

struct Rig {
    files: Files,
    control: Control,
    generation: PathBuf,
    _directory: tempfile::TempDir,
}

impl Rig {
    fn new() -> Self {
        let (directory, mut control, node) = (tempfile::tempdir().unwrap(), Control::default(), Node([1; 32]));
        let generation = directory.path().join("replica");
        control.members.insert(1, Member { node, voter: true });
        let files = Files(Store::create(&generation).unwrap(), Recorder::open(&generation, &control, 0));
        let mut rig = Self { files, control, generation, _directory: directory };
        let plan = Plan { voters: [node].into(), volumes: [("data".into(), 1 << 20)].into(), ..Plan::default() };
        rig.apply(&Command::Configure(plan), NOW - 9);
        rig.apply(&Command::Raise(version::THIRD), NOW - 9);
        rig.apply(&Command::Attach { stream: 1, member: 1, epoch: Epoch::default() }, NOW - 9);
        rig.write(1, NOW);
        rig.settle(0, u64::MAX);
        rig
    }

    fn apply(&mut self, command: &Command, time_ms: u64) {
        let entry =
            Entry { index: self.control.applied + 1, data: stamp(&encode(command), time_ms), ..Entry::default() };
        disk::apply(&mut self.files, &mut self.control, &entry).unwrap();
    }

    fn write(&mut self, value: u8, time_ms: u64) {
        let batch = Batch { blocks: [(Key::new(1, 2, table::BLOCK), Data::copy(&[value]))].into(), ..Batch::default() };
        let sequence = self.control.stream(1).unwrap().sequence + 1;
        self.apply(&Command::Write { stream: 1, sequence, batch }, time_ms);
    }

    /// The window is one second.
    fn settle(&mut self, uptime_ms: u64, bytes: u64) {
        let Files(store, history) = &mut self.files;
        history.uptime_ms = uptime_ms;
        loop {
            history.tick(store, &self.control, Bounds { window_ms: 1000, bytes, saved: self.control.applied });
            if !history.origin.as_ref().is_some_and(Origin::is_busy) {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }

    fn reopen(&mut self) {
        self.files.1.origin = None;
        self.files.1 = Recorder::open(&self.generation, &self.control, 0);
    }

    fn at(&self, offset_ms: u64) -> Result<u8> {
        last_value(&self.files.1.past(NOW + offset_ms, NOW + 1000)?()?)
    }
}

fn last_value(past: &Past) -> Result<u8> {
    let mut value = 0;
    past.read(|_, batch| {
        value = batch.blocks.values().next().unwrap().0[0];
        Ok(())
    })?;
    Ok(value)
}

#[test]
fn marks_wait_for_a_slow_clock_and_follow_a_barrier() {
    let mut rig = Rig::new();
    let chain = mark(&rig.control).position.chain;
    rig.write(2, NOW + 100);
    rig.write(3, NOW + 50);
    rig.apply(&Command::Request { id: 1, after: 0, action: Action::Barrier }, NOW + 200);
    rig.write(4, NOW + 150);
    assert_eq!([99, 100, 200, 201].map(|time| rig.at(time).unwrap()), [1, 3, 3, 4]);
    assert_eq!(mark(&rig.control).position.chain, chain);
}

#[test]
fn a_wild_clock_misplaces_only_its_own_writes() {
    for wild in [0, NOW - YEAR, NOW + YEAR, u64::MAX] {
        let mut rig = Rig::new();
        for (value, time) in [(2, NOW + 100), (3, wild), (4, NOW + 300), (5, NOW + 400)] {
            rig.write(value, time);
            rig.settle(0, u64::MAX);
        }
        assert_eq!([99, 100, 299, 300, 399, 400].map(|time| rig.at(time).unwrap()), [1, 2, 2, 4, 4, 5], "{wild}");
    }
}

#[test]
fn the_oldest_part_expires_but_not_under_a_reader() {
    let mut rig = Rig::new();
    for value in 2..=5 {
        rig.write(value, NOW + 100 * u64::from(value));
        rig.settle(100 * u64::from(value), u64::MAX);
    }
    let reader = rig.files.1.past(NOW + 200, NOW + 1000).unwrap()().unwrap();
    rig.settle(1350, u64::MAX);
    assert_eq!(last_value(&reader), Ok(2));
    drop(reader);
    assert_eq!(fs::read_dir(&rig.files.1.directory).unwrap().count(), 4, "three segments and the origin");
    rig.reopen();
    assert!(matches!(rig.at(299), Err(Error::NotFound(_))));
    assert_eq!([300, 400, 500].map(|time| rig.at(time).unwrap()), [3, 4, 5]);
}

#[test]
fn changes_continue_without_room_for_the_origin() {
    let mut rig = Rig::new();
    let after = mark(&rig.control).position;
    rig.write(2, NOW + 100);
    rig.settle(0, 1000);
    assert_eq!(rig.files.1.earliest_ms(u64::MAX), None);
    assert!(rig.files.1.changes(after, rig.control.span(0)).unwrap()().unwrap().span.continues(after));
    rig.settle(0, u64::MAX);
    assert_eq!((rig.files.1.earliest_ms(u64::MAX), rig.at(100)), (Some(NOW + 100), Ok(2)));
}

#[test]
fn a_torn_tail_is_written_again_and_other_damage_is_never_served() {
    let tear = |rig: &Rig| {
        let file = crate::host::open_file(&rig.files.1.journal.as_ref().unwrap().last().segment.path, false).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    };
    let mut rig = Rig::new();
    rig.write(2, NOW + 100);
    let checkpoint = rig.control.clone();
    rig.write(3, NOW + 200);
    tear(&rig);
    rig.control = checkpoint;
    rig.reopen();
    rig.write(3, NOW + 200);
    assert_eq!([0, 100, 200].map(|time| rig.at(time).unwrap()), [1, 2, 3]);

    let after = mark(&rig.control).position;
    rig.write(4, NOW + 300);
    tear(&rig);
    assert!(rig.at(300).unwrap_err().to_string().contains("damaged"));
    assert!(matches!(rig.files.1.changes(after, rig.control.span(0)), Err(Error::NotFound(_))));
    rig.reopen();
    rig.settle(0, u64::MAX);
    assert_eq!((rig.files.1.earliest_ms(u64::MAX), rig.at(300)), (Some(NOW + 300), Ok(4)));
}
