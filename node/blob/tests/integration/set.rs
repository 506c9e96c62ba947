use std::{fs, path::Path};

use bocage_blob::{Chunk, ChunkSet};
use tempfile::TempDir;

use crate::common::{OWNER, files, flip, noise};

#[test]
fn a_scrub_finds_each_kind_of_damage_and_a_sweep_frees_what_was_replaced() {
    let contents = [0, 1, 2].map(|seed| noise(seed, 1_000));
    let chunks = contents.each_ref().map(|data| Chunk::of(OWNER, data));
    let check = |damage: fn(&Path), lost: &[Chunk]| {
        let dir = TempDir::new().unwrap();
        let set = ChunkSet::open(dir.path(), OWNER).unwrap();
        set.put(&contents).unwrap();
        let bytes = set.stored_bytes();
        damage(&files(&dir, "packs")[0]);
        assert_eq!([0, 1].map(|after| set.scrub(after).unwrap()), [Some((1, bytes)), None]);
        assert_eq!(set.missing(&chunks).unwrap(), lost);
        assert_eq!(set.losses() > 0, !lost.is_empty());

        let mut collection = set.collect().unwrap();
        set.put(&contents).unwrap();
        while collection.sweep().unwrap().is_some() {}
        assert!(set.stored_bytes() < bytes + 100, "{} bytes after a loss of {}", set.stored_bytes(), lost.len());
        assert_eq!(chunks.map(|chunk| set.get(&chunk).unwrap().unwrap()), contents);
        set.set_limit(set.stored_bytes() + 7);
        assert_eq!(set.free_bytes(), 7);
    };
    check(|_| (), &[]);
    // A record's header, which reads do not use.
    check(|pack| flip(pack, 10), &[]);
    check(|pack| flip(pack, 1_500), &chunks[1..2]);
    check(|pack| fs::write(pack, &fs::read(pack).unwrap()[..1_500]).unwrap(), &chunks[1..]);
    check(|pack| fs::remove_file(pack).unwrap(), &chunks);
}
