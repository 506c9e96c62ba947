//! The log and the store on an ext4 file system that loses everything unsynced. These tests need root and e2fsprogs.
use std::{os::unix::fs::MetadataExt, path::PathBuf, process::Command};

use nix::sched::{CloneFlags, unshare};
use raft::eraftpb::{Entry, HardState};

use super::{wal::Wal, *};
use crate::batch::BLOCK_BYTES;

const EXT4_IOC_SHUTDOWN: libc::Ioctl = libc::_IOR::<u32>(b'X' as u32, 125);
/// Flushes neither data nor the journal.
const NO_LOG_FLUSH: u32 = 2;
const MOUNT: &str = "mount -o loop,commit=600,noauto_da_alloc image disk";
const FILE: Key = Key::new(1, 2, table::BLOCK);

/// Mounted in a namespace of this thread.
struct Disk(tempfile::TempDir);

impl Disk {
    fn new() -> Self {
        unshare(CloneFlags::CLONE_NEWNS).expect("this test needs root");
        let disk = Self(tempfile::tempdir().unwrap());
        disk.run(&format!(
            "mount --make-rprivate /; mkdir disk; truncate -s 96M image; mkfs.ext4 -qb 4096 image; {MOUNT}"
        ));
        disk
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("disk")
    }

    fn run(&self, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(&self.0).status().unwrap().success(), "{script}");
    }

    /// `open` is dropped only afterwards, so that closing it saves nothing.
    fn cut_power(&self, open: impl Sized) {
        let root = File::open(self.path()).unwrap();
        assert_ne!(root.metadata().unwrap().dev(), self.0.path().metadata().unwrap().dev(), "it is the loop device");
        // SAFETY: the call only reads the flags.
        assert_eq!(unsafe { libc::ioctl(root.as_raw_fd(), EXT4_IOC_SHUTDOWN, &NO_LOG_FLUSH) }, 0);
        drop((root, open));
        // A copy, because another test's child process can keep the old mount and its cache alive.
        self.run(&format!("cp image copy; umount -l disk; mv copy image; {MOUNT}"));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = nix::mount::umount2(&self.path(), nix::mount::MntFlags::MNT_DETACH);
    }
}

#[test]
fn appended_entries_and_votes_survive() {
    let (disk, mut acknowledged) = (Disk::new(), Vec::new());
    Wal::create(&disk.path(), 0, 0, &HardState::default()).unwrap();
    let mut wal = Wal::open(&disk.path()).unwrap();
    // Small entries, a vote alone, entries that span two segments, and a replaced tail.
    for (term, indexes, length) in [(1, 1..4, 100), (2, 4..4, 0), (3, 4..14, 1 << 20), (4, 12..13, 5_000)] {
        acknowledged.retain(|entry: &Entry| entry.index < indexes.start);
        let entry = |index| Entry { term: term.into(), index, data: vec![term; length].into(), ..Entry::default() };
        let entries: Vec<_> = indexes.map(entry).collect();
        let state = HardState { term: term.into(), vote: 7, commit: 1, ..HardState::default() };
        wal.append(&entries, &state).unwrap();
        acknowledged.extend(entries);

        disk.cut_power(wal);
        wal = Wal::open(&disk.path()).unwrap();
        assert_eq!((wal.range(), wal.hard_state()), (0..=acknowledged.len() as u64, state));
        assert!(acknowledged.iter().all(|entry| wal.entry(entry.index).unwrap() == *entry), "term {term}");
    }
}

#[test]
fn the_store_returns_to_its_last_checkpoint() {
    let disk = Disk::new();
    let path = disk.path().join("store");
    let mut store = Store::create(&path).unwrap();
    sync_directory(&disk.path()).unwrap();
    let write = |store: &Store, byte| {
        let blocks: BTreeMap<_, _> = (0..50).map(|index| (FILE.at(index), Data::copy(&[byte; BLOCK_BYTES]))).collect();
        assert!(store.apply(Batch { blocks: blocks.clone(), ..Batch::default() }, &[(1, 1 << 20)].into()).unwrap());
        blocks
    };
    // Later rounds reuse slots.
    for round in 1..=4 {
        let (saved, mut control) = (write(&store, round), Control::default());
        control.applied = round.into();
        store.checkpoint(&control)().unwrap();
        write(&store, 0xff);
        if round % 2 == 0 {
            // The kernel may write later blocks early.
            store.blocks.sync_data().unwrap();
        }

        disk.cut_power(store);
        (store, control) = Store::open(&path, Box::new(|key, _| panic!("{key:?} is lost"))).unwrap();
        assert_eq!(control.applied, u64::from(round));
        let rows = store.view(control).rows.scan(extent::keys_of(FILE, 50), PAGE_ROWS).unwrap().rows;
        let pointers = rows.iter().flat_map(|(key, row)| extent::pointers(*key, row, extent::ALL));
        assert!(store.load(pointers.collect()).unwrap() == saved, "round {round}");
    }
}
