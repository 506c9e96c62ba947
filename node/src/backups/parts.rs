//! Reads an app from this node's own copies. A deleted app needs no quorum.

use std::time::Duration;

use bocage_protocol::{
    cell::{Answer, Barrier, Capture, CapturedStore, Description, Query, Workload, history::Incident},
    command::{Command, Reply},
    id::CellId,
};
use bocage_s3::internal::watch_for_missing;
use bocage_task::{
    blocking,
    bridge::{self, Reader},
};
use bocage_volume::{GroupId, Source, Span};
use tokio::time::sleep;

use super::Backups;
use crate::{history::record_incident, runtime::BoxError};

/// Attempts to read an app's state, which another export can displace.
const CAPTURE_TRIES_MAX: usize = 10;
/// The event that names the objects which a backup lacks.
const EVENT_CHARS_MAX: usize = 400;
/// The cell's limit for one read.
const KEYS_PER_READ: u32 = 64;

impl Backups {
    /// See [`STATE`](super::format::STATE).
    pub(crate) async fn state(&self, app: &Description) -> Result<Capture, BoxError> {
        let mut capture = self.capture(app).await?;
        let policy = &capture.release.policy;
        capture.stores.retain(|store| !policy.is_bucket() && !policy.converges(&store.name));
        for name in &policy.converging {
            capture.stores.extend(Some(self.crdt_store(app.cell, name).await?).filter(|it| !it.keys.is_empty()));
        }
        capture.stores.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(capture)
    }

    pub(crate) async fn release(&self, app: &Description, workload: &Workload) -> Result<Reader, BoxError> {
        // It verifies and repairs the local copy.
        let is_whole = self.host.trees.bring(app, workload).await;
        if let Workload::Component { hash, .. } = workload {
            let is_whole = is_whole && self.host.is_owner(app, *hash).await;
            let path = is_whole.then(|| self.contents.path(*hash)).ok_or("no reachable node has the component")?;
            return Ok(Box::pin(tokio::fs::File::open(path).await?));
        }
        let (store, tree) = (self.host.trees.store.clone(), self.host.trees.tree(app.tenant, workload).await?);
        Ok(bridge::produce(move |output| {
            let mut archive = tar::Builder::new(output);
            for file in tree.files() {
                let mut header = tar::Header::new_gnu();
                header.set_size(file.size);
                header.set_mode(0o600);
                archive.append_data(&mut header, &file.path, store.reader(&tree, &file.path)?)?;
            }
            archive.finish()
        }))
    }

    pub(crate) async fn base(&self, app: &Description, at_ms: Option<u64>) -> Result<(Span, Reader), BoxError> {
        let source = at_ms.map_or(if app.removed.is_some() { Source::Local } else { Source::Now }, Source::At);
        let (span, stream) = self.volumes()?.base(GroupId(app.cell.0), source).await?;
        Ok((span, Box::pin(stream)))
    }

    pub(crate) async fn objects(&self, app: &Description) -> Result<Reader, BoxError> {
        let export = self.workloads.buckets.export(app.cell).ok_or("this node has no copy of the bucket")?;
        let capture = self.capture(app).await?;
        Ok(export.read(blocking(|| crate::workloads::bucket::rows_of(capture)).await))
    }

    /// Like [`Self::objects`], and records an event if the archive lacks any.
    pub(super) async fn objects_to_back_up(&self, app: &Description) -> Result<Reader, BoxError> {
        let archive = self.objects(app).await?;
        let (host, app) = (self.host.clone(), app.clone());
        Ok(watch_for_missing(archive, move |missing| {
            let error = format!("it saves the rest, but not {missing}").chars().take(EVENT_CHARS_MAX).collect();
            let (host, app) = (host.clone(), app.clone());
            tokio::spawn(async move { record_incident(&host, &app, Incident::BackupFailed { error }).await });
        }))
    }

    /// A bucket's objects, or else the volumes.
    pub(crate) async fn data(&self, app: &Description, at_ms: Option<u64>) -> Result<Reader, BoxError> {
        if app.is_erased() {
            return Err(format!("{} has been erased", app.app).into());
        }
        if app.policy.is_bucket() { self.objects(app).await } else { Ok(self.base(app, at_ms).await?.1) }
    }

    /// It has every write that was acknowledged before the call.
    async fn capture(&self, app: &Description) -> Result<Capture, BoxError> {
        let index = match app.removed {
            Some(_) => app.applied,
            None => self.host.apps.current(app.cell).await.ok_or("the app has no quorum")?.applied,
        };
        let read = async |query| self.read(app.cell, index, vec![query]).await.map(|mut answers| answers.pop());
        for _ in 0..CAPTURE_TRIES_MAX {
            if let Some(Answer::Captured(Some((content, _)))) = read(Query::Capture).await? {
                let mut bytes = Vec::new();
                while let Some(Answer::Piece(Some(piece))) =
                    read(Query::Piece { content, offset: bytes.len() as u64 }).await?
                {
                    if piece.is_empty() {
                        // An erased cell answers with an empty state.
                        self.host
                            .apps
                            .get(app.cell)
                            .await
                            .filter(|app| !app.is_erased())
                            .ok_or("it has been erased")?;
                        return Ok(blocking(move || Capture::decode(&bytes)).await?);
                    }
                    bytes.extend_from_slice(&piece);
                }
            }
            sleep(Duration::from_secs(1)).await;
        }
        Err("other exports keep displacing the snapshot of the app's state".into())
    }

    /// Such a store has no snapshots, so each key is as this node saw it at some time during the call.
    async fn crdt_store(&self, cell: CellId, name: &str) -> Result<CapturedStore, BoxError> {
        let (mut store, mut after) = (CapturedStore { name: name.into(), keys: Vec::new() }, None);
        loop {
            let list = Query::List { store: name.into(), prefix: String::new(), after, limit: KEYS_PER_READ };
            let Some(Answer::Keys { keys, .. }) = self.read(cell, 0, vec![list]).await?.pop() else {
                return Err(unexpected());
            };
            let Some(last) = keys.last() else { return Ok(store) };
            after = Some(last.clone());
            let gets = keys.iter().map(|key| Query::Get { store: name.into(), key: key.clone() }).collect();
            for (key, answer) in keys.into_iter().zip(self.read(cell, 0, gets).await?) {
                let Answer::Value(value) = answer else { return Err(unexpected()) };
                store.keys.extend(value.map(|it| (key, it.value)));
            }
        }
    }

    async fn read(&self, cell: CellId, index: u64, queries: Vec<Query>) -> Result<Vec<Answer>, BoxError> {
        let count = queries.len();
        match self.host.apps.ask(Command::Read { cell, barrier: Barrier::AtLeast(index), queries }).await? {
            Reply::Answered(answered) if answered.answers.len() == count => Ok(answered.answers),
            _ => Err(unexpected()),
        }
    }
}

fn unexpected() -> BoxError {
    "unexpected response type from the app's replica".into()
}
