//! A bucket's instance. It holds the lease, so every change to the index goes through it.

mod chunks;
mod commit;
mod mutation;
mod objects;
mod uploads;
mod transaction;
mod flush;
mod backlog;
mod filling;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use bocage_task::lock;
use futures::future::{BoxFuture, join_all};
use s3s::{S3ErrorCode, s3_error};
use tokio::{
    sync::{Notify, broadcast, mpsc, oneshot},
    time::{Instant, sleep, timeout},
};

use crate::{
    Backend, Call, Cell, Data, Members, Message, Node, Reply, Result, Row,
    client::Client,
    error::{self, ensure},
    index::{GATEWAY_CACHE_BYTES_MAX, Index, Reader},
    lifecycle,
    model::{self, Bucket, Extent},
};

pub(crate) use self::mutation::{Change, Condition, Mutation, Setting};
pub use self::{filling::Filling, transaction::INDEX_BYTES_MAX};

/// Mutations that wait for a commit. Further ones get `SlowDown`.
const QUEUED_MAX: usize = 4_096;
/// Uploads and large downloads at one gateway. Further ones get `SlowDown`.
const SESSIONS_MAX: usize = 1_024;
/// Chunks of one session: above those of the largest PUT, and the parts of a restored object.
const PINS_MAX: usize = 10_240;
/// A session that moves no chunk for this long is dropped, and its upload fails.
const SESSION_IDLE_MAX: Duration = Duration::from_hours(1);
const TICK: Duration = Duration::from_secs(1);
/// Collecting garbage scans the index, so deletions are gathered for this many ticks.
const GARBAGE_TICKS: u32 = 10;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub bytes: Option<u64>,
    pub index_bytes: u64,
    pub is_over_budget: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { bytes: None, index_bytes: INDEX_BYTES_MAX, is_over_budget: false }
    }
}

pub struct Gateway {
    cell: Arc<dyn Cell>,
    /// The one bucket of a cell that was made for it. Any other cell takes `CreateBucket`.
    pub(crate) dedicated: Option<String>,
    limits: Mutex<Limits>,
    index: Index,
    queue: mpsc::Sender<commit::Job>,
    evictions: mpsc::Sender<commit::Eviction>,
    sessions: Mutex<BTreeMap<u64, Session>>,
    /// Replicas to send [`Message::Check`], and whether each has missed a chunk.
    hints: Arc<Mutex<BTreeMap<Node, bool>>>,
    /// A log index after this gateway's start and its last change of settings, or 0. No read is older.
    settled: AtomicU64,
    has_garbage: AtomicBool,
    rules_changed: Notify,
    upload_ended: Notify,
    backlog: Mutex<backlog::Backlog>,
    backlog_grew: Notify,
    /// A row has changed since the last flush began, and the pages may have an older state of it.
    has_stale_pages: AtomicBool,
    flush_problem: Mutex<Option<String>>,
    flushing: tokio::sync::Mutex<()>,
    /// The pages that a flush has stored but not published.
    page_pins: Mutex<Vec<Extent>>,
    warnings: filling::Warnings,
}

struct Session {
    pins: Vec<Extent>,
    used: Instant,
    /// It stored chunks that nothing refers to yet.
    is_uncommitted: bool,
}

impl Gateway {
    /// The gateway works while the returned future is polled.
    pub fn new(cell: Arc<dyn Cell>, dedicated: Option<String>) -> (Arc<Self>, BoxFuture<'static, ()>) {
        let (queue, jobs) = mpsc::channel(QUEUED_MAX);
        let (limits, sessions, hints, settled, has_garbage, rules_changed, upload_ended) = Default::default();
        let (evictions, evicted) = mpsc::channel(1);
        let (backlog, backlog_grew, flush_problem, flushing, page_pins, warnings) = Default::default();
        let this = Arc::new(Self {
            index: Index::new(cell.clone(), Reader::of_cell(cell.clone(), GATEWAY_CACHE_BYTES_MAX)),
            cell,
            dedicated,
            limits,
            queue,
            evictions,
            sessions,
            hints,
            settled,
            has_garbage,
            rules_changed,
            upload_ended,
            backlog,
            backlog_grew,
            has_stale_pages: false.into(),
            flush_problem,
            flushing,
            page_pins,
            warnings,
        });
        (
            this.clone(),
            Box::pin(async move {
                tokio::join!(
                    commit::run(&this, jobs, evicted),
                    this.flush_when_due(),
                    this.send_hints(),
                    this.apply_rules(),
                    this.purge_parts()
                );
            }),
        )
    }

    pub fn set_limits(&self, limits: Limits) {
        if std::mem::replace(&mut *lock(&self.limits), limits).bytes != limits.bytes {
            self.warnings.check_size(limits.bytes);
        }
    }

    /// Tells when the bucket comes close to a limit.
    pub fn warnings(&self) -> broadcast::Receiver<Filling> {
        self.warnings.sender.subscribe()
    }

    /// Answers [`Message::Pins`]. Afterwards, a chunk stored earlier is pinned, in the index, or never committed.
    pub async fn pins(&self) -> Result<Reply> {
        let mut pins = lock(&self.page_pins).clone();
        pins.extend(lock(&self.sessions).values().flat_map(|session| &session.pins));
        self.mutate(0, 0, String::new(), Mutation::Fence).await?;
        Ok(Reply::Pins(pins))
    }

    /// Checks a call from an endpoint that knows the index up to `format`. At 1, it writes without reading the policy.
    pub async fn check_format(&self, format: u32, call: &Call) -> Result {
        if format < model::FORMAT
            && let Call::Mutate { bucket, .. } = call
        {
            let bucket = Client::of_index(self.cell.clone()).get::<Bucket>(Row::bucket(bucket)).await?;
            ensure!(
                !bucket.is_some_and(|it| it.is_upgraded()),
                NotImplemented,
                "This key's node is too old for the bucket."
            );
        }
        Ok(())
    }

    /// Applies the expiry rules as of this time.
    pub async fn expire(self: &Arc<Self>, now_ms: u64) -> Result {
        lifecycle::expire(&Client::new(self.clone(), ""), now_ms).await
    }

    async fn mutate(&self, session: u64, pins: usize, bucket: String, mutation: Mutation) -> Result<Reply> {
        let configures = matches!(mutation, Mutation::Create(_) | Mutation::Configure(_));
        let delay = lock(&self.backlog).delay();
        if !delay.is_zero() && mutation.key().is_some() {
            sleep(delay).await;
        }
        let outcome = {
            // Queued under the lock, so that a fence that does not see this session comes after its commit.
            let sessions = lock(&self.sessions);
            let is_intact = sessions.get(&session).map_or(0, |it| it.pins.len()) == pins;
            ensure!(is_intact, ServiceUnavailable, "The upload stalled, or the bucket's gateway moved. Send it again.");
            self.submit(bucket, commit::Step::Mutate(Box::new(mutation)))?
        };
        let object = outcome.await?;
        lock(&self.sessions).entry(session).and_modify(|it| it.is_uncommitted = false);
        if configures {
            self.settle().await?;
        }
        Ok(Reply::Mutated(object.map(Box::new)))
    }

    /// Queues the step at once.
    fn submit(&self, bucket: String, step: commit::Step) -> Result<impl Future<Output = commit::Outcome> + use<>> {
        let (done, outcome) = oneshot::channel();
        let job = commit::Job { bucket, step, done };
        self.queue.try_send(job).map_err(|_| s3_error!(SlowDown, "The bucket is busy."))?;
        Ok(async { outcome.await.map_err(|_| stopped())? })
    }

    async fn settle(&self) -> Result {
        let (index, _) = self.cell.get(None, vec![Row::root()]).await?;
        self.settled.fetch_max(index, SeqCst);
        Ok(())
    }

    fn pin(&self, id: u64, extent: Extent, is_new: bool) -> Result {
        let (mut sessions, used) = (lock(&self.sessions), Instant::now());
        let has_room = sessions.get(&id).map_or(sessions.len() < SESSIONS_MAX, |it| it.pins.len() < PINS_MAX);
        ensure!(has_room, SlowDown, "A bucket serves {SESSIONS_MAX} transfers at once.");
        let session = sessions.entry(id).or_insert(Session { pins: Vec::new(), used, is_uncommitted: is_new });
        session.used = used;
        session.pins.push(extent);
        Ok(())
    }

    async fn send_hints(&self) {
        for tick in (0..GARBAGE_TICKS).cycle() {
            sleep(TICK).await;
            lock(&self.sessions).retain(|_, session| session.used.elapsed() < SESSION_IDLE_MAX);
            let has_garbage = tick == 0 && self.has_garbage.swap(false, SeqCst);
            let (hints, Members { voters, learners }) = (std::mem::take(&mut *lock(&self.hints)), self.cell.members());
            let due = voters.into_iter().chain(learners).filter(|node| has_garbage || hints.contains_key(node));
            let sends: Vec<_> = due.map(|node| self.send_hint(node, hints.get(&node) == Some(&true))).collect();
            join_all(sends).await;
        }
    }

    async fn send_hint(&self, node: Node, is_behind: bool) {
        if self.cell.send(node, Message::Check { is_behind }).await.is_err() {
            *lock(&self.hints).entry(node).or_default() |= is_behind;
        }
    }

    async fn apply_rules(self: &Arc<Self>) {
        while let Some(name) = &self.dedicated {
            match self.mutate(0, 0, name.clone(), Mutation::Create(Bucket::default())).await {
                Err(error) if *error.code() != S3ErrorCode::BucketAlreadyOwnedByYou => sleep(TICK / 4).await,
                _ => break,
            }
        }
        loop {
            let passed_ms = model::passed_ms();
            // It is zero until the node has compared its clock with its peers'.
            let is_done = self.expire(passed_ms).await.is_ok() && passed_ms > 0;
            let pause = if is_done { Duration::from_hours(1) } else { TICK * 30 };
            sleep(TICK).await;
            let _ = timeout(pause, self.rules_changed.notified()).await;
        }
    }

    async fn purge_parts(self: &Arc<Self>) {
        loop {
            self.upload_ended.notified().await;
            // The hourly expiry makes up for a failure.
            let _ = lifecycle::purge_parts(&Client::new(self.clone(), "")).await;
            sleep(TICK).await;
        }
    }
}

fn stopped() -> crate::Error {
    error::unavailable("The bucket's gateway stopped.")
}

impl Backend for Gateway {
    fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            match call {
                Call::Query { seen, query } => {
                    if seen == Some(0) && self.settled.load(SeqCst) == 0 {
                        self.settle().await?;
                    }
                    self.index.query(seen.map(|seen| seen.max(self.settled.load(SeqCst))), query).await
                }
                Call::Mutate { session, pins, bucket, mutation } => self.mutate(session, pins, bucket, *mutation).await,
                Call::Store { session, data } => self.store(session, data).await.map(Reply::Stored),
                Call::Pin { session, extent } => self.pin(session, extent, false).map(|()| Reply::Done),
                Call::Load { session, extent } => {
                    lock(&self.sessions).entry(session).and_modify(|it| it.used = Instant::now());
                    Ok(Reply::Data(Data(self.cell.load(extent).await?)))
                }
                Call::Release { session } => {
                    let has_failed = lock(&self.sessions).remove(&session).is_some_and(|it| it.is_uncommitted);
                    self.has_garbage.fetch_or(has_failed, SeqCst);
                    Ok(Reply::Done)
                }
            }
        })
    }
}
