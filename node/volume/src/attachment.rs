//! The writer's hold on a group, and its mounts.
use std::{
    collections::BTreeMap,
    fmt,
    os::fd::OwnedFd,
    path::PathBuf,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bocage_task::{lock, try_blocking};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{
    Error, Result,
    fs::Fs,
    fuse::mount::{self, Mount},
    group::{Group, Session},
    replica::command::Action,
};

const FLUSH_MAX: Duration = Duration::from_secs(8);
const RELEASE_MAX: Duration = Duration::from_secs(2);

/// A group's volumes, mounted on this node. Dropping it is the same as [`Attachment::abort`].
pub struct Attachment {
    group: Weak<Group>,
    session: Session,
    volumes: BTreeMap<String, Mounted>,
    unmounted: CancellationToken,
    /// The owner has called `stop_requested`, so it detaches by itself.
    listens: Arc<AtomicBool>,
}

struct Mounted {
    path: Option<PathBuf>,
    fs: Arc<Mutex<Fs>>,
    /// A copy, because `fs` can stay locked while there is no quorum.
    seeded: AtomicBool,
}

/// Who mounts the volumes.
pub(crate) enum Target {
    /// This process, in a directory.
    Directory(PathBuf),
    /// The runner, which has passed a FUSE device for each volume.
    Devices(BTreeMap<String, OwnedFd>),
}

/// A group that this node writes to, before anything is mounted.
pub(crate) struct Writer {
    pub group: Arc<Group>,
    pub session: Session,
    pub trees: BTreeMap<String, u64>,
}

impl Attachment {
    pub(crate) async fn new(
        Writer { group, session, trees }: Writer,
        id_base: u32,
        mut target: Target,
    ) -> Result<Self> {
        let overlay = session.overlay.clone();
        let mount_all = try_blocking::<_, Error>(move || {
            let (mut volumes, mut mounts) = (BTreeMap::new(), Vec::new());
            for (name, tree) in trees {
                let fs = Fs::open(overlay.clone(), tree)
                    .map_err(|error| Error::Io(format!("cannot open volume {name:?}: {error}")))?;
                let (seeded, fs) = (fs.is_seeded().into(), Arc::new(Mutex::new(fs)));
                let path = match &mut target {
                    Target::Directory(directory) => {
                        let path = directory.join(format!("{:x}-{tree}", overlay.stream));
                        mounts.push(Mount::new(path.clone(), fs.clone(), overlay.clone(), id_base)?);
                        Some(path)
                    }
                    Target::Devices(devices) => {
                        let device = devices.remove(&name).ok_or_else(|| Error::no_volume(&name))?;
                        mount::start(fs.clone(), overlay.clone(), id_base, |_| Ok(device))?;
                        None
                    }
                };
                volumes.insert(name, Mounted { path, fs, seeded });
            }
            Ok((volumes, mounts))
        });
        let (volumes, mounts) = mount_all.await?;
        let (closed, unmounted) = (session.closed.clone(), CancellationToken::new());
        let mounts = (mounts, unmounted.clone().drop_guard());
        tokio::spawn(async move {
            closed.cancelled().await;
            tokio::task::spawn_blocking(|| drop(mounts));
        });
        let listens = Arc::<AtomicBool>::default();
        tokio::spawn(
            session.closed.clone().run_until_cancelled_owned(stop_unattended(session.clone(), listens.clone())),
        );
        Ok(Self { group: Arc::downgrade(&group), session, volumes, unmounted, listens })
    }

    /// The mount point of a volume that was listed at the time of the attach.
    #[must_use]
    pub fn path(&self, volume: &str) -> Option<PathBuf> {
        self.volumes.get(volume)?.path.clone()
    }

    /// True until the volume is marked as seeded or imported. It may hold the files of an interrupted seeding.
    #[must_use]
    pub fn is_new(&self, volume: &str) -> bool {
        self.volumes.get(volume).is_some_and(|volume| !volume.seeded.load(Ordering::Relaxed))
    }

    /// Returns when the mark, and everything written before it, is committed.
    pub async fn mark_seeded(&self, volume: &str) -> Result<()> {
        let mounted = self.volumes.get(volume).ok_or_else(|| Error::no_volume(volume))?;
        let (fs, overlay) = (mounted.fs.clone(), self.session.overlay.clone());
        try_blocking::<_, Error>(move || {
            lock(&fs).mark_seeded().or(Err(Error::Fenced))?;
            overlay.sync()
        })
        .await?;
        mounted.seeded.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// While this is true, no other node has the volumes mounted under a lease. It can become true again.
    #[must_use]
    pub fn is_leased(&self) -> bool {
        self.session.overlay.is_leased()
    }

    pub(crate) fn lease_end(&self) -> Duration {
        self.session.overlay.lease_end()
    }

    /// Resolves once the attachment has ended permanently, for any reason.
    pub async fn fenced(&self) {
        self.session.closed.cancelled().await;
    }

    /// Resolves when a restore or import is waiting for this writer. Stop using the volumes, and then detach.
    ///
    /// An attachment on which this has never been awaited is fenced instead.
    pub async fn stop_requested(&self) {
        self.listens.store(true, Ordering::Relaxed);
        self.session.stopping.cancelled().await;
    }

    /// Fails all waiting and later file operations, and unmounts in the background. Unsynced writes may be lost.
    pub fn abort(&self) {
        self.session.close();
    }

    /// Commits all writes, releases the lease and unmounts, within 10 s. After an error it has ended all the same,
    /// but unsynced writes may be lost.
    pub async fn detach(&self) -> Result<()> {
        let overlay = self.session.overlay.clone();
        let flushed = timeout(FLUSH_MAX, try_blocking::<_, Error>(move || overlay.sync()))
            .await
            .unwrap_or(Err(Error::no_quorum()));
        self.abort();
        if flushed.is_ok()
            && let Some(group) = self.group.upgrade()
        {
            // The barrier follows the release in the log. If it fails, the successor waits for the lease.
            let _ = timeout(RELEASE_MAX, group.request(Action::Barrier)).await;
        }
        self.unmounted.cancelled().await;
        flushed
    }
}

/// Ends the session on a request to stop, unless its owner `listens` for that.
async fn stop_unattended(session: Session, listens: Arc<AtomicBool>) {
    session.stopping.cancelled().await;
    if listens.load(Ordering::Relaxed) {
        return session.closed.cancelled().await;
    }
    let overlay = session.overlay.clone();
    let _ = timeout(FLUSH_MAX, try_blocking(move || overlay.sync())).await;
    session.close();
}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.volumes.iter().map(|(name, volume)| (name, &volume.path))).finish()
    }
}
