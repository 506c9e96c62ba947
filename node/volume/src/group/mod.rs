//! A group on this node. One thread drives its replica, and tasks reach that thread through a [`Group`].
mod driver;
mod running;
mod files;
pub(crate) mod home;
mod snapshots;
mod transfer;
mod replace;

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, mpsc},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    runtime::Handle,
    sync::{oneshot, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use self::{driver::Driver, home::Home, running::Running};
use crate::{
    Epoch, Error, GroupId, Node, Result, Status,
    host::{random_id, remove_directory},
    links::{Budget, Links},
    overlay::Overlay,
    replica::{
        command::{Action, Plan},
        control::{Control, Volume},
    },
    service::Shared,
    store::View,
};

/// Long enough for several elections.
const REQUEST_MAX: Duration = Duration::from_secs(20);

/// Work for the group's thread. An error takes the replica out of service.
type Input = Box<dyn FnOnce(&mut Driver) -> io::Result<()> + Send>;
type Volumes = BTreeMap<String, Volume>;

pub(crate) struct Group {
    id: GroupId,
    /// For stores that are being built. Emptied at each start.
    scratch: PathBuf,
    inbox: mpsc::Sender<Input>,
    budget: Budget,
    links: Arc<Links>,
    runtime: Handle,
    blobs: bocage_blob::Store,
    /// The state as of the last entry other than a write.
    control: watch::Sender<Arc<Control>>,
    /// Held while an image is written, since each one reads the whole store.
    imaging: Arc<tokio::sync::Mutex<()>>,
    stop: CancellationToken,
    stopped: CancellationToken,
}

/// One end of a local stream. Dropping either end closes the stream.
#[derive(Clone)]
pub(crate) struct Session {
    pub overlay: Arc<Overlay>,
    pub closed: CancellationToken,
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

/// A directory that is deleted when dropped, unless it has been moved.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = remove_directory(&self.0);
    }
}

impl Group {
    pub(crate) fn start(service: &Arc<Shared>, id: GroupId, home: Home) -> io::Result<Arc<Self>> {
        let scratch = home.directory.join("scratch");
        remove_directory(&scratch)?;
        std::fs::create_dir(&scratch)?;
        let (inbox, inputs) = mpsc::channel();
        let group = Arc::new(Self {
            id,
            scratch,
            inbox,
            budget: Budget::new(),
            links: service.links.clone(),
            runtime: service.runtime.clone(),
            blobs: bocage_blob::Store::open(home.directory.join("blobs"))?,
            control: watch::Sender::default(),
            imaging: Arc::default(),
            stop: service.stop.child_token(),
            stopped: CancellationToken::new(),
        });
        let (service, driven, stopped) = (service.clone(), group.clone(), group.stopped.clone().drop_guard());
        std::thread::Builder::new().name("volume-group".into()).spawn(move || {
            Driver::new(service, driven, home).run(&inputs);
            drop((inputs, stopped));
        })?;
        group.runtime.spawn(group.stop.clone().run_until_cancelled_owned(group.clone().keep_snapshots()));
        Ok(group)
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

    pub(crate) async fn configure(&self, me: Node, plan: Plan) -> Result<()> {
        self.call(move |driver| driver.configure(me, plan)).await
    }

    pub(crate) async fn status(&self) -> Result<Status> {
        self.call(|driver| Ok(driver.status())).await
    }

    /// Returns when this node is the writer and has its first lease.
    pub(crate) async fn attach(&self, epoch: Epoch) -> Result<(Session, Volumes)> {
        let (reply, attached) = oneshot::channel();
        let session = self.with(move |running| running.attach(epoch, reply)).await??;
        Ok((session, attached.await.map_err(|_| Error::stopped())??))
    }

    /// Returns when the action has been applied on this replica.
    pub(crate) async fn request(&self, action: Action) -> Result<u64> {
        let (reply, done) = oneshot::channel();
        self.with(|running| running.request(action, reply)).await?;
        timeout(REQUEST_MAX, done).await.map_err(|_| Error::no_quorum())?.map_err(|_| Error::stopped())?
    }

    /// A view with every write that was synced before this call, and with the local writer's other writes.
    async fn current_view(&self) -> Result<View> {
        self.request(Action::Barrier).await?;
        self.with(|running| running.view()).await
    }

    fn control(&self) -> Arc<Control> {
        self.control.borrow().clone()
    }

    fn scratch(&self) -> Scratch {
        Scratch(self.scratch.join(format!("{:x}", random_id())))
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

impl From<bocage_blob::Error> for Error {
    fn from(error: bocage_blob::Error) -> Self {
        Self::Io(error.to_string())
    }
}
