//! `wasi:keyvalue` over the cell: how a guest's calls become reads with one barrier and writes with ops.
//!
//! **Reads.** At home the first read of a request goes through the leader. Later ones need only be as new as what the request
//! has seen, because whatever was acknowledged before the request began lies behind that index already. A write of its own
//! counts as seen. Away a copy may answer, whose age is kept: the oldest of a request goes out with the answer.
//!
//! **Writes.** An op is what makes a repeated write harmless. Under an `Idempotency-Key` it must be the same op when the
//! request is repeated, elsewhere, by a fresh instance. It must also be *another* op when the repeated request does
//! something else than the first attempt did, as it will if the first attempt died half-way: a mere count of the writes
//! would give the second write of the first attempt and the first of the second attempt one op, and the cell would answer
//! with the result of a write that was never asked for. So an op's session is the hash of key, and content; its number
//! counts repetitions of the same content within one request.
//!
//! **Converging stores** go the same way: the machine knows by their names that it answers for them here, at no index of the cell.
//! Compare-and-swap is refused there by the machine; nothing else differs.
mod batches;
mod dialects;
mod ops;

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bocage_node_core::runtime::Read;
use bocage_protocol::{
    cell::{Answer, Outcome, Query, Versioned, Write},
    id::SessionId,
    refusal::{Certainty, Code, Refusal},
};
use wasmtime::component::{HasData, Resource, ResourceTable};

use super::app::App;

pub(super) use dialects::link as link_dialects;
use ops::KeyedOps;
pub(super) use ops::OpPool;

// Generated: its visibilities and lints are not ours.
#[allow(unreachable_pub, clippy::pedantic)]
mod wit {
    wasmtime::component::bindgen!({
        path: "../wit/keyvalue.wit",
        world: "imports",
        imports: { default: async | trappable },
        with: {
            "wasi:keyvalue/store.bucket": super::Bucket,
            "wasi:keyvalue/atomics.cas": super::Cas,
        },
    });
}

use wit::wasi::keyvalue::{
    atomics::{self, CasError},
    batch,
    store::{self, Error, KeyResponse},
};

/// Keys of one page of `list-keys`.
const PAGE_KEYS: u32 = 1_000;
/// Bytes of a store's name, of a key, of a value: what the cell takes.
const STORE_BYTES_MAX: usize = 64;
const KEY_BYTES_MAX: usize = 1_024;
const VALUE_BYTES_MAX: usize = 1 << 20;
/// Compare-and-swap handles that a request holds at once: each holds a value.
const CAS_MAX: usize = 16;

/// An open store. Nothing but its name.
#[expect(unreachable_pub, reason = "the generated bindings re-export it")]
pub struct Bucket {
    store: String,
}

/// A key as it was.
#[expect(unreachable_pub, reason = "the generated bindings re-export it")]
pub struct Cas {
    store: String,
    key: String,
    was: Option<Versioned>,
}

/// What one request has read and written so far. Clones share it, for calls that outlive a borrow of the store.
#[derive(Clone)]
pub(super) struct Session {
    app: Arc<App>,
    keyed: Option<Arc<Mutex<KeyedOps>>>,
    /// The highest index that this request depends on; 0 before its first read or write.
    seen: Arc<AtomicU64>,
    /// What its reads rested on.
    rested: Arc<OldestRead>,
    cas_held: usize,
}

/// The age of the oldest state that a request has read, as far as it has come. Shared with who answers for it.
#[derive(Debug, Default)]
pub(super) struct OldestRead(AtomicU64);

impl OldestRead {
    fn note(&self, age: Option<Duration>) {
        // One more than the milliseconds, so that 0 is nothing.
        let age = age.map_or(0, |age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX - 1) + 1);
        self.0.fetch_max(age, Relaxed);
    }

    /// `None`: all of it was current, or nothing was read.
    pub(super) fn age(&self) -> Option<Duration> {
        self.0.load(Relaxed).checked_sub(1).map(Duration::from_millis)
    }
}

impl Session {
    pub(super) fn new(app: Arc<App>, key: Option<SessionId>) -> Self {
        let keyed = key.map(|key| Arc::new(Mutex::new(KeyedOps::new(key))));
        Self { app, keyed, seen: Arc::default(), rested: Arc::default(), cas_held: 0 }
    }

    /// What its reads rest on, while it runs and after.
    pub(super) fn rested(&self) -> Arc<OldestRead> {
        self.rested.clone()
    }

    async fn read(&mut self, queries: Vec<Query>) -> Result<Vec<Answer>, Refusal> {
        let (asked, seen) = (queries.len(), Some(self.seen.load(Relaxed)).filter(|index| *index > 0));
        let read = self.app.state.read(self.app.instance, self.app.generation, seen, queries);
        let Read { answered, age } = self.app.account.call_state(read).await?;
        self.rested.note(age);
        self.depend(answered.index);
        if answered.answers.len() != asked {
            return Err(Refusal::indefinite(Code::Unsupported, "unexpected response type from the cell"));
        }
        Ok(answered.answers)
    }

    /// What was read or written rests on this index of the cell; 0: on none, for it was of a converging store.
    fn depend(&mut self, index: u64) {
        self.seen.fetch_max(index, Relaxed);
    }

    async fn value(&mut self, store: &str, key: String) -> Result<Option<Versioned>, Error> {
        let query = Query::Get { store: store.to_owned(), key: checked(key)? };
        match self.read(vec![query]).await?.pop() {
            Some(Answer::Value(value)) => Ok(value),
            Some(_) | None => Err(strange()),
        }
    }

    /// Ends well only if the writes were made or a `Swap` found another version.
    async fn write(&mut self, writes: Vec<Write>) -> Result<Outcome, Error> {
        let op = match &self.keyed {
            Some(keyed) => keyed.lock().unwrap_or_else(PoisonError::into_inner).of(&writes)?,
            None => self.app.ops.take(),
        };
        let write = self.app.state.write(self.app.instance, self.app.generation, op, writes);
        let applied = self.app.account.call_state(write).await?;
        if self.keyed.is_none() {
            self.app.ops.release(op);
        }
        self.depend(applied.index);
        match applied.outcome {
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome @ (Outcome::Written { .. } | Outcome::Conflict { .. }) => Ok(outcome),
            Outcome::Released(_) | Outcome::Done | Outcome::Group(_) => Err(strange()),
        }
    }

    async fn page(&mut self, store: String, cursor: Option<String>) -> Result<KeyResponse, Error> {
        let query =
            Query::List { store, prefix: String::new(), after: cursor.map(checked).transpose()?, limit: PAGE_KEYS };
        let Some(Answer::Keys { keys, more }) = self.read(vec![query]).await?.pop() else { return Err(strange()) };
        Ok(KeyResponse { cursor: keys.last().filter(|_| more).cloned(), keys })
    }

    async fn increment(&mut self, store: String, key: String, delta: i64) -> Result<i64, Error> {
        let Outcome::Written { counters, .. } =
            self.write(vec![Write::Increment { store, key: checked(key)?, delta }]).await?
        else {
            return Err(strange());
        };
        counters.first().copied().ok_or_else(strange)
    }

    /// For writes that nothing can conflict with.
    async fn put(&mut self, writes: Vec<Write>) -> Result<(), Error> {
        if writes.is_empty() {
            return Ok(());
        }
        match self.write(writes).await? {
            Outcome::Written { .. } => Ok(()),
            Outcome::Conflict { .. }
            | Outcome::Released(_)
            | Outcome::Done
            | Outcome::Group(_)
            | Outcome::Refused(_) => Err(strange()),
        }
    }
}

/// The part of a guest's store that these calls use.
pub(super) struct KeyValue<'a> {
    pub(super) table: &'a mut ResourceTable,
    pub(super) session: &'a mut Session,
}

/// Names [`KeyValue`] to the linker.
pub(super) struct HasKeyValue;

impl HasData for HasKeyValue {
    type Data<'a> = KeyValue<'a>;
}

/// Gives guests the interfaces of this file.
pub(super) fn link<T: Send + 'static>(
    linker: &mut wasmtime::component::Linker<T>,
    view: fn(&mut T) -> KeyValue<'_>,
) -> wasmtime::Result<()> {
    store::add_to_linker::<T, HasKeyValue>(linker, view)?;
    atomics::add_to_linker::<T, HasKeyValue>(linker, view)?;
    batch::add_to_linker::<T, HasKeyValue>(linker, view)
}

impl KeyValue<'_> {
    fn store(&self, bucket: &Resource<Bucket>) -> wasmtime::Result<String> {
        Ok(self.table.get(bucket)?.store.clone())
    }

    fn hold(&mut self, cas: Cas) -> wasmtime::Result<Result<Resource<Cas>, Error>> {
        if self.session.cas_held >= CAS_MAX {
            return Ok(Err(definite("a request holds at most 16 compare-and-swap handles; drop one")));
        }
        self.session.cas_held += 1;
        Ok(Ok(self.table.push(cas)?))
    }

    fn release(&mut self, cas: Resource<Cas>) -> wasmtime::Result<Cas> {
        let cas = self.table.delete(cas)?;
        self.session.cas_held -= 1;
        Ok(cas)
    }

    async fn look(&mut self, store: String, key: String) -> Result<Cas, Error> {
        let was = self.session.value(&store, key.clone()).await?;
        Ok(Cas { store, key, was })
    }
}

impl store::Host for KeyValue<'_> {
    async fn open(&mut self, identifier: String) -> wasmtime::Result<Result<Resource<Bucket>, Error>> {
        open(self.table, identifier)
    }
}

impl store::HostBucket for KeyValue<'_> {
    async fn get(&mut self, bucket: Resource<Bucket>, key: String) -> wasmtime::Result<Result<Option<Vec<u8>>, Error>> {
        let store = self.store(&bucket)?;
        Ok(self.session.value(&store, key).await.map(bytes))
    }

    async fn set(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        value: Vec<u8>,
    ) -> wasmtime::Result<Result<(), Error>> {
        let store = self.store(&bucket)?;
        Ok(match set(store, key, value) {
            Ok(write) => self.session.put(vec![write]).await,
            Err(error) => Err(error),
        })
    }

    async fn delete(&mut self, bucket: Resource<Bucket>, key: String) -> wasmtime::Result<Result<(), Error>> {
        let store = self.store(&bucket)?;
        Ok(match checked(key) {
            Ok(key) => self.session.put(vec![Write::Delete { store, key }]).await,
            Err(error) => Err(error),
        })
    }

    async fn exists(&mut self, bucket: Resource<Bucket>, key: String) -> wasmtime::Result<Result<bool, Error>> {
        let store = self.store(&bucket)?;
        Ok(self.session.value(&store, key).await.map(|value| value.is_some()))
    }

    async fn list_keys(
        &mut self,
        bucket: Resource<Bucket>,
        cursor: Option<String>,
    ) -> wasmtime::Result<Result<KeyResponse, Error>> {
        let store = self.store(&bucket)?;
        Ok(self.session.page(store, cursor).await)
    }

    async fn drop(&mut self, bucket: Resource<Bucket>) -> wasmtime::Result<()> {
        self.table.delete(bucket)?;
        Ok(())
    }
}

impl atomics::Host for KeyValue<'_> {
    async fn increment(
        &mut self,
        bucket: Resource<Bucket>,
        key: String,
        delta: i64,
    ) -> wasmtime::Result<Result<i64, Error>> {
        let store = self.store(&bucket)?;
        Ok(self.session.increment(store, key, delta).await)
    }

    async fn swap(&mut self, cas: Resource<Cas>, value: Vec<u8>) -> wasmtime::Result<Result<(), CasError>> {
        let Cas { store, key, was } = self.release(cas)?;
        if let Err(error) = fits(&value) {
            return Ok(Err(CasError::StoreError(error)));
        }
        let expected = was.map_or(0, |was| was.version);
        let swap = Write::Swap { store: store.clone(), key: key.clone(), expected, value: Some(value.into()) };
        let fresh = match self.session.write(vec![swap]).await {
            Ok(Outcome::Written { .. }) => return Ok(Ok(())),
            Ok(Outcome::Conflict { .. }) => self.look(store, key).await,
            Ok(Outcome::Released(_) | Outcome::Done | Outcome::Group(_) | Outcome::Refused(_)) => Err(strange()),
            Err(error) => Err(error),
        };
        Ok(Err(match fresh {
            Ok(fresh) => match self.hold(fresh)? {
                Ok(cas) => CasError::CasFailed(cas),
                Err(error) => CasError::StoreError(error),
            },
            Err(error) => CasError::StoreError(error),
        }))
    }
}

impl atomics::HostCas for KeyValue<'_> {
    async fn new(&mut self, bucket: Resource<Bucket>, key: String) -> wasmtime::Result<Result<Resource<Cas>, Error>> {
        let store = self.store(&bucket)?;
        match self.look(store, key).await {
            Ok(cas) => self.hold(cas),
            Err(error) => Ok(Err(error)),
        }
    }

    async fn current(&mut self, cas: Resource<Cas>) -> wasmtime::Result<Result<Option<Vec<u8>>, Error>> {
        Ok(Ok(bytes(self.table.get(&cas)?.was.clone())))
    }

    async fn drop(&mut self, cas: Resource<Cas>) -> wasmtime::Result<()> {
        self.release(cas)?;
        Ok(())
    }
}

impl batch::Host for KeyValue<'_> {
    async fn get_many(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> wasmtime::Result<Result<Vec<(String, Option<Vec<u8>>)>, Error>> {
        let store = self.store(&bucket)?;
        Ok(self.session.get_many(&store, keys).await)
    }

    async fn set_many(
        &mut self,
        bucket: Resource<Bucket>,
        pairs: Vec<(String, Vec<u8>)>,
    ) -> wasmtime::Result<Result<(), Error>> {
        let store = self.store(&bucket)?;
        let writes = pairs.into_iter().map(|(key, value)| set(store.clone(), key, value)).collect();
        Ok(self.session.put_many(writes).await)
    }

    async fn delete_many(
        &mut self,
        bucket: Resource<Bucket>,
        keys: Vec<String>,
    ) -> wasmtime::Result<Result<(), Error>> {
        let store = self.store(&bucket)?;
        let writes = keys.into_iter().map(|key| delete(store.clone(), key)).collect();
        Ok(self.session.put_many(writes).await)
    }
}

fn open(table: &mut ResourceTable, store: String) -> wasmtime::Result<Result<Resource<Bucket>, Error>> {
    if store.is_empty() || store.len() > STORE_BYTES_MAX {
        return Ok(Err(Error::NoSuchStore));
    }
    Ok(Ok(table.push(Bucket { store })?))
}

fn delete(store: String, key: String) -> Result<Write, Error> {
    Ok(Write::Delete { store, key: checked(key)? })
}

fn bytes(value: Option<Versioned>) -> Option<Vec<u8>> {
    value.map(|value| value.value.to_vec())
}

fn set(store: String, key: String, value: Vec<u8>) -> Result<Write, Error> {
    fits(&value)?;
    Ok(Write::Set { store, key: checked(key)?, value: value.into() })
}

fn checked(key: String) -> Result<String, Error> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(definite("a key must be 1 to 1,024 bytes"));
    }
    Ok(key)
}

fn fits(value: &[u8]) -> Result<(), Error> {
    if value.len() > VALUE_BYTES_MAX { Err(definite("a value is limited to 1 MiB")) } else { Ok(()) }
}

fn definite(why: &str) -> Error {
    Error::Other(format!("definite: {why}"))
}

/// The cell answered something else than was asked. Whether a write was made is then unknown.
fn strange() -> Error {
    Error::Other("indefinite: unexpected response type from the cell".to_owned())
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match (refusal.certainty, refusal.code) {
            (Certainty::Definite, Code::NotFound) => Self::NoSuchStore,
            (Certainty::Definite, Code::Unauthorised | Code::Fenced) => Self::AccessDenied,
            (
                Certainty::Definite,
                Code::Conflict
                | Code::Unplaceable
                | Code::Full
                | Code::Timeout
                | Code::Unreachable
                | Code::Invalid
                | Code::Unsupported
                | Code::DiskFailed
                | Code::Expired
                | Code::NotLeader
                | Code::InstanceFailed,
            ) => Self::Other(format!("definite: {}", refusal.detail)),
            (Certainty::Indefinite, _) => Self::Other(format!("indefinite: {}", refusal.detail)),
        }
    }
}
