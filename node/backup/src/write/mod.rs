//! Adding entries to a repository.
mod upload;
mod base;
mod chunker;
mod cache;

use std::{ops::RangeBounds, path::PathBuf};

pub use upload::Upload;

use self::{base::Base, cache::Cache};
use crate::{EntryId, Error, Kind, Listing, Pruned, Result, Retention, archive::Archive, name::KeyName, prune::prune};

/// Any number of uploads and prunes may run at once, on any number of machines.
#[derive(Clone)]
pub struct Writer {
    archive: Archive,
    cache: Cache,
    previous: Option<EntryId>,
}

/// Tells `writer` what other writers have done, which it cannot learn reliably from the repository.
///
/// `generation` must change with each request for a full backup. A put-only writer cannot see that another has made
/// one, and would go on reusing the packs in its cache. `previous` is the backup that was made last, whatever the
/// clocks that dated it and the earlier ones.
#[must_use]
pub fn continuing(mut writer: Writer, generation: &[u8], previous: Option<EntryId>) -> Writer {
    writer.cache.generation = generation.to_vec();
    Writer { previous, ..writer }
}

impl Writer {
    pub(crate) fn new(archive: Archive, cache_dir: PathBuf) -> Self {
        Self { cache: Cache::new(&archive, cache_dir), archive, previous: None }
    }

    /// Starts an entry. A backup reuses the chunks of the newest backup and of an interrupted upload.
    pub async fn begin(&self, kind: Kind, series: [u8; 32]) -> Result<Upload> {
        let id = EntryId::random();
        let base = match kind {
            Kind::Backup => Base::find(self, id, &series).await?,
            Kind::Journal => Base::default(),
        };
        Ok(Upload::new(self.clone(), kind, id, series, base).await)
    }

    /// Starts a backup that reuses nothing, and so inherits no damage. Later backups build on it.
    pub async fn begin_full(&self, series: [u8; 32]) -> Result<Upload> {
        self.cache.clear().await;
        let base = Base { put_only: !self.may_read().await?, ..Base::default() };
        Ok(Upload::new(self.clone(), Kind::Backup, EntryId::random(), series, base).await)
    }

    /// Checks that the target accepts a write.
    pub async fn probe(&self) -> Result<()> {
        let pin = self.archive.pin(EntryId::random(), Vec::new(), 0).await?;
        self.archive.unpin(pin).await;
        Ok(())
    }

    /// See [`crate::Reader::list`].
    pub async fn list(&self, kind: Kind, times: impl RangeBounds<u64>) -> Result<Listing> {
        self.archive.list(kind, times).await
    }

    /// Deletes the entries that `retention` does not keep, and then the packs that nothing needs.
    ///
    /// Entries and pins expire by the earlier of `now_ms` and the service's own clock.
    pub async fn prune(&self, retention: &Retention, now_ms: u64, dry_run: bool) -> Result<Pruned> {
        prune(&self.archive, retention, now_ms, dry_run).await
    }

    async fn may_read(&self) -> Result<bool> {
        match self.check_keys().await {
            Err(Error::Denied { .. }) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Fails if the key files are gone, replaced or archived, because no one could decrypt a new backup.
    async fn check_keys(&self) -> Result<()> {
        let store = &self.archive.store;
        let (names, target) = (store.list::<KeyName>("keys").await?, store.target().to_string());
        let mut failure = if names.is_empty() { Error::NoRepository { target } } else { Error::WrongKey { target } };
        for name in names.keys() {
            if name.repository != self.archive.key.tag() {
                continue;
            }
            match store.get(&name.to_string(), 0..1).await {
                Ok(_) | Err(Error::Damaged { .. }) => return Ok(()),
                Err(error @ Error::Archived { .. }) => failure = error,
                Err(error) => return Err(error),
            }
        }
        Err(failure)
    }
}
