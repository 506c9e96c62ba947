//! What a gateway may write to an index with compliance locks.

use std::collections::BTreeMap;

use bocage_base::codec;
use minicbor::{Encode, bytes::ByteArray};

use super::{Story, bucket::bucket, fixture::set};
use crate::cell::{
    Outcome, Write,
    state::{RULES_OF_INDEX_2, RULES_OF_INTEGRITY, object_lock::digest},
};

const LATER: u64 = 4_107_587_400_000;

/// Its sequence number, content and retention. Number 1 is the `null` version.
#[derive(Clone, Copy)]
struct Version(u64, u8, Option<(u64, bool)>);

const LOCKED: Version = Version(5, 0, Some((LATER, true)));
const NEWER: Version = Version(9, 0, None);

fn object(version: Version) -> impl Encode<()> {
    encrypted(version, None::<u8>)
}

fn encrypted(Version(sequence, content, retention): Version, key: impl Encode<()>) -> impl Encode<()> {
    let (map, none) = (BTreeMap::<u8, u8>::new, None::<u8>);
    let content = ((ByteArray::from([content; 32]), 1, 1, 0), ByteArray::from([0; 16]), 0);
    (
        sequence,
        sequence > 1,
        false,
        content,
        (map(), map(), false, none, none, none, none, none, none, retention, none, none, none, key),
    )
}

fn row(store: &str, key: &str, value: &impl Encode<()>) -> Write {
    Write::Set { store: store.into(), key: key.into(), value: codec::encode(value) }
}

fn head_with(version: Version, null: Option<u64>) -> Write {
    row(&format!("o{}", digest("books", 9)), "tax", &(object(version), false, null))
}

fn head(version: Version) -> Write {
    head_with(version, None)
}

fn older(version: Version) -> Write {
    row(&format!("v{}", digest("books", 9)), &format!("{}{:016x}", digest("tax", 24), !version.0), &object(version))
}

fn settings(is_versioned: bool) -> Write {
    row("b", "books", &(0, is_versioned, false, BTreeMap::from([(4, ByteArray::from([0]))])))
}

fn delete(write: Write) -> Write {
    let Write::Set { store, key, .. } = write else { unreachable!() };
    Write::Delete { store, key }
}

fn tombstone(write: Write) -> Write {
    let Write::Set { store, key, .. } = write else { unreachable!() };
    set(&store, &key, "")
}

fn writes(story: &mut Story, writes: &[Write]) -> bool {
    let op = story.op();
    matches!(story.apply(story.host(0).data(&story.state, op, writes.to_vec())), Outcome::Written { .. })
}

#[test]
fn no_write_removes_hides_or_shortens_a_locked_version() {
    let (newest, buried) = (&[head(LOCKED)][..], &[head(NEWER), older(LOCKED)][..]);
    let null = &[head_with(NEWER, Some(1)), older(Version(1, 0, LOCKED.2))][..];
    let (altered, retained) = (Version(5, 1, LOCKED.2), |until, mode| Version(5, 0, Some((until, mode))));
    let cases: &[(&str, &[Write], &[Write], bool)] = &[
        ("a newer version", newest, buried, true),
        ("a longer lock", newest, &[head(retained(LATER + 1, true))], true),
        ("deleting the newer version", buried, newest, true),
        ("a version above the null one", null, &[head_with(Version(10, 0, None), Some(1))], true),
        ("deleting after the lock", &[head(retained(1, true))], &[delete(head(LOCKED)), delete(settings(true))], true),
        ("bypassing governance", &[head(retained(LATER, false))], &[delete(head(LOCKED))], true),
        ("deleting it", newest, &[delete(head(LOCKED))], false),
        ("a tombstone in its place", newest, &[tombstone(head(LOCKED))], false),
        ("a tombstone for an old version", buried, &[tombstone(older(LOCKED))], false),
        ("a tombstone above it", buried, &[tombstone(head(NEWER))], false),
        ("overwriting it", newest, &[head(NEWER)], false),
        ("other content", newest, &[head(altered)], false),
        ("archiving other content", newest, &[head(NEWER), older(altered)], false),
        ("a shorter lock", newest, &[head(retained(LATER - 1, true))], false),
        ("a weaker mode", newest, &[head(retained(LATER, false))], false),
        ("deleting an old version", buried, &[delete(older(LOCKED))], false),
        ("moving it back past a collector", buried, &[head(LOCKED), delete(older(LOCKED))], false),
        ("altering an old version", buried, &[older(altered)], false),
        ("deleting the head above it", buried, &[delete(head(NEWER))], false),
        ("a head below it", buried, &[head(Version(4, 0, None))], false),
        ("a head in its place", buried, &[head(altered)], false),
        ("forgetting the null version", null, &[head(NEWER)], false),
        ("an unreadable neighbour", buried, &[set(head(NEWER).store(), "other", "?")], false),
        ("deleting the bucket", buried, &[delete(settings(true))], false),
        ("suspending versioning", buried, &[settings(false)], false),
        ("a format that no gateway reads", buried, &[row("bucket", "root", &(3, 0, 0, 0, 0))], false),
    ];
    for (name, before, batch, is_allowed) in cases {
        for rules in [RULES_OF_INTEGRITY - 1, RULES_OF_INTEGRITY, RULES_OF_INDEX_2] {
            let mut story = bucket(rules);
            assert!(writes(&mut story, &[settings(true)]) && writes(&mut story, before), "{name}");
            assert_eq!(writes(&mut story, batch), *is_allowed || rules < RULES_OF_INTEGRITY, "{name}");
        }
    }
}

#[test]
fn format_2_needs_its_rules_and_locks_a_versions_encryption_key() {
    let heads = &format!("o{}", digest("books", 9));
    let locked = |key: Option<&str>| row(heads, "tax", &(encrypted(LOCKED, key), false));
    let document = |kind| row("b", "other", &(0, false, false, BTreeMap::from([(kind, ByteArray::from([0]))])));
    for (write, expected) in [
        (row("bucket", "root", &(2, 0, 0, 0, 0)), [false, true]),
        (document(10), [false, true]),
        (document(11), [false, false]),
        (set(heads, "deleted", ""), [false, true]),
        (row("bucket", "pages", &((ByteArray::from([0; 32]), 1, 1, 0), 1, 1)), [true, true]),
        (row("bucket", "pages", &"unreadable"), [true, false]),
        (locked(Some("key")), [true, true]),
        (locked(Some("another")), [true, false]),
        (locked(None), [true, false]),
        (row(heads, "unreadable", &(encrypted(NEWER, 7), false)), [true, false]),
    ] {
        let accepted = [RULES_OF_INTEGRITY, RULES_OF_INDEX_2].map(|rules| {
            let mut story = bucket(rules);
            assert!(writes(&mut story, &[settings(true), locked(Some("key"))]));
            writes(&mut story, std::slice::from_ref(&write))
        });
        assert_eq!(accepted, expected, "{write:?}");
    }
}
