//! The runner: its socket, its table of pods, and its shutdown.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    os::fd::OwnedFd,
    os::unix::fs::{FileTypeExt, PermissionsExt, chown},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bocage_task::{Interrupted, accept, try_blocking};
use bocage_workload::internal::Changes;
use futures::future::join_all;
use serde::Serialize;
use tokio::{
    net::{UnixListener, UnixSocket, UnixStream},
    sync::{OnceCell, watch},
    task::JoinSet,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use crate::{
    Config, Error, ErrorKind, Exec, Features, Info, PodSpec, Result, Volumes,
    api::Context,
    host::{cgroup::Cgroups, directory::Directory, privilege::Mode, probe},
    layers::Layers,
    net::buckets::Backlog,
    pod::{
        Pod, Purpose, Sandbox, admission,
        base::Base,
        lifecycle::{self, Predecessor},
        session::{self, Session},
    },
    wire::{self, Request, ShortPath, UNKNOWN_REQUEST},
};

/// How long `logs` waits for a concurrent `start`.
const POD_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Runner {
    pub(crate) config: Config,
    pub(crate) mode: Mode,
    pub(crate) directory: Directory,
    pub(crate) cgroups: Cgroups,
    pub(crate) layers: Layers,
    pub(crate) volumes: Option<Arc<dyn Volumes>>,
    pods: watch::Sender<BTreeMap<String, Arc<Pod>>>,
    pods_created: AtomicU64,
    warnings: OnceCell<Vec<String>>,
    closing: CancellationToken,
}

/// Serves until `shutdown` resolves, then stops every pod. [`enter`](crate::enter) must have been called.
pub async fn serve(config: Config, volumes: Option<Arc<dyn Volumes>>, shutdown: impl Future) -> Result<()> {
    let (mode, cgroups) = (Mode::entered()?, Cgroups::discover());
    // First, so that a parent which it shares with the directory stays open to the group.
    config.socket.parent().map_or(Ok(()), fs::create_dir_all).or_cannot("create the socket's directory")?;
    let directory = Directory::open(&config.dir, &cgroups)?;
    let layers = Layers::open(&directory)?;
    let listener = listen(&config).or_cannot(format_args!("listen on {}", config.socket.display()))?;
    let (pods, pods_created, warnings, closing) = Default::default();
    let runner = Runner { config, mode, directory, cgroups, layers, volumes, pods, pods_created, warnings, closing };
    let (runner, mut connections) = (Arc::new(runner), JoinSet::new());
    let mut stopped = std::pin::pin!(async {
        shutdown.await;
        runner.stop_all().await;
    });
    loop {
        tokio::select! {
            () = &mut stopped => break,
            Some(_) = connections.join_next() => {}
            (stream, _) = accept(|| listener.accept()) => drop(connections.spawn(runner.clone().answer(stream))),
        }
    }
    drop(listener);
    let _ = fs::remove_file(&runner.config.socket);
    // Lets the last replies and log lines out.
    let _ = timeout(Duration::from_secs(1), async { while connections.join_next().await.is_some() {} }).await;
    connections.shutdown().await;
    runner.directory.sweep()
}

fn listen(config: &Config) -> io::Result<UnixListener> {
    let group = config.group.as_deref().map(|name| {
        let unknown = || io::Error::other(format!("there is no group {name:?}: create it or name another"));
        nix::unistd::Group::from_name(name)?.ok_or_else(unknown)
    });
    let group = group.transpose()?.map(|group| group.gid.as_raw());
    let path = ShortPath::new(&config.socket)?;
    let is_socket = fs::symlink_metadata(&path).is_ok_and(|it| it.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(&path).is_err() {
        fs::remove_file(&path)?;
    }
    // Nobody can connect before `listen`, so the permissions are set without a race.
    let socket = UnixSocket::new_stream()?;
    socket.bind(&path)?;
    chown(&path, None, group)?;
    fs::set_permissions(&path, Permissions::from_mode(if group.is_some() { 0o660 } else { 0o600 }))?;
    socket.listen(4_096)
}

async fn reply(client: &UnixStream, result: Result<impl Serialize>) -> io::Result<()> {
    wire::send(client, &result, &[]).await
}

async fn refuse(client: &UnixStream, error: Error) -> io::Result<()> {
    reply(client, Result::<()>::Err(error)).await
}

/// Abandons a wait when the client, which has nothing more to send, hangs up.
async fn while_connected<T>(client: &UnixStream, future: impl Future<Output = T>) -> io::Result<T> {
    tokio::select! {
        biased;
        output = future => Ok(output),
        _ = wire::receive::<()>(client) => Err(io::ErrorKind::ConnectionAborted.into()),
    }
}

async fn pass_socket(
    client: &UnixStream,
    socket: impl Future<Output = Result<(OwnedFd, impl Serialize)>>,
) -> io::Result<()> {
    match while_connected(client, socket).await? {
        Ok((socket, to)) => wire::send(client, &Result::<_>::Ok(to), &[socket]).await,
        Err(error) => refuse(client, error).await,
    }
}

/// The exit status, or `None` if the session broke off. After an error the client has had no reply yet.
async fn run_command(pod: &Pod, exec: Exec, client: &mut UnixStream) -> Result<Option<u8>> {
    let sandbox = pod.sandbox()?;
    let opened = pod.base.disconnect.run_until_cancelled(Session::open(&sandbox, exec)).await;
    let session = opened.ok_or_else(|| pod.stopped())??;
    if reply(client, Ok(())).await.is_err() {
        return Ok(None);
    }
    let status = pod.base.disconnect.run_until_cancelled(session.serve(client)).await.flatten();
    // The pod's end kills the command, whose exit may be noticed first. That status is not the command's own.
    Ok(status.filter(|_| !pod.base.disconnect.is_cancelled()))
}

async fn end_session(client: &mut UnixStream, outcome: Result<Option<u8>>) -> io::Result<()> {
    match outcome {
        Ok(Some(status)) => session::send_exit(client, status).await,
        Ok(None) => Ok(()),
        Err(error) => refuse(client, error).await,
    }
}

fn closing() -> Error {
    Error::new(ErrorKind::Unreachable, "the container runner is shutting down")
}

fn no_pod(name: &str) -> Error {
    Error::new(ErrorKind::NotFound, format!("there is no pod {name:?}"))
}

impl Runner {
    async fn answer(self: Arc<Self>, mut client: UnixStream) -> io::Result<()> {
        let request = match wire::receive(&client).await {
            Ok((request, _)) => request,
            Err(error) => {
                let message = format!("{UNKNOWN_REQUEST}: {error}\nRestart it to finish an upgrade.");
                return refuse(&client, Error::host(message)).await;
            }
        };
        match request {
            Request::Info => reply(&client, Ok(self.features().await)).await,
            Request::MissingLayers { owner, digests } => {
                reply(&client, self.on_thread(move |it| Ok(it.layers.missing(&owner, digests))).await).await
            }
            Request::ImportLayer { owner, layer } => {
                let imported = self.layers.import(&owner, &layer, &mut client).await;
                reply(&client, imported).await
            }
            Request::RetainLayers { keep } => {
                reply(&client, self.on_thread(move |it| it.layers.retain(&keep)).await).await
            }
            Request::EraseLayers { owner, keep } => {
                reply(&client, self.on_thread(move |it| it.layers.erase(&owner, &keep)).await).await
            }
            Request::Start(launch) => self.start(launch.into(), &client).await,
            Request::Resume(launch) => self.start(PodSpec { has_served: true, ..launch.into() }, &client).await,
            Request::Rescue { launch, exec } => self.rescue(launch.into(), exec, &mut client).await,
            Request::Launch(spec) => self.start(spec, &client).await,
            Request::Compare(spec) => reply(&client, while_connected(&client, self.compare(spec)).await?).await,
            Request::LaunchRescue { spec, exec } => self.rescue(spec, exec, &mut client).await,
            Request::Stop { pod } => self.remove(&pod, |pod| pod.stop.cancel(), &client).await,
            Request::Kill { pod } => self.remove(&pod, |pod| pod.base.kill.cancel(), &client).await,
            Request::List => self.list("", &client).await,
            Request::ListNamed { prefix } => self.list(&prefix, &client).await,
            Request::Connect { pod, service, port } => {
                pass_socket(
                    &client,
                    self.connect(&pod, async move |it| it.connect_or_call(service.as_deref(), port).await),
                )
                .await
            }
            Request::ConnectOwn { pod, service, port } => {
                pass_socket(&client, self.connect(&pod, async move |it| it.connect(service.as_deref(), port).await))
                    .await
            }
            Request::ConnectDirect { pod, service, port } => {
                pass_socket(
                    &client,
                    self.in_sandbox(&pod, async move |it| it.connect_direct(service.as_deref(), port).await),
                )
                .await
            }
            Request::FollowLease { pod } => self.publish_lease(&pod, &client).await,
            Request::AcceptPrivate { pod } => {
                pass_socket(&client, self.accept(&pod, |it| &it.base.private.backlog)).await
            }
            Request::Accept { pod } => pass_socket(&client, self.accept(&pod, |it| &it.base.buckets)).await,
            Request::AcceptHairpin { pod } => pass_socket(&client, self.accept(&pod, |it| &it.base.hairpins)).await,
            Request::SetHostnames { pod, hostnames } => {
                reply(&client, self.find(&pod).map(|pod| pod.hairpin.set_hostnames(hostnames))).await
            }
            Request::ScratchUse { pod } => {
                reply(&client, async { self.find(&pod)?.sandbox()?.holder.scratch_use().await }.await).await
            }
            Request::Meter { pod, bytes_per_second } => {
                reply(&client, self.find(&pod).map(|pod| pod.base.meter.read(bytes_per_second))).await
            }
            Request::Logs { pod } => while_connected(&client, self.logs(&pod, &client)).await?,
            Request::Exec { pod, exec } => self.exec(&pod, exec, &mut client).await,
        }
    }

    async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let runner = self.clone();
        try_blocking(move || Ok::<_, Interrupted>(work(&runner)))
            .await
            .map_err(io::Error::other)
            .or_cannot("finish the request")?
    }

    fn find(&self, name: &str) -> Result<Arc<Pod>> {
        self.pods.borrow().get(name).cloned().ok_or_else(|| no_pod(name))
    }

    fn all(&self) -> Vec<Arc<Pod>> {
        self.pods.borrow().values().cloned().collect()
    }

    async fn list(self: &Arc<Self>, prefix: &str, client: &UnixStream) -> io::Result<()> {
        let pods: Vec<_> = self.pods.borrow().values().filter(|it| it.name.starts_with(prefix)).cloned().collect();
        reply(client, self.on_thread(move |_| Ok(pods.iter().map(|it| it.report()).collect::<Vec<_>>())).await).await
    }

    async fn features(self: &Arc<Self>) -> Features {
        let disk = rustix::fs::statvfs(&self.config.dir).ok();
        let disk_size_bytes = disk.as_ref().map(|disk| disk.f_blocks.saturating_mul(disk.f_frsize));
        let disk_free_bytes = disk.as_ref().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        Features { info: self.info().await, options: true, network: true, disk_size_bytes, disk_free_bytes }
    }

    async fn info(self: &Arc<Self>) -> Info {
        let warnings = self.warnings.get_or_try_init(|| self.on_thread(|it| Ok(probe::warnings(&it.config)))).await;
        Info {
            architecture: probe::architecture().into(),
            rootless: self.mode != Mode::Root,
            volumes: self.volumes.is_some(),
            warnings: warnings.cloned().unwrap_or_default(),
        }
    }

    async fn start(self: &Arc<Self>, spec: PodSpec, client: &UnixStream) -> io::Result<()> {
        let purpose = if spec.has_served { Purpose::Resume } else { Purpose::Start };
        match self.find_or_create(spec, purpose, client).await {
            Ok(pod) => reply(client, self.started(&pod, client).await).await,
            Err(error) => refuse(client, error).await,
        }
    }

    async fn find_or_create(
        self: &Arc<Self>,
        spec: PodSpec,
        purpose: Purpose,
        client: &UnixStream,
    ) -> Result<Arc<Pod>> {
        if let Ok(old) = self.find(&spec.launch.pod)
            && old.stop.is_cancelled()
        {
            while_connected(client, old.gone.cancelled()).await.or_cannot("reach the client")?;
        }
        let spec = admission::admit(spec)?;
        let old = while_connected(client, self.predecessor(&spec)).await.or_cannot("reach the client")?;
        if let (Some(update), None, Some(_)) = (&spec.update, &old, &spec.launch.volumes)
            && self.find(&spec.launch.pod).is_err()
            && let Ok(writer) = self.find(&update.of)
        {
            // Attaching the volumes again would fence it.
            writer.stop.cancel();
            while_connected(client, writer.gone.cancelled()).await.or_cannot("reach the client")?;
        }
        let mut pod = Err(closing());
        // Under the table's lock, so that a shutdown sees every pod.
        self.pods.send_modify(|pods| match pods.get(&spec.launch.pod) {
            _ if self.closing.is_cancelled() => {}
            Some(_) if purpose == Purpose::Rescue => {
                pod = Err(Error::app("the app already has a rescue session\nClose it first."));
            }
            Some(existing) if existing.owner == spec.launch.owner => pod = Ok(existing.clone()),
            Some(existing) => pod = Err(Error::app(format!("pod {} belongs to another owner", existing.name))),
            None => {
                let created = self.create(spec, purpose, old);
                pods.insert(created.name.clone(), created.clone());
                pod = Ok(created);
            }
        });
        pod
    }

    async fn compare(&self, spec: PodSpec) -> Result<Option<Changes>> {
        let Ok(begun) = self.find(&spec.launch.pod) else {
            return Ok(self.predecessor(&admission::admit(spec)?).await.map(|(_, changes)| changes));
        };
        Ok(begun.changes.clone())
    }

    /// The pod that a new one can update, once that has no other relative.
    async fn predecessor(&self, spec: &PodSpec) -> Option<Predecessor> {
        let update = spec.update.as_ref().filter(|_| self.find(&spec.launch.pod).is_err())?;
        let old = self.find(&update.of).ok()?;
        old.until_alone().await;
        let sandbox = old.sandbox().ok()?;
        let changes = sandbox.compare(spec, update).await?;
        Some((sandbox, changes))
    }

    async fn started(&self, pod: &Pod, client: &UnixStream) -> Result<()> {
        let started = while_connected(client, pod.started()).await.or_cannot("reach the client")?;
        started.map_err(|error| if self.closing.is_cancelled() { closing() } else { error })
    }

    fn create(self: &Arc<Self>, spec: PodSpec, purpose: Purpose, old: Option<Predecessor>) -> Arc<Pod> {
        let prefix = format!("{}{}-", self.cgroups.prefix(), self.pods_created.fetch_add(1, Ordering::Relaxed));
        let base = old.as_ref().map_or_else(|| Arc::new(Base::new(prefix)), |(old, _)| old.pod.base.clone());
        let mut created = Pod::new(&spec, purpose, base);
        if let Some((old, changes)) = &old {
            created.relate(&old.pod);
            created.changes = Some(changes.clone());
        }
        let created = Arc::new(created);
        let (runner, pod) = (self.clone(), created.clone());
        tokio::spawn(async move {
            lifecycle::run(&runner, &pod, spec, old).await;
            runner.pods.send_modify(|pods| _ = pods.remove(&pod.name));
            pod.log.close();
            pod.gone.cancel();
        });
        created
    }

    async fn remove(&self, name: &str, signal: fn(&Pod), client: &UnixStream) -> io::Result<()> {
        if let Ok(pod) = self.find(name) {
            signal(&pod);
            pod.gone.cancelled().await;
        }
        reply(client, Ok(())).await
    }

    async fn accept<T>(&self, name: &str, backlog: fn(&Pod) -> &Backlog<T>) -> Result<(OwnedFd, T)> {
        let pod = self.find(name)?;
        pod.gone.run_until_cancelled(backlog(&pod).accept()).await.ok_or_else(|| pod.stopped())?
    }

    async fn connect(
        &self,
        name: &str,
        dial: impl AsyncFnOnce(Arc<Sandbox>) -> Result<OwnedFd>,
    ) -> Result<(OwnedFd, ())> {
        Ok((self.in_sandbox(name, dial).await?, ()))
    }

    /// Fails as soon as the pod is disconnected.
    async fn in_sandbox<T>(&self, name: &str, work: impl AsyncFnOnce(Arc<Sandbox>) -> Result<T>) -> Result<T> {
        let pod = self.find(name)?;
        pod.base.disconnect.run_until_cancelled(work(pod.sandbox()?)).await.ok_or_else(|| pod.stopped())?
    }

    /// It sends no errors: the end of the stream revokes the lease.
    async fn publish_lease(&self, name: &str, client: &UnixStream) -> io::Result<()> {
        let Ok(pod) = self.find(name) else { return Ok(()) };
        let Ok(lease) = pod.sandbox().map(|it| it.lease.clone()) else { return Ok(()) };
        while_connected(client, pod.base.disconnect.run_until_cancelled(lease.publish(client))).await.map(drop)
    }

    async fn logs(&self, name: &str, client: &UnixStream) -> io::Result<()> {
        let _ = timeout(POD_TIMEOUT, self.pods.subscribe().wait_for(|pods| pods.contains_key(name))).await;
        let Ok(pod) = self.find(name) else { return refuse(client, no_pod(name)).await };
        reply(client, Ok(())).await?;
        pod.log.follow(client).await
    }

    async fn exec(&self, name: &str, exec: Exec, client: &mut UnixStream) -> io::Result<()> {
        let outcome = async { run_command(&*self.find(name)?, exec, client).await }.await;
        end_session(client, outcome).await
    }

    async fn rescue(self: &Arc<Self>, spec: PodSpec, exec: Exec, client: &mut UnixStream) -> io::Result<()> {
        let pod = match self.find_or_create(spec, Purpose::Rescue, client).await {
            Ok(pod) => pod,
            Err(error) => return refuse(client, error).await,
        };
        let outcome = match self.started(&pod, client).await {
            Ok(()) => run_command(&pod, exec, client).await,
            Err(error) => Err(error),
        };
        pod.stop.cancel();
        pod.gone.cancelled().await;
        end_session(client, outcome).await
    }

    async fn stop_all(&self) {
        self.closing.cancel();
        let stop = |pod: Arc<Pod>| async move {
            pod.stop.cancel();
            if timeout(pod.stop_time, pod.gone.cancelled()).await.is_err() {
                pod.base.kill.cancel();
                pod.gone.cancelled().await;
            }
        };
        join_all(self.all().into_iter().map(stop)).await;
    }
}
