//! The content store: bytes by their hash, one file each, synced before anybody is told that they are here.
//!
//! ```text
//! FOLDER/ab/abcd…     named by the hash of its bytes; there whole and durable, or not at all
//! FOLDER/ab/….owners  the tenants that have supplied them
//! FOLDER/new/…        being written; emptied when the store opens
//! ```
//!
//! A file's time of modification says when somebody last read or brought it: see [`Contents::sweep`].
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read, Seek as _, Write as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use bocage_protocol::{
    cell::State,
    command::{Command, Reply},
    id::{CellId, ContentHash},
    store::DiskFault,
};
use bocage_task::internal::Interval;

use crate::{
    handle::{Ask, NodeHandle},
    owners,
    transfer::{ContentStore, PutError},
};

/// Bytes read at a time.
const PIECE_BYTES: usize = 64 << 10;
/// What no app here needs is kept so long after its last use: the bytes of a release come before the release.
const UNUSED_MAX: Duration = Duration::from_hours(24);
/// Between two sweeps, and before the first.
const SWEEP_EVERY: Duration = Duration::from_hours(1);
/// The node says within this what its apps need.
const ASK_MAX: Duration = Duration::from_secs(30);

/// A folder of contents.
#[derive(Debug)]
pub struct Contents {
    folder: PathBuf,
    last: AtomicU64,
}

impl Contents {
    /// Opens or makes a folder.
    ///
    /// # Errors
    /// When the disk says no.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let new = folder.join("new");
        match fs::remove_dir_all(&new) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        fs::create_dir_all(&new)?;
        Ok(Self { folder: folder.to_owned(), last: AtomicU64::new(0) })
    }

    /// Where the bytes are, if they are.
    #[must_use]
    pub fn path(&self, content: ContentHash) -> PathBuf {
        owners::content_path(&self.folder, content)
    }

    /// Deletes what is not `needed` and was not used for a day. How many contents.
    ///
    /// # Errors
    /// When the disk says no.
    pub fn sweep(&self, needed: &BTreeSet<ContentHash>, now: SystemTime) -> io::Result<usize> {
        let mut deleted = 0;
        for folder in fs::read_dir(&self.folder)? {
            let folder = folder?;
            if !folder.file_type()?.is_dir() {
                continue;
            }
            for file in fs::read_dir(folder.path())? {
                let file = file?;
                // What is being written has no hash for a name.
                let path = file.path();
                let content = path.file_stem().and_then(|name| name.to_str()?.parse().ok());
                // A list of owners goes with its content, unless that never arrived.
                let content =
                    content.filter(|it| path.extension().is_none() || (path.exists() && !self.path(*it).exists()));
                let Some(content) = content.filter(|content| !needed.contains(content)) else { continue };
                if now.duration_since(file.metadata()?.modified()?).is_ok_and(|unused| unused > UNUSED_MAX) {
                    self.remove(content)?;
                    deleted += 1;
                }
            }
        }
        Ok(deleted)
    }

    /// Deletes the cell's snapshots that were offered to peers, which a crash leaves behind.
    pub(crate) fn erase_snapshots(&self, cell: CellId) -> io::Result<()> {
        let directories = fs::read_dir(&self.folder)?.flatten().filter_map(|it| fs::read_dir(it.path()).ok());
        for path in directories.flatten().flatten().map(|it| it.path()) {
            // A state starts with its format and its cell.
            let mut head = [0; 48];
            let is_read = File::open(&path).and_then(|mut file| file.read_exact(&mut head)).is_ok();
            if is_read
                && head.windows(cell.0.len()).any(|it| it == cell.0)
                && State::decode(&fs::read(&path)?).is_ok_and(|state| !state.description().is_erased())
            {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    fn keep(&self, content: ContentHash, bytes: &mut dyn Read, new: &Path) -> Result<(), PutError> {
        let mut file = File::create(new).map_err(|error| fault(&error))?;
        let mut hasher = blake3::Hasher::new();
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let read = bytes.read(&mut piece).map_err(PutError::Read)?;
            let Some(piece) = piece.get(..read).filter(|piece| !piece.is_empty()) else { break };
            hasher.update(piece);
            file.write_all(piece).map_err(|error| fault(&error))?;
        }
        if hasher.finalize().as_bytes() != &content.0 {
            return Err(PutError::OtherBytes);
        }
        let path = self.path(content);
        let parent = path.parent().unwrap_or(&self.folder);
        let settle = || {
            file.sync_all()?;
            fs::create_dir_all(parent)?;
            fs::rename(new, &path)?;
            File::open(parent)?.sync_all()?;
            File::open(&self.folder)?.sync_all()
        };
        settle().map_err(|error| fault(&error).into())
    }
}

impl ContentStore for Contents {
    fn open(&self, content: ContentHash) -> io::Result<Option<(u64, Box<dyn Read + Send>)>> {
        let mut file = match File::open(self.path(content)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        if !blake3::Hasher::new().update_reader(&file).is_ok_and(|hasher| hasher.finalize() == content.0) {
            // Reported as absent, so that the next fetch or upload replaces it.
            tracing::warn!(%content, "stored content is corrupt or unreadable");
            return Ok(None);
        }
        file.rewind()?;
        // Another user's file, as a restored backup may have it, is read all the same.
        let _ = file.set_modified(SystemTime::now());
        let len = file.metadata()?.len();
        Ok(Some((len, Box::new(file))))
    }

    fn put(&self, content: ContentHash, bytes: &mut dyn Read) -> Result<(), PutError> {
        if self.open(content).is_ok_and(|found| found.is_some()) {
            return Ok(());
        }
        let number = self.last.fetch_add(1, Ordering::Relaxed);
        let new = self.folder.join("new").join(number.to_string());
        let kept = self.keep(content, bytes, &new);
        if kept.is_err() {
            // What is left of it is swept at the next start.
            let _ = fs::remove_file(&new);
        }
        kept
    }

    fn remove(&self, content: ContentHash) -> io::Result<()> {
        ["", owners::EXTENSION].iter().try_for_each(|it| match fs::remove_file(self.path(content).with_extension(it)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        })
    }
}

/// Sweeps every hour, while the node runs, what no release of an app with a replica or instance here needs.
pub(crate) async fn sweep_hourly(contents: Arc<Contents>, node: NodeHandle) {
    let round = || async {
        let Ok(Reply::Needed(needed)) = node.ask(Ask::within(ASK_MAX), Command::Needed).await else { return };
        let contents = Arc::clone(&contents);
        let passed = SystemTime::UNIX_EPOCH + Duration::from_millis(bocage_task::internal::agreed::passed_ms());
        match tokio::task::spawn_blocking(move || contents.sweep(&needed, passed)).await {
            Ok(Ok(0)) => {}
            Ok(Ok(deleted)) => tracing::info!(deleted, "deleted unused content"),
            Ok(Err(error)) => tracing::warn!(%error, "cannot delete unused content"),
            Err(error) => tracing::error!(%error, "the content store failed"),
        }
    };
    Interval::every(SWEEP_EVERY).after(SWEEP_EVERY).run(round).await;
}

fn fault(error: &io::Error) -> DiskFault {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => DiskFault::Full,
        _ => DiskFault::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(contents: &Contents, content: ContentHash) -> Option<String> {
        let (_, mut bytes) = contents.open(content).unwrap()?;
        let mut text = String::new();
        bytes.read_to_string(&mut text).unwrap();
        Some(text)
    }

    #[test]
    fn only_the_snapshots_of_an_erased_cell_are_deleted() {
        use bocage_protocol::cell::fixture;
        let directory = tempfile::tempdir().unwrap();
        let contents = Contents::open(directory.path()).unwrap();
        let stored = [1, 3].map(|voters| {
            let state = State::found(&fixture::genesis(&fixture::hosts(voters))).unwrap();
            let hash = ContentHash::of(&state.encode());
            contents.put(hash, &mut &state.encode()[..]).unwrap();
            (state.cell(), contents.path(hash))
        });
        contents.erase_snapshots(stored[0].0).unwrap();
        assert_eq!(stored.map(|(_, path)| path.exists()), [false, true]);
    }

    #[test]
    fn a_corrupt_file_is_not_served_and_the_next_upload_replaces_it() {
        let folder = tempfile::tempdir().unwrap();
        let contents = Contents::open(folder.path()).unwrap();
        let content = ContentHash::of(b"hello");
        contents.put(content, &mut &b"hello"[..]).unwrap();
        fs::write(contents.path(content), "hullo").unwrap();
        assert_eq!(text(&contents, content), None);
        contents.put(content, &mut &b"hello"[..]).unwrap();
        assert_eq!(text(&contents, content).as_deref(), Some("hello"));
    }

    #[test]
    fn bytes_are_kept_under_their_hash_and_only_whole() {
        let folder = tempfile::tempdir().unwrap();
        let contents = Contents::open(folder.path()).unwrap();
        let content = ContentHash::of(b"hello");
        assert!(matches!(contents.put(content, &mut &b"hullo"[..]), Err(PutError::OtherBytes)));
        assert_eq!(text(&contents, content), None);
        contents.put(content, &mut &b"hello"[..]).unwrap();
        assert_eq!(text(&contents, content).as_deref(), Some("hello"));
        contents.remove(content).unwrap();
        contents.remove(content).unwrap();
        assert_eq!(text(&contents, content), None);
        assert_eq!(fs::read_dir(folder.path().join("new")).unwrap().count(), 0);
    }

    #[test]
    fn what_no_app_needs_is_swept_a_day_after_its_last_use() {
        let folder = tempfile::tempdir().unwrap();
        let contents = Contents::open(folder.path()).unwrap();
        let all = [&b"needed"[..], b"read", b"brought again", b"unused"];
        let [needed, read, brought, unused] = all.map(ContentHash::of);
        let day_old = SystemTime::now() - UNUSED_MAX - Duration::from_secs(1);
        for (content, bytes) in [needed, read, brought, unused].into_iter().zip(all) {
            contents.put(content, &mut &bytes[..]).unwrap();
            File::open(contents.path(content)).unwrap().set_modified(day_old).unwrap();
        }
        for strange in ["new/0", "a file of somebody else"] {
            let file = File::create(folder.path().join(strange)).unwrap();
            file.set_modified(day_old).unwrap();
        }
        assert_eq!(text(&contents, read).as_deref(), Some("read"));
        contents.put(brought, &mut &b"brought again"[..]).unwrap();
        assert_eq!(contents.sweep(&[needed].into(), SystemTime::now()).unwrap(), 1);
        let left = [needed, read, brought, unused].map(|content| contents.path(content).exists());
        assert_eq!(left, [true, true, true, false]);
        assert!(folder.path().join("new/0").exists());
    }
}
