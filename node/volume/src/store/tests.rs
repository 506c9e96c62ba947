use std::{os::unix::fs::FileExt, sync::mpsc};

use raft::eraftpb::{Entry, HardState};
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng},
};

use super::{wal::Wal, *};
use crate::batch::BLOCK_BYTES;

const FILE: Key = Key::new(1, 2, table::BLOCK);

fn blocks(range: std::ops::Range<u64>, byte: u8) -> Batch {
    Batch {
        blocks: range.map(|index| (FILE.at(index), Data::copy(&[byte; BLOCK_BYTES]))).collect(),
        ..Batch::default()
    }
}

fn apply(store: &Store, batch: Batch) -> bool {
    store.apply(batch, &[(1, 200 * BLOCK)].into()).unwrap()
}

fn contents(view: &View) -> BTreeMap<Key, Data> {
    let mut found = BTreeMap::new();
    view.rows
        .each(Key::header(1)..Key::END, |key, row| {
            view.store.load(extent::pointers(key, &row, extent::ALL).collect()).map(|blocks| found.extend(blocks))
        })
        .unwrap();
    found
}

#[test]
fn views_and_checkpoints_keep_their_contents_while_slots_are_reused() {
    let directory = tempfile::tempdir().unwrap();
    let (path, control) = (directory.path().join("store"), Control::default());
    let (mut store, mut random) = (Store::create(&path).unwrap(), ChaCha8Rng::seed_from_u64(1));
    let (mut model, mut saved, mut views, mut saving) = (Batch::default(), Batch::default(), Vec::new(), None);
    for byte in (1..=255).cycle().take(600) {
        let first = random.next_u64() % 100;
        let mut batch = blocks(first..first + random.next_u64() % 20, byte);
        match random.next_u32() % 24 {
            0..=3 => batch.holes.push((FILE.at(first / 2), first + 9)),
            4..=7 => match saving.take() {
                None => saving = Some((store.checkpoint(&control), model.clone())),
                Some((checkpoint, state)) => saved = checkpoint().map(|()| state).unwrap(),
            },
            8 | 9 if views.len() < 2 => views.push((store.view(control.clone()), model.clone())),
            10 | 11 if !views.is_empty() => {
                let (view, expected) = views.remove(0);
                assert!(contents(&view) == expected.blocks);
            }
            12 if first < 40 => {
                store.close();
                (views, saving, model) = (Vec::new(), None, saved.clone());
                store = Store::open(&path, Box::new(|_, _| panic!("a block is damaged"))).unwrap().0;
                assert!(contents(&store.view(control.clone())) == model.blocks);
            }
            _ => store.trim(),
        }
        model.merge(batch.clone());
        assert!(apply(&store, batch));
        assert_eq!(store.used(1).unwrap(), model.blocks.len() as u64 * BLOCK);
    }
    assert!(lock(&store.state).slots.end < 1000, "slots are reused");
    assert!(!store.sweep(&[(1, 0)].into()).unwrap());
    while store.sweep(&[(2, 0)].into()).unwrap() {}
    assert!(contents(&store.view(control)).is_empty());
}

#[test]
fn a_checkpoint_that_is_cut_short_at_any_access_is_atomic() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store");
    let mut store = Store::create(&path).unwrap();
    let at = |applied| {
        let mut control = Control::default();
        control.applied = applied;
        control
    };
    for accesses in 0.. {
        apply(&store, blocks(0..40, 1));
        store.checkpoint(&at(1))().unwrap();
        apply(&store, blocks(0..40, 2));
        pages::ACCESSES_LEFT.set(accesses);
        let result = store.checkpoint(&at(2))();
        pages::ACCESSES_LEFT.set(usize::MAX);
        store.close();
        let control;
        (store, control) = Store::open(&path, Box::new(|_, _| panic!("a block is damaged"))).unwrap();
        let found = u8::try_from(control.applied).unwrap();
        assert!(contents(&store.view(control)) == blocks(0..40, found).blocks);
        if result.is_ok() {
            assert!(found == 2 && accesses > 4);
            break;
        }
    }
}

#[test]
fn a_writer_that_ignores_the_size_is_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::create(&directory.path().join("store")).unwrap();
    assert!(apply(&store, blocks(0..201, 1)));
    assert!(!apply(&store, blocks(201..202, 1)));
}

#[test]
fn the_scrub_finds_damage_and_only_the_right_data_heals_it() {
    let directory = tempfile::tempdir().unwrap();
    let (path, (ask, asked)) = (directory.path().join("store"), mpsc::channel());
    Store::create(&path).unwrap().close();
    let (store, _) = Store::open(&path, Box::new(move |key, sum| ask.send((key, sum)).unwrap())).unwrap();
    apply(&store, blocks(0..100, 7));
    store.blocks.write_all_at(b"x", 50 * BLOCK).unwrap();
    assert!(store.scrub(&mut Key::header(1)).unwrap());
    let (key, sum) = asked.try_recv().unwrap();
    assert_eq!(store.spare(key, sum).unwrap(), None);
    assert!(!store.heal(key, &[8; BLOCK_BYTES]).unwrap());
    assert!(store.heal(key, &[7; BLOCK_BYTES]).unwrap());
    assert!(!store.scrub(&mut Key::header(1)).unwrap());
}

fn append(wal: &mut Wal, indexes: std::ops::Range<u64>, term: u64, bytes: usize) {
    let entries: Vec<_> =
        indexes.map(|index| Entry { index, term, data: vec![1; bytes].into(), ..Entry::default() }).collect();
    wal.append(&entries, &HardState { term, vote: 3, ..HardState::default() }).unwrap();
}

#[test]
fn the_log_drops_a_torn_write_but_reports_damage_to_synced_entries() {
    let directory = tempfile::tempdir().unwrap();
    let (path, segment) = (directory.path(), directory.path().join("log-0000000000"));
    Wal::create(path, 0, 0, &HardState::default()).unwrap();
    let mut wal = Wal::open(path).unwrap();
    append(&mut wal, 1..3, 1, 10);
    let before = fs::read(&segment).unwrap();
    append(&mut wal, 3..4, 2, 10);
    let after = fs::read(&segment).unwrap();
    for cut in (before.len()..after.len()).step_by(5) {
        fs::write(&segment, [&before, &after[before.len()..cut]].concat()).unwrap();
        assert_eq!(Wal::open(path).unwrap().range(), 0..=2);
        fs::write(&segment, &after[..cut]).unwrap();
        assert_eq!(Wal::open(path).err().unwrap().kind(), io::ErrorKind::InvalidData);
    }
}

#[test]
fn the_log_is_truncated_behind_the_checkpoint_and_the_slowest_member() {
    let directory = tempfile::tempdir().unwrap();
    Wal::create(directory.path(), 0, 0, &HardState::default()).unwrap();
    let mut wal = Wal::open(directory.path()).unwrap();
    append(&mut wal, 1..11, 1, 1 << 20);
    append(&mut wal, 6..9, 2, 10);
    assert!(!wal.compact(5, 8, 0).unwrap());
    assert!(!wal.compact(8, 5, u64::MAX).unwrap());
    assert!(wal.compact(8, 5, 0).unwrap());
    for wal in [wal, Wal::open(directory.path()).unwrap()] {
        assert_eq!((wal.range(), wal.entry(7).unwrap().term, wal.hard_state().vote), (6..=8, 2, 3));
    }
}

#[test]
fn segments_carry_the_version_from_an_uncommitted_raise_on() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let version_of = |segment: u64| codec::number(&fs::read(path.join(format!("log-{segment:010}"))).unwrap());
    Wal::create(path, 0, 0, &HardState::default()).unwrap();
    assert_eq!(version_of(0), 1);
    let data = codec::encode(&crate::replica::command::Command::Raise(2));
    let raise = Entry { index: 1, term: 1, data, ..Entry::default() };
    Wal::open(path).unwrap().append(&[raise], &HardState::default()).unwrap();
    append(&mut Wal::open(path).unwrap(), 2..12, 1, 1 << 20);
    assert_eq!([0, 1].map(version_of), [2, 2]);
}
