//! A node, put together: folder → disk → store and machine → links → runtime → edge and control API.

mod listeners;
mod servers;
mod metrics;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bocage_protocol::{
    capacity::Capabilities,
    cell::{Applied, Query, Write},
    command::{Command, Reply},
    config::Config,
    id::{InstanceId, NodeId, OpId},
    node::Node,
    random::Seed,
    refusal::{Code, Refusal},
    store::{self, Store, StoreConfig},
};
use bocage_task::internal::{Tasks, agreed};
use prometheus_client::registry::Registry;
use tokio::sync::{Mutex, mpsc, watch};

use self::{
    listeners::{Dns, Tcp, Unix},
    metrics::TaskFailures,
    servers::{Ports, Servers},
};
use crate::{
    apps::{Apps, Host},
    backups::Backups,
    billing::Billing,
    caching::Caching,
    clock::{self, Clock},
    content::{self, Contents},
    control::{self, Control, auth::Door},
    customers::{self, CustomerService},
    disk::{DirError, Disk, FaultFile, Layer},
    driver::{Driver, Parts},
    edge,
    effects::{Blocks, Effects},
    erasure::Eraser,
    handle::{self, Ask, NodeHandle},
    history,
    hoster::{Conditions, Hoster},
    inbox::{self, Inlet},
    instances::Orders,
    leaving::{self, Leave},
    network::{Connections, tiers::Front},
    outbound::Outbound,
    public::{Public, Setup},
    runtime::{Compiler, Eventually, Logs, Read, State, WasmConfig, WasmRuntime},
    settings::{Accept, Folder, Hosting, RelaySettings, SettingsError, wall},
    sockets::Kept,
    tape::{FileTape, TapeError, TapeSettings},
    transfer::Transfers,
    transport::{self, Mesh, Metrics, TransportError, node_of_address},
    workloads::{
        Workloads,
        container::{needing_runner, origin::Origins},
    },
};

/// A guest's read or write is answered within this.
const STATE_MAX: Duration = Duration::from_secs(20);
/// A node that stops lets others lead its cells first, within this.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);
/// Edges and clients need so long to hear that nothing new is begun here.
const LINGER: Duration = Duration::from_secs(1);
/// Requests that were begun end within this when the node stops, or are broken off.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// Notices that wait for their names. Further ones are logged at once, with ids.
const UNLOGGED_NOTICES_MAX: usize = 4_096;

/// Why a node does not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its folder.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// Its disk.
    #[error(transparent)]
    Disk(#[from] DirError),
    /// Its links.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// A port.
    #[error(
        "{what} cannot listen on {addr}: {source}. If another process has the port, change {} in bocage.toml",
        setting_of(what)
    )]
    Port {
        /// `edge`, `control`, `public.https` or `dns.listen`.
        what: &'static str,
        /// Where.
        addr: SocketAddr,
        /// What the system said.
        source: std::io::Error,
    },
    /// Its tape.
    #[error(transparent)]
    Tape(#[from] TapeError),
    /// The runtime.
    #[error(transparent)]
    Runtime(#[from] crate::runtime::wasm::OpenError),
    /// Anything else that the system said no to.
    #[error("{what}: {source}")]
    Io {
        /// What was tried.
        what: &'static str,
        /// What the system said.
        source: std::io::Error,
    },
}

fn setting_of(listener: &str) -> String {
    if listener.contains('.') { listener.to_owned() } else { format!("listen.{listener}") }
}

fn read_setup(path: &Path, folder: &Folder, hosting: &Hosting) -> Result<Setup, StartError> {
    let invalid = |why| StartError::Io { what: crate::settings::FILE, source: std::io::Error::other(why) };
    customers::check(path, hosting).map_err(invalid)?;
    Setup::read(path, &folder.settings.mesh.zone, hosting).map_err(invalid)
}

/// A running node.
pub struct Daemon {
    /// What it can be asked.
    pub node: NodeHandle,
    /// Who it is.
    pub id: NodeId,
    /// Where HTTP comes in.
    pub edge: SocketAddr,
    /// Where the control API is.
    pub control: SocketAddr,
    driver: Driver,
    mesh: Mesh,
    runtime: Arc<WasmRuntime>,
    leave: Leave,
    left: watch::Receiver<bool>,
    tasks: Tasks,
}

/// The folder of a node that could be started, or runs. Changes nothing.
///
/// # Errors
/// What [`Daemon::start`] would find wrong in it.
pub fn check(path: &Path) -> Result<Folder, StartError> {
    let folder = Folder::preview(path, wall())?;
    Conditions::read(path)?;
    Folder::operator(path)?;
    read_setup(path, &folder, &Hosting::read(path)?)?;
    Disk::check(&path.join("disk"), folder.identity.node())?;
    Ok(folder)
}

impl Daemon {
    /// Starts the node of a folder, whose components are compiled so, and records it if that is asked for. On a tokio runtime.
    ///
    /// # Errors
    /// When anything is in the way: says what, and what to do.
    pub async fn start(path: &Path, compiler: Compiler, tape: Option<&TapeSettings>) -> Result<Self, StartError> {
        Self::starting(path, compiler, tape).await
    }

    /// Boxed, so that it and all that it spawns are compiled in this crate, and not in one that is optimised for size.
    #[inline(never)]
    fn starting<'a>(
        path: &'a Path,
        compiler: Compiler,
        tape: Option<&'a TapeSettings>,
    ) -> futures::future::BoxFuture<'a, Result<Self, StartError>> {
        Box::pin(Self::wire(path, compiler, tape))
    }

    async fn wire(path: &Path, compiler: Compiler, tape: Option<&TapeSettings>) -> Result<Self, StartError> {
        clock::fault::begin(path).map_err(|source| StartError::Io { what: "the clock fault file", source })?;
        agreed::use_clock(clock::wall);
        agreed::await_peers();
        // A node that was off for long may hold the key that makes it a member again.
        Folder::renew(path, wall())?;
        let folder = Folder::open(path, wall())?;
        let settings = &folder.settings;
        let hosting = Hosting::read(path)?;
        let me = folder.identity.node();
        let mut kept = Kept::from_environment();
        let edge_port = Tcp::listen("edge", settings.listen.edge, &mut kept).await?;
        let control_port = Tcp::listen("control", settings.listen.control, &mut kept).await?;
        let setup = read_setup(path, &folder, &hosting)?;
        let https = match hosting.public.https {
            Some(addr) => Some(Tcp::listen("public.https", addr, &mut kept).await?),
            None => None,
        };
        let dns = match hosting.dns.listen {
            Some(addr) => Some(Dns::listen(addr, &mut kept).await?),
            None => None,
        };
        for addr in kept.left() {
            tracing::warn!(%addr, "an inherited socket matches no listener in bocage.toml");
        }
        let io = |what| move |source| StartError::Io { what, source };
        let (edge_addr, control_addr) = (
            edge_port.local_addr().map_err(io("the edge's address"))?,
            control_port.local_addr().map_err(io("the control API's address"))?,
        );

        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let clock = Clock::start();
        let (inlet, inbox) = inbox::channel();
        let (node, handles) = handle::channel(clock);
        let refused = node.recoveries_refused().clone();
        registry.register("bocage_recoveries_refused", "Recoveries of apps that were shown and do not count", refused);

        let contents = Arc::new(Contents::open(&path.join("content")).map_err(io("the content store"))?);
        let disk_folder = path.join("disk");
        Disk::create_marker(&disk_folder, me)?;
        let reports = inlet.clone();
        // An error says that the driver has stopped.
        let report = move |report| {
            let _ = reports.block(report);
        };
        let faults = FaultFile::from_environment(path)?.map(|faults| Box::new(faults) as Box<dyn Layer>);
        let (disk, segments) = Disk::open_with(&disk_folder, me, faults, report)?;
        let config = transport::Config {
            listen: settings.listen.mesh.clone(),
            mdns: settings.listen.mdns,
            relay: settings.relay.as_ref().and_then(RelaySettings::config),
            wire: settings.mesh.wire(),
            ..transport::Config::default()
        };
        let mesh = Mesh::start(&config, &folder.node_key.keys, inlet.clone(), metrics.clone())?;

        let logs = Arc::new(Logs::new());
        let guest_state = Arc::new(GuestState { node: node.clone(), metrics: metrics.clone() });
        let mut bounds =
            WasmConfig { compiler, wasi_0_3: hosting.wasm.wasi_0_3, ..WasmConfig::new(path.join("cache")) };
        if let Some(offer) = settings.offer {
            bounds = bounds.sized_for(&offer.terms().total);
        }
        let runtime = Arc::new(WasmRuntime::new(bounds, guest_state, logs.clone())?);
        let apps = Apps::new(me, node.clone(), folder.node_key.keys.clone());
        let tasks = apps.tasks.clone();
        registry.register_collector(Box::new(TaskFailures(tasks.clone())));
        let operator = folder.identity.certificate().operator_id();
        let host =
            Arc::new(Host::open(path, operator, apps, mesh.clone(), logs.clone()).map_err(io("the blob store"))?);
        host.set_bandwidth(hosting.bandwidth);
        let (leave, leaving) = leaving::begin();
        let origins = Origins {
            zone: setup.zone.name.clone(),
            edge: setup.edge(folder.mesh, edge_addr.port()),
            has_acme: hosting.acme.is_some(),
        };
        let workloads =
            Arc::new(Workloads::new(host.clone(), &hosting, origins, runtime.clone(), contents.clone(), inlet.clone()));
        host.provide(Capabilities::REMOTE_CACHE.when(!hosting.public.addresses.is_empty() && https.is_some()));
        let hoster =
            Arc::new(Hoster::open(&folder, workloads.clone(), runtime.clone(), leaving.clone(), &mut registry)?);
        let billing = Arc::new(Billing::open(&folder, host.clone()).map_err(io("the billing directory"))?);
        let public = Arc::new(Public::new(host.clone(), setup, folder.mesh, leaving.clone(), &mut registry));
        let contracts = Arc::new(
            crate::contracts::Contracts::open(public.clone(), billing.clone()).map_err(io("the billing directory"))?,
        );
        billing.invites.get_or_init(|| Arc::<crate::contracts::Contracts>::downgrade(&contracts));
        let customers = CustomerService::open(
            &hosting,
            edge_addr.port(),
            public.clone(),
            contracts.clone(),
            billing.clone(),
            &mut registry,
        );
        let customers = Arc::new(customers.map_err(std::io::Error::other).map_err(io("the customer register"))?);
        let outbound = Arc::new(Outbound::new(Accept::read(path)?));
        let backups = Arc::new(Backups::new(workloads.clone(), contents.clone(), outbound.clone()));
        let transfers = Transfers::start_with(
            mesh.clone(),
            contents.clone(),
            inlet.clone(),
            Some((node.clone(), host.trees.clone())),
            &tasks,
        );
        let orders = Orders {
            instances: workloads.instances.clone(),
            drivers: workloads.drivers.clone(),
            inlet: inlet.clone(),
            tasks: tokio::runtime::Handle::current(),
        };

        let mut machine = machine_config(&folder);
        let seed = random_seed();
        let tape = tape.map(|settings| FileTape::create(settings, &mut machine, seed)).transpose()?;
        // Not the node's own seed, which is on its tape: the key of a new disk comes from this one, and never leaves it.
        let store = Store::open(StoreConfig::default(), random_seed().split("store"), segments, clock.now());
        let (store, scrubs) = crate::driver::scrub::ScrubbedStore::new(store);
        let eraser = Eraser { workloads: workloads.clone(), contents: contents.clone(), wasm: runtime.clone(), scrubs };
        let effects = Effects {
            network: Box::new(mesh.clone()),
            blocks: Box::new(Verbs { disk, inlet: inlet.clone() }),
            contents: Box::new(transfers),
            runtime: Box::new(orders),
            tape: tape.map(|tape| Box::new(tape) as _),
        };
        // Before the driver, which dials: nothing may fail once it runs, for an exit would come upon its dials.
        let socket = Unix::listen(&control::socket_of(path)).map_err(io("the control socket"))?;
        let open = move |boot, now| Node::open(machine, seed, boot, now);
        let (log, notices) = mpsc::channel(UNLOGGED_NOTICES_MAX);
        let parts = Parts { store, open, effects, inbox, handles, clock };
        let driver = Driver::start_with_log(parts, Some(log)).map_err(io("a thread"))?;
        tasks.spawn("log", (host.clone(), Arc::new(Mutex::new(notices))), |(host, notices)| async move {
            host.log_notices(&mut *notices.lock().await).await;
        });
        driver.register_metrics(&mut registry);

        let front = Arc::new(Front::new(workloads.connections.clone()));
        let entry = edge::Entry::new(me, node.clone(), mesh.clone(), front.clone())
            .with_limiter(edge::Limiter::new(hosting.edge.requests_per_second, hosting.edge.request_burst));

        // Before any request is served, so that no deploy is planned on an offer without the hoster's conditions.
        let mut conditions = host.conditions.borrow().clone();
        conditions.capabilities = conditions.capabilities.without(needing_runner());
        let _ = node.ask(Ask::within(Duration::from_secs(5)), Command::Admit(Box::new(conditions))).await;
        let entry = entry.denying(host.denylist.clone());
        let s3_endpoint = crate::public::s3::Endpoint::new(&public);
        let entry = entry.with_portal(customers.portal()).with_portal(Some(s3_endpoint.clone()));
        let entry = entry.trusting(hosting.edge.trusted_proxies).with_frontend(public.clone());
        let entry = workloads.buckets.serve_at(entry.with_metrics(&mut registry), &settings.mesh.zone);
        workloads.containers.serve_hairpins_at(&entry, leaving.clone());
        let caching = Arc::new(Caching::new(public.clone(), workloads.instances.clone(), entry.caches()));
        hoster.caching.get_or_init(|| caching.clone());
        let porch = Arc::new(edge::Porch::new(me, front, leaving.clone()).with_entry(entry.clone()));
        let (leaves, left) = watch::channel(false);
        let control = Arc::new(Control {
            me,
            mesh_id: folder.mesh,
            zone: settings.mesh.zone.clone(),
            edge: edge_addr,
            node: node.clone(),
            mesh: mesh.clone(),
            content: contents.clone(),
            logs,
            door: Door::new(operator),
            bodies: control::Bodies::default(),
            metrics: Arc::new(registry),
            carried: metrics,
            relays: config.relay.is_some(),
            folder: path.to_owned(),
            leaves,
        });
        let services = control::Services {
            workloads: workloads.clone(),
            public: public.clone(),
            hoster: hoster.clone(),
            billing: billing.clone(),
            contracts: contracts.clone(),
            backups: backups.clone(),
            customers: customers.clone(),
            caching: caching.clone(),
        };
        let servers = Servers { control, services: services.clone(), entry, porch, leaving };
        servers.spawn(&tasks, Ports { edge: edge_port, https, dns, control: control_port, socket });
        workloads.instances.spawn_tasks(&workloads.drivers);
        tasks.spawn("TCP ports", services, |services| services.public.serve_tcp(services.workloads));
        tasks.spawn("certificates", public, Public::run);
        tasks.spawn("caches", caching, Caching::run);
        tasks.spawn("S3 certificate", s3_endpoint, crate::public::s3::Endpoint::run);
        tasks.spawn("pause", hoster.clone(), Hoster::follow_pauses);
        tasks.spawn("hoster", hoster, Hoster::run);
        tasks.spawn("billing", billing, Billing::run);
        tasks.spawn("contracts", contracts, crate::contracts::Contracts::run);
        tasks
            .spawn("history", (workloads.clone(), outbound), |(workloads, outbound)| history::run(workloads, outbound));
        tasks.spawn("volume notices", workloads.clone(), control::volume_notices::run);
        tasks.spawn("backups", backups, Backups::run);
        tasks.spawn("customers", customers, CustomerService::run);
        tasks.spawn("node certificate", (node.clone(), path.to_owned()), |(node, path)| renew_certificate(node, path));
        tasks
            .spawn("content sweep", (contents, node.clone()), |(contents, node)| content::sweep_hourly(contents, node));
        tasks.spawn("clock", host.apps.clone(), |apps| {
            crate::time::follow_peers(apps.node.clone(), move || apps.changed(None))
        });
        tasks.spawn("content ownership", host, Host::collect_proofs);
        tasks.spawn("erasure", Arc::new(eraser), Eraser::run);
        tasks.spawn("TCP from peers", workloads.connections.clone(), Connections::run);
        Ok(Self { node, id: me, edge: edge_addr, control: control_addr, driver, mesh, runtime, leave, left, tasks })
    }

    /// Runs until told to stop, until it has left its mesh, or until the machine breaks or its disk fails. It lets others lead its cells and
    /// finishes what it began before it ends; see the constants above for how long that may take.
    ///
    /// # Errors
    /// When the machine broke, or the disk failed.
    pub async fn run_until(mut self, stop: impl Future<Output = ()>) -> Result<(), crate::driver::DriverError> {
        let in_order = tokio::select! {
            () = stop => true,
            Ok(_) = self.left.wait_for(|left| *left) => true,
            () = self.node.stopped() => false,
        };
        if in_order {
            self.part().await;
        } else {
            // Who waits here was told when the machine ended; the answers still have to leave.
            self.leave.part();
            self.leave.close(LINGER).await;
        }
        self.tasks.stop();
        self.driver.stop();
        let end = move || {
            let ended = self.driver.join();
            self.mesh.stop();
            ended
        };
        tokio::task::spawn_blocking(end).await.unwrap_or(Err(crate::driver::DriverError::Broken))
    }
}

impl Daemon {
    /// Others lead, others serve, and what was begun ends.
    async fn part(&self) {
        let began = tokio::time::Instant::now();
        // An error says that the machine has stopped: then there is nothing to hand over.
        let _ = self.node.ask(Ask::within(HAND_OVER_MAX), Command::Depart).await;
        self.leave.part();
        let mut idle = false;
        while began.elapsed() < HAND_OVER_MAX {
            let Ok(Reply::Status(status)) = self.node.ask(Ask::within(HAND_OVER_MAX), Command::Status).await else {
                break;
            };
            idle = status.leases == 0 && self.leave.is_idle();
            if status.to_hand_over == 0 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        if !idle {
            tokio::time::sleep_until(began + LINGER).await;
        }
        let deadline = tokio::time::Instant::now() + FINISH_MAX;
        if !self.leave.close(FINISH_MAX).await
            || tokio::time::timeout_at(deadline, self.runtime.finished()).await.is_err()
        {
            tracing::warn!("aborting requests that did not finish within {} s", FINISH_MAX.as_secs());
        }
    }
}

/// What the machine is told.
fn machine_config(folder: &Folder) -> Config {
    let settings = &folder.settings;
    // Whatever else stands there was refused when the settings were read.
    let bootstrap = settings.mesh.bootstrap.iter().filter_map(|text| node_of_address(text));
    let bootstrap = bootstrap.map(|(node, address)| (node, vec![address])).collect();
    Config {
        mesh: folder.mesh,
        identity: folder.identity.clone(),
        founding: folder.founding.clone(),
        request: folder.request.clone(),
        zone: settings.mesh.zone.clone(),
        bootstrap,
        announce: settings.listen.announce.clone(),
        relays: settings.relay.is_some_and(|relay| relay.offer),
        offer: settings.offer.map(|offer| offer.terms()),
        cell: bocage_protocol::cell::CellConfig::default(),
        wire: settings.mesh.wire(),
        membership: bocage_protocol::membership::Config::default(),
        // No setting leads here: nodes that decide differently disagree.
        policies: bocage_protocol::policies::Policies::default(),
    }
}

fn random_seed() -> Seed {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).expect("the operating system gives randomness");
    Seed(seed)
}

/// The disk, as the driver asks it.
struct Verbs {
    disk: Disk,
    inlet: Inlet,
}

impl Blocks for Verbs {
    fn submit(&mut self, verb: store::Output) {
        if let Err(answer) = self.disk.perform(verb) {
            // An error says that the driver has stopped.
            let _ = self.inlet.block(answer);
        }
    }
}

/// The state of cells, as guests use it.
struct GuestState {
    node: NodeHandle,
    metrics: Metrics,
}

impl GuestState {
    /// Yields first, so that the other runnable guests get this far and share a ReadIndex round or a write group.
    async fn ask(&self, op: Option<OpId>, command: Command) -> Result<Reply, Refusal> {
        tokio::task::yield_now().await;
        self.node.ask(Ask { op, ..Ask::within(STATE_MAX) }, command).await
    }
}

impl State for GuestState {
    fn read(&self, instance: InstanceId, _: u64, seen: Option<u64>, queries: Vec<Query>) -> Eventually<'_, Read> {
        Box::pin(async move {
            let command = Command::GuestRead { instance, seen, queries };
            match self.ask(None, command).await? {
                Reply::GuestRead { answered, age, stale } => {
                    self.metrics.read(age.is_some(), stale);
                    Ok(Read { answered, age })
                }
                _ => Err(Refusal::definite(Code::Unsupported, "unexpected response type from the node: this is a bug")),
            }
        })
    }

    fn write(&self, instance: InstanceId, generation: u64, op: OpId, writes: Vec<Write>) -> Eventually<'_, Applied> {
        Box::pin(async move {
            let command = Command::Write { instance, generation, writes };
            match self.ask(Some(op), command).await? {
                Reply::Applied(applied) => Ok(applied),
                _ => {
                    Err(Refusal::indefinite(Code::Unsupported, "unexpected response type from the node: this is a bug"))
                }
            }
        })
    }
}

/// Makes a new certificate when the machine says that it is time, if the operator's key lies in the node's folder.
async fn renew_certificate(node: NodeHandle, path: PathBuf) {
    let mut ending = node.recertify();
    while ending.changed().await.is_ok() {
        let Some(expires) = *ending.borrow_and_update() else { continue };
        let folder = path.clone();
        let made = tokio::task::spawn_blocking(move || Folder::renew(&folder, wall())).await;
        let days = expires.since(wall()).as_secs() / 86_400;
        match made {
            Ok(Ok(Some(certificate))) => {
                let command = Command::Certificate(Box::new(certificate));
                match node.ask(Ask::within(STATE_MAX), command).await {
                    Ok(_) => tracing::info!("this node's certificate was renewed"),
                    Err(refusal) => tracing::error!(%refusal, "this node's new certificate was refused"),
                }
            }
            Ok(Ok(None)) => tracing::warn!(
                "this node's certificate expires in {days} days, and its operator's key is not in its directory: run \
                 bocage node renew --dir {} --operator-key FILE",
                path.display()
            ),
            Ok(Err(error)) => {
                tracing::error!(%error, "this node's certificate expires in {days} days and could not be renewed");
            }
            Err(_) => tracing::error!("the renewal of this node's certificate failed: this is a bug"),
        }
    }
}
