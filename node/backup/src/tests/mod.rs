//! Most tests run on a bucket in memory, with small packs and a clock of their own.
mod memory;
mod keys;
mod writing;
mod damage;
mod archived;
mod full;
mod pruning;
mod plans;
mod model;
mod golden;
mod service;
mod scripted;
mod addressing;
mod hazards;
mod slow;

use std::{sync::Arc, time::Duration};

use tempfile::TempDir;
use tokio::io::AsyncReadExt;

use self::memory::Memory;
use crate::{Entry, Error, Kind, Pruned, Reader, Repository, Result, Retention, Target, Writer, store::Store};

const TENANT: [u8; 32] = [1; 32];
const SERIES: [u8; 32] = [7; 32];
const PACK: usize = 16 << 10;
const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

/// One machine's view of a repository.
struct Client {
    store: Arc<Memory>,
    reader: Reader,
    writer: Writer,
    _cache: TempDir,
}

impl Client {
    /// Starts from a fixed key file, so that chunk boundaries are the same in every run.
    async fn new() -> Self {
        let store = golden::load();
        store.bucket().objects.retain(|name, _| name.starts_with("keys/"));
        Self::on(store).await
    }

    async fn on(store: Arc<Memory>) -> Self {
        let (reader, cache) = (init(&store.repository()).await.unwrap(), TempDir::new().unwrap());
        Self { store, writer: reader.writer(cache.path()), reader, _cache: cache }
    }

    async fn other(&self) -> Self {
        Self::on(self.store.connect()).await
    }

    /// Takes a millisecond, so that entries are ordered.
    async fn write(&self, kind: Kind, bytes: &[u8]) -> Result<Entry> {
        self.store.wait(1);
        write(&self.writer, kind, SERIES, self.store.now_ms(), bytes).await
    }

    async fn backup(&self, bytes: &[u8]) -> Entry {
        self.write(Kind::Backup, bytes).await.unwrap()
    }

    async fn prune(&self, keep_ms: u64, window_ms: u64) -> Result<Pruned> {
        self.writer.prune(&retention(keep_ms, window_ms), self.store.now_ms(), false).await
    }

    /// Reads every listed entry back.
    async fn restorable(&self, kind: Kind) -> Vec<Entry> {
        restore_all(&self.reader, kind).await.unwrap()
    }
}

fn public(seed: [u8; 32]) -> [u8; 32] {
    ed25519_dalek::SigningKey::from_bytes(&seed).verifying_key().to_bytes()
}

fn sign(message: &[u8]) -> Vec<u8> {
    [b"signed by the tenant", message].concat()
}

fn verify(message: &[u8], proof: &[u8]) -> bool {
    proof == sign(message)
}

async fn init(repository: &Repository) -> Result<Reader> {
    repository.init(&[TENANT], &[vec![public(TENANT)]], sign, verify).await
}

fn retention(keep_ms: u64, window_ms: u64) -> Retention {
    Retention::new(Duration::from_millis(keep_ms), Duration::from_millis(window_ms))
}

fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

fn digest(bytes: &[u8]) -> Vec<u8> {
    blake3::hash(bytes).as_bytes().into()
}

/// Labels the entry with its digest, which `restore_all` checks.
async fn write(writer: &Writer, kind: Kind, series: [u8; 32], time_ms: u64, bytes: &[u8]) -> Result<Entry> {
    let mut upload = writer.begin(kind, series).await?;
    upload.add("data", bytes).await?;
    upload.commit(time_ms, digest(bytes)).await
}

async fn read(reader: &Reader, entry: &Entry, name: &str) -> Result<Vec<u8>> {
    let (mut stream, mut bytes) = (reader.read(entry, name).await?, Vec::new());
    let Err(error) = stream.read_to_end(&mut bytes).await else { return Ok(bytes) };
    assert!(stream.read(&mut [0]).await.is_err(), "a failed stream stays failed");
    Err(Error::find(&std::io::Error::other(error)).unwrap().clone())
}

async fn restore_all(reader: &Reader, kind: Kind) -> Result<Vec<Entry>> {
    let mut listing = reader.list(kind, ..).await?;
    for entry in &listing.entries {
        assert_eq!(digest(&read(reader, entry, "data").await?), entry.label);
    }
    listing.damaged.pop().map_or(Ok(listing.entries), |damage| Err(damage.error))
}

/// `variables` has `NAME=value` words, of which the last counts.
fn target(url: &str, variables: &str) -> Result<Target> {
    let variables = format!("AWS_ACCESS_KEY_ID=the-key AWS_SECRET_ACCESS_KEY=the-secret {variables}");
    let value =
        |name: &str| variables.split_whitespace().rev().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    Target::from_env(url, |name| value(name).map(String::from))
}

fn connect(url: &str, variables: &str) -> Repository {
    let target = target(url, variables).unwrap();
    assert!(target.endpoint().starts_with("http://127.0.0.1:"), "tests use only their own servers");
    Repository::new(&target, http_client()).unwrap()
}

/// It resolves the names that tests use to loopback.
fn http_client() -> reqwest::Client {
    #[expect(deprecated, reason = "the provider that `bocage-tls` uses")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut client =
        reqwest::Client::builder().no_proxy().tls_certs_only([]).redirect(reqwest::redirect::Policy::none());
    for name in ["s3.localhost", "vault.s3.localhost", "other.s3.localhost"] {
        client = client.resolve(name, ([127, 0, 0, 1], 0).into());
    }
    client.build().unwrap()
}
