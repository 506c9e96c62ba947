//! The one object that describes an entry. Its sections are encrypted apart, so that each task reads only its own.
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use minicbor::{Decode, Encode, bytes::ByteVec};

use crate::{
    Entry, Error, Result, WriterKey,
    error::{ALTERED, WRONG_SIZE},
    keys::Secret,
    name::EntryName,
    pack::{Chunk, ChunkId, Pack, narrow},
    store::READ_BYTES_MAX,
};

/// The last byte is the format.
pub(crate) const MAGIC: [u8; 8] = *b"BOCAGEB\x01";
pub const LABEL_BYTES_MAX: usize = 16 << 10;

/// The concatenated chunk ids of each stream.
pub(crate) type Streams = BTreeMap<String, ByteVec>;

#[derive(Encode, Decode)]
pub(crate) struct Header {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub series: [u8; 32],
    #[cbor(n(1), with = "minicbor::bytes")]
    pub label: Vec<u8>,
    #[n(2)]
    pub size_bytes: u64,
    /// Of the packs that this entry's upload sent.
    #[n(3)]
    pub packs_bytes: u64,
    #[n(4)]
    pub section_bytes: [u32; 4],
}

/// In the order in which they follow the header.
#[derive(Clone, Copy)]
pub(crate) enum Section {
    Packs,
    Index,
    Streams,
    Inline,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout {
    start: u64,
    section_bytes: [u32; 4],
}

/// An entry's index and streams, checked against each other.
pub(crate) struct Contents {
    pub packs: Vec<Pack>,
    /// Each chunk as its pack's position in `packs`, and its own position in that row.
    pub streams: BTreeMap<String, Vec<(u32, u32)>>,
}

pub(crate) fn strip_magic<'a>(object: &str, bytes: &'a [u8]) -> Result<&'a [u8]> {
    match bytes.strip_prefix(&MAGIC[..7]) {
        Some([1, rest @ ..]) => Ok(rest),
        Some(&[format @ 2..=u8::MAX, ..]) => Err(Error::NewerFormat { object: object.into(), format }),
        _ => Err(Error::damaged(object, ALTERED)),
    }
}

pub(crate) fn header_range(object: &str, start: &[u8]) -> Result<Range<usize>> {
    let length = strip_magic(object, start)?.first_chunk().ok_or_else(|| Error::damaged(object, WRONG_SIZE))?;
    Ok(MAGIC.len() + 2..MAGIC.len() + 2 + usize::from(u16::from_be_bytes(*length)))
}

impl Header {
    /// Builds the manifest.
    pub(crate) fn seal(
        mut self,
        key: &WriterKey,
        name: EntryName,
        packs: &[Pack],
        streams: &Streams,
        inline: Vec<u8>,
    ) -> Result<(Entry, Vec<u8>)> {
        let (metadata, (streams_key, sealed_key)) = (key.metadata(), key.data_key());
        let streams = (ByteVec::from(sealed_key), ByteVec::from(streams_key.encrypt("", streams)));
        let objects: Vec<_> = packs.iter().filter_map(Pack::object).collect();
        let sections = [
            metadata.encrypt(Section::Packs.context(name), &objects),
            metadata.encrypt(Section::Index.context(name), &packs),
            metadata.encrypt(Section::Streams.context(name), &streams),
            inline,
        ];
        if self.label.len() > LABEL_BYTES_MAX || sections.iter().any(|bytes| bytes.len() as u64 > READ_BYTES_MAX) {
            return Err(Error::Invalid("a backup is limited to about 2 TiB, and its label to 16 KiB".into()));
        }
        self.section_bytes = sections.each_ref().map(|bytes| narrow(bytes.len()));
        let header = metadata.encrypt(name.to_string(), &self);
        let length = u16::try_from(header.len()).expect("the label is limited");
        let mut bytes = [&MAGIC[..], &length.to_be_bytes(), &header].concat();
        let entry = self.entry(name, bytes.len() as u64);
        for mut section in sections {
            bytes.append(&mut section);
        }
        Ok((entry, bytes))
    }

    pub(crate) fn entry(self, name: EntryName, header_end: u64) -> Entry {
        let Self { series, label, size_bytes, packs_bytes, section_bytes } = self;
        let layout = Layout { start: header_end, section_bytes };
        let sent_bytes = packs_bytes.saturating_add(layout.size());
        Entry {
            kind: name.kind,
            id: name.id,
            time_ms: name.time_ms,
            series,
            label,
            size_bytes,
            sent_bytes,
            name,
            layout,
        }
    }
}

impl Section {
    pub(crate) fn context(self, name: EntryName) -> String {
        format!("{name}#{}", self as u8)
    }
}

impl Layout {
    pub(crate) fn range(&self, section: Section) -> Range<u64> {
        let end_of = |count| self.start + self.section_bytes.into_iter().take(count).map(u64::from).sum::<u64>();
        end_of(section as usize)..end_of(section as usize + 1)
    }

    pub(crate) fn size(&self) -> u64 {
        self.range(Section::Inline).end
    }
}

impl Contents {
    pub(crate) fn open(secret: &Secret, packs: Vec<Pack>, (sealed_key, streams): (ByteVec, ByteVec)) -> Option<Self> {
        Self::new(packs, secret.unseal(&sealed_key)?.decrypt("", streams.into())?)
    }

    pub(crate) fn new(packs: Vec<Pack>, streams: Streams) -> Option<Self> {
        let mut places = HashMap::<&ChunkId, _>::new();
        for (row, pack) in (0..).zip(&packs) {
            places.extend((0..).zip(&pack.chunks).map(|(position, chunk)| (&chunk.id, (row, position))));
        }
        let locate = |(name, ids): (String, ByteVec)| {
            let (ids, []) = ids.as_chunks::<16>() else { return None };
            Some((name, ids.iter().map(|id| places.get(id).copied()).collect::<Option<_>>()?))
        };
        let streams = streams.into_iter().map(locate).collect::<Option<_>>()?;
        packs.iter().all(Pack::is_valid).then_some(Self { packs, streams })
    }

    pub(crate) fn chunk(&self, (row, position): (u32, u32)) -> Chunk {
        self.packs[row as usize].chunks[position as usize]
    }
}
