//! The cache of unpacked layers. It is per owner, so that no tenant can use or detect another's layer by its digest.
//!
//! `OWNER/DIGEST/` holds the files in `fs`, and its modification time is its last use. A deploy does not wait for the
//! disk: a layer is valid during the boot named in `boot`, and afterwards only if a later flush has created `synced`.

pub(crate) mod unpack;

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Weak},
    time::{Duration, SystemTime},
};

use bocage_task::lock;
use bocage_workload::{Digest, Layer};
use sha2::{Digest as _, Sha256};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    process::ChildStdin,
    task::spawn_blocking,
};

use crate::{
    Error, Result,
    api::Context,
    host::{
        self, child,
        directory::{Directory, remove_tree},
        privilege::Mode,
    },
};

/// Protects the layers of a deploy that is still importing others.
const RECENT: Duration = Duration::from_hours(1);
/// By then the kernel has written a layer back, so the flush is cheap.
const FLUSH_DELAY: Duration = Duration::from_mins(1);
/// An import leaves this much of the disk to the node.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// Keeps layers from being deleted.
pub(crate) type Pin = Arc<Vec<PathBuf>>;

pub(crate) struct Layers {
    root: PathBuf,
    temporary: PathBuf,
    boot: String,
    /// Also held while a layer is checked or deleted.
    pins: Mutex<Vec<Weak<Vec<PathBuf>>>>,
}

impl Layers {
    pub(crate) fn open(directory: &Directory) -> Result<Self> {
        let boot = host::read("/proc/sys/kernel/random/boot_id");
        let layers = Self { root: directory.layers(), temporary: directory.temporary(), boot, pins: Mutex::default() };
        for path in layers.all().into_iter().filter(|path| !path.join("synced").exists()) {
            if host::read(path.join("boot")) == layers.boot {
                flush_later(path);
            } else {
                remove_tree(&path)?;
            }
        }
        Ok(layers)
    }

    pub(crate) fn directory_of(&self, owner: &str) -> PathBuf {
        self.root.join(&blake3::hash(owner.as_bytes()).to_hex()[..32])
    }

    fn path(&self, owner: &str, digest: &Digest) -> PathBuf {
        self.directory_of(owner).join(digest.hex())
    }

    fn all(&self) -> Vec<PathBuf> {
        let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        list(self.root.clone()).flat_map(list).collect()
    }

    fn temporary_path(&self) -> PathBuf {
        self.temporary.join(format!("{:08x}{:08x}", host::random(), host::random()))
    }

    pub(crate) fn missing(&self, owner: &str, mut digests: Vec<Digest>) -> Vec<Digest> {
        let (_pins, mut seen) = (lock(&self.pins), BTreeSet::new());
        digests.retain(|digest| seen.insert(digest.clone()) && !touch(&self.path(owner, digest)));
        digests
    }

    pub(crate) fn pin(&self, owner: &str, layers: &[&Layer]) -> Result<Pin> {
        let mut pins = lock(&self.pins);
        if let Some(layer) = layers.iter().find(|layer| !touch(&self.path(owner, &layer.digest))) {
            return Err(Error::host(format!("layer {} has not been imported", layer.digest)));
        }
        fs::create_dir_all(self.directory_of(owner)).or_cannot("create a layer cache")?;
        let pin = Pin::new(layers.iter().map(|layer| self.path(owner, &layer.digest)).collect());
        pins.retain(|pin| pin.strong_count() > 0);
        pins.push(Arc::downgrade(&pin));
        Ok(pin)
    }

    /// Blocks.
    pub(crate) fn retain(&self, keep: &[(String, Digest)]) -> Result<()> {
        let age = |path: &Path| path.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
        self.delete_unused(keep, |path| age(path) >= Some(RECENT))
    }

    /// Blocks.
    pub(crate) fn erase(&self, owner: &str, keep: &[(String, Digest)]) -> Result<()> {
        self.delete_unused(keep, |path| path.starts_with(self.directory_of(owner)))
    }

    fn delete_unused(&self, keep: &[(String, Digest)], is_due: impl Fn(&Path) -> bool) -> Result<()> {
        let keep: BTreeSet<_> = keep.iter().map(|(owner, digest)| self.path(owner, digest)).collect();
        for path in self.all().into_iter().filter(|path| !keep.contains(path)) {
            let pins = lock(&self.pins);
            if !is_due(&path) || pins.iter().filter_map(Weak::upgrade).any(|pin| pin.contains(&path)) {
                continue;
            }
            let doomed = self.temporary_path();
            fs::rename(&path, &doomed).or_cannot("delete a layer")?;
            drop(pins);
            remove_tree(&doomed)?;
        }
        Ok(())
    }

    pub(crate) async fn import(&self, owner: &str, layer: &Layer, data: &mut UnixStream) -> Result<()> {
        let work = self.temporary_path();
        let result = self.unpack(&work, layer, data).await.and_then(|()| self.publish(&work, owner, &layer.digest));
        spawn_blocking(move || remove_tree(&work)).await.or_cannot("remove temporary files")??;
        result.map_err(|error| Error::new(error.kind, format!("layer {}: {error}", layer.digest)))
    }

    async fn unpack(&self, work: &Path, layer: &Layer, data: &mut UnixStream) -> Result<()> {
        let disk = rustix::fs::statvfs(&self.root).or_cannot("measure free disk space")?;
        let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(FREE_BYTES_MIN);
        if layer.unpacked_bytes > free_bytes {
            let (needed, free) = (layer.unpacked_bytes >> 20, free_bytes >> 20);
            return Err(Error::host(format!(
                "it needs {needed} MiB, but the node has {free} MiB free\nUse a smaller image or another node."
            )));
        }
        let job = unpack::Job { layer: layer.clone(), single_id: Mode::current() == Mode::SingleId };
        let mut command = child::role("unpack");
        command.arg(work.join("fs")).arg(serde_json::to_string(&job).or_cannot("encode a job")?);
        let mut child = child::spawn_as_init(command).await.or_cannot("start the unpacker")?;
        let (verified, output) = tokio::join!(verify(layer, data, child.stdin.take()), child.wait_with_output());
        verified?;
        child::outcome("the unpacker", &output.or_cannot("wait for the unpacker")?)
    }

    fn publish(&self, work: &Path, owner: &str, digest: &Digest) -> Result<()> {
        let path = self.path(owner, digest);
        fs::create_dir_all(self.directory_of(owner)).or_cannot("create a layer cache")?;
        fs::write(work.join("boot"), &self.boot).or_cannot("store it")?;
        let _pins = lock(&self.pins);
        // A concurrent import may have finished first.
        if !touch(&path) {
            fs::rename(work, &path).or_cannot("store it")?;
            flush_later(path);
        }
        Ok(())
    }
}

/// Reads to the end even if the unpacker fails, because a wrong digest is the better explanation.
async fn verify(layer: &Layer, data: &mut UnixStream, mut unpacker: Option<ChildStdin>) -> Result<()> {
    let (mut hasher, mut buffer, mut total) = (Sha256::new(), vec![0; 128 << 10], 0);
    let mut data = data.take(layer.size_bytes.saturating_add(1));
    while let length @ 1.. = data.read(&mut buffer).await.or_cannot("receive it")? {
        hasher.update(&buffer[..length]);
        total += length as u64;
        if let Some(stdin) = &mut unpacker
            && stdin.write_all(&buffer[..length]).await.is_err()
        {
            unpacker = None;
        }
    }
    let actual = Digest::from(<[u8; 32]>::from(hasher.finalize()));
    let problem = if total != layer.size_bytes {
        format!("its size is not the declared {} bytes", layer.size_bytes)
    } else if actual != layer.digest {
        format!("its content has the digest {actual}")
    } else {
        return Ok(());
    };
    Err(Error::app(format!("{problem}\nPull or build the image again, then deploy.")))
}

/// Marks a layer as used, if it exists.
fn touch(path: &Path) -> bool {
    File::open(path).and_then(|directory| directory.set_modified(SystemTime::now())).is_ok()
}

/// If it fails, the layer is merely imported again after a reboot.
fn flush_later(path: PathBuf) {
    tokio::spawn(async {
        tokio::time::sleep(FLUSH_DELAY).await;
        spawn_blocking(move || {
            rustix::fs::syncfs(File::open(&path)?)?;
            fs::write(path.join("synced"), "")
        });
    });
}
