//! The operations that a repository needs from a bucket. Names are relative to the target's prefix.
mod s3;
mod bucket;
mod documents;
mod class;
mod transport;
mod clock;
mod failure;
pub(crate) mod presigned;

use std::{
    collections::BTreeMap,
    ops::{Bound, Range, RangeBounds},
    time::UNIX_EPOCH,
};

use async_trait::async_trait;
pub(crate) use bucket::Settings;
use bytes::Bytes;
pub(crate) use class::Availability;
pub(crate) use documents::is_document;
pub(crate) use failure::{element, is_word};
pub(crate) use s3::S3;

use crate::{
    Error, Kind, Result, Target,
    error::WRONG_SIZE,
    name::{EntryName, Name},
};

/// Parallel requests for small objects.
pub(crate) const REQUESTS: usize = 16;
/// Parallel transfers of packs.
pub(crate) const TRANSFERS: usize = 4;

// A tenant chooses the service, so these limit what its answers can cost a node.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
pub(crate) const READ_BYTES_MAX: u64 = 128 << 20;
const PAGES_MAX: usize = 10_000;
const NAMES_MAX: usize = 4_000_000;

pub(crate) struct Page {
    /// In the order of their names.
    pub objects: Vec<(String, Listed)>,
    pub next: Option<String>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Listed {
    pub size: u64,
    pub availability: Availability,
}

#[async_trait]
pub(crate) trait Store: Send + Sync {
    fn target(&self) -> &Target;

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()>;

    /// Also returns the size of the whole object.
    async fn get(&self, name: &str, range: Range<u64>) -> Result<(Bytes, u64)>;

    /// The objects directly in `directory`.
    async fn page(&self, directory: &str, after: Option<&str>, token: Option<String>) -> Result<Page>;

    /// Succeeds if the object does not exist.
    async fn delete(&self, name: &str) -> Result<()>;

    async fn settings(&self) -> Settings {
        Settings::default()
    }

    /// A URL with which anyone can read the object for this long.
    async fn presign(&self, name: &str, _lasts: std::time::Duration) -> Result<String> {
        Ok(format!("{}/{name}", self.target().endpoint()))
    }

    /// The clock by which pins expire.
    fn now_ms(&self) -> u64 {
        UNIX_EPOCH.elapsed().map_or(0, crate::retention::millis)
    }

    /// The service's clock: the `Date` of its latest response, which has whole seconds, plus the monotonic time since.
    /// `None` until a response has had one.
    fn service_time_ms(&self) -> Option<u64> {
        Some(self.now_ms())
    }

    /// The size at which a pack is closed. Chunks average a sixteenth of it.
    fn pack_bytes(&self) -> usize {
        8 << 20
    }
}

impl dyn Store {
    /// Exactly `range` of an object that must have `size` bytes.
    pub(crate) async fn read(&self, name: &str, range: Range<u64>, size: u64) -> Result<Vec<u8>> {
        if range.is_empty() || range.end > size || range.end - range.start > READ_BYTES_MAX {
            return Err(Error::damaged(name, WRONG_SIZE));
        }
        let mut all = Vec::new();
        for start in range.clone().step_by(RESPONSE_BYTES_MAX) {
            let end = range.end.min(start.saturating_add(RESPONSE_BYTES_MAX as u64));
            let (bytes, actual) = self.get(name, start..end).await?;
            if actual != size || bytes.len() as u64 != end - start {
                return Err(Error::damaged(name, WRONG_SIZE));
            }
            if all.is_empty() {
                all = bytes.into();
            } else {
                all.extend_from_slice(&bytes);
            }
        }
        Ok(all)
    }

    pub(crate) async fn exists(&self, name: &str) -> Result<bool> {
        match self.get(name, 0..1).await {
            Err(error) if error.is_unreadable() => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// Names and sizes.
    pub(crate) async fn list<N: Name>(&self, directory: &str) -> Result<BTreeMap<N, u64>> {
        self.objects(directory).await.map(sizes)
    }

    pub(crate) async fn objects<N: Name>(&self, directory: &str) -> Result<BTreeMap<N, Listed>> {
        self.scan(directory, None, |_| false).await
    }

    pub(crate) async fn entries(&self, kind: Kind, times: impl RangeBounds<u64>) -> Result<BTreeMap<EntryName, u64>> {
        let times = (times.start_bound().cloned(), times.end_bound().cloned());
        let after = match times.0 {
            Bound::Included(time) | Bound::Excluded(time) => Some(format!("{}/{time:015}", kind.directory())),
            Bound::Unbounded => None,
        };
        let beyond = |name: &EntryName| !(Bound::Unbounded, times.1).contains(&name.time_ms);
        let mut names = self.scan(kind.directory(), after.as_deref(), beyond).await?;
        names.retain(|name, _| name.kind == kind && times.contains(&name.time_ms));
        Ok(sizes(names))
    }

    async fn scan<N: Name>(
        &self,
        directory: &str,
        mut after: Option<&str>,
        beyond: impl Fn(&N) -> bool,
    ) -> Result<BTreeMap<N, Listed>> {
        let (mut names, mut token) = (BTreeMap::new(), None);
        for _ in 0..PAGES_MAX {
            let page = self.page(directory, after.take(), token).await?;
            names.extend(page.objects.iter().filter_map(|(name, listed)| Some((N::parse(name)?, *listed))));
            token = page.next;
            if token.is_none() || names.keys().next_back().is_some_and(&beyond) {
                return Ok(names);
            }
            if names.len() > NAMES_MAX {
                break;
            }
        }
        let answer = format!("with too many objects in {directory}/");
        Err(Error::Service { target: self.target().to_string(), action: "list", answer })
    }
}

fn sizes<N: Ord>(objects: BTreeMap<N, Listed>) -> BTreeMap<N, u64> {
    objects.into_iter().map(|(name, listed)| (name, listed.size)).collect()
}
