//! Private temporary directories that hold a site's files until it is deployed.

use std::{
    collections::VecDeque,
    path::{Component, Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use axum::body::Body;
use futures::StreamExt as _;
use http::StatusCode;
use tempfile::TempDir;
use tokio::{fs, io::AsyncWriteExt as _, sync::Mutex};

use crate::{Rejection, failed, guard::random, invalid};

/// Unfinished uploads. Another one deletes the oldest.
const UPLOADS_MAX: usize = 4;
/// The size of a directory uploaded through the browser.
const UPLOAD_BYTES_MAX: u64 = 4 << 30;
/// Charged for each file, so that the limit also bounds their number.
const FILE_OVERHEAD_BYTES: usize = 4 << 10;

#[derive(Default)]
pub(crate) struct Uploads(Mutex<VecDeque<Arc<Upload>>>);

pub(crate) struct Upload {
    id: String,
    dir: TempDir,
    bytes: AtomicU64,
}

impl Uploads {
    pub(crate) async fn create(&self) -> Result<String, Rejection> {
        let dir = tempfile::Builder::new().prefix("bocage-upload-").tempdir();
        let dir = dir.and_then(|dir| bocage_system::make_directory_private(dir.path()).map(|()| dir));
        let (id, dir) = (random(), dir.map_err(|error| failed("create a temporary directory", &error))?);
        let mut uploads = self.0.lock().await;
        uploads.push_front(Arc::new(Upload { id: id.clone(), dir, bytes: AtomicU64::new(0) }));
        uploads.truncate(UPLOADS_MAX);
        Ok(id)
    }

    pub(crate) async fn find(&self, id: &str) -> Result<Arc<Upload>, Rejection> {
        let found = self.0.lock().await.iter().find(|it| it.id == id).cloned();
        found.ok_or_else(|| invalid("the upload has expired: upload the directory again"))
    }

    pub(crate) async fn take(&self, id: &str) -> Result<Arc<Upload>, Rejection> {
        let upload = self.find(id).await?;
        self.0.lock().await.retain(|it| it.id != id);
        Ok(upload)
    }
}

impl Upload {
    pub(crate) fn root(&self) -> PathBuf {
        self.dir.path().join("site")
    }

    pub(crate) async fn write(&self, name: &Path, body: Body) -> Result<(), Rejection> {
        let parent = name.parent().filter(|_| name.components().all(|it| matches!(it, Component::Normal(_))));
        let parent = parent.ok_or_else(|| invalid(format!("{} is outside the uploaded directory", name.display())))?;
        let unwritten = |error| failed(&format!("store {}", name.display()), &error);
        self.charge(FILE_OVERHEAD_BYTES)?;
        fs::create_dir_all(self.root().join(parent)).await.map_err(unwritten)?;
        let mut file = fs::File::create(self.root().join(name)).await.map_err(unwritten)?;
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| invalid(format!("the upload was interrupted: {error}")))?;
            self.charge(chunk.len())?;
            file.write_all(&chunk).await.map_err(unwritten)?;
        }
        file.flush().await.map_err(unwritten)
    }

    fn charge(&self, bytes: usize) -> Result<(), Rejection> {
        if self.bytes.fetch_add(bytes as u64, Ordering::Relaxed) + bytes as u64 <= UPLOAD_BYTES_MAX {
            return Ok(());
        }
        let message = format!("the directory exceeds {} GiB: deploy it with bocage deploy DIR", UPLOAD_BYTES_MAX >> 30);
        Err((StatusCode::PAYLOAD_TOO_LARGE, message))
    }
}
