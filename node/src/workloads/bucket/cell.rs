//! A bucket's index is its cell's key-value state.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bocage_protocol::{
    cell::{
        Answer, Answered, Barrier, Capture, CapturedStore, Description, Outcome, Query, Write, state::RULES_OF_INDEX_2,
    },
    command::{Command, Reply},
    id::{CellId, InstanceId, NodeId, OpId, SessionId, TenantId},
};
use bocage_s3::{
    Members, Message, Node, Result, Row, Value,
    error::unavailable,
    shards::{Layout, ShardMessage},
};
use bocage_task::blocking;
use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{Buckets, peers::Request};
use crate::handle::Ask;

/// One read or write of the index, which may have to outlast an election.
const INDEX_ANSWER_MAX: Duration = Duration::from_secs(20);
/// A replica captures a changed state only this long after its last capture.
const CAPTURE_EVERY: Duration = Duration::from_secs(1);

pub(super) struct Cell {
    buckets: Weak<Buckets>,
    id: CellId,
    tenant: Option<TenantId>,
    /// A gateway's instance and generation.
    lease: Option<(InstanceId, u64)>,
    /// It serves a replica, which takes no rows from other nodes.
    is_replica: bool,
    session: SessionId,
    writes: AtomicU64,
}

impl Cell {
    pub(super) fn new(buckets: &Arc<Buckets>, app: &Description, lease: Option<(InstanceId, u64)>) -> Arc<Self> {
        Self::open(buckets, app.cell, Some(app.tenant), lease, false)
    }

    pub(super) fn of_replica(buckets: &Arc<Buckets>, app: &Description) -> Arc<Self> {
        Self::open(buckets, app.cell, Some(app.tenant), None, true)
    }

    /// It needs no description, which a former member may be unable to get.
    pub(super) fn of_former(buckets: &Arc<Buckets>, cell: CellId) -> Arc<Self> {
        Self::open(buckets, cell, None, None, true)
    }

    fn open(
        buckets: &Arc<Buckets>,
        id: CellId,
        tenant: Option<TenantId>,
        lease: Option<(InstanceId, u64)>,
        is_replica: bool,
    ) -> Arc<Self> {
        let mut session = SessionId([0; 16]);
        getrandom::fill(&mut session.0).expect("the operating system gives randomness");
        Arc::new(Self { buckets: Arc::downgrade(buckets), id, tenant, lease, is_replica, session, writes: 1.into() })
    }

    fn buckets(&self) -> Result<Arc<Buckets>> {
        self.buckets.upgrade().ok_or_else(|| unavailable("The node is stopping."))
    }

    async fn ask(&self, op: Option<OpId>, command: Command) -> Result<Reply> {
        let ask = Ask { op, tenant: self.tenant, ..Ask::within(INDEX_ANSWER_MAX) };
        self.buckets()?.host.apps.node.ask(ask, command).await.map_err(unavailable)
    }

    async fn read(&self, seen: Option<u64>, queries: Vec<Query>) -> Result<Answered> {
        if !self.is_replica {
            return self.read_at(seen.map_or(Barrier::Linear, Barrier::AtLeast), queries).await;
        }
        let seen = match seen {
            Some(seen) => seen,
            None => self.read_at(Barrier::Linear, queries.clone()).await?.index,
        };
        // A voter answers this barrier itself. With a higher one, a voter that lags would ask another.
        let began = Instant::now();
        while began.elapsed() < INDEX_ANSWER_MAX {
            let answered = self.read_at(Barrier::AtLeast(0), queries.clone()).await?;
            if answered.index >= seen {
                return Ok(answered);
            }
            sleep(Duration::from_millis(50)).await;
        }
        Err(unavailable("This node's copy of the index is behind."))
    }

    async fn read_at(&self, barrier: Barrier, queries: Vec<Query>) -> Result<Answered> {
        let count = queries.len();
        match self.ask(None, Command::Read { cell: self.id, barrier, queries }).await? {
            Reply::Answered(answered) if answered.answers.len() == count => Ok(answered),
            _ => Err(unexpected()),
        }
    }
}

pub(crate) fn rows_of(capture: Capture) -> BTreeMap<Row, Bytes> {
    let rows = capture.stores.into_iter().flat_map(|CapturedStore { name, keys }| {
        keys.into_iter().map(move |(key, value)| (Row { table: name.clone(), key }, value.0))
    });
    rows.collect()
}

fn unexpected() -> bocage_s3::Error {
    unavailable("The bucket's cell sent an answer of the wrong type.")
}

impl bocage_s3::Cell for Cell {
    fn id(&self) -> [u8; 32] {
        self.id.0
    }

    fn get(&self, seen: Option<u64>, rows: Vec<Row>) -> BoxFuture<'_, Result<(u64, Vec<Option<Value>>)>> {
        let queries = rows.into_iter().map(|row| Query::Get { store: row.table, key: row.key }).collect();
        let value = |answer| match answer {
            Answer::Value(value) => Ok(value.map(|it| Value { bytes: it.value.0, version: it.version })),
            _ => Err(unexpected()),
        };
        Box::pin(async move {
            let Answered { index, answers } = self.read(seen, queries).await?;
            Ok((index, answers.into_iter().map(value).collect::<Result<_>>()?))
        })
    }

    fn list(
        &self,
        seen: Option<u64>,
        prefix: Row,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<(u64, Vec<String>)>> {
        Box::pin(async move {
            let mut read =
                self.read(seen, vec![Query::List { store: prefix.table, prefix: prefix.key, after, limit }]).await?;
            let Some(Answer::Keys { keys, .. }) = read.answers.pop() else { return Err(unexpected()) };
            Ok((read.index, keys))
        })
    }

    fn write(&self, expected: u64, rows: Vec<(Row, Option<Bytes>)>) -> BoxFuture<'_, Result<Option<u64>>> {
        let writes = rows
            .into_iter()
            .enumerate()
            .map(|(place, (Row { table: store, key }, value))| match value.map(Into::into) {
                value if place == 0 => Write::Swap { store, key, expected, value },
                Some(value) => Write::Set { store, key, value },
                None => Write::Delete { store, key },
            })
            .collect();
        Box::pin(async move {
            let (instance, generation) = self.lease.ok_or_else(|| unavailable("This node has no lease."))?;
            let op = OpId { session: self.session, seq: self.writes.fetch_add(1, Ordering::Relaxed) };
            let Reply::Applied(applied) = self.ask(Some(op), Command::Write { instance, generation, writes }).await?
            else {
                return Err(unexpected());
            };
            match applied.outcome {
                Outcome::Written { version, .. } => Ok(Some(version)),
                Outcome::Conflict { .. } => Ok(None),
                Outcome::Refused(refusal) => Err(unavailable(refusal)),
                Outcome::Released(_) | Outcome::Done | Outcome::Group(_) => Err(unexpected()),
            }
        })
    }

    fn capture(&self) -> BoxFuture<'_, Result<BTreeMap<Row, Bytes>>> {
        let read = move |query| async move { self.read(Some(0), vec![query]).await.map(|mut it| it.answers.pop()) };
        Box::pin(async move {
            let busy = || unavailable("An export has displaced the copy of the index. Try again.");
            let mut answer = read(Query::Capture).await?;
            if matches!(answer, Some(Answer::Captured(None))) {
                sleep(CAPTURE_EVERY).await;
                answer = read(Query::Capture).await?;
            }
            let Some(Answer::Captured(Some((content, _)))) = answer else { return Err(busy()) };
            let mut bytes = Vec::new();
            loop {
                match read(Query::Piece { content, offset: bytes.len() as u64 }).await? {
                    Some(Answer::Piece(Some(piece))) if piece.is_empty() => break,
                    Some(Answer::Piece(Some(piece))) => bytes.extend_from_slice(&piece),
                    _ => return Err(busy()),
                }
            }
            blocking(move || Capture::decode(&bytes).map(rows_of).map_err(unavailable)).await
        })
    }

    fn format(&self) -> u32 {
        let app = self.buckets.upgrade().and_then(|buckets| buckets.app(self.id));
        if app.is_some_and(|app| app.rules >= RULES_OF_INDEX_2) { 2 } else { 1 }
    }

    fn members(&self) -> Members {
        let Some((app, buckets)) = self.buckets.upgrade().and_then(|buckets| Some((buckets.app(self.id)?, buckets)))
        else {
            return Members::default();
        };
        let mut voters: Vec<_> = app.voters().collect();
        voters.sort_by_cached_key(|node| {
            (*node != buckets.host.apps.me, buckets.host.mesh.round_trip(*node).unwrap_or(Duration::MAX))
        });
        let learners = app.members.iter().filter(|member| !voters.contains(&member.node)).map(|member| member.node.0);
        Members { learners: learners.collect(), voters: voters.iter().map(|node| node.0).collect() }
    }

    fn local(&self) -> Option<Node> {
        Some(self.buckets.upgrade()?.host.apps.me.0)
    }

    fn gateways(&self) -> BoxFuture<'_, Result<Vec<Node>>> {
        Box::pin(async move {
            let app = self
                .buckets()?
                .host
                .apps
                .current(self.id)
                .await
                .ok_or_else(|| unavailable("The bucket has no quorum."))?;
            Ok(app.leases.iter().map(|lease| lease.node.0).collect())
        })
    }

    fn send(&self, to: Node, message: Message) -> BoxFuture<'_, Result<bocage_s3::Reply>> {
        Box::pin(async move { self.buckets()?.ask_peer(NodeId(to), Request::Member(self.id, message)).await })
    }

    fn layout(&self) -> Option<Layout> {
        self.buckets.upgrade()?.layout(self.id)
    }

    fn send_about_shards(&self, to: Node, message: ShardMessage) -> BoxFuture<'_, Result<bocage_s3::Reply>> {
        Box::pin(async move {
            let (buckets, to) = (self.buckets()?, NodeId(to));
            // Only members keep links to the holders.
            if buckets.app(self.id).is_none() && to != buckets.host.apps.me {
                buckets.host.link_to(to).await;
            }
            buckets.ask_peer(to, Request::Shards(self.id, message)).await
        })
    }
}
