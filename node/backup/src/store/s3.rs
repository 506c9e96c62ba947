//! A bucket on an S3 service, with retries.
use std::{
    ops::Range,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bocage_task::{blocking, lock};
use bytes::Bytes;
use futures::{FutureExt, future::maybe_done};
use object_store::{
    GetOptions, ObjectStore, ObjectStoreExt, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, Checksum},
    path::Path,
};

use super::{
    Availability, Listed, Page, Settings, Store,
    bucket::Bucket,
    clock::ServiceClock,
    failure::{Failure, is_word},
    transport::{ANSWER_TIMEOUT, Transport},
};
use crate::{Error, Result, Target};

const RETRIES_MAX: u32 = 8;
/// Retries end when no request has succeeded for this long.
const PATIENCE: Duration = Duration::from_secs(10);
/// A target that never answered is probably mistyped.
const FIRST_PATIENCE: Duration = Duration::from_secs(1);

pub(crate) struct S3 {
    target: Target,
    /// Empty, or ends with a slash.
    root: String,
    bucket: Bucket,
    client: AmazonS3,
    /// Buckets with Object Lock demand a checksum header, which some other services reject.
    checksumming: AmazonS3,
    needs_checksum: AtomicBool,
    succeeded: Mutex<Option<Instant>>,
    clock: Arc<ServiceClock>,
}

impl S3 {
    pub(crate) fn new(target: &Target, client: reqwest::Client) -> Result<Self> {
        target.check()?;
        let clock = Arc::new(ServiceClock::default());
        let transport = Transport::new(client, clock.clone());
        // With a key and an endpoint, the builder consults neither the environment nor instance metadata.
        let mut builder = AmazonS3Builder::new()
            .with_endpoint(target.endpoint())
            .with_virtual_hosted_style_request(target.is_virtual_hosted())
            .with_allow_http(true)
            .with_region(&target.region)
            .with_bucket_name(&target.bucket)
            .with_access_key_id(&target.key_id)
            .with_secret_access_key(&target.secret)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(transport.clone());
        if let Some(token) = &target.token {
            builder = builder.with_token(token);
        }
        let build = |builder: AmazonS3Builder| builder.build().map_err(|error| Error::Target(error.to_string()));
        Ok(Self {
            target: target.clone(),
            root: target.root(),
            bucket: Bucket::new(target, transport)?,
            client: build(builder.clone())?,
            checksumming: build(builder.with_checksum_algorithm(Checksum::SHA256))?,
            needs_checksum: AtomicBool::new(false),
            succeeded: Mutex::new(None),
            clock,
        })
    }

    fn path(&self, name: &str) -> Path {
        Path::parse(format!("{}{name}", self.root)).expect("the prefix was checked")
    }

    /// For services whose error does not name it.
    async fn class_of(&self, name: &str) -> Option<String> {
        let key = format!("{}{name}", self.root);
        let listing = self.bucket.list(&key, &[("max-keys", "1")]).await.ok()?;
        let object = listing.contents.into_iter().find(|object| object.key == key)?;
        object.storage_class.filter(|class| is_word(class))
    }

    /// Every request is idempotent, because a name is only ever written with one content.
    async fn retry<T, E, F>(&self, action: &'static str, name: &str, request: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T, E>>,
        E: Into<Failure>,
    {
        let (began, mut retries) = (Instant::now(), 0);
        let was_working = lock(&self.succeeded).is_some_and(|succeeded| succeeded.elapsed() < PATIENCE);
        loop {
            let attempted = Instant::now();
            let failure: Failure = match request().await {
                Ok(output) => {
                    *lock(&self.succeeded) = Some(Instant::now());
                    return Ok(output);
                }
                Err(error) => error.into(),
            };
            let patient = match *lock(&self.succeeded) {
                Some(succeeded) => succeeded.max(began).elapsed() < PATIENCE,
                None => began.elapsed() < if retries == 0 { PATIENCE } else { FIRST_PATIENCE },
            };
            // One stall of a working service, or one long transfer, uses up all patience and still deserves a retry.
            let long = if was_working { PATIENCE } else { ANSWER_TIMEOUT + Duration::from_secs(1) };
            let broke_midway = retries < 2 && attempted.elapsed() > long;
            if failure.demands_checksum() && retries == 0 {
                self.needs_checksum.store(true, Relaxed);
            } else if !(failure.is_transient() && retries < RETRIES_MAX && (patient || broke_midway)) {
                return Err(failure.explain(&self.target, action, name));
            }
            tokio::time::sleep(Duration::from_millis(100 << retries.min(5))).await;
            retries += 1;
        }
    }
}

#[async_trait]
impl Store for S3 {
    fn target(&self) -> &Target {
        &self.target
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.retry("write to", name, || async {
            let client = if self.needs_checksum.load(Relaxed) { &self.checksumming } else { &self.client };
            let (client, path, bytes) = (client.clone(), self.path(name), bytes.clone());
            let mut put = Box::pin(maybe_done(async move { client.put(&path, bytes.into()).await }));
            // The first poll hashes the body for the signature.
            put = blocking(move || {
                put.as_mut().now_or_never();
                put
            })
            .await;
            put.as_mut().await;
            put.as_mut().take_output().expect("it has completed").map(drop)
        })
        .await
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<(Bytes, u64)> {
        let read = self.retry("read", name, || async {
            let options = GetOptions::new().with_range(Some(range.clone()));
            let object = self.client.get_opts(&self.path(name), options).await?;
            let size = object.meta.size;
            object.bytes().await.map(|bytes| (bytes, size))
        });
        match read.await {
            Err(Error::Archived { object, class: None }) => {
                Err(Error::Archived { object, class: self.class_of(name).await })
            }
            result => result,
        }
    }

    async fn page(&self, directory: &str, after: Option<&str>, token: Option<String>) -> Result<Page> {
        let prefix = format!("{}{directory}/", self.root);
        let after = after.map(|name| format!("{}{name}", self.root));
        let mut options = Vec::new();
        options.extend(token.as_deref().map(|token| ("continuation-token", token)));
        options.extend(after.as_deref().map(|key| ("start-after", key)));
        let listing = self.retry("list", directory, || self.bucket.list(&prefix, &options)).await?;
        let objects = listing.contents.iter().filter_map(|object| {
            let availability = Availability::of(object.storage_class.as_deref());
            Some((object.key.strip_prefix(&self.root)?.into(), Listed { size: object.size, availability }))
        });
        Ok(Page { objects: objects.collect(), next: listing.next_continuation_token.filter(|token| !token.is_empty()) })
    }

    async fn presign(&self, name: &str, lasts: Duration) -> Result<String> {
        let url =
            object_store::signer::Signer::signed_url(&self.client, http::Method::GET, &self.path(name), lasts).await;
        url.map(Into::into).map_err(|error| Error::Target(error.to_string()))
    }

    async fn delete(&self, name: &str) -> Result<()> {
        match self.retry("delete from", name, || async { self.client.delete(&self.path(name)).await }).await {
            Err(error) if error.is_missing() => Ok(()),
            result => result,
        }
    }

    async fn settings(&self) -> Settings {
        self.bucket.settings().await
    }

    fn service_time_ms(&self) -> Option<u64> {
        self.clock.now_ms()
    }
}
