use std::{fs, os::unix::fs::symlink, path::Path};

use super::{REPLAY_END, Replay, reader::Reader, sample::*};
use crate::{
    Error, Result,
    batch::{Batch, Inode, Key, Kind, ROOT, table},
    codec::Data,
    fs::xattrs::{Xattrs, shadow},
};

/// The bytes that are written to the file, in order.
fn writes(replay: &[u8], until_ms: Option<u64>) -> Result<Vec<u8>> {
    let mut seen = Vec::new();
    Reader::open(replay, until_ms)?.run(true, |_, batch| {
        seen.extend(batch.blocks.values().map(|block| block.0[0]));
        Ok(())
    })?;
    Ok(seen)
}

#[test]
fn overlaps_and_other_chains_are_skipped_and_gaps_fail() {
    let read = |streams: &[(u64, u8, u8)], until_ms| {
        let mut replay = base(2, Batch::default()).unwrap();
        replay.extend(streams.iter().flat_map(|(chain, from, to)| changes(*chain, *from, *to).unwrap()));
        writes(&[&replay, REPLAY_END].concat(), until_ms).map_err(|error| error.to_string())
    };
    let messy = [(7, 0, 1), (7, 1, 4), (8, 4, 9), (7, 1, 4), (7, 3, 5), (7, 5, 5)];
    for (until_ms, last) in [(None, 5), (Some(20), 2), (Some(39), 3), (Some(40), 4), (Some(49), 4), (Some(55), 5)] {
        assert_eq!(read(&messy, until_ms), Ok((2..=last).collect()), "{until_ms:?}");
    }
    assert!(read(&messy, Some(19)).unwrap_err().contains("starts at 1970-01-01T00:00:00.02Z"));
    assert!(read(&messy, Some(56)).unwrap_err().contains("lacks changes after 1970-01-01T00:00:00.055Z"));
    let broken = [(7, 2, 3), (7, 4, 5)];
    assert_eq!(read(&broken, Some(35)), Ok(vec![2, 3]));
    for until_ms in [Some(36), Some(50), None] {
        assert!(read(&broken, until_ms).unwrap_err().contains("lacks changes"));
    }
}

#[test]
fn every_truncation_fails_and_no_changed_bit_panics() {
    let whole = fuzz_seed().unwrap();
    assert_eq!(writes(&whole, None), Ok(vec![1, 2, 3]));
    assert!(writes(&whole.repeat(2), None).is_err());
    for length in 0..whole.len() {
        for until_ms in [None, Some(10)] {
            assert!(writes(&whole[..length], until_ms).unwrap_err().to_string().contains("truncated"), "{length}");
        }
        for bit in 0..8 {
            let mut changed = whole.clone();
            changed[length] ^= 1 << bit;
            fuzz(&changed);
        }
    }
}

fn extract(batches: impl IntoIterator<Item = Batch>, into: &Path) -> Result<()> {
    let (mut all, scratch) = (Batch::default(), tempfile::tempdir()?);
    batches.into_iter().for_each(|batch| all.merge(batch));
    Replay::open(&base(1, all)?[..], None, scratch.path())?.extract("data", &[], into)
}

#[test]
fn extraction_stays_inside_its_directory() {
    let top = tempfile::tempdir().unwrap();
    let (outside, into) = (top.path().join("outside"), || tempfile::tempdir_in(&top).unwrap().keep());
    let (plain, directory) = (inode(Kind::File), inode(Kind::Directory));
    fs::create_dir(&outside).unwrap();
    for name in ["..", "../outside/a", outside.join("a").to_str().unwrap(), ""] {
        assert!(matches!(extract([file(ROOT, name, 3, &plain)], &into()), Err(Error::Invalid(_))), "{name}");
    }
    let link = Inode { target: Data::copy(b"../outside"), ..inode(Kind::Symlink) };
    extract([file(ROOT, "link", 3, &link), file(3, "a", 4, &plain)], &into()).unwrap();
    assert!(extract([file(ROOT, "loop", 3, &directory), file(3, "loop", 3, &directory)], &into()).is_err());
    for (name, target) in [("directory", "../outside"), ("file", "../outside/a")] {
        let into = into();
        symlink(target, into.join(name)).unwrap();
        assert!(extract([file(ROOT, "directory", 3, &directory), file(3, "a", 4, &plain)], &into).is_err());
    }
    assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
}

#[test]
fn only_user_attributes_are_extracted() {
    let (names, into) = (["user.a", "trusted.a"], tempfile::tempdir().unwrap());
    let stored = Data::of(&Xattrs::from(names.map(|name| (name.as_bytes().to_vec().into(), vec![1].into()))));
    let mut batch = file(ROOT, "a", 3, &Inode { xattr_bytes: Some(stored.0.len() as u64), ..inode(Kind::File) });
    batch.blocks.insert(Key::new(0, shadow(3), table::BLOCK), stored);
    extract([batch], into.path()).unwrap();
    assert_eq!(names.map(|name| rustix::fs::getxattr(into.path().join("a"), name, &mut [0; 8]).is_ok()), [true, false]);
}
