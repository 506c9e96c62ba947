//! The service: a directory of groups, its socket, and the runtime that its tasks run on.
use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::{
        fs::{DirBuilderExt, PermissionsExt, chown},
        net,
    },
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_task::{internal::agreed, lock, try_blocking};
use futures::future::join_all;
use tokio::{net::UnixListener, runtime::Handle, sync::Semaphore, time::sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    Condition, Desired, Epoch, Error, GroupId, Guard, Result, Status, aside, calls,
    condition::Fault,
    fair::Turns,
    group::{Configured, Group, home::Home, inherit::HISTORY_COPIES_MAX, seeding},
    host::{free_bytes, sync_directory},
    links::Links,
    notices::Notices,
    replica::command::Plan,
    socket,
    space::Space,
};

#[cfg(feature = "fuse")]
use crate::{
    Attachment,
    attachment::{Target, Writer},
    fuse::mount,
};

const RETRY_AFTER: Duration = Duration::from_millis(100);
const EXPIRE_EVERY: Duration = Duration::from_hours(1);

/// Holds this node's replicas and mounts them. It stops when its last clone is dropped.
///
/// It runs on threads of its own, so a caller that blocks on a mount cannot stall replication.
#[derive(Clone)]
pub struct Service {
    pub(crate) shared: Arc<Shared>,
    stopped: CancellationToken,
    _running: Arc<DropGuard>,
}

pub(crate) struct Shared {
    directory: PathBuf,
    pub runtime: Handle,
    pub links: Arc<Links>,
    pub space: Arc<Space>,
    pub turns: Arc<Turns>,
    pub copies: Arc<seeding::Queue>,
    pub history_copies: Arc<Semaphore>,
    pub notices: Arc<Notices>,
    pub stop: CancellationToken,
    groups: Mutex<BTreeMap<GroupId, Arc<Group>>>,
    /// The groups that could not be created or loaded.
    unopened: Mutex<BTreeMap<GroupId, Condition>>,
    /// Held while a group is created or destroyed.
    changing: tokio::sync::Mutex<()>,
}

impl Service {
    /// Checks that this process can mount FUSE file systems.
    #[cfg(feature = "fuse")]
    pub fn probe() -> Result<(), String> {
        mount::probe().map_err(|error| error.to_string())
    }

    /// Creates the directory if necessary, and reopens the groups in it. Mounts appear in the calling thread's
    /// mount namespace.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self> {
        let directory = std::path::absolute(directory)?;
        let exclusive = prepare(&directory)
            .map_err(|error| Error::Io(format!("cannot use {} for volumes: {error}", directory.display())))?;
        let (stop, stopped) = (CancellationToken::new(), CancellationToken::new());
        let runtime = tokio::runtime::Builder::new_current_thread().thread_name("volume-job").enable_all().build()?;
        let shared = Arc::new(Shared {
            space: Arc::new(Space::new(directory.join("groups"))),
            turns: Arc::default(),
            directory,
            runtime: runtime.handle().clone(),
            links: Arc::new(Links::new(runtime.handle().clone())),
            stop: stop.clone(),
            copies: Arc::default(),
            history_copies: Arc::new(Semaphore::new(HISTORY_COPIES_MAX)),
            notices: Arc::default(),
            groups: Mutex::default(),
            unopened: Mutex::default(),
            changing: ().into(),
        });
        let service = Self { shared: shared.clone(), stopped: stopped.clone(), _running: Arc::new(stop.drop_guard()) };
        std::thread::Builder::new().name("volumes".into()).spawn(move || {
            let _stopped = stopped.drop_guard();
            runtime.block_on(shared.run());
            drop(runtime);
            shared.links.close();
            #[cfg(feature = "fuse")]
            let _ = clear_mounts(&shared.directory);
            let _ = exclusive.unlock();
        })?;
        service.shared.reopen_groups()?;
        Ok(service)
    }

    /// Answers [`Client`](crate::Client)s until shutdown. Only this user and the group `gid` may connect.
    pub async fn serve(&self, socket: &Path, gid: Option<u32>) -> Result<()> {
        let listener = listen(socket, gid)
            .map_err(|error| Error::Io(format!("cannot listen at {}: {error}", socket.display())))?;
        let shared = self.shared.clone();
        let served = self.run(async move {
            let listener = UnixListener::from_std(listener)?;
            loop {
                let (stream, _) = bocage_task::accept(|| listener.accept()).await;
                tokio::spawn(calls::handle(shared.clone(), stream));
            }
        });
        served.await.or_else(|error| if self.shared.stop.is_cancelled() { Ok(()) } else { Err(error) })
    }

    /// Makes this node the group's writer, and mounts its listed volumes with owners shifted by `id_base`.
    ///
    /// Waits for the group to be configured, for a quorum, and for the previous writer's lease to end. Drop the future
    /// to cancel. An epoch that is out of date, or that another node has used, gives [`Error::Fenced`].
    #[cfg(feature = "fuse")]
    pub async fn attach(&self, group: GroupId, epoch: Epoch, id_base: u32) -> Result<Attachment> {
        let shared = self.shared.clone();
        self.run(async move {
            let target = Target::Directory(shared.directory.join("mounts"));
            Attachment::new(shared.become_writer(group, epoch).await?, id_base, target).await
        })
        .await
    }

    /// Aborts the remaining attachments and closes all groups. The directory can then be opened again.
    pub async fn shutdown(&self) {
        self.shared.stop.cancel();
        self.stopped.cancelled().await;
    }

    async fn run<T: Send + 'static>(&self, task: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
        tokio_util::task::AbortOnDropHandle::new(self.shared.runtime.spawn(task)).await.map_err(|_| Error::stopped())?
    }
}

impl Shared {
    async fn run(&self) {
        self.stop.run_until_cancelled(self.expire_copies()).await;
        let _changing = self.changing.lock().await;
        let groups = std::mem::take(&mut *lock(&self.groups));
        join_all(groups.values().map(|group| group.close())).await;
    }

    #[cfg(feature = "fuse")]
    pub(crate) async fn become_writer(&self, id: GroupId, epoch: Epoch) -> Result<Writer> {
        loop {
            let attempt = async {
                let group = self.group(id)?;
                let (session, volumes) = group.attach(epoch).await?;
                Ok(Writer { group, session, trees: volumes.into_iter().map(|(name, it)| (name, it.tree)).collect() })
            };
            match attempt.await {
                Err(Error::NotFound(_) | Error::Unavailable(_)) => sleep(RETRY_AFTER).await,
                result => return result,
            }
        }
    }

    async fn expire_copies(&self) {
        loop {
            let groups = self.directory.join("groups");
            let passed = agreed::passed_ms() / 1000;
            if let Err(error) = try_blocking::<_, Error>(move || Ok(aside::expire(&groups, passed)?)).await {
                tracing::warn!(%error, "cannot delete the copies of volumes that were set aside");
            }
            sleep(EXPIRE_EVERY).await;
        }
    }

    fn reopen_groups(self: &Arc<Self>) -> io::Result<()> {
        for entry in fs::read_dir(self.directory.join("groups"))? {
            let entry = entry?;
            let Ok(id) = blake3::Hash::from_hex(entry.file_name().as_encoded_bytes()) else { continue };
            let group = GroupId(id.into());
            if let Err(error) = self.start(group, Home::load(entry.path())) {
                tracing::error!(?group, %error, "cannot open a volume group until it is configured again");
            }
        }
        Ok(())
    }

    fn start(self: &Arc<Self>, id: GroupId, home: io::Result<Home>) -> io::Result<Arc<Group>> {
        let group = home.and_then(|home| Group::start(self, id, home)).inspect_err(|error| {
            let condition = Condition { free_bytes: free_bytes(&self.directory).unwrap_or(0), ..Condition::default() };
            lock(&self.unopened).insert(id, Fault::of(error).mark(condition));
        })?;
        lock(&self.groups).insert(id, group.clone());
        lock(&self.unopened).remove(&id);
        Ok(group)
    }

    fn path(&self, id: GroupId) -> PathBuf {
        self.directory.join("groups").join(blake3::Hash::from(id.0).to_hex().as_str())
    }

    pub(crate) fn group(&self, id: GroupId) -> Result<Arc<Group>> {
        if self.stop.is_cancelled() {
            return Err(Error::stopped());
        }
        lock(&self.groups)
            .get(&id)
            .cloned()
            .ok_or_else(|| Error::NotFound("this node has no replica of the app's volumes".into()))
    }

    pub(crate) fn condition(&self, id: GroupId) -> Result<Condition> {
        let unopened = lock(&self.unopened).get(&id).cloned();
        unopened.map_or_else(|| self.group(id)?.condition(), Ok)
    }

    pub(crate) fn written_bytes(&self) -> Vec<(GroupId, u64)> {
        lock(&self.groups).iter().map(|(id, group)| (*id, group.written_bytes())).collect()
    }

    pub(crate) fn sync_totals(&self) -> Vec<(GroupId, crate::syncs::SyncTotals)> {
        lock(&self.groups).iter().map(|(id, group)| (*id, group.syncs.totals())).collect()
    }

    pub(crate) async fn list(&self) -> Vec<Status> {
        let groups: Vec<_> = lock(&self.groups).values().cloned().collect();
        join_all(groups.iter().map(|group| group.status())).await.into_iter().flatten().collect()
    }

    pub(crate) async fn configure(self: &Arc<Self>, id: GroupId, desired: Desired) -> Result<()> {
        self.configure_guarded(id, desired, None).await
    }

    pub(crate) async fn configure_guarded(
        self: &Arc<Self>,
        id: GroupId,
        desired: Desired,
        guard: Option<Guard>,
    ) -> Result<()> {
        let (plan, Desired { me, mut may_found, .. }) = (Plan::of(&desired, guard.as_ref())?, desired);
        loop {
            let changing = self.changing.lock().await;
            let group = match self.group(id) {
                Err(Error::NotFound(_)) if plan.wants(me) || may_found => {
                    let (shared, plan, guard) = (self.clone(), plan.clone(), guard.clone());
                    try_blocking::<_, Error>(move || {
                        let home = create_directories(&shared.directory)
                            .and_then(|()| Home::open(shared.path(id), me, plan, guard, may_found));
                        Ok(shared.start(id, home)?)
                    })
                    .await?
                }
                Err(Error::NotFound(_)) => return Ok(()),
                group => group?,
            };
            drop(changing);
            let outcome = group.configure(me, plan.clone(), guard.clone()).await?;
            if outcome == Configured::Done {
                return Ok(());
            }
            may_found &= outcome == Configured::Foreign;
            self.retire(id, &group).await?;
        }
    }

    /// Closes a replica that this node cannot use, and sets aside what is left of it.
    async fn retire(&self, id: GroupId, group: &Arc<Group>) -> Result<()> {
        group.close().await;
        let _changing = self.changing.lock().await;
        if lock(&self.groups).extract_if(id..=id, |_, current| Arc::ptr_eq(current, group)).count() == 0 {
            return Ok(());
        }
        let path = self.path(id);
        try_blocking(move || if path.exists() { Ok(aside::move_group(&path)?) } else { Ok(()) }).await
    }

    /// Deletes the replica, and the copies of it that were set aside.
    pub(crate) async fn destroy(&self, id: GroupId) -> Result<()> {
        self.remove(id).await?;
        let path = self.path(id);
        try_blocking(move || Ok(aside::delete(&path)?)).await
    }

    pub(crate) async fn remove(&self, id: GroupId) -> Result<()> {
        let _changing = self.changing.lock().await;
        lock(&self.unopened).remove(&id);
        let group = lock(&self.groups).remove(&id);
        if let Some(group) = group {
            group.close().await;
        }
        let path = self.path(id);
        try_blocking::<_, Error>(move || Ok(Home::delete(&path)?)).await
    }
}

fn create_directories(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o711).create(directory.join("mounts"))?;
    DirBuilder::new().recursive(true).mode(0o700).create(directory.join("groups"))?;
    directory.ancestors().take(2).try_for_each(sync_directory)
}

/// Returns the lock that keeps a second service out.
fn prepare(directory: &Path) -> io::Result<File> {
    match create_directories(directory) {
        // Its replicas can still be exported.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem && directory.join("groups").exists() => {}
        result => result?,
    }
    let exclusive = File::open(directory.join("groups"))?;
    exclusive.try_lock().map_err(|_| io::Error::other("another runner is using it"))?;
    #[cfg(feature = "fuse")]
    clear_mounts(directory)?;
    Home::empty_trash(&directory.join("groups"))?;
    Ok(exclusive)
}

#[cfg(feature = "fuse")]
fn clear_mounts(directory: &Path) -> io::Result<()> {
    fs::read_dir(directory.join("mounts"))?.try_for_each(|entry| entry.map(|entry| mount::unmount(&entry.path())))
}

pub(crate) fn listen(socket: &Path, gid: Option<u32>) -> io::Result<net::UnixListener> {
    use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
    let (_directory, path) = socket::shorten(socket)?;
    let _ = fs::remove_file(&path);
    let listener = rustix::net::socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        None,
    )?;
    rustix::net::bind(&listener, &SocketAddrUnix::new(&path)?)?;
    // Nobody can connect before the permissions are in place.
    chown(&path, None, gid)?;
    fs::set_permissions(&path, Permissions::from_mode(if gid.is_some() { 0o660 } else { 0o600 }))?;
    rustix::net::listen(&listener, 1024)?;
    Ok(listener.into())
}
