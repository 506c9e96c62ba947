//! One node's copy of a bucket's chunks. It repairs, scrubs and collects by itself.

mod pass;
mod duty;
mod marking;
mod history;
mod locks;
mod size;
mod scrub;
mod cold;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, Weak, atomic::AtomicBool},
    time::Duration,
};

use bocage_blob::{ChunkSet, Owner};
use bocage_task::{Interrupted, lock, try_blocking};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::StatusCode;
use minicbor::{Decode, Encode};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::{Instant, sleep, sleep_until, timeout},
};

#[cfg(test)]
pub(crate) use self::cold::Round;
pub use self::history::Snapshot;
pub(crate) use self::{history::is_history, scrub::SCRUB};
use crate::{
    Cell, Data, Message, Reply, Result, error,
    index::{Reader, SCAN_CACHE_BYTES_MAX},
    model::Extent,
};

/// Chunks that share one round of fsyncs.
const GROUP_MAX: usize = 256;
/// Repair and compaction of all buckets on a node.
const REPAIR_BYTES_PER_SECOND_MAX: u32 = 64 << 20;
/// Between two passes that nothing asked for.
const PASS_PAUSE_MAX: Duration = Duration::from_hours(1);
const PASS_PAUSE_MIN: Duration = Duration::from_secs(1);

static REPAIR: Pace = Pace::new(REPAIR_BYTES_PER_SECOND_MAX);

type Put = (Bytes, oneshot::Sender<Result>);

pub struct Replica {
    this: Weak<Self>,
    cell: Arc<dyn Cell>,
    chunks: ChunkSet,
    cold: cold::Cold,
    /// A pass that releases a segment must not overlap with one that drops the copies of its chunks.
    passing: tokio::sync::Mutex<()>,
    puts: mpsc::Sender<Put>,
    health: Mutex<Health>,
    due: Notify,
    dir: PathBuf,
    history: tokio::sync::Mutex<history::History>,
    size: Mutex<size::Size>,
    resized: Notify,
    has_lost_snapshots: AtomicBool,
    /// Each export holds a clone, and no chunk is deleted meanwhile.
    pub(crate) exports: Arc<()>,
}

#[derive(Clone, Debug, Copy, Default, Encode, Decode)]
pub struct Health {
    /// Reasons to doubt that the copy is complete, such as a missed write, since the last finished pass began.
    #[n(0)]
    pub doubts: u64,
    /// Chunks of which the last pass found no copy anywhere.
    #[n(1)]
    pub missing_chunks: u64,
    /// Since the daemon started.
    #[n(2)]
    pub repaired_chunks: u64,
    #[n(3)]
    pub stored_bytes: u64,
    /// The last pass had no room for committed data.
    #[n(4)]
    pub is_full: bool,
}

impl Replica {
    /// The replica works while the returned future is polled.
    pub async fn open(dir: PathBuf, cell: Arc<dyn Cell>) -> Result<(Arc<Self>, BoxFuture<'static, ()>)> {
        let (owner, progress) = (Owner(cell.id()), dir.join("scrub"));
        let (history, path) = (history::History::read(&dir).await?.into(), dir.clone());
        let chunks = on_disk(move || ChunkSet::open(&path, owner)).await?;
        // The first use creates the directory, which the list of snapshots needs too. A pass reports a failure.
        let unused = chunks.clone();
        let _ = on_disk(move || unused.missing(&[])).await;
        let cold = cold::Cold::open(&dir).await?;
        let (puts, queue) = mpsc::channel(GROUP_MAX);
        let health = Mutex::new(Health { doubts: 1, ..Health::default() });
        let (due, size, resized, has_lost_snapshots, exports, passing) = Default::default();
        let this = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            cell,
            chunks,
            cold,
            passing,
            puts,
            health,
            due,
            dir,
            history,
            size,
            resized,
            has_lost_snapshots,
            exports,
        });
        Ok((
            this.clone(),
            Box::pin(async move {
                tokio::join!(
                    this.write(queue),
                    this.maintain(),
                    this.keep_history(),
                    this.scrub(&progress),
                    Box::pin(this.keep_cold())
                );
            }),
        ))
    }

    pub async fn answer(&self, message: Message) -> Result<Reply> {
        match message {
            Message::Put(Data(data)) => {
                self.put(data.clone()).await?;
                self.count_received(data.len() as u64);
            }
            Message::Get(extent) => return Ok(self.get(extent).await?.map(Data).map_or(Reply::Done, Reply::Data)),
            Message::Check { is_behind: true } => self.doubt(),
            Message::Check { is_behind: false } => self.due.notify_one(),
            Message::Health => return Ok(Reply::Health(self.health())),
            Message::Pins => return Err(error::unexpected()),
        }
        Ok(Reply::Done)
    }

    /// Schedules a pass. Call it when the cell's members or gateways change.
    pub fn doubt(&self) {
        lock(&self.health).doubts += 1;
        self.due.notify_one();
    }

    pub fn health(&self) -> Health {
        Health { stored_bytes: self.chunks.stored_bytes(), ..*lock(&self.health) }
    }

    /// What the disk has free for further chunks. It blocks on the file system.
    #[doc(hidden)]
    pub fn disk_room_bytes(&self) -> u64 {
        self.chunks.disk_room_bytes()
    }

    /// Bounds the bytes on disk, including garbage.
    pub fn set_limit(&self, bytes: u64) {
        self.chunks.set_limit(bytes);
    }

    async fn put(&self, data: Bytes) -> Result {
        let (done, stored) = oneshot::channel();
        self.puts.send((data, done)).await.map_err(error::unavailable)?;
        stored.await.map_err(error::unavailable)?
    }

    /// From this node's disk, or else from the shards that it relies on.
    async fn get(&self, extent: Extent) -> Result<Option<Bytes>> {
        if let Some(data) = self.get_stored(extent).await? {
            return Ok(Some(data));
        }
        match Box::pin(self.get_cold(extent)).await {
            Ok(Some(data)) => Ok(Some(data)),
            // Its segment may have been released meanwhile.
            failed => self.get_stored(extent).await?.map_or(failed, |data| Ok(Some(data))),
        }
    }

    async fn get_stored(&self, extent: Extent) -> Result<Option<Bytes>> {
        self.on_disk(move |chunks| chunks.get(&extent.chunk())).await
    }

    /// This node's copy, or else another's.
    pub(crate) async fn load(&self, extent: Extent) -> Result<Bytes> {
        match self.get(extent).await {
            Ok(Some(data)) => Ok(data),
            _ => self.cell.load(extent).await,
        }
    }

    /// Like [`Self::load`], but an error of this node's disk stays one, whatever the peers would answer.
    async fn find(&self, extent: Extent) -> Result<Option<Bytes>> {
        match self.get(extent).await? {
            None => self.cell.fetch(extent).await,
            own => Ok(own),
        }
    }

    pub(crate) fn page_reader(&self) -> Reader {
        let this = self.this.clone();
        Reader::new(SCAN_CACHE_BYTES_MAX, move |extent| {
            let replica = this.upgrade().ok_or_else(|| error::unavailable("The replica has stopped."));
            Box::pin(async move { replica?.find(extent).await })
        })
    }

    /// Schedules a repair if the work comes across corruption.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ChunkSet) -> bocage_blob::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (chunks, losses) = (self.chunks.clone(), self.chunks.losses());
        let result = on_disk(move || work(&chunks)).await;
        if self.chunks.losses() != losses {
            self.doubt();
        }
        result
    }

    async fn write(&self, mut queue: mpsc::Receiver<Put>) {
        let mut group = Vec::new();
        while queue.recv_many(&mut group, GROUP_MAX).await > 0 {
            let (contents, waiting): (Vec<_>, Vec<_>) = group.drain(..).filter(|(_, done)| !done.is_closed()).unzip();
            let result = self.on_disk(move |chunks| chunks.put(&contents)).await;
            for done in waiting {
                let _ = done.send(result.as_ref().copied().map_err(error::copy));
            }
        }
    }

    async fn maintain(&self) {
        let mut retry = PASS_PAUSE_MIN;
        let cold_after = || self.cell.layout().and_then(|it| it.cold_after);
        loop {
            let (began, mut duty, applied) = (Instant::now(), duty::Duty::default(), cold_after());
            let result = self
                .paced_pass(&mut duty)
                .await
                .inspect_err(|error| tracing::debug!(%error, "a bucket's repair is incomplete"));
            let is_done = result.is_ok() && !duty.has_leftovers();
            retry = if is_done { PASS_PAUSE_MIN } else { PASS_PAUSE_MAX.min(retry * 2) };
            let rested = Instant::now() + PASS_PAUSE_MAX.min(duty.rest(began.elapsed()));
            sleep(PASS_PAUSE_MIN).await;
            let _ = timeout(if is_done { PASS_PAUSE_MAX } else { retry }, self.due.notified()).await;
            // A repair cuts the rest short, and so does the tenant's change of coding.
            while self.health().doubts == 0 && result.is_ok() && cold_after() == applied && Instant::now() < rested {
                sleep(PASS_PAUSE_MIN).await;
            }
        }
    }
}

/// A rate that all of a node's buckets share.
pub(crate) struct Pace {
    bytes_per_second: u32,
    next: Mutex<Option<Instant>>,
}

impl Pace {
    const fn new(bytes_per_second: u32) -> Self {
        Self { bytes_per_second, next: Mutex::new(None) }
    }

    pub(crate) async fn spend(&self, bytes: u64) {
        let (now, cost) = (Instant::now(), Duration::from_secs(bytes) / self.bytes_per_second);
        let turn = {
            let mut next = lock(&self.next);
            let turn = next.map_or(now, |next| next.max(now));
            *next = Some(turn + cost);
            turn
        };
        if bytes > 0 && turn > now {
            sleep_until(turn).await;
        }
    }
}

async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> bocage_blob::Result<T> + Send + 'static) -> Result<T> {
    use bocage_blob::Error::{DiskFull, Io, Quota};
    let full = || {
        error::custom(
            StatusCode::INSUFFICIENT_STORAGE,
            "InsufficientStorage",
            "The disks of the bucket's nodes are full.",
        )
    };
    let result = try_blocking(|| Ok::<_, Interrupted>(work())).await.map_err(error::unavailable)?;
    result.map_err(|error| match error {
        Quota { .. } => error::quota(
            "Your quota on the bucket's nodes is used up. Delete objects and snapshots, or ask their hosters.",
        ),
        DiskFull { .. } => full(),
        Io { cause, .. } if cause.kind() == std::io::ErrorKind::StorageFull => full(),
        error => {
            tracing::warn!(%error, "a bucket's storage failed");
            error::unavailable("A node's disk failed.")
        }
    })
}
