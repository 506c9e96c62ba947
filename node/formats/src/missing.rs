//! The versions that an archive lacks because they are lost, and how the readers of an archive learn of them.

use std::fmt;

use bocage_task::bridge::Reader;
use serde::{Deserialize, Serialize};
use tokio_util::io::InspectReader;

/// The JSON of the versions that an archive names. Further ones are only counted.
const NAMED_BYTES_MAX: usize = 512 << 10;
const BLOCK_BYTES: usize = 512;
/// A JSON entry of a bucket's archive.
pub const RECORD_BYTES_MAX: u64 = 1 << 20;
pub const END: &str = "_end.json";

/// The last record of an archive, as far as it matters here.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Record {
    End {
        #[serde(default)]
        missing: Missing,
    },
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    count: u64,
    versions: Vec<Named>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unlisted: Vec<Unlisted>,
    #[serde(skip)]
    named_bytes: usize,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Named {
    bucket: String,
    key: String,
    version_id: Option<String>,
}

/// A bucket that has lost pages of its index, so that the keys in them are unknown.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Unlisted {
    bucket: String,
    /// The archive is complete up to this key.
    after: Option<String>,
}

impl Missing {
    pub fn add_unlisted(&mut self, bucket: &str, after: Option<&str>) {
        if self.unlisted.last().is_none_or(|last| last.bucket != bucket) {
            self.unlisted.push(Unlisted { bucket: bucket.into(), after: after.map(str::to_owned) });
        }
    }

    pub fn add(&mut self, bucket: &str, key: &str, version_id: Option<String>) {
        let named = Named { bucket: bucket.into(), key: key.into(), version_id };
        self.count += 1;
        self.named_bytes += serde_json::to_vec(&named).map_or(0, |json| json.len() + 1);
        if self.named_bytes <= NAMED_BYTES_MAX {
            self.versions.push(named);
        }
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0 && self.unlisted.is_empty()
    }
}

/// One line, such as `2 objects that no node could read: "photos/a", "photos/b"`.
impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for Unlisted { bucket, after } in &self.unlisted {
            write!(f, "{separator}the objects in a lost part of the index of {bucket:?}")?;
            if let Some(key) = after {
                write!(f, " (after {key:?})")?;
            }
            separator = ", and ";
        }
        if self.count == 0 {
            return Ok(());
        }
        write!(
            f,
            "{separator}{} object{} that no node could read",
            self.count,
            if self.count == 1 { "" } else { "s" }
        )?;
        for (number, Named { bucket, key, version_id }) in self.versions.iter().enumerate() {
            write!(f, "{} {:?}", if number == 0 { ":" } else { "," }, format!("{bucket}/{key}"))?;
            if let Some(id) = version_id {
                write!(f, " (version {})", id.escape_debug())?;
            }
        }
        match self.count.saturating_sub(self.versions.len() as u64) {
            0 => Ok(()),
            more => write!(f, ", and {more} more"),
        }
    }
}

/// Passes `archive` through, and calls `report` at its last entry if it lacks anything.
#[must_use]
pub fn watch_for_missing(archive: Reader, mut report: impl FnMut(Missing) + Send + 'static) -> Reader {
    let mut scanner = Scanner::default();
    Box::pin(InspectReader::new(archive, move |bytes| {
        if let Some(missing) = scanner.feed(bytes) {
            report(missing);
        }
    }))
}

/// Steps from one tar header to the next, without copying the content between them.
#[derive(Default)]
pub struct Scanner {
    state: State,
    buffer: Vec<u8>,
}

#[derive(Default)]
enum State {
    #[default]
    Header,
    Content {
        left_bytes: u64,
    },
    End {
        size_bytes: usize,
    },
    /// Also after an invalid header, which the archive's consumer reports.
    Done,
}

impl Scanner {
    pub fn feed(&mut self, mut bytes: &[u8]) -> Option<Missing> {
        while !bytes.is_empty() {
            match self.state {
                State::Header => {
                    let header = self.collect(&mut bytes, BLOCK_BYTES)?;
                    self.state = after(tar::Header::from_byte_slice(&header)).unwrap_or(State::Done);
                }
                State::Content { left_bytes } => {
                    let skipped = usize::try_from(left_bytes).map_or(bytes.len(), |left| left.min(bytes.len()));
                    bytes = &bytes[skipped..];
                    self.state = match left_bytes - skipped as u64 {
                        0 => State::Header,
                        left_bytes => State::Content { left_bytes },
                    };
                }
                State::End { size_bytes } => {
                    let json = self.collect(&mut bytes, size_bytes)?;
                    self.state = State::Done;
                    let Ok(Record::End { missing }) = serde_json::from_slice(&json) else { return None };
                    return Some(missing).filter(|missing| !missing.is_empty());
                }
                State::Done => break,
            }
        }
        None
    }

    /// Takes from `bytes` until it can return `length` of them.
    fn collect(&mut self, bytes: &mut &[u8], length: usize) -> Option<Vec<u8>> {
        let (taken, rest) = bytes.split_at(bytes.len().min(length - self.buffer.len()));
        self.buffer.extend_from_slice(taken);
        *bytes = rest;
        (self.buffer.len() == length).then(|| std::mem::take(&mut self.buffer))
    }
}

fn after(header: &tar::Header) -> Option<State> {
    let size = header.entry_size().ok()?;
    if *header.path_bytes() != *END.as_bytes() {
        return Some(State::Content { left_bytes: size.checked_next_multiple_of(BLOCK_BYTES as u64)? });
    }
    let size_bytes = usize::try_from(size).ok().filter(|_| size <= RECORD_BYTES_MAX)?;
    Some(State::End { size_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_lost_objects_fits_the_record_that_released_versions_read() {
        #[derive(Deserialize)]
        #[serde(tag = "type", rename_all = "lowercase")]
        enum ReleasedRecord {
            End,
        }

        let mut missing = Missing::default();
        for _ in 0..1_000 {
            missing.add("photos", &"\u{1}".repeat(1_024), None);
        }
        assert!(missing.to_string().ends_with(&format!(", and {} more", 1_000 - missing.versions.len())));
        let json = serde_json::to_vec(&Record::End { missing }).unwrap();
        assert!(json.len() as u64 <= RECORD_BYTES_MAX);
        assert!(matches!(serde_json::from_slice(&json), Ok(ReleasedRecord::End)));
    }
}
