//! A group on this node. One thread drives its replica, and tasks reach that thread through a [`Group`].
mod driver;
mod running;
mod files;
pub(crate) mod home;
mod monitor;
mod health;
mod salvage;
mod snapshots;
mod cuts;
mod retained;
mod upkeep;
mod transfer;
pub(crate) mod seeding;
mod replace;
mod load;
mod past;
mod earlier;
pub(crate) mod inherit;
mod trash;
mod ageing;
mod limits;
mod ballast;
mod record;

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    time::Duration,
};

use bocage_task::lock;
use bytes::Bytes;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, oneshot, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use self::{driver::Driver, health::Health, home::Home, running::Running};
use crate::{
    Condition, Epoch, Error, GroupId, Guard, Node, Result, Status,
    fair::{Party, Share, Turns},
    host::{Scratch, boot_time, random_id, remove_directory},
    links::{Budget, Links, Packet},
    notices::Notices,
    overlay::Overlay,
    replica::{
        command::{Action, Plan},
        control::{Control, Volumes},
        vault::Vault,
    },
    service::Shared,
    space::{self, Space},
    store::View,
};

/// Long enough for several elections.
const REQUEST_MAX: Duration = Duration::from_secs(20);
const STATUS_MAX: Duration = Duration::from_secs(5);

/// Work for the group's thread. An error takes the replica out of service.
type Input = Box<dyn FnOnce(&mut Driver) -> io::Result<()> + Send>;
/// Trees by their roots, with the boot time until which each is kept.
type Pins = BTreeMap<[u8; 32], (Arc<bocage_blob::Tree>, Duration)>;

pub(crate) struct Group {
    id: GroupId,
    directory: PathBuf,
    inbox: mpsc::Sender<Input>,
    budget: Budget,
    links: Arc<Links>,
    runtime: Handle,
    /// Opened with the replica, since that needs a disk that takes writes.
    blobs: OnceLock<bocage_blob::Store>,
    health: Mutex<Health>,
    /// The state as of the last entry other than a write.
    control: watch::Sender<Arc<Control>>,
    /// Held while an image is written, since each one reads the whole store.
    imaging: Arc<tokio::sync::Mutex<()>>,
    /// Held from reading the list of snapshots until the other blobs are deleted.
    collecting: Arc<tokio::sync::Mutex<()>>,
    /// Asks for a collection.
    garbage: Notify,
    /// New snapshots that the state may not list yet.
    unlisted: Mutex<Pins>,
    /// The same for the last one that another member asked for.
    last_cut: Mutex<Option<(Arc<bocage_blob::Tree>, Duration)>>,
    queued_cuts: Arc<Semaphore>,
    /// It outlasts the replica's generations.
    vault: Mutex<Vault>,
    seeds: seeding::Seeds,
    /// An image has been installed, and the history from before it is to be fetched.
    history_wanted: Notify,
    history_copies: Arc<Semaphore>,
    notices: Arc<Notices>,
    space: Arc<Space>,
    turns: Arc<Turns>,
    written_bytes: Arc<AtomicU64>,
    pub(crate) syncs: Arc<crate::syncs::Syncs>,
    /// Its tenant, once the daemon has named that.
    party: Mutex<Party>,
    stop: CancellationToken,
    stopped: CancellationToken,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Configured {
    Done,
    /// The replica was left by another node.
    Foreign,
    /// Its directory has been deleted.
    Gone,
}

/// One end of a local stream. Dropping either end closes the stream.
#[derive(Clone)]
pub(crate) struct Session {
    pub overlay: Arc<Overlay>,
    pub closed: CancellationToken,
    /// A restore or import is waiting for the writer to detach.
    pub stopping: CancellationToken,
}

impl Session {
    pub(crate) fn close(&self) {
        self.overlay.close();
        self.closed.cancel();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}

impl Group {
    pub(crate) fn start(service: &Arc<Shared>, id: GroupId, home: Home) -> io::Result<Arc<Self>> {
        let (inbox, inputs) = mpsc::channel();
        let group = Arc::new(Self {
            id,
            directory: home.directory.clone(),
            inbox,
            budget: Budget::new(),
            links: service.links.clone(),
            runtime: service.runtime.clone(),
            blobs: OnceLock::new(),
            health: Mutex::new(Health::new(id)),
            control: watch::Sender::default(),
            imaging: Arc::default(),
            collecting: Arc::default(),
            garbage: Notify::new(),
            unlisted: Mutex::default(),
            last_cut: Mutex::default(),
            queued_cuts: Arc::new(Semaphore::new(cuts::QUEUED_MAX)),
            vault: Mutex::new(record::load(&home.directory, retained::VAULT).unwrap_or_default()),
            seeds: seeding::Seeds::default(),
            history_wanted: Notify::new(),
            history_copies: service.history_copies.clone(),
            notices: service.notices.clone(),
            space: service.space.clone(),
            turns: service.turns.clone(),
            written_bytes: Arc::default(),
            syncs: Arc::default(),
            party: Mutex::new(party_of(id, home.me.guard.as_ref())),
            stop: service.stop.child_token(),
            stopped: CancellationToken::new(),
        });
        let (service, driven, stopped) = (service.clone(), group.clone(), group.stopped.clone().drop_guard());
        std::thread::Builder::new().name("volume-group".into()).spawn(move || {
            Driver::new(service, driven, home).run(&inputs);
            drop((inputs, stopped));
        })?;
        group.runtime.spawn(group.stop.clone().run_until_cancelled_owned(group.clone().run_upkeep()));
        Ok(group)
    }

    /// Empties the scratch directory and opens the blobs, once after each start.
    fn prepare(&self) -> io::Result<()> {
        if self.blobs.get().is_none() {
            let scratch = self.directory.join("scratch");
            remove_directory(&scratch)?;
            std::fs::create_dir(&scratch)?;
            let _ = self.blobs.set(bocage_blob::Store::open(self.directory.join("blobs"))?);
        }
        Ok(())
    }

    fn blobs(&self) -> Result<bocage_blob::Store> {
        self.blobs.get().cloned().ok_or_else(Error::stopped)
    }

    pub(crate) async fn close(&self) {
        self.stop.cancel();
        let _ = self.inbox.send(Box::new(|_| Ok(())));
        self.stopped.cancelled().await;
    }

    /// Never blocks. Drops the packet if the group's thread is too far behind.
    pub(crate) fn deliver(&self, from: Node, packet: Bytes) {
        let Some(permit) = self.budget.take(&packet) else { return };
        let _ = self.inbox.send(Box::new(move |driver| {
            drop(permit);
            driver.running().map_or(Ok(()), |running| running.receive(from, &packet))
        }));
    }

    pub(crate) async fn configure(&self, me: Node, plan: Plan, guard: Option<Guard>) -> Result<Configured> {
        self.call(move |driver| driver.configure(me, plan, guard)).await
    }

    pub(crate) async fn status(&self) -> Result<Status> {
        let status = timeout(STATUS_MAX, self.call(|driver| Ok(driver.status()))).await;
        let health = lock(&self.health);
        let mut status = status.unwrap_or_else(|_| Ok(health.last_status()))?;
        if health.copy_fault.is_some() {
            status.problem = health.condition(boot_time()).problem.or(status.problem);
        }
        Ok(status)
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn condition(&self) -> Result<Condition> {
        let (health, now) = (lock(&self.health), boot_time());
        if health.is_opening(now) {
            return Err(Error::Unavailable("the replica is still reading its log".into()));
        }
        Ok(health.condition(now))
    }

    /// A view of this replica's own copy, and the volume's tree.
    pub(crate) async fn read_local(&self, name: &str) -> Result<(View, u64)> {
        let view = self.call(Driver::local_view).await?;
        let tree = view.control.volumes.get(name).ok_or_else(|| Error::no_volume(name))?.tree;
        Ok((view, tree))
    }

    /// The last deleted volume of this name. It needs no quorum.
    pub(crate) async fn read_deleted(&self, name: &str) -> Result<(View, u64)> {
        let view = self.call(Driver::local_view).await?;
        let trashed = view.control.trashed().iter().rfind(|trashed| trashed.name == name);
        let tree =
            trashed.ok_or_else(|| Error::NotFound(format!("there is no deleted volume named {name:?}")))?.volume.tree;
        Ok((view, tree))
    }

    /// Returns when this node is the writer and has its first lease.
    pub(crate) async fn attach(&self, epoch: Epoch) -> Result<(Session, Volumes)> {
        let (reply, attached) = oneshot::channel();
        let session = self.with(move |running| running.attach(epoch, reply)).await??;
        Ok((session, attached.await.map_err(|_| Error::stopped())??))
    }

    /// Returns when the action has been applied on this replica.
    pub(crate) async fn request(&self, action: Action) -> Result<u64> {
        self.request_within(REQUEST_MAX, action).await
    }

    async fn request_within(&self, patience: Duration, action: Action) -> Result<u64> {
        let (reply, done) = oneshot::channel();
        self.with(|running| running.request(action, reply)).await?;
        timeout(patience, done).await.map_err(|_| Error::no_quorum())?.map_err(|_| Error::stopped())?
    }

    /// A view with every write that was synced before this call, and with the local writer's other writes.
    async fn current_view(&self) -> Result<View> {
        self.request(Action::Barrier).await?;
        self.with(|running| running.view()).await
    }

    fn send(&self, to: Node, packet: &Packet) {
        self.links.send(to, self.id, self.share().party, packet);
    }

    fn share(&self) -> Share {
        Share { turns: self.turns.clone(), party: *lock(&self.party) }
    }

    fn share_of_copies(&self) -> Share {
        Share { party: Party::Copies, ..self.share() }
    }

    fn control(&self) -> Arc<Control> {
        self.control.borrow().clone()
    }

    fn scratch(&self) -> Scratch {
        Scratch(self.directory.join(format!("scratch/{:x}", random_id())))
    }

    async fn with<T: Send + 'static>(&self, work: impl FnOnce(&mut Running) -> T + Send + 'static) -> Result<T> {
        self.call(|driver| driver.running().map(work)).await
    }

    async fn call<T: Send + 'static>(&self, work: impl FnOnce(&mut Driver) -> Result<T> + Send + 'static) -> Result<T> {
        let (reply, result) = oneshot::channel();
        let _ = self.inbox.send(Box::new(|driver| {
            let _ = reply.send(work(driver));
            Ok(())
        }));
        result.await.map_err(|_| Error::stopped())?
    }
}

fn party_of(id: GroupId, guard: Option<&Guard>) -> Party {
    Party::Tenant(guard.and_then(|guard| guard.tenant).unwrap_or(id.0))
}

impl From<bocage_blob::Error> for Error {
    fn from(error: bocage_blob::Error) -> Self {
        use bocage_blob::Error::{DiskFull, Io, Quota};
        match error {
            Quota { .. } | DiskFull { .. } => space::no_room("the snapshot"),
            Io { cause, .. } if cause.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<Self>) => {
                cause.into()
            }
            error => Self::Io(error.to_string()),
        }
    }
}
