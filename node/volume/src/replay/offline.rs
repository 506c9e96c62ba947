//! Reads a replay without a service, a mount or privileges.
use std::{
    collections::BTreeMap,
    fs::DirBuilder,
    io::{BufWriter, Read, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use super::reader::Reader;
use crate::{
    Error, Result, VolumeStatus, archive,
    host::{Scratch, random_id},
    replica::control::Control,
    socket::CHUNK_BYTES,
    store::{Store, View},
};

/// The volumes of a replay, unpacked into temporary files. All methods block.
pub struct Replay {
    view: View,
    trees: BTreeMap<String, u64>,
    volumes: Vec<VolumeStatus>,
}

impl Replay {
    /// Reads the state at `until_ms`, or else the last one. [`REPLAY_END`](crate::REPLAY_END) is optional.
    ///
    /// The directory `scratch` needs room for the volumes' data. The files have no names, so nothing stays behind.
    pub fn open(reader: impl Read, until_ms: Option<u64>, scratch: &Path) -> Result<Self> {
        let reader = Reader::open(reader, until_ms)?;
        let failed = |error| Error::Io(format!("cannot unpack the volumes in {}: {error}", scratch.display()));
        let directory = Scratch(scratch.join(format!(".replay-{:x}", random_id())));
        DirBuilder::new().recursive(true).mode(0o700).create(&directory.0).map_err(failed)?;
        let store = Store::temporary(&directory.0.join("store")).map_err(failed)?;
        drop(directory);
        let sizes = reader.volumes.clone();
        let trees: BTreeMap<String, u64> = sizes.keys().cloned().zip(1..).collect();
        reader.run(false, |name, batch| store.fill(batch.moved_to(trees[name])).map_err(failed))?;
        let describe = |(name, size)| Ok(VolumeStatus { used: store.used(trees[&name])?, name, size, listed: true });
        let volumes = sizes.into_iter().map(describe).collect::<Result<_>>()?;
        Ok(Self { view: store.view(Control::default()), trees, volumes })
    }

    /// In the order of their names, with the sizes that they had in the base.
    #[must_use]
    pub fn volumes(&self) -> Vec<VolumeStatus> {
        self.volumes.clone()
    }

    /// Writes `paths`, or the whole volume if there are none, to the same paths under `into`, which it creates.
    ///
    /// It follows no link and replaces no file. A missing path gives [`Error::NotFound`] before anything is written.
    pub fn extract(&self, volume: &str, paths: &[PathBuf], into: &Path) -> Result<()> {
        archive::extract(&self.view, self.tree(volume)?, paths, into)
    }

    /// Writes a tar archive.
    pub fn export(&self, volume: &str, output: impl Write) -> Result<()> {
        Ok(archive::export(&self.view, self.tree(volume)?, BufWriter::with_capacity(CHUNK_BYTES, output))?)
    }

    fn tree(&self, volume: &str) -> Result<u64> {
        self.trees.get(volume).copied().ok_or_else(|| Error::no_volume(volume))
    }
}
