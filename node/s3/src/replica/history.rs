//! A replica's own snapshots of the index. No message from a peer takes, changes or deletes one.
//!
//! A snapshot is a list of pages in the chunk store. The keys decide where a page ends, so snapshots share the pages
//! that have not changed. It has the cell's rows, which include the root of the index's own pages. The file `history`
//! lists the snapshots.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bocage_blob::{ChunkSet, Owner};
use bocage_formats::fill;
use bocage_task::blocking;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use minicbor::{Decode, Encode};
use s3s::s3_error;

use super::{Replica, locks::Locks};
use crate::{
    Data, Result, Row,
    client::Client,
    error::{self, ensure},
    index::Index,
    model::{self, Bucket, Extent, Head, Object},
    wire,
};

pub use bocage_formats::bucket::Snapshot;

/// The list is stored twice, because no peer could repair it.
const FILES: [&str; 2] = ["history", "history.copy"];
const SNAPSHOT_EVERY_MS: u64 = 3_600_000;
const LOOK_EVERY: Duration = Duration::from_mins(1);
/// Snapshots of a bucket on one replica. Beyond it only the hourly ones are taken.
const SNAPSHOTS_MAX: usize = 4_096;
/// It keeps the list of a full index's pages within one chunk.
const PAGE_BYTES_MIN: usize = 4 << 10;
/// A page of a bucket's snapshot ends beyond this. No gateway writes a row that is larger.
const SNAPSHOT_PAGE_BYTES_MAX: usize = 256 << 10;

pub(super) type Page = Vec<(Row, Data)>;

#[derive(Clone, Default, PartialEq, Encode, Decode)]
pub(super) struct History {
    #[n(0)]
    retention_ms: u64,
    /// The last purge that was carried out.
    #[n(1)]
    purged_ms: u64,
    /// When the index was last compared with the newest snapshot.
    #[n(2)]
    checked_ms: u64,
    #[n(3)]
    kept: Vec<Kept>,
    /// When both files were found damaged.
    #[n(4)]
    lost_ms: Option<u64>,
    /// The root row before the last scheduled capture, and the time of that.
    #[cbor(skip)]
    captured: (Option<Bytes>, u64),
}

#[derive(Clone, Default, PartialEq, Encode, Decode)]
struct Kept {
    #[n(0)]
    pages: Extent,
    #[n(1)]
    time_ms: u64,
    /// The retention runs from here, so a bucket that was idle for a year still has its last state.
    #[n(2)]
    superseded_ms: Option<u64>,
    #[n(3)]
    objects: u64,
    #[n(4)]
    bytes: u64,
    /// The end of its last compliance lock. Once it is superseded, only locks that were broken count.
    #[n(5)]
    locked_ms: u64,
}

impl Kept {
    fn expires_ms(&self, retention_ms: u64) -> Option<u64> {
        self.superseded_ms.map(|at| at.saturating_add(retention_ms).max(self.locked_ms))
    }

    fn id(&self) -> String {
        HEXLOWER.encode(&self.pages.hash[..8])
    }
}

impl History {
    pub(super) async fn read(dir: &Path) -> Result<Self> {
        let (checked_ms, mut lost_ms) = (model::now_ms(), None);
        for path in FILES.map(|name| dir.join(name)) {
            let bytes = match tokio::fs::read(&path).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read.map_err(error::unavailable)?,
            };
            if let Some(history) = Self::parse(&bytes) {
                return Ok(history);
            }
            tracing::warn!("{} is damaged", path.display());
            lost_ms = Some(checked_ms);
        }
        Ok(Self { checked_ms, lost_ms, ..Self::default() })
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (hash, body) = bytes.split_first_chunk::<32>()?;
        wire::decode(body).ok().filter(|_| blake3::hash(body) == *hash)
    }

    /// The change holds in memory even if the disk is full, so that an expiry can make room.
    async fn change(&mut self, dir: &Path, change: impl FnOnce(&mut Self)) -> Result {
        let before = self.clone();
        change(self);
        if *self == before {
            return Ok(());
        }
        let (dir, body) = (dir.to_owned(), wire::encode(self));
        let write = move || {
            for path in FILES.map(|name| dir.join(name)) {
                let temporary = path.with_extension("new");
                let mut file = File::create(&temporary)?;
                file.write_all(&[blake3::hash(&body).as_bytes(), &body[..]].concat())?;
                file.sync_all()?;
                fs::rename(temporary, path)?;
            }
            File::open(dir)?.sync_all()
        };
        blocking(write)
            .await
            .map_err(|error| error::unavailable(format!("Cannot store the list of snapshots: {error}")))
    }

    fn supersede(&mut self, now_ms: u64, locked_ms: u64) {
        for it in self.kept.iter_mut().filter(|it| it.superseded_ms.is_none()) {
            (it.superseded_ms, it.locked_ms) = (Some(now_ms), locked_ms);
        }
    }

    fn expire(&mut self, now_ms: u64) {
        let period = self.retention_ms;
        self.lost_ms.take_if(|at| period > 0 && at.saturating_add(period) <= now_ms);
        self.kept.retain(|it| period > 0 && it.expires_ms(period).is_none_or(|at| now_ms < at));
    }

    pub(super) fn roots(&self) -> Vec<Extent> {
        self.kept.iter().map(|it| it.pages).collect()
    }
}

impl Replica {
    /// Applies the tenant's retention, and deletes the snapshots from before `purged_ms`. It starts at zero.
    pub async fn set_retention(&self, retention: Duration, purged_ms: u64) -> Result {
        self.prune(|history| {
            history.retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
            if std::mem::replace(&mut history.purged_ms, purged_ms) != purged_ms {
                history.kept.retain(|it| it.time_ms > purged_ms);
            }
            history.expire(model::passed_ms());
        })
        .await
    }

    /// Whether a damaged disk has cost it its snapshots within the last retention period.
    pub fn has_lost_snapshots(&self) -> bool {
        self.has_lost_snapshots.load(Relaxed)
    }

    /// Oldest first.
    pub async fn snapshots(&self) -> Vec<Snapshot> {
        let history = self.history.lock().await;
        let shown = |it: &Kept| {
            fill!(Snapshot {
                id: it.id(),
                time_ms: it.time_ms,
                expires_ms: it.expires_ms(history.retention_ms),
                objects: it.objects,
                bytes: it.bytes,
            })
        };
        history.kept.iter().map(shown).collect()
    }

    /// Takes one for the tenant, unless the bucket is empty or equals the newest.
    pub async fn take_snapshot(&self) -> Result {
        let History { retention_ms, kept, .. } = self.history.lock().await.clone();
        ensure!(retention_ms > 0, InvalidRequest, "The bucket keeps no snapshots.");
        ensure!(kept.len() < SNAPSHOTS_MAX, InvalidRequest, "The bucket has {SNAPSHOTS_MAX} snapshots already.");
        self.snapshot_at(model::now_ms()).await
    }

    /// For a node that has left the bucket: whether it still has a snapshot within the retention.
    pub async fn outlasts_departure(&self) -> bool {
        let _ = self.prune(|history| history.supersede(model::now_ms(), 0)).await;
        let _ = self.prune(|history| history.expire(model::passed_ms())).await;
        !self.history.lock().await.kept.is_empty()
    }

    pub(super) async fn keep_history(&self) {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            if let Err(error) = self.follow_clocks(model::now_ms(), model::passed_ms()).await {
                tracing::warn!(%error, "cannot take a snapshot of a bucket");
            }
        }
    }

    #[cfg(test)]
    pub(crate) async fn follow_clock(&self, now_ms: u64) -> Result {
        self.follow_clocks(now_ms, now_ms).await
    }

    /// New snapshots are dated `now_ms`, and old ones expire by `passed_ms`.
    pub(crate) async fn follow_clocks(&self, now_ms: u64, passed_ms: u64) -> Result {
        self.prune(|history| history.expire(passed_ms)).await?;
        let History { retention_ms, checked_ms, .. } = *self.history.lock().await;
        if retention_ms > 0 && checked_ms.abs_diff(now_ms) >= SNAPSHOT_EVERY_MS {
            // A capture keeps the cell awake. A change that the root row does not show waits for the daily one.
            let root = self.cell.get(Some(0), vec![Row::root()]).await?.1.pop().flatten().map(|it| it.bytes);
            let (known, captured_ms) = self.history.lock().await.captured.clone();
            if known != root || captured_ms.abs_diff(now_ms) >= model::DAY_MS {
                self.snapshot_at(now_ms).await?;
                self.history.lock().await.captured = (root, now_ms);
            }
            self.history.lock().await.checked_ms = now_ms;
        }
        Ok(())
    }

    async fn prune(&self, change: impl FnOnce(&mut History)) -> Result {
        let mut history = self.history.lock().await;
        let before = history.kept.len();
        let result = history.change(&self.dir, change).await;
        self.has_lost_snapshots.store(history.lost_ms.is_some() && history.retention_ms > 0, Relaxed);
        if history.kept.len() < before {
            // The newest may be among them.
            history.captured.1 = 0;
            self.due.notify_one();
        }
        result
    }

    /// It holds the lock from before the capture, so a pass either sees the snapshot or has scanned an earlier index.
    async fn snapshot_at(&self, now_ms: u64) -> Result {
        let mut history = self.history.lock().await;
        let (rows, owner) = (Arc::new(self.cell.capture().await?), Owner(self.cell.id()));
        let index = Client::new(Arc::new(Index::captured(rows.clone(), self.page_reader())), "");
        let (locks, (root, pages)) = blocking(move || (Locks::of(&rows, now_ms), paginate(owner, &rows))).await;
        let current = history.kept.last().filter(|it| it.superseded_ms.is_none()).cloned();
        if current.as_ref().is_some_and(|it| it.pages == root) {
            history.checked_ms = now_ms;
            return Ok(());
        }
        // This reads every version, so an index with unreadable pages supersedes no snapshot.
        let new = count(&index, Kept { pages: root, time_ms: now_ms, ..Kept::default() }).await?;
        history.checked_ms = now_ms;
        let (locked_ms, mut broken_ms) = (locks.last_end_ms(), 0);
        // A snapshot that cannot be read is not worth holding, and must not prevent the next.
        if let Some(old) = current.filter(|it| it.locked_ms > now_ms)
            && let Ok(rows) = self.rows_of(old.pages).await
        {
            broken_ms = blocking(move || Locks::of(&rows, now_ms).broken_in(&locks).last_end_ms()).await;
        }
        history.change(&self.dir, |it| it.supersede(now_ms, broken_ms)).await?;
        if let Some(kept) = new {
            self.on_disk(move |chunks: &ChunkSet| chunks.put(&pages)).await?;
            history.change(&self.dir, |it| it.kept.push(Kept { locked_ms, ..kept })).await?;
            // The pass fetches any of its chunks that the gateway has not sent here.
            self.due.notify_one();
        }
        Ok(())
    }

    pub(crate) async fn index_of(&self, snapshot: &str) -> Result<BTreeMap<Row, Bytes>> {
        let root = self.history.lock().await.kept.iter().find(|it| it.id() == snapshot).map(|it| it.pages);
        self.rows_of(root.ok_or_else(|| s3_error!(NoSuchVersion, "This node has no such snapshot."))?).await
    }

    async fn rows_of(&self, root: Extent) -> Result<BTreeMap<Row, Bytes>> {
        let mut rows = BTreeMap::new();
        for page in wire::decode::<Vec<Extent>>(&self.load(root).await?)? {
            rows.extend(wire::decode::<Page>(&self.load(page).await?)?.into_iter().map(|(row, it)| (row, it.0)));
        }
        Ok(rows)
    }
}

/// Adds the current versions to `kept`. `None` if there is no version at all.
async fn count(index: &Client, mut kept: Kept) -> Result<Option<Kept>> {
    let (mut buckets, mut is_empty) = (index.scan(Row::bucket(""), None), true);
    while let Some((name, _)) = buckets.next::<Bucket>().await? {
        let mut heads = index.scan(Row::head(&name, ""), None);
        while let Some((_, Head { object, .. })) = heads.next().await? {
            kept.objects += u64::from(!object.is_marker);
            (kept.bytes, is_empty) = (kept.bytes.saturating_add(object.content.extent.size), false);
        }
        let mut older = index.scan(Row::versions(&name, "").all(), None);
        while older.next::<Object>().await?.is_some() {}
    }
    Ok((!is_empty).then_some(kept))
}

/// A snapshot's list of pages, and its chunks. Totals and open uploads are left out.
fn paginate(owner: Owner, rows: &BTreeMap<Row, Bytes>) -> (Extent, Vec<Bytes>) {
    let (mut chunks, mut page, mut bytes, tree) = (Vec::new(), Page::new(), 0, Row::pages());
    for (row, value) in rows {
        if value.len() > SNAPSHOT_PAGE_BYTES_MAX || !(row.is_paged() || row.is_bucket() || *row == tree) {
            continue;
        }
        bytes += row.table.len() + row.key.len() + value.len();
        let is_boundary = bytes >= PAGE_BYTES_MIN && blake3::hash(row.key.as_bytes()).as_bytes()[0] < 4;
        page.push((row.clone(), Data(value.clone())));
        if is_boundary || bytes >= SNAPSHOT_PAGE_BYTES_MAX {
            chunks.push(wire::encode(&std::mem::take(&mut page)));
            bytes = 0;
        }
    }
    chunks.push(wire::encode(&page));
    let list = wire::encode(&chunks.iter().map(|data| Extent::of(owner, data)).collect::<Vec<_>>());
    let root = Extent::of(owner, &list);
    chunks.push(list);
    (root, chunks)
}

pub(crate) fn is_history(bytes: &[u8]) -> bool {
    let page = wire::decode::<Page>(bytes).map(|page| page.into_iter().map(|(row, it)| (row, it.0)).collect());
    History::parse(bytes).is_some() || page.map(|rows| paginate(Owner([0; 32]), &rows)).is_ok()
}
