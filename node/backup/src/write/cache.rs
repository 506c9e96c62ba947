//! A local index of pinned packs, with which an upload resumes and a put-only writer deduplicates.
use std::{fs, io, io::Write, path::PathBuf};

use bocage_task::blocking;

use crate::{archive::Archive, keys::Key, name::PinName, pack::Pack};

#[derive(Clone)]
pub(super) struct Cache {
    path: PathBuf,
    key: Key,
    /// Authenticated with the file, so that the cache of another generation is ignored.
    pub generation: Vec<u8>,
}

impl Cache {
    pub(super) fn new(archive: &Archive, mut path: PathBuf) -> Self {
        // A copy of the repository has the same keys, but not the same packs.
        let target = archive.store.target();
        let key = Key(archive.key.derive("cache").hash(format!("{} {target}", target.endpoint()).as_bytes()));
        path.push(format!("{:016x}.index", u64::from_be_bytes(key.hash(b"name"))));
        Self { path, key, generation: Vec::new() }
    }

    pub(super) async fn load(&self) -> Option<(PinName, Vec<Pack>)> {
        let Self { path, key, generation } = self.clone();
        blocking(move || key.decrypt(generation, fs::read(path).ok()?)).await
    }

    /// It is not synced, because a torn file fails authentication and is ignored.
    pub(super) async fn save(&self, pin: PinName, packs: Vec<Pack>) {
        let Self { path, key, generation } = self.clone();
        let save = move || -> io::Result<()> {
            fs::create_dir_all(path.parent().expect("a file name was appended"))?;
            let temporary = path.with_extension("new");
            fs::File::create(&temporary)?.write_all(&key.encrypt(generation, &(pin, packs)))?;
            fs::rename(temporary, path)
        };
        if let Err(error) = blocking(save).await {
            tracing::warn!(%error, path = %self.path.display(), "cannot cache the backup index");
        }
    }

    /// Returns whether the file is gone.
    pub(super) async fn clear(&self) -> bool {
        tokio::fs::remove_file(&self.path).await.is_ok() || self.load().await.is_none()
    }
}
