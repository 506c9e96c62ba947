//! A bucket in memory, whose clients can be paused before any request.
use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use async_trait::async_trait;
use bocage_task::lock;
use bytes::Bytes;
use tokio::sync::{Notify, Semaphore};

use crate::{
    Error, Repository, Result, Target,
    error::MISSING,
    store::{Availability, Listed, Page, Store},
};

#[derive(Clone, Default)]
pub(super) struct Bucket {
    pub objects: BTreeMap<String, Vec<u8>>,
    pub requests: Vec<String>,
    /// Of the objects that are not in the standard class.
    classes: BTreeMap<String, Class>,
    elapsed_ms: u64,
}

#[derive(Clone, Copy)]
struct Class {
    name: &'static str,
    is_readable: bool,
}

pub(super) struct Memory {
    bucket: Arc<Mutex<Bucket>>,
    target: Target,
    put_only: AtomicBool,
    allowed: Semaphore,
    paused: Notify,
}

impl Memory {
    pub(super) fn new(bucket: Arc<Mutex<Bucket>>) -> Arc<Self> {
        let (target, allowed) = (super::target("s3://vault/shop", "").unwrap(), Semaphore::new(1 << 24));
        Arc::new(Self { bucket, target, put_only: false.into(), allowed, paused: Notify::new() })
    }

    pub(super) fn connect(&self) -> Arc<Self> {
        Self::new(self.bucket.clone())
    }

    pub(super) fn copy(&self) -> Arc<Self> {
        Self::new(Arc::new(self.bucket().clone().into()))
    }

    pub(super) fn repository(self: &Arc<Self>) -> Repository {
        Repository { store: self.clone() }
    }

    pub(super) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        lock(&self.bucket)
    }

    pub(super) fn names(&self, prefix: &str) -> Vec<String> {
        self.bucket().objects.keys().filter(|name| name.starts_with(prefix)).cloned().collect()
    }

    pub(super) fn alter(&self, name: &str, at: usize) {
        self.bucket().objects.get_mut(name).unwrap()[at] ^= 1;
    }

    /// Moves the objects that start with `prefix` to a storage class, as a lifecycle rule does.
    pub(super) fn transition(&self, prefix: &str, class: &'static str, is_readable: bool) {
        for name in self.names(prefix) {
            self.bucket().classes.insert(name, Class { name: class, is_readable });
        }
    }

    /// The number of requests that start with `prefix` since the last call.
    pub(super) fn requests(&self, prefix: &str) -> usize {
        self.bucket().requests.drain(..).filter(|request| request.starts_with(prefix)).count()
    }

    pub(super) fn wait(&self, ms: u64) {
        self.bucket().elapsed_ms += ms;
    }

    pub(super) fn restrict_to_put(&self) {
        self.put_only.store(true, Relaxed);
    }

    /// Runs `work` until it ends or needs more than `steps` requests.
    pub(super) async fn step<T>(&self, steps: usize, work: impl Future<Output = T>) -> Option<T> {
        let paused = self.paused.notified();
        self.allowed.forget_permits(usize::MAX);
        self.allowed.add_permits(steps);
        tokio::select! {
            output = work => Some(output),
            () = paused => None,
        }
    }

    pub(super) fn resume(&self) {
        self.allowed.add_permits(1 << 24);
    }

    async fn request(&self, action: &'static str, name: &str) -> Result<MutexGuard<'_, Bucket>> {
        if self.allowed.available_permits() == 0 {
            self.paused.notify_waiters();
        }
        self.allowed.acquire().await.unwrap().forget();
        if self.put_only.load(Relaxed) && action != "put" {
            return Err(Error::Denied { target: self.target.to_string(), action, code: "AccessDenied".into() });
        }
        self.bucket().requests.push(format!("{action} {name}"));
        Ok(self.bucket())
    }
}

#[async_trait]
impl Store for Memory {
    fn target(&self) -> &Target {
        &self.target
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        assert!(self.request("put", name).await?.objects.insert(name.into(), bytes.into()).is_none());
        Ok(())
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<(Bytes, u64)> {
        let bucket = self.request("get", name).await?;
        let object = bucket.objects.get(name).ok_or_else(|| Error::damaged(name, MISSING))?;
        if let Some(class) = bucket.classes.get(name).filter(|class| !class.is_readable) {
            return Err(Error::Archived { object: name.into(), class: Some(class.name.into()) });
        }
        let [start, end] = [range.start, range.end].map(|at| object.len().min(at.try_into().unwrap()));
        Ok((Bytes::copy_from_slice(&object[start..end]), object.len() as u64))
    }

    async fn page(&self, directory: &str, after: Option<&str>, token: Option<String>) -> Result<Page> {
        let bucket = self.request("list", directory).await?;
        let objects: Vec<_> = (bucket.objects.iter())
            .filter(|(name, _)| name.starts_with(directory) && Some(name.as_str()) > token.as_deref().or(after))
            .map(|(name, bytes)| {
                let availability = Availability::of(bucket.classes.get(name).map(|class| class.name));
                (name.clone(), Listed { size: bytes.len() as u64, availability })
            })
            .take(10)
            .collect();
        Ok(Page { next: objects.get(9).map(|(name, _)| name.clone()), objects })
    }

    async fn delete(&self, name: &str) -> Result<()> {
        self.request("delete", name).await?.objects.remove(name);
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        1_800_000_000_000 + self.bucket().elapsed_ms
    }

    fn pack_bytes(&self) -> usize {
        super::PACK
    }
}
