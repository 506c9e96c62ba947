//! The names of objects. An object with any other name is foreign, and is neither read nor deleted.
use std::fmt::{self, Display, Formatter};

use minicbor::{Decode, Encode};

use crate::{EntryId, Kind};

/// Times have 15 digits, so that names sort by time.
pub(crate) const TIME_MS_MAX: u64 = 999_999_999_999_999;

pub(crate) trait Name: Display + Ord + Sized {
    fn from_parts(parts: &[&str]) -> Option<Self>;

    /// Accepts only the spelling that `Display` gives.
    fn parse(text: &str) -> Option<Self> {
        Self::from_parts(&text.splitn(5, ['/', '-']).collect::<Vec<_>>()).filter(|name| name.to_string() == text)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EntryName {
    pub kind: Kind,
    pub time_ms: u64,
    pub id: EntryId,
    /// A keyed hash, with which pruning needs no journal entry's header.
    pub series: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct PackName {
    /// The entry whose upload wrote it.
    #[n(0)]
    pub owner: EntryId,
    #[n(1)]
    pub random: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct PinName {
    #[n(0)]
    pub expires_ms: u64,
    #[n(1)]
    pub owner: EntryId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyName {
    /// Lets a writer recognise its own repository.
    pub repository: u64,
    pub id: EntryId,
}

impl Kind {
    pub(crate) fn directory(self) -> &'static str {
        match self {
            Self::Backup => "backups",
            Self::Journal => "journal",
        }
    }
}

impl Name for EntryName {
    fn from_parts(parts: &[&str]) -> Option<Self> {
        let [directory, time, id, series] = parts else { return None };
        Some(Self {
            kind: [Kind::Backup, Kind::Journal].into_iter().find(|kind| kind.directory() == *directory)?,
            time_ms: time.parse().ok().filter(|time| *time <= TIME_MS_MAX)?,
            id: id.parse().ok()?,
            series: u32::from_str_radix(series, 16).ok()?,
        })
    }
}

impl Display for EntryName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:015}-{}-{:08x}", self.kind.directory(), self.time_ms, self.id, self.series)
    }
}

impl Name for PackName {
    fn from_parts(parts: &[&str]) -> Option<Self> {
        let [_, owner, random] = parts else { return None };
        Some(Self { owner: owner.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? })
    }
}

impl Display for PackName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "packs/{}-{:016x}", self.owner, self.random)
    }
}

impl Name for PinName {
    fn from_parts(parts: &[&str]) -> Option<Self> {
        let [_, expires, owner] = parts else { return None };
        Some(Self { expires_ms: expires.parse().ok()?, owner: owner.parse().ok()? })
    }
}

impl Display for PinName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "pins/{:015}-{}", self.expires_ms, self.owner)
    }
}

impl Name for KeyName {
    fn from_parts(parts: &[&str]) -> Option<Self> {
        let [_, repository, id] = parts else { return None };
        Some(Self { repository: u64::from_str_radix(repository, 16).ok()?, id: id.parse().ok()? })
    }
}

impl Display for KeyName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "keys/{:016x}-{}", self.repository, self.id)
    }
}
