//! Two gateways and three replicas on disk, around an index in memory whose timing the tests control.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::lock;
use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{
    Cell, Gateway, Members, Message, Node, Replica, Reply, Result, Row, Value,
    cell::ROWS_MAX,
    client::Client,
    error,
    gateway::Mutation,
    model::{Bucket, Extent},
    shards::{Layout, ShardMessage, ShardStore},
};

type Write = (u64, Vec<(Row, Option<Bytes>)>);

#[derive(Default)]
pub(super) struct World(pub(super) Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    pub(super) rows: BTreeMap<Row, Value>,
    pub(super) down: BTreeSet<u8>,
    /// The next write of an object times out, and is kept in `delayed`.
    pub(super) delays: bool,
    pub(super) delayed: Option<Write>,
    pub(super) has_old_voter: bool,
    /// No node sends this chunk to another.
    pub(super) withheld: Option<Extent>,
    /// Each with its crash.
    gateways: BTreeMap<usize, (Arc<Gateway>, CancellationToken)>,
    replicas: BTreeMap<u8, (Arc<Replica>, CancellationToken)>,
    index: u64,
    /// Its `leads` is ignored. Holders are numbered from [`FIRST_HOLDER`], and `down` applies to them too.
    pub(super) layout: Layout,
    pub(super) leader: u8,
    pub(super) stores: BTreeMap<u8, ShardStore>,
}

pub(super) const FIRST_HOLDER: u8 = 10;

/// The world as one replica sees it.
pub(super) struct Seat(pub(super) Arc<World>, pub(super) u8);

impl World {
    pub(super) async fn start() -> (Arc<Self>, tempfile::TempDir) {
        let (world, dir) = (Arc::new(Self::default()), tempfile::tempdir().unwrap());
        (0..2).for_each(|number| world.restart_gateway(number));
        for node in 0..3 {
            world.restart_replica(dir.path(), node).await;
        }
        world.client(0).mutate(Mutation::Create(Bucket::default())).await.unwrap();
        (world, dir)
    }

    pub(super) fn gateway(&self, number: usize) -> Arc<Gateway> {
        lock(&self.0).gateways[&(number % 2)].0.clone()
    }

    /// The old one stops wherever it is, and its pins and cache are gone.
    pub(super) fn restart_gateway(self: &Arc<Self>, number: usize) {
        let ((gateway, work), crash) = (Gateway::new(self.clone(), None), CancellationToken::new());
        tokio::spawn(crash.clone().run_until_cancelled_owned(work));
        if let Some((_, crash)) = lock(&self.0).gateways.insert(number, (gateway, crash)) {
            crash.cancel();
        }
    }

    pub(super) async fn flush_until_crash(&self, number: usize) {
        let (gateway, crash) = lock(&self.0).gateways[&number].clone();
        crash.run_until_cancelled(gateway.flush()).await;
    }

    /// The write that timed out arrives after all.
    pub(super) async fn land_delayed(&self) {
        let delayed = lock(&self.0).delayed.take();
        if let Some((expected, rows)) = delayed {
            let _ = self.write(expected, rows).await;
        }
    }

    pub(super) fn replica(&self, node: u8) -> Arc<Replica> {
        lock(&self.0).replicas[&node].0.clone()
    }

    /// The old one stops wherever it is. No other task may be using it.
    pub(super) async fn restart_replica(self: &Arc<Self>, dir: &Path, node: u8) {
        let old = lock(&self.0).replicas.remove(&node);
        old.inspect(|(_, crash)| crash.cancel());
        // The old one's last disk operation still holds the index's file lock.
        let open = async {
            loop {
                match Replica::open(dir.join(node.to_string()), Arc::new(Seat(self.clone(), node))).await {
                    Ok(opened) => return opened,
                    Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                }
            }
        };
        let ((replica, work), crash) = (timeout(Duration::from_mins(1), open).await.unwrap(), CancellationToken::new());
        tokio::spawn(crash.clone().run_until_cancelled_owned(work));
        lock(&self.0).replicas.insert(node, (replica, crash));
    }

    /// Runs `work` on a replica that is up, until it restarts.
    pub(super) async fn on_replica<T>(&self, node: u8, work: impl AsyncFnOnce(&Replica) -> T) -> Option<T> {
        let (replica, crash) = lock(&self.0).replicas.get(&node)?.clone();
        crash.run_until_cancelled(work(&replica)).await
    }

    pub(super) fn client(&self, gateway: usize) -> Client {
        Client::new(self.gateway(gateway), "bucket")
    }

    /// Runs a pass on each replica, and returns the bytes that they store.
    pub(super) async fn collect(&self) -> u64 {
        for node in 0..3 {
            self.on_replica(node, async |it| it.pass().await).await;
        }
        lock(&self.0).replicas.values().map(|it| it.0.health().stored_bytes).sum()
    }

    /// Lets other tasks run first, as a round trip would.
    fn later<T>(&self, step: impl FnOnce(&mut State) -> Result<T> + Send + 'static) -> BoxFuture<'_, Result<T>> {
        Box::pin(async {
            tokio::task::yield_now().await;
            step(&mut lock(&self.0))
        })
    }
}

impl Cell for World {
    fn id(&self) -> [u8; 32] {
        [7; 32]
    }

    fn get(&self, _: Option<u64>, rows: Vec<Row>) -> BoxFuture<'_, Result<(u64, Vec<Option<Value>>)>> {
        assert!(rows.len() <= ROWS_MAX);
        self.later(move |state| Ok((state.index, rows.iter().map(|row| state.rows.get(row).cloned()).collect())))
    }

    fn list(
        &self,
        _: Option<u64>,
        prefix: Row,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<(u64, Vec<String>)>> {
        self.later(move |state| {
            let keys = state.rows.keys().filter(|row| row.table == prefix.table).map(|row| &row.key);
            let keys = keys.filter(|key| key.starts_with(&prefix.key) && Some(*key) > after.as_ref());
            Ok((state.index, keys.take(limit as usize).cloned().collect()))
        })
    }

    fn write(&self, expected: u64, rows: Vec<(Row, Option<Bytes>)>) -> BoxFuture<'_, Result<Option<u64>>> {
        assert!(rows.len() <= ROWS_MAX);
        self.later(move |state| {
            if state.rows.get(&rows[0].0).map_or(0, |it| it.version) != expected {
                return Ok(None);
            }
            if rows.len() > 2 && std::mem::take(&mut state.delays) {
                state.delayed = Some((expected, rows));
                return Err(error::unavailable("timed out"));
            }
            state.index += 1;
            for (row, value) in rows {
                state.rows.remove(&row);
                state.rows.extend(value.map(|bytes| (row, Value { bytes, version: state.index })));
            }
            Ok(Some(state.index))
        })
    }

    fn capture(&self) -> BoxFuture<'_, Result<BTreeMap<Row, Bytes>>> {
        self.later(|state| Ok(state.rows.iter().map(|(row, it)| (row.clone(), it.bytes.clone())).collect()))
    }

    fn format(&self) -> u32 {
        if lock(&self.0).has_old_voter { 1 } else { 2 }
    }

    fn members(&self) -> Members {
        Members { voters: (0..3).map(|node| [node; 32]).collect(), learners: Vec::new() }
    }

    fn gateways(&self) -> BoxFuture<'_, Result<Vec<Node>>> {
        self.later(|_| Ok(vec![[0; 32], [1; 32]]))
    }

    fn send(&self, [to, ..]: Node, message: Message) -> BoxFuture<'_, Result<Reply>> {
        let is_down = lock(&self.0).down.contains(&to);
        Box::pin(async move {
            match message {
                Message::Pins => self.gateway(to.into()).pins().await,
                _ if is_down => down(),
                Message::Get(extent) if lock(&self.0).withheld == Some(extent) => Ok(Reply::Done),
                message => self.on_replica(to, async |it| it.answer(message).await).await.unwrap_or_else(down),
            }
        })
    }
}

fn down() -> Result<Reply> {
    Err(error::unavailable("down"))
}

impl Cell for Seat {
    fn id(&self) -> [u8; 32] {
        self.0.id()
    }

    fn get(&self, seen: Option<u64>, rows: Vec<Row>) -> BoxFuture<'_, Result<(u64, Vec<Option<Value>>)>> {
        self.0.get(seen, rows)
    }

    fn list(
        &self,
        seen: Option<u64>,
        prefix: Row,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<(u64, Vec<String>)>> {
        self.0.list(seen, prefix, after, limit)
    }

    fn write(&self, _: u64, _: Vec<(Row, Option<Bytes>)>) -> BoxFuture<'_, Result<Option<u64>>> {
        unreachable!("a replica has no lease")
    }

    fn capture(&self) -> BoxFuture<'_, Result<BTreeMap<Row, Bytes>>> {
        self.0.capture()
    }

    fn members(&self) -> Members {
        self.0.members()
    }

    fn gateways(&self) -> BoxFuture<'_, Result<Vec<Node>>> {
        self.0.gateways()
    }

    fn send(&self, to: Node, message: Message) -> BoxFuture<'_, Result<Reply>> {
        self.0.send(to, message)
    }

    fn layout(&self) -> Option<Layout> {
        let state = lock(&self.0.0);
        Some(Layout { leads: state.leader == self.1, ..state.layout.clone() })
    }

    fn send_about_shards(&self, [to, ..]: Node, message: ShardMessage) -> BoxFuture<'_, Result<Reply>> {
        let state = lock(&self.0.0);
        let (is_down, store) = (state.down.contains(&to), state.stores.get(&to).cloned());
        Box::pin(async move {
            match store {
                _ if is_down => down(),
                Some(store) => store.answer([self.1; 32], message).await,
                None => {
                    self.0.on_replica(to, async |it| it.answer_about_shards(message).await).await.unwrap_or_else(down)
                }
            }
        })
    }
}
