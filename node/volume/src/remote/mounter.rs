//! The runner's side: it mounts, and leaves the serving to another process.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io,
    os::unix::{fs::DirBuilderExt as _, net},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::{blocking, lock, try_blocking};
use tokio::{
    io::AsyncReadExt as _,
    net::UnixStream,
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    SOCKET,
    sandbox::lock_directory,
    wire::{Event, Names, Order, Ready, Request, send_descriptor},
};
use crate::{
    Epoch, Error, GroupId, Result, VOLUMES_MAX,
    fuse::mount::{self, Mount},
    host::{boot_time, random_id},
    service::listen,
    socket::{read_json, shorten, write_json},
};

const RETRY_AFTER: Duration = Duration::from_millis(50);
/// A service that takes longer to flush and release a writer's volumes is cut off.
const DETACH_MAX: Duration = Duration::from_secs(11);
const MOUNTS: &str = "mounts";

type Pending = (Order, oneshot::Sender<Result<()>>);

/// Mounts the volumes of the service that runs on the same runner directory.
#[derive(Debug)]
pub struct Mounter {
    directory: PathBuf,
    _exclusive: File,
}

/// As an [`Attachment`](crate::Attachment), whose methods it shares. It is fenced when the service stops.
#[derive(Debug)]
pub struct Mounts {
    paths: BTreeMap<String, PathBuf>,
    new: Mutex<Names>,
    orders: mpsc::Sender<Pending>,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    lease_end: Mutex<Duration>,
    stopping: CancellationToken,
    closed: CancellationToken,
    unmounted: CancellationToken,
}

impl Mounter {
    /// Removes the mount points that an earlier runner left.
    pub fn open(runner_directory: &Path) -> Result<Self> {
        let mounts = runner_directory.join(MOUNTS);
        let open = || {
            DirBuilder::new().recursive(true).mode(0o711).create(&mounts)?;
            let exclusive = lock_directory(&mounts)?;
            fs::read_dir(&mounts)?.flatten().for_each(|entry| mount::unmount(&entry.path()));
            io::Result::Ok(Self { directory: std::path::absolute(runner_directory)?, _exclusive: exclusive })
        };
        open().map_err(|error| Error::Io(format!("cannot use {}: {error}", mounts.display())))
    }

    /// Whether a service listens in this directory.
    #[must_use]
    pub fn has_service(runner_directory: &Path) -> bool {
        shorten(&runner_directory.join(SOCKET)).and_then(|(_directory, path)| net::UnixStream::connect(path)).is_ok()
    }

    /// Waits for the service, and has it answer [`Client`](crate::Client)s at `socket`, which only this user and
    /// `group` may use. The returned future resolves when that service has gone.
    pub async fn publish(&self, socket: &Path, group: Option<&str>) -> Result<impl Future<Output = ()> + use<>> {
        let bind = || {
            let unknown = |name| io::Error::other(format!("there is no group {name:?}: create it or name another"));
            let group = group.map(|name| nix::unistd::Group::from_name(name)?.ok_or_else(|| unknown(name)));
            socket.parent().map_or(Ok(()), fs::create_dir_all)?;
            listen(socket, group.transpose()?.map(|it| it.gid.as_raw()))
        };
        let mut stream = self.request(&Request::Listen).await;
        let listener = bind().map_err(|error| Error::Io(format!("cannot listen at {}: {error}", socket.display())))?;
        let sent = send_descriptor(&stream, listener.into()).await;
        Ok(async move {
            if sent.is_ok() {
                let _ = stream.read_u8().await;
            }
        })
    }

    /// As [`Service::attach`](crate::Service::attach). It also waits for the service.
    pub async fn attach(&self, group: GroupId, Epoch { recovery, lease }: Epoch, id_base: u32) -> Result<Mounts> {
        let (mut stream, names) = loop {
            let mut stream = self.request(&Request::Attach { group, recovery, lease, id_base }).await;
            match read_json::<Result<Names>>(&mut stream).await {
                Ok(names) => break (stream, names?),
                Err(_) => sleep(RETRY_AFTER).await,
            }
        };
        if names.len() > VOLUMES_MAX {
            return Err(Error::Invalid(format!("the volume service lists more than {VOLUMES_MAX} volumes")));
        }
        let (mut paths, mut mounts) = (BTreeMap::new(), Vec::new());
        for name in names {
            // The service chooses no part of the path.
            let path = self.directory.join(MOUNTS).join(format!("{:x}", random_id()));
            let (mount, device) = try_blocking::<_, Error>(|| Ok(Mount::unserved(path)?)).await?;
            send_descriptor(&stream, device).await?;
            paths.insert(name, mount.path().to_owned());
            mounts.push(mount);
        }
        let (new, lease_end) = read_json::<Result<Ready>>(&mut stream).await??;
        let state = Arc::new(State { lease_end: lease_end.into(), ..State::default() });
        let (orders, pending) = mpsc::channel(1);
        tokio::spawn(state.clone().follow(stream, pending, mounts));
        Ok(Mounts { paths, new: Mutex::new(new), orders, state })
    }

    async fn request(&self, request: &Request) -> UnixStream {
        loop {
            if let Ok((_directory, path)) = shorten(&self.directory.join(SOCKET))
                && let Ok(mut stream) = UnixStream::connect(path).await
                && write_json(&mut stream, request).await.is_ok()
            {
                return stream;
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

impl State {
    async fn follow(self: Arc<Self>, mut stream: UnixStream, mut pending: mpsc::Receiver<Pending>, mounts: Vec<Mount>) {
        let ((mut input, mut output), (sent, mut unanswered)) = (stream.split(), mpsc::channel(1));
        let write = async {
            while let Some((order, reply)) = pending.recv().await
                && sent.send(reply).await.is_ok()
                && write_json(&mut output, &order).await.is_ok()
            {}
        };
        let read = async {
            while let Ok(event) = read_json(&mut input).await {
                match event {
                    Event::LeaseEnds(end) => *lock(&self.lease_end) = end,
                    Event::StopRequested => self.stopping.cancel(),
                    Event::Done(result) => drop(unanswered.try_recv().map(|reply| reply.send(result))),
                }
            }
        };
        tokio::select! { () = write => {}, () = read => {}, () = self.closed.cancelled() => {} }
        self.closed.cancel();
        drop((stream, pending, unanswered));
        blocking(move || drop(mounts)).await;
        self.unmounted.cancel();
    }
}

impl Mounts {
    #[must_use]
    pub fn path(&self, volume: &str) -> Option<PathBuf> {
        self.paths.get(volume).cloned()
    }

    #[must_use]
    pub fn is_new(&self, volume: &str) -> bool {
        lock(&self.new).contains(volume)
    }

    pub async fn mark_seeded(&self, volume: &str) -> Result<()> {
        self.order(Order::MarkSeeded(volume.into())).await?;
        lock(&self.new).remove(volume);
        Ok(())
    }

    #[must_use]
    pub fn is_leased(&self) -> bool {
        boot_time() < self.lease_end()
    }

    /// On `CLOCK_BOOTTIME`.
    #[must_use]
    pub fn lease_end(&self) -> Duration {
        if self.state.closed.is_cancelled() { Duration::ZERO } else { *lock(&self.state.lease_end) }
    }

    pub async fn fenced(&self) {
        self.state.closed.cancelled().await;
    }

    /// The owner must await this, and then detach.
    pub async fn stop_requested(&self) {
        self.state.stopping.cancelled().await;
    }

    pub fn abort(&self) {
        self.state.closed.cancel();
    }

    pub async fn detach(&self) -> Result<()> {
        let flushed = timeout(DETACH_MAX, self.order(Order::Detach)).await;
        self.abort();
        self.state.unmounted.cancelled().await;
        flushed.unwrap_or(Err(Error::stopped()))
    }

    async fn order(&self, order: Order) -> Result<()> {
        let (reply, done) = oneshot::channel();
        self.orders.send((order, reply)).await.or(Err(Error::Fenced))?;
        done.await.or(Err(Error::Fenced))?
    }
}

impl Drop for Mounts {
    fn drop(&mut self) {
        self.abort();
    }
}
