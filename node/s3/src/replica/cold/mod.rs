//! A replica's cold chunks, which it keeps as shards at the holders instead of on its own disk.
//!
//! Each replica decides for itself: it checks a segment before it relies on it (`adoption`), drops its copies only while
//! all six shards are confirmed (`usage`), and claims the shards for as long as it needs them. `docs/design/shards.md`
//! has the argument.

mod catalog;
mod read;
mod sealing;
mod adoption;
mod audit;
mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::{blocking, lock};
use hashlink::LruCache;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

pub(super) use self::usage::Marks;
use self::{audit::Holder, catalog::Catalog};
use super::Replica;
use crate::{
    Data, Node, Reply, Result, error,
    model::Extent,
    shards::{Id, SLOTS, Segment, ShardHealth, ShardMessage, id_of, path_of},
    wire::{self, Stored},
};

/// Decoded manifests that a replica keeps for reads of cold chunks.
const MANIFESTS_MAX: usize = 16;
/// Between two checks of a bucket's holders while all is well.
const CHECK_PAUSE_MAX: Duration = Duration::from_hours(1);
/// While something is amiss, the pause doubles from the first to the second.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_mins(1));

pub(super) struct Cold {
    /// Has the manifests.
    dir: PathBuf,
    catalog: Mutex<Arc<Catalog>>,
    /// The shards of the segments that are being sealed or adopted. Only the holder of `turn` changes it.
    unlisted: Mutex<Vec<[Id; SLOTS]>>,
    /// Segments that this replica has released or found false, while a peer still offers them.
    declined: Mutex<BTreeSet<Id>>,
    manifests: Mutex<LruCache<Id, Arc<Segment>>>,
    holders: Mutex<BTreeMap<Node, Holder>>,
    health: Mutex<Option<ShardHealth>>,
    /// From the last pass: the chunks that are old enough to be coded.
    candidates: Mutex<Vec<Extent>>,
    /// Held while segments are added or holders are checked.
    turn: tokio::sync::Mutex<()>,
    due: Notify,
}

/// What a round leaves for the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Round {
    Settled,
    /// It waits for a holder or a peer.
    Waiting,
    /// It made progress, and may make more at once.
    Busy,
}

impl Cold {
    /// A damaged manifest is left out. The replica then adopts it again, or fetches its chunks.
    pub(super) async fn open(dir: &Path) -> Result<Self> {
        let (dir, path) = (dir.join("segments"), dir.join("segments"));
        let load = move || {
            let files = match fs::read_dir(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Catalog::default()),
                files => files?.collect::<io::Result<Vec<_>>>()?,
            };
            let read = |file: &fs::DirEntry| {
                let id = id_of(file)?;
                let segment = fs::read(file.path()).ok().and_then(|bytes| Segment::parse(&id, &bytes));
                segment.map(|it| (id, it)).or_else(|| {
                    tracing::warn!("{} is damaged", file.path().display());
                    None
                })
            };
            io::Result::Ok(Catalog::default().with(files.iter().filter_map(read)))
        };
        let catalog = Mutex::new(Arc::new(blocking(load).await.map_err(error::unavailable)?));
        let (unlisted, declined, holders, health, candidates, turn, due) = Default::default();
        let manifests = Mutex::new(LruCache::new(MANIFESTS_MAX));
        Ok(Self { dir, catalog, unlisted, declined, manifests, holders, health, candidates, turn, due })
    }

    fn catalog(&self) -> Arc<Catalog> {
        lock(&self.catalog).clone()
    }

    /// Stores the manifests durably, and relies on the segments from then on.
    async fn add(&self, segments: Vec<(Id, Segment)>) -> Result {
        let dir = self.dir.clone();
        let store = move || {
            fs::create_dir_all(&dir)?;
            for (id, segment) in &segments {
                let mut file = File::create(dir.join("new"))?;
                file.write_all(&segment.encode().1)?;
                file.sync_all()?;
                fs::rename(dir.join("new"), path_of(&dir, id))?;
            }
            dir.ancestors().take(2).try_for_each(|it| File::open(it)?.sync_all()).map(|()| segments)
        };
        let segments = blocking(store).await.map_err(error::unavailable)?;
        let mut catalog = lock(&self.catalog);
        *catalog = Arc::new(catalog.with(segments));
        Ok(())
    }

    /// The file goes first, or a crash could bring back a segment whose shards were deleted.
    async fn remove(&self, id: Id) -> Result {
        let dir = self.dir.clone();
        let remove = move || match fs::remove_file(path_of(&dir, &id)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(dir)?.sync_all()),
        };
        blocking(remove).await.map_err(error::unavailable)?;
        lock(&self.manifests).remove(&id);
        let mut catalog = lock(&self.catalog);
        *catalog = Arc::new(catalog.without(&id));
        Ok(())
    }
}

impl Replica {
    /// Answers another member. For [`ShardMessage::Changed`], the sender may also be a holder.
    pub async fn answer_about_shards(&self, message: ShardMessage) -> Result<Reply> {
        match message {
            ShardMessage::Segments => Ok(Reply::Data(Data(wire::encode(&self.offer())))),
            ShardMessage::Manifest(id) if self.cold.catalog().summary(&id).is_some() => {
                Ok(Reply::Data(Data(self.manifest(id).await?.encode().1)))
            }
            ShardMessage::Changed => {
                self.check_shards();
                Ok(Reply::Done)
            }
            _ => Err(error::unexpected()),
        }
    }

    /// Schedules a check of the holders. Call it when the layout or a link to a holder changes.
    pub fn check_shards(&self) {
        self.cold.due.notify_one();
    }

    /// Schedules a pass, which finds the chunks to code and the segments to release.
    pub fn review_segments(&self) {
        self.due.notify_one();
    }

    /// `None` before the first check.
    pub fn shard_health(&self) -> Option<ShardHealth> {
        lock(&self.cold.health).clone()
    }

    /// The shards that this replica needs `holder` to keep. `None` if it does not know the layout.
    pub fn claims(&self, holder: Node) -> Option<Vec<Id>> {
        // In this order, because a segment enters the catalog before it stops being unlisted.
        let (layout, unlisted, catalog) = (self.cell.layout()?, lock(&self.cold.unlisted).clone(), self.cold.catalog());
        let slots = layout.holders().filter(|(_, node)| *node == holder);
        let all = || catalog.summaries().map(|it| it.shards).chain(unlisted.iter().copied());
        Some(slots.flat_map(|(slot, _)| all().map(move |shards| shards[slot])).collect())
    }

    pub(super) async fn keep_cold(&self) {
        let mut retry = RETRY_PAUSES.0;
        loop {
            let round = self.tend().await;
            retry = if round == Round::Waiting { RETRY_PAUSES.1.min(retry * 2) } else { RETRY_PAUSES.0 };
            if round != Round::Busy {
                sleep(RETRY_PAUSES.0).await;
                let pause = if round == Round::Waiting { retry } else { CHECK_PAUSE_MAX };
                let _ = timeout(pause, self.cold.due.notified()).await;
            }
        }
    }

    /// One round: adopts the peers' segments, checks the holders, and repairs or seals one segment.
    pub(crate) async fn tend(&self) -> Round {
        let _turn = self.cold.turn.lock().await;
        let Some(layout) = self.cell.layout() else { return Round::Settled };
        let adopted = self.adopt(&layout).await;
        let checked = self.check_holders(&layout).await;
        let stored = match self.repair_shards(&layout).await {
            Ok(false) if checked == Round::Settled && adopted != Round::Busy => self.seal(&layout).await,
            repaired => repaired,
        };
        match stored {
            Ok(true) => {
                self.announce().await;
                Round::Busy
            }
            Ok(false) => adopted.max(checked),
            Err(error) => {
                tracing::info!(%error, "cannot store a bucket's shards");
                adopted.max(Round::Waiting)
            }
        }
    }

    /// Makes the other members look at the segments and holders.
    async fn announce(&self) {
        let peers = self.peers();
        let sends = peers
            .iter()
            .map(|node| timeout(RETRY_PAUSES.0 * 4, self.cell.send_about_shards(*node, ShardMessage::Changed)));
        futures::future::join_all(sends.collect::<Vec<_>>()).await;
    }

    fn peers(&self) -> Vec<Node> {
        let members = self.cell.members();
        members.voters.into_iter().chain(members.learners).filter(|it| Some(*it) != self.cell.local()).collect()
    }

    async fn ask_about_shards<T: Stored>(&self, node: Node, message: ShardMessage) -> Result<T> {
        let Reply::Data(Data(data)) = self.cell.send_about_shards(node, message).await? else {
            return Err(error::unexpected());
        };
        wire::decode(&data)
    }

    /// Forgets the segment if its manifest is damaged, so that the next pass replaces it.
    async fn manifest(&self, id: Id) -> Result<Arc<Segment>> {
        if let Some(segment) = lock(&self.cold.manifests).get(&id) {
            return Ok(segment.clone());
        }
        let path = path_of(&self.cold.dir, &id);
        let segment = match blocking(move || fs::read(path).map(|bytes| Segment::parse(&id, &bytes))).await {
            Ok(Some(segment)) => Arc::new(segment),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error::unavailable(error)),
            _ => {
                if self.cold.catalog().summary(&id).is_some() {
                    self.doubt();
                    self.cold.remove(id).await?;
                }
                return Err(error::unavailable("A list of coded chunks is damaged on this node."));
            }
        };
        lock(&self.cold.manifests).insert(id, segment.clone());
        Ok(segment)
    }
}
