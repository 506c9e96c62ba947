//! Copies the data of a restore or undelete when the app's controller says so. See `docs/design/operations.md`.

mod source;
pub(crate) mod permit;

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bocage_protocol::{
    app::internal::{Copier, CopyFacts},
    cell::{Description, history::Incident},
    id::CellId,
    internal::operation::{Data, Loaded, Operation, Order, Phase, Step},
};
use bocage_task::{bridge::Reader, lock};
use bocage_volume::{GroupId, REPLAY_END};
use futures::TryStreamExt as _;
use tokio::{
    io::AsyncReadExt as _,
    time::{sleep, timeout},
};
use tokio_util::io::StreamReader;

use self::permit::Permit;
use super::Backups;
use crate::{apps::Executor, history::record_incident};
pub(crate) use bocage_api::operations::PEER_PATH;

const LOOK: Duration = Duration::from_secs(2);
/// A rejection can be a race with the app's creation. From this attempt on it is taken as final.
const REJECTIONS_MAX: u32 = 4;
/// Of the list of lost objects. An export names more of them.
const MISSING_CHARS_MAX: usize = 500;

/// The bytes that each app's running attempt has read.
#[derive(Default)]
pub(super) struct Counters(Mutex<BTreeMap<CellId, Arc<AtomicU64>>>);

/// Why an attempt failed.
enum Failed {
    /// Another attempt would end the same way.
    Final(String),
    Rejected(String),
    Transient(String),
}

impl Executor<Copier> for Backups {
    async fn facts(&self, app: &Description) -> CopyFacts {
        let copying = Operation::of(app).filter(|operation| operation.phase == Phase::Copying);
        let Some(order) = copying.and_then(|operation| operation.order) else { return CopyFacts::default() };
        let copied_bytes = lock(&self.copied.0).get(&app.cell).map_or(0, |counter| counter.load(Relaxed));
        let reaches_source = !matches!(order.data, Data::Backup { .. }) || self.outbound.is_allowed();
        let (has_data, chain) = if app.policy.is_bucket() {
            (self.workloads.buckets.running_gateway(app.cell).is_some(), None)
        } else {
            let chain = self.chain(app).await;
            (chain.is_some() && self.has_current_copy(app), chain)
        };
        CopyFacts { is_ready: reaches_source && has_data, chain, copied_bytes }
    }

    async fn execute(&self, app: &Description, operation: Operation) -> Step {
        let counter = Arc::new(AtomicU64::new(0));
        lock(&self.copied.0).insert(app.cell, counter.clone());
        let result = tokio::select! {
            result = Box::pin(self.copy(app, &operation, counter)) => result,
            () = self.attempt_superseded(app.cell, &operation) => Err(Failed::Transient("it was superseded".into())),
        };
        lock(&self.copied.0).remove(&app.cell);
        let (error, is_final) = match result {
            Ok(loaded) => return Step::Finish(loaded),
            Err(Failed::Final(error)) => (error, true),
            Err(Failed::Rejected(error)) => (error, operation.attempts >= REJECTIONS_MAX),
            Err(Failed::Transient(error)) => (error, false),
        };
        tracing::info!(app = app.app, %error, "an attempt at a {} failed", operation.kind());
        Step::Fail { error, is_final }
    }
}

impl Backups {
    async fn chain(&self, app: &Description) -> Option<u64> {
        let history = timeout(LOOK, self.volumes().ok()?.history(GroupId(app.cell.0))).await.ok()?.ok()?;
        Some(history.position.chain)
    }

    /// Ends when the operation has ended, or another attempt has begun.
    async fn attempt_superseded(&self, cell: CellId, attempt: &Operation) {
        let apps = &self.host.apps;
        let is_running = |app: &Description| {
            Operation::of(app).is_some_and(|operation| {
                (operation.id, operation.attempts, operation.phase) == (attempt.id, attempt.attempts, Phase::Copying)
            })
        };
        while let Some(app) = apps.get(cell).await
            && (is_running(&app) || apps.current(cell).await.is_none_or(|app| is_running(&app)))
        {
            sleep(LOOK).await;
        }
    }

    async fn copy(&self, app: &Description, operation: &Operation, counter: Arc<AtomicU64>) -> Result<Loaded, Failed> {
        let Some(order) = &operation.order else { return Ok(Loaded::default()) };
        let _turn = self.copies.take(app.tenant).await;
        // The reader's error says more than what the volume service or the gateway makes of it.
        let cause = Arc::new(Mutex::new(None));
        let source = self.open_source(app, &order.data).await?;
        let source = source.inspect_ok(move |piece| _ = counter.fetch_add(piece.len() as u64, Relaxed)).inspect_err({
            let cause = cause.clone();
            move |error| *lock(&cause) = Some(Failed::of_source(error))
        });
        let source = Box::pin(StreamReader::new(source));
        let result = if app.policy.is_bucket() {
            self.load_objects(app, order, source).await
        } else {
            self.load_volumes(app, operation, order, source).await
        };
        result.map_err(|failed| lock(&cause).take().unwrap_or(failed))
    }

    async fn load_objects(&self, app: &Description, order: &Order, archive: Reader) -> Result<Loaded, Failed> {
        let gateway = self.workloads.buckets.running_gateway(app.cell);
        let gateway = gateway.ok_or_else(|| Failed::Transient("the bucket's gateway has moved".into()))?;
        let missing = Arc::new(Mutex::new(None));
        let archive = bocage_s3::internal::watch_for_missing(archive, {
            let missing = missing.clone();
            move |objects| *lock(&missing) = Some(objects.to_string().chars().take(MISSING_CHARS_MAX).collect())
        });
        let imported = bocage_s3::archive::import(gateway, order.only.clone(), archive).await;
        imported.map_err(|error| Failed::Rejected(error.to_string()))?;
        Ok(Loaded { previous: None, missing: lock(&missing).take() })
    }

    async fn load_volumes(
        &self,
        app: &Description,
        operation: &Operation,
        order: &Order,
        replay: Reader,
    ) -> Result<Loaded, Failed> {
        let (volumes, group) = (self.volumes().map_err(|why| Failed::Transient(why.into()))?, GroupId(app.cell.0));
        // The app has written since, so a second replacement would lose data that it has acknowledged.
        if !operation.is_new && self.chain(app).await.is_some_and(|chain| Some(chain) != operation.chain) {
            return Err(Failed::Final(
                "the volumes were replaced while a node failed, so it may have finished. Check the app's data".into(),
            ));
        }
        let (until_ms, time) = match order.data {
            Data::Backup { until_ms, time, .. } => (until_ms, Some(time)),
            Data::Present | Data::App { .. } => (None, None),
        };
        let authorise = async |discard| match Permit::new(operation, discard).order(app.cell, operation) {
            Some(permitted) => volumes.authorise(group, permitted).await,
            None => Ok(()),
        };
        authorise(None).await?;
        let before = volumes.load(group, replay.chain(REPLAY_END), until_ms, order.only.as_deref()).await?;
        if operation.is_new {
            // The snapshot of the empty volumes would look like one of the restored data.
            let discard =
                async { authorise(Some(before.id)).await.and(volumes.delete_snapshot(group, before.id).await) };
            if let Err(error) = discard.await {
                tracing::debug!(app = app.app, %error, "cannot delete the snapshot of the empty volumes");
            }
            return Ok(Loaded::default());
        }
        let (volume, previous) = (order.only.clone(), before.id);
        let incident = match time {
            Some(time) => Incident::RestoredTo { time, volume, previous },
            None => Incident::VolumeLoaded { volume, from_trash: false, previous },
        };
        // In the background, so that the end is recorded as soon after the swap as possible.
        let (host, app) = (self.host.clone(), app.clone());
        tokio::spawn(async move { record_incident(&host, &app, incident).await });
        Ok(Loaded { previous: Some(previous), missing: None })
    }
}

impl Failed {
    fn of_source(error: &io::Error) -> Self {
        bocage_backup::Error::find(error)
            .map_or_else(|| Self::Transient(error.to_string()), |error| error.clone().into())
    }
}

impl From<bocage_backup::Error> for Failed {
    fn from(error: bocage_backup::Error) -> Self {
        match error {
            bocage_backup::Error::Damaged { .. } | bocage_backup::Error::Archived { .. } => {
                Self::Final(error.to_string())
            }
            bocage_backup::Error::Denied { .. } => Self::Rejected(error.to_string()),
            _ => Self::Transient(error.to_string()),
        }
    }
}

impl From<bocage_volume::Error> for Failed {
    fn from(error: bocage_volume::Error) -> Self {
        match error {
            bocage_volume::Error::NotFound(_) | bocage_volume::Error::Invalid(_) => Self::Rejected(error.to_string()),
            _ => Self::Transient(error.to_string()),
        }
    }
}
