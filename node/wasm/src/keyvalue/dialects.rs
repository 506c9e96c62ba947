//! The same stores through other SDKs' interfaces: `wasi:keyvalue@0.2.0-draft` (wasmCloud) and Spin's 2.0 and 3.0.
use std::marker::PhantomData;

use wasmtime::component::{
    ComponentNamedList, ComponentType, FutureReader, Lift, Linker, LinkerInstance, Lower, Resource, ResourceType,
    StreamReader,
};

use super::{Bucket, Error, Session, bytes, definite, delete, open, set};
use crate::guest::Guest;

type Handle = Resource<Bucket>;

#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum SpinError {
    #[component(name = "store-table-full")]
    StoreTableFull,
    #[component(name = "no-such-store")]
    NoSuchStore,
    #[component(name = "access-denied")]
    AccessDenied,
    #[component(name = "other")]
    Other(String),
}

impl From<Error> for SpinError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoSuchStore => Self::NoSuchStore,
            Error::AccessDenied => Self::AccessDenied,
            Error::Other(why) => Self::Other(why),
        }
    }
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct DraftKeys {
    keys: Vec<String>,
    cursor: Option<u64>,
}

pub(crate) fn link(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    link_draft(linker)?;
    let mut spin = Interface::<SpinError>::new(linker, "fermyon:spin/key-value@2.0.0", false)?;
    spin.store("store", "[static]store.open")?;
    spin.function("[method]store.get-keys", |guest, (bucket,): (Handle,)| {
        let (mut session, store) = opened(guest, &bucket)?;
        Ok(async move { session.all_keys(&store).await })
    })?;
    if linker.engine().get_concurrency_support() {
        link_async_spin(linker)?;
    }
    Ok(())
}

fn link_async_spin(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    let mut spin = Interface::<SpinError>::new(linker, "spin:key-value/key-value@3.0.0", true)?;
    spin.store("store", "[static]store.open")?;
    spin.instance.func_wrap_concurrent("[method]store.get-keys", |accessor, (bucket,): (Handle,)| {
        Box::pin(async move {
            let (mut session, store) = accessor.with(|mut access| opened(access.data_mut(), &bucket))?;
            let (keys, result) = match session.all_keys(&store).await {
                Ok(keys) => (keys, Ok(())),
                Err(error) => (Vec::new(), Err(SpinError::from(error))),
            };
            accessor.with(|mut access| {
                let keys: StreamReader<String> = StreamReader::new(&mut access, keys)?;
                Ok(((keys, FutureReader::new(&mut access, async { Ok::<_, wasmtime::Error>(result) })?),))
            })
        })
    })
}

fn link_draft(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    let mut draft = Interface::<Error>::new(linker, "wasi:keyvalue/store@0.2.0-draft", false)?;
    draft.store("bucket", "open")?;
    draft.function("[method]bucket.list-keys", |guest, (bucket, skip): (Handle, Option<u64>)| {
        let (mut session, store) = opened(guest, &bucket)?;
        let skip = usize::try_from(skip.unwrap_or(0))?;
        Ok(async move {
            Ok(DraftKeys { keys: session.all_keys(&store).await?.into_iter().skip(skip).collect(), cursor: None })
        })
    })?;

    let mut atomics = Interface::<Error>::new(linker, "wasi:keyvalue/atomics@0.2.0-draft", false)?;
    atomics.function("increment", |guest, (bucket, key, delta): (Handle, String, u64)| {
        let (mut session, store) = opened(guest, &bucket)?;
        Ok(async move {
            let delta = i64::try_from(delta).map_err(|_| definite("a delta is limited to 2^63 - 1"))?;
            let sum = session.increment(store, key, delta).await?;
            u64::try_from(sum)
                .map_err(|_| Error::Other(format!("indefinite: the counter is now {sum}, which is negative")))
        })
    })?;

    let mut batch = Interface::<Error>::new(linker, "wasi:keyvalue/batch@0.2.0-draft", false)?;
    batch.function("get-many", |guest, (bucket, keys): (Handle, Vec<String>)| {
        let (mut session, store) = opened(guest, &bucket)?;
        Ok(async move {
            Ok(session
                .get_many(&store, keys)
                .await?
                .into_iter()
                .map(|(key, value)| Some((key, value?)))
                .collect::<Vec<_>>())
        })
    })?;
    batch.function("set-many", |guest, (bucket, pairs): (Handle, Vec<(String, Vec<u8>)>)| {
        let (mut session, store) = opened(guest, &bucket)?;
        let writes = pairs.into_iter().map(|(key, value)| set(store.clone(), key, value)).collect();
        Ok(async move { session.put_many(writes).await })
    })?;
    batch.function("delete-many", |guest, (bucket, keys): (Handle, Vec<String>)| {
        let (mut session, store) = opened(guest, &bucket)?;
        let writes = keys.into_iter().map(|key| delete(store.clone(), key)).collect();
        Ok(async move { session.put_many(writes).await })
    })
}

fn opened(guest: &Guest, bucket: &Handle) -> wasmtime::Result<(Session, String)> {
    Ok((guest.keyvalue.clone(), guest.table.get(bucket)?.store.clone()))
}

/// An interface whose functions fail with `E`.
struct Interface<'a, E> {
    instance: LinkerInstance<'a, Guest>,
    /// Its functions are `async` in WIT.
    is_async: bool,
    error: PhantomData<E>,
}

impl<'a, E: From<Error> + Lower + 'static> Interface<'a, E> {
    fn new(linker: &'a mut Linker<Guest>, name: &str, is_async: bool) -> wasmtime::Result<Self> {
        Ok(Self { instance: linker.instance(name)?, is_async, error: PhantomData })
    }

    /// The resource and the functions that every dialect has.
    fn store(&mut self, resource: &str, opener: &str) -> wasmtime::Result<()> {
        self.instance.resource(resource, ResourceType::host::<Bucket>(), |mut store, handle| {
            store.data_mut().table.delete(Handle::new_own(handle))?;
            Ok(())
        })?;
        self.function(opener, |guest, (name,): (String,)| open(&mut guest.table, name).map(std::future::ready))?;
        let method = |name: &str| format!("[method]{resource}.{name}");
        self.function(&method("get"), |guest, (bucket, key): (Handle, String)| {
            let (mut session, store) = opened(guest, &bucket)?;
            Ok(async move { session.value(&store, key).await.map(bytes) })
        })?;
        self.function(&method("exists"), |guest, (bucket, key): (Handle, String)| {
            let (mut session, store) = opened(guest, &bucket)?;
            Ok(async move { Ok(session.value(&store, key).await?.is_some()) })
        })?;
        self.function(&method("set"), |guest, (bucket, key, value): (Handle, String, Vec<u8>)| {
            let (mut session, store) = opened(guest, &bucket)?;
            Ok(async move { session.put(vec![set(store, key, value)?]).await })
        })?;
        self.function(&method("delete"), |guest, (bucket, key): (Handle, String)| {
            let (mut session, store) = opened(guest, &bucket)?;
            Ok(async move { session.put(vec![delete(store, key)?]).await })
        })
    }

    /// `begin` takes what it needs from the guest, and returns the rest of the call.
    fn function<Params, T, Call>(
        &mut self,
        name: &str,
        begin: fn(&mut Guest, Params) -> wasmtime::Result<Call>,
    ) -> wasmtime::Result<()>
    where
        Params: ComponentNamedList + Lift + 'static,
        T: Lower + 'static,
        Call: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let finish = |call: wasmtime::Result<Call>| async { Ok((call?.await.map_err(E::from),)) };
        if self.is_async {
            self.instance.func_wrap_concurrent(name, move |store, params| {
                Box::pin(async move { finish(store.with(|mut store| begin(store.data_mut(), params))).await })
            })
        } else {
            self.instance
                .func_wrap_async(name, move |mut store, params| Box::new(finish(begin(store.data_mut(), params))))
        }
    }
}
