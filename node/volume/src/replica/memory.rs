//! A disk in memory, for the simulation and for fuzzing.
use std::{io, ops::RangeInclusive, time::Duration};

use bocage_base::id::ContentHash;
use bytes::Bytes;
use raft::eraftpb::{Entry, HardState};

use super::{
    Identity, Replica,
    command::{Command, Plan},
    control::Control,
    disk::{self, CHANGE, COMMAND, Contents, Disk},
    sample,
    vault::Vault,
};
use crate::{
    GroupId, Node,
    batch::{self, Batch, Inode, Key},
    codec::{Data, decode, encode, write_frame},
    links::Packet,
    store::image::Image,
};

#[derive(Clone)]
pub(super) struct Memory {
    pub state: HardState,
    pub log: Vec<Entry>,
    /// Stands for the store: the log index and first key of each applied batch.
    pub written: Vec<(u64, Key)>,
    /// The next append stores only this many entries, and fails.
    pub tear: Option<usize>,
    /// The state at each cut that has yet to be measured.
    pub frozen: Vec<Control>,
    /// The index, running digest and link of the entries that were applied.
    pub digests: Vec<((u64, ContentHash), ContentHash)>,
}

impl Memory {
    pub(super) fn after(control: &Control, state: HardState) -> Self {
        Self {
            state,
            log: vec![Entry { index: control.applied, term: control.term, ..Entry::default() }],
            written: Vec::new(),
            tear: None,
            frozen: Vec::new(),
            digests: Vec::new(),
        }
    }

    fn find(&self, index: u64) -> Option<&Entry> {
        self.log.get(usize::try_from(index.checked_sub(self.log[0].index)?).ok()?)
    }
}

impl Disk for Memory {
    fn hard_state(&self) -> HardState {
        self.state.clone()
    }

    fn range(&self) -> RangeInclusive<u64> {
        self.log[0].index..=self.log[self.log.len() - 1].index
    }

    fn term(&self, index: u64) -> Option<u64> {
        self.find(index).map(|entry| entry.term)
    }

    fn entry(&self, index: u64) -> io::Result<Entry> {
        self.find(index).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn freeze(&mut self, control: &Control) {
        self.frozen.push(control.clone());
    }

    fn append(&mut self, entries: &[Entry], state: &HardState) -> io::Result<()> {
        for entry in entries.iter().take(self.tear.unwrap_or(usize::MAX)) {
            self.log.truncate(self.log.partition_point(|old| old.index < entry.index));
            self.log.push(entry.clone());
            self.state = HardState { commit: state.commit.min(entry.index), ..state.clone() };
        }
        if self.tear.take().is_some() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        self.state = state.clone();
        Ok(())
    }
}

impl Contents for Memory {
    fn group(&self) -> GroupId {
        GroupId([7; 32])
    }

    fn write(&mut self, batch: Batch, control: &Control) -> io::Result<bool> {
        self.written.extend(batch.keys().next().map(|key| (control.applied, *key)));
        self.changed(control);
        Ok(true)
    }

    fn changed(&mut self, control: &Control) {
        self.digests.extend(control.integrity.as_ref().map(|it| ((control.applied, it.digest), it.link)));
    }
}

/// Reads `bytes` as a row, an image, an archive, a replay, a seal, a log entry and messages from a peer. It must never
/// panic.
pub fn fuzz(bytes: &[u8]) {
    crate::archive::fuzz(bytes);
    super::motion::fuzz(bytes);
    crate::replay::sample::fuzz(bytes);
    let _ = (Inode::parse(&Data::copy(bytes)), batch::Entry::parse(&Data::copy(bytes)), decode::<Packet>(bytes));
    if let Ok(mut image) = Image::open(bytes) {
        while let Ok(Some(_)) = image.next_batch() {}
    }
    let _ = (decode::<Vault>(bytes), decode::<Identity>(bytes), crate::pieces::Joiner::default().take(bytes));
    feed(founder(0), NODES[1], bytes);
    let (replica, peer) = sample::follower();
    feed(replica, peer, bytes);
}

fn feed(mut replica: Replica<Memory>, peer: Node, bytes: &[u8]) {
    for entry_type in [COMMAND, CHANGE] {
        let entry = Entry { entry_type, index: 2, term: 1, data: Bytes::copy_from_slice(bytes), ..Entry::default() };
        if let Err(error) = disk::apply(&mut replica.disk().clone(), &mut replica.control.clone(), &entry) {
            assert_eq!(error.kind(), io::ErrorKind::Unsupported, "only a newer version stops a replica");
        }
    }
    replica.tick(Duration::ZERO);
    let mut decoder = minicbor::Decoder::new(bytes);
    while replica.advance(Duration::ZERO, &mut |_, _| ()).is_ok()
        && let Ok(envelope) = decoder.decode()
    {
        replica.receive(Duration::ZERO, peer, envelope);
    }
}

/// Valid inputs for [`fuzz`]: a follower's side of an election, an image, a log entry, a row, an archive and a replay.
#[must_use]
pub fn fuzz_seeds() -> Vec<Vec<u8>> {
    let (mut leader, mut follower, mut answers) = (founder(0), founder(1), Vec::new());
    leader.tick(Duration::ZERO);
    for _ in 0..8 {
        let _ = leader.advance(Duration::ZERO, &mut |_, envelope| follower.receive(Duration::ZERO, NODES[0], envelope));
        let _ = follower.advance(Duration::ZERO, &mut |_, envelope| {
            answers.extend_from_slice(&encode(&envelope));
            leader.receive(Duration::ZERO, NODES[1], envelope);
        });
    }
    let row = Data::of(&batch::Entry { name: Data::copy(b"file"), inode: 2, kind: batch::Kind::File });
    let batch = Batch { rows: [(Key::entry(1, 1, b"file"), Some(row.clone()))].into(), ..Batch::default() };
    let mut image = Vec::new();
    for frame in [encode(&1_u64), encode(leader.control()), encode(&batch), Bytes::new()] {
        write_frame(&mut image, &frame).expect("writing to memory cannot fail");
    }
    let archive = crate::archive::fuzz_seed().expect("writing to memory cannot fail");
    let replay = crate::replay::sample::fuzz_seed().expect("writing to memory cannot fail");
    vec![
        answers,
        image,
        encode(&Command::Write { stream: 1, sequence: 1, batch }).into(),
        row.0.into(),
        archive,
        replay,
    ]
    .into_iter()
    .chain(sample::seeds())
    .chain(super::motion::fuzz_seed())
    .collect()
}

pub(super) const NODES: [Node; 3] = [Node([0; 32]), Node([1; 32]), Node([2; 32])];

pub(super) fn founder(index: usize) -> Replica<Memory> {
    let volumes = [("data".into(), 1 << 20)].into();
    let plan = Plan { founders: NODES.into(), voters: NODES.into(), volumes, ..Plan::default() };
    let (me, empty) = (Identity::new(NODES[index], plan, true, 0), Control::default());
    Replica::open(me, Memory::after(&empty, HardState::default()), empty, Duration::ZERO).expect("the disk is sound")
}
