//! A small replay, for fuzzing and for tests.
use std::io;

use bocage_formats::fill;

use super::{Frame, Position, REPLAY_END, Span, reader::Reader, writer::Writer};
use crate::{
    batch::{Batch, Entry, Header, Inode, Key, Kind, ROOT, Time, table},
    codec::Data,
};

/// Reads `bytes` as a replay. It must never panic.
pub(crate) fn fuzz(bytes: &[u8]) {
    for until_ms in [None, Some(25)] {
        let Ok(reader) = Reader::open(bytes, until_ms) else { continue };
        let volumes = reader.volumes.clone();
        let _ = reader.run(true, |name, batch| {
            assert!(volumes.contains_key(name) && batch.is_valid(|tree| tree == 0), "a store can apply each batch");
            Ok(())
        });
    }
}

pub(crate) fn fuzz_seed() -> io::Result<Vec<u8>> {
    Ok([base(1, Batch::default())?, changes(7, 0, 2)?, changes(7, 2, 3)?, REPLAY_END.into()].concat())
}

/// Change `n` is made at the time `10 * n`, and leaves the byte `n` in `file`.
fn span(chain: u64, from: u8, to: u8) -> Span {
    let [from, to] = [from, to].map(|count| fill!(Position { chain, count: count.into() }));
    fill!(Span { from, to, from_ms: 10 * from.count, until_ms: 10 * to.count + 5 })
}

fn write(count: u8) -> Batch {
    Batch { blocks: [(Key::new(0, 2, table::BLOCK), Data::copy(&[count]))].into(), ..Batch::default() }
}

pub(super) fn inode(kind: Kind) -> Inode {
    Inode { accessed: Time(1), modified: Time(2), changed: Time(3), size: 1, ..Inode::new(kind, 0o755, 0, 0) }
}

pub(super) fn file(parent: u64, name: &str, number: u64, inode: &Inode) -> Batch {
    let entry = Entry { name: Data::copy(name.as_bytes()), inode: number, kind: inode.kind };
    let rows = [
        (Key::entry(0, parent, name.as_bytes()), Some(Data::of(&entry))),
        (Key::new(0, number, table::INODE), Some(Data::of(inode))),
    ];
    Batch { rows: rows.into(), ..Batch::default() }
}

/// Of chain 7.
pub(super) fn base(count: u8, mut more: Batch) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut writer = Writer::start(&mut bytes, &Frame::Base(span(7, count, count), [("data".into(), 1 << 20)].into()))?;
    more.rows.insert(Key::header(0), Some(Data::of(&Header { last_inode: 9, blocks: 1, files: 2, seeded: true })));
    for batch in [more, file(ROOT, "file", 2, &inode(Kind::File)), write(count)] {
        writer.batch("data", batch)?;
    }
    writer.finish().map(|()| bytes)
}

pub(super) fn changes(chain: u64, from: u8, to: u8) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut writer = Writer::changes(&mut bytes, span(chain, from, to))?;
    for count in from + 1..=to {
        writer.begin_change(10 * u64::from(count))?;
        writer.batch("data", write(count))?;
    }
    writer.finish().map(|()| bytes)
}
