//! A remote cache's directory, `remote-caches/CELL`: its `assignment`, and a file in `pages` for each page in memory.
//!
//! Only the assignment is synced. Each page has a checksum and names its generation, so a crash can lose one, but
//! cannot bring a purged one back.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use bocage_edge::internal::AppCache;
use bocage_protocol::{codec, id::CellId};
use bocage_task::{blocking, lock};

use super::remote::Known;
use crate::{durable, time};

const DIRECTORY: &str = "remote-caches";
const ASSIGNMENT: &str = "assignment";
const PAGES: &str = "pages";

pub(super) struct Folder {
    path: PathBuf,
    /// Held while the files change.
    files: Arc<Mutex<Files>>,
}

#[derive(Default)]
struct Files {
    by_page: BTreeMap<u64, PathBuf>,
    /// The generation and the count of changes that they reflect.
    saved: Option<(u64, u64)>,
    is_erased: bool,
}

impl Folder {
    pub(super) fn of(node: &Path, cell: CellId) -> Self {
        Self { path: node.join(DIRECTORY).join(cell.to_string()), files: Arc::default() }
    }

    /// Deletes those whose assignment is unreadable. Their voters send it again.
    pub(super) async fn all(node: &Path) -> Vec<(CellId, Known)> {
        let directory = node.join(DIRECTORY);
        let read = |path: &Path| {
            let cell = path.file_name()?.to_str()?.parse().ok()?;
            Some((cell, codec::decode("assignment", &fs::read(path.join(ASSIGNMENT)).ok()?).ok()?))
        };
        blocking(move || {
            let mut all = Vec::new();
            for path in paths_in(&directory) {
                match read(&path) {
                    Some(found) => all.push(found),
                    None => warn_if_failed(fs::remove_dir_all(&path), &path),
                }
            }
            all
        })
        .await
    }

    /// Returns whether it is durable. Otherwise the old one is removed, so that a restart cannot undo a purge.
    pub(super) async fn write(&self, known: &Known) -> bool {
        let (directory, bytes) = (self.path.clone(), codec::encode(known));
        blocking(move || {
            let file = directory.join(ASSIGNMENT);
            let written = fs::create_dir_all(directory.join(PAGES)).and_then(|()| durable::write(&file, &bytes[..]));
            let is_written = written.is_ok();
            warn_if_failed(written, &file);
            if !is_written {
                warn_if_failed(fs::remove_file(&file), &file);
            }
            is_written
        })
        .await
    }

    /// Oldest first, so that the newest page of a URL stays.
    pub(super) async fn load(&self, cache: Arc<AppCache>) {
        let (pages, files) = (self.path.join(PAGES), self.files.clone());
        blocking(move || {
            let mut files = lock(&files);
            for path in paths_in(&pages) {
                match fs::read(&path).ok().and_then(|bytes| cache.load(&bytes, time::now())) {
                    Some(id) => drop(files.by_page.insert(id, path)),
                    None => warn_if_failed(fs::remove_file(&path), &path),
                }
            }
        })
        .await;
    }

    /// Makes the files those of the cache's pages, or removes all without a cache.
    pub(super) async fn save(&self, cache: Option<Arc<AppCache>>) {
        let state = Some(cache.as_ref().map_or((0, 0), |cache| (cache.generation(), cache.changes())));
        let (directory, files) = (self.path.join(PAGES), self.files.clone());
        if files.try_lock().is_ok_and(|files| files.saved == state) {
            return;
        }
        blocking(move || {
            let mut files = lock(&files);
            let pages: BTreeMap<_, _> = cache.iter().flat_map(|it| it.pages()).map(|page| (page.id(), page)).collect();
            files.by_page.retain(|id, _| pages.contains_key(id));
            let kept: std::collections::BTreeSet<_> = files.by_page.values().collect();
            for path in paths_in(&directory).into_iter().filter(|path| !kept.contains(path)) {
                warn_if_failed(fs::remove_file(&path), &path);
            }
            files.saved = state;
            for (id, page) in pages {
                if files.is_erased || files.by_page.contains_key(&id) {
                    continue;
                }
                let now = time::now();
                let path = directory.join(format!("{:016x}-{id:016x}", now.0));
                if let failed @ Err(_) = fs::write(&path, page.encode(now)) {
                    return warn_if_failed(failed, &path);
                }
                files.by_page.insert(id, path);
            }
        })
        .await;
    }

    pub(super) async fn erase(&self) {
        let (path, files) = (self.path.clone(), self.files.clone());
        blocking(move || {
            let mut files = lock(&files);
            files.is_erased = true;
            warn_if_failed(fs::remove_dir_all(&path), &path);
        })
        .await;
    }
}

fn paths_in(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn warn_if_failed(result: io::Result<()>, path: &Path) {
    if let Err(error) = result
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot update a remote cache on disk");
    }
}
