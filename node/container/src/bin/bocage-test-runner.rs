//! A runner for this crate's tests: `bocage-test-runner DIR [clean | offline]`.
//!
//! Its volumes are plain directories under `DIR/volumes/KEY`, where the files `absent`, `unleased`, `replaced` and
//! `fenced` control them and `events` records the calls. The tests start it in a network namespace of their own,
//! with their own resolver.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bocage_container::{Attached, Config, Volumes};
use futures::future::BoxFuture;
use tokio::signal::unix::{SignalKind, signal};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    bocage_container::dispatch();
    let dir = PathBuf::from(std::env::args_os().nth(1).ok_or("usage: bocage-test-runner DIR [clean | offline]")?);
    let option = std::env::args().nth(2).unwrap_or_default();
    let mut config = Config::new(dir.join("runner"), dir.join("runner.sock"));
    if option == "clean" {
        return Ok(bocage_container::clean(&config.dir)?);
    }
    config.allow_rootless = true;
    config.resolvers = vec!["127.0.0.1:5300".parse()?];
    config.outbound.enabled = option != "offline";
    config.outbound.denied_networks = vec!["11.9.0.0/16".parse()?, "2b00:9::/32".parse()?];
    bocage_container::enter(&config)?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        Ok(bocage_container::serve(config, Some(Arc::new(Plain(dir.join("volumes")))), terminate.recv()).await?)
    })
}

struct Plain(PathBuf);

impl Plain {
    async fn until(&self, file: &str, exists: bool) {
        while self.0.join(file).exists() != exists {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn record(&self, event: &str) {
        writeln!(File::options().create(true).append(true).open(self.0.join("events")).unwrap(), "{event}").unwrap();
    }
}

fn shift(path: &Path, base: u32) {
    let metadata = path.symlink_metadata().unwrap();
    lchown(path, Some(base + metadata.uid() % 65_536), Some(base + metadata.gid() % 65_536)).unwrap();
    if metadata.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            shift(&entry.unwrap().path(), base);
        }
    }
}

impl Volumes for Plain {
    fn attach(&self, key: &str, id_base: u32) -> BoxFuture<'_, Result<Arc<dyn Attached>, String>> {
        let dir = self.0.join(key);
        fs::create_dir_all(dir.join("data")).unwrap();
        shift(&dir.join("data"), id_base);
        Box::pin(async {
            let attached = Self(dir);
            attached.until("absent", false).await;
            Ok(Arc::new(attached) as _)
        })
    }
}

impl Attached for Plain {
    fn path(&self, volume: &str) -> Option<PathBuf> {
        Some(self.0.join(volume)).filter(|path| path.exists())
    }

    fn is_new(&self, _: &str) -> bool {
        !fs::read_to_string(self.0.join("events")).unwrap_or_default().contains("seeded")
    }

    fn mark_seeded(&self, _: &str) -> BoxFuture<'_, Result<(), String>> {
        self.record("seeded");
        Box::pin(async { Ok(()) })
    }

    fn is_leased(&self) -> bool {
        !self.0.join("unleased").exists()
    }

    fn lease_end(&self) -> Option<Duration> {
        let now = Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)).unwrap();
        Some(if self.is_leased() { now + Duration::from_millis(500) } else { Duration::ZERO })
    }

    fn fenced(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.until("fenced", true))
    }

    fn stop_requested(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.until("replaced", true))
    }

    fn abort(&self) {
        self.record("aborted");
    }

    fn detach(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.record("detached") })
    }
}
