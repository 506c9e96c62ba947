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
}

impl Writer {
    pub(crate) fn new(archive: Archive, cache_dir: PathBuf) -> Self {
        Self { cache: Cache::new(&archive, cache_dir), archive }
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
    /// `now_ms` must be the real time, because it also expires the pins of running uploads.
    pub async fn prune(&self, retention: &Retention, now_ms: u64, dry_run: bool) -> Result<Pruned> {
        prune(&self.archive, retention, now_ms, dry_run).await
    }

    /// Fails if the key files are gone or replaced, because no one could decrypt a new backup.
    async fn may_read(&self) -> Result<bool> {
        let store = &self.archive.store;
        let attempt = async {
            let (names, target) = (store.list::<KeyName>("keys").await?, store.target().to_string());
            match names.keys().find(|name| name.repository == self.archive.key.tag()) {
                Some(name) => store.exists(&name.to_string()).await,
                None if names.is_empty() => Err(Error::NoRepository { target }),
                None => Err(Error::WrongKey { target }),
            }
        };
        match attempt.await {
            Err(Error::Denied { .. }) => Ok(false),
            result => result.map(|_| true),
        }
    }
}
