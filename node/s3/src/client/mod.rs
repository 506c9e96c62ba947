//! One request's typed view of a bucket. Its first read is linearizable, and later ones never go back.

mod content;
mod cursor;

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
};

use futures::future::BoxFuture;

pub(crate) use self::{
    content::{OBJECT_BYTES_MAX, sealed_size},
    cursor::Cursor,
};
use crate::{
    Backend, Call, Cell, Data, Reply, Result, Row,
    cipher::Coding,
    error,
    gateway::{Mutation, Setting},
    index::{Index, Reader, SCAN_CACHE_BYTES_MAX},
    model::{self, Bucket, Document, Head, Object, Upload, Version},
    wire::{self, Query, Stored},
};

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) name: String,
    pub(crate) coding: Coding,
    session: Arc<Session>,
}

struct Session {
    backend: Arc<dyn Backend>,
    id: u64,
    pins: AtomicUsize,
    /// The newest log index read, or 0.
    seen: AtomicU64,
}

impl Client {
    pub(crate) fn new(backend: Arc<dyn Backend>, bucket: &str) -> Self {
        let id = getrandom::u64().expect("the operating system gives randomness");
        Self {
            name: bucket.into(),
            coding: Coding::Plain,
            session: Arc::new(Session { backend, id, pins: 0.into(), seen: 0.into() }),
        }
    }

    pub(crate) fn of_index(cell: Arc<dyn Cell>) -> Self {
        Self::new(Arc::new(Index::new(cell.clone(), Reader::of_cell(cell, SCAN_CACHE_BYTES_MAX))), "")
    }

    pub(crate) fn for_bucket(&self, name: &str) -> Self {
        Self { name: name.into(), ..self.clone() }
    }

    pub(crate) fn with(&self, coding: Coding) -> Self {
        Self { coding, ..self.clone() }
    }

    pub(crate) async fn get<T: Stored>(&self, row: Row) -> Result<Option<T>> {
        let [value] = self.values([row]).await?;
        decode(value)
    }

    pub(crate) async fn bucket(&self) -> Result<Bucket> {
        self.get(Row::bucket(&self.name)).await?.ok_or_else(error::no_bucket)
    }

    /// Saves a write the round trip to a quorum. Only a change through another gateway can be missing.
    pub(crate) async fn recent_bucket(&self) -> Result<Bucket> {
        let query = Query::Get(vec![Row::bucket(&self.name)]);
        if let Reply::Values(_, mut values) = self.call(Call::Query { seen: Some(0), query }).await?
            && let Some(bucket) = decode(values.pop().flatten())?
        {
            return Ok(bucket);
        }
        self.bucket().await
    }

    pub(crate) async fn object(&self, key: &str, version: Version) -> Result<(Bucket, Option<Object>)> {
        let (bucket, head) = self.with_bucket::<Head>(Row::head(&self.name, key)).await?;
        let object = match head.and_then(|head| Some((head.sequence_of(version)?, head.object))) {
            Some((sequence, newest)) if sequence == newest.sequence => Some(newest),
            Some((sequence, _)) => self.get(Row::version(&self.name, key, sequence)).await?,
            None => None,
        };
        Ok((bucket, object))
    }

    pub(crate) async fn upload(&self, key: &str, id: &str) -> Result<(u64, Upload)> {
        // No upload has the id 0.
        let id = model::parse_id(id).unwrap_or(0);
        let (_, upload) = self.with_bucket::<Upload>(Row::upload(id)).await?;
        Ok((id, upload.filter(|it| it.bucket == self.name && it.key == key).ok_or_else(error::no_upload)?))
    }

    pub(crate) fn older_versions(&self, key: &str, than: u64) -> Cursor {
        self.scan(Row::versions(&self.name, key), Some(Row::version(&self.name, key, than).key))
    }

    pub(crate) async fn mutate(&self, mutation: Mutation) -> Result<Option<Object>> {
        let (session, pins) = (self.session.id, self.session.pins.load(SeqCst));
        let reply =
            self.call(Call::Mutate { session, pins, bucket: self.name.clone(), mutation: Box::new(mutation) }).await?;
        self.session.seen.store(0, SeqCst);
        if let Reply::Mutated(object) = reply { Ok(object.map(|it| *it)) } else { Err(error::unexpected()) }
    }

    /// Shuts out older nodes, before a write that they would misread. An older gateway rejects this.
    pub(crate) async fn upgrade(&self, bucket: &Bucket) -> Result {
        if !bucket.is_upgraded() {
            self.mutate(Mutation::Configure(Setting::Document(Document::Upgraded, Some(Data::default())))).await?;
        }
        Ok(())
    }

    /// For mutations that always name a version.
    pub(crate) async fn commit(&self, mutation: Mutation) -> Result<Object> {
        self.mutate(mutation).await?.ok_or_else(error::unexpected)
    }

    async fn with_bucket<T: Stored>(&self, row: Row) -> Result<(Bucket, Option<T>)> {
        let [bucket, value] = self.values([Row::bucket(&self.name), row]).await?;
        Ok((decode(bucket)?.ok_or_else(error::no_bucket)?, decode(value)?))
    }

    async fn values<const N: usize>(&self, rows: [Row; N]) -> Result<[Option<Data>; N]> {
        let Reply::Values(_, values) = self.query(Query::Get(rows.into())).await? else {
            return Err(error::unexpected());
        };
        values.try_into().map_err(|_| error::unexpected())
    }

    async fn query(&self, query: Query) -> Result<Reply> {
        let seen = Some(self.session.seen.load(SeqCst)).filter(|seen| *seen > 0);
        let reply = self.call(Call::Query { seen, query }).await?;
        if let Reply::Values(index, _) | Reply::Page { index, .. } = reply {
            self.session.seen.fetch_max(index, SeqCst);
        }
        Ok(reply)
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>> {
        if matches!(call, Call::Store { .. } | Call::Pin { .. }) {
            self.session.pins.fetch_add(1, SeqCst);
        }
        self.session.backend.call(call)
    }
}

fn decode<T: Stored>(value: Option<Data>) -> Result<Option<T>> {
    value.map(|it| wire::decode(&it.0)).transpose()
}

impl Drop for Session {
    fn drop(&mut self) {
        if *self.pins.get_mut() > 0
            && let Ok(tasks) = tokio::runtime::Handle::try_current()
        {
            let (backend, session) = (self.backend.clone(), self.id);
            tasks.spawn(async move { backend.call(Call::Release { session }).await });
        }
    }
}
