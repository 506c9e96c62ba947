//! What a repository lists.
use std::{fmt, str::FromStr};

use minicbor::{Decode, Encode};

use crate::{Error, keys::random, manifest::Layout, name::EntryName};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A complete state, deduplicated against the previous one.
    Backup,
    /// Changes that follow a backup. It shares no data with other entries.
    Journal,
}

/// Twelve random hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct EntryId(u64);

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    pub kind: Kind,
    pub id: EntryId,
    /// Unix time of a backup's snapshot, or of a journal entry's last change.
    pub time_ms: u64,
    /// A journal entry continues the backups of the same series.
    pub series: [u8; 32],
    /// Readable with the writer key.
    pub label: Vec<u8>,
    /// The sum of the streams' lengths.
    pub size_bytes: u64,
    /// Uploaded for this entry, after deduplication and compression.
    pub sent_bytes: u64,
    pub(crate) name: EntryName,
    pub(crate) layout: Layout,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stream {
    pub name: String,
    pub size_bytes: u64,
}

/// Both lists are oldest first.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Listing {
    pub entries: Vec<Entry>,
    pub damaged: Vec<Damage>,
}

/// An entry that cannot be read. Its id and time come from the object's name, and are not authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    pub id: EntryId,
    pub time_ms: u64,
    /// Relative to the target's prefix.
    pub object: String,
    pub error: Error,
}

impl EntryId {
    pub(crate) fn random() -> Self {
        Self(u64::from_le_bytes(random()) >> 16)
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:012x}", self.0)
    }
}

impl FromStr for EntryId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match u64::from_str_radix(text, 16) {
            Ok(id) if text.len() == 12 && !text.starts_with('+') => Ok(Self(id)),
            _ => Err(Error::Invalid(format!("{text:?} is not a backup id, which has 12 hexadecimal digits"))),
        }
    }
}
