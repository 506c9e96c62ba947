//! Real services in a private mount namespace. Tasks stand in for the daemons that carry their streams.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, LazyLock, Mutex},
    time::{Duration, Instant},
};

use bocage_membership::identity::Keypair;
use bocage_volume::{
    Attachment, Client, Condition, Desired, Epoch, GroupId, Node, ReplicaState, Result, Service, Status,
};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    runtime::Runtime,
    time::{sleep, sleep_until, timeout},
};

pub(crate) const GROUP: GroupId = GroupId([7; 32]);
pub(crate) const MIB: u64 = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(90);

/// The public key starts with the node's index.
pub(crate) fn key(index: u8) -> &'static Keypair {
    static KEYS: LazyLock<Vec<Keypair>> = LazyLock::new(|| {
        (0..2048_u32).map(|seed| Keypair::from_secret(blake3::hash(&seed.to_le_bytes()).as_bytes())).collect()
    });
    KEYS.iter().find(|key| key.public().0[0] == index).unwrap()
}

pub(crate) fn node(index: u8) -> Node {
    Node(key(index).public().0)
}

pub(crate) fn nodes(indexes: impl IntoIterator<Item = u8>) -> Vec<Node> {
    indexes.into_iter().map(node).collect()
}

#[derive(Default)]
pub(crate) struct Network {
    /// The streams of these nodes stall without an error.
    pub isolated: BTreeSet<u8>,
    /// One way, for new streams.
    pub delay: Duration,
    /// Of each node's uplink. Zero is unlimited.
    pub bytes_per_second: u64,
    /// The bytes that each node has sent, and until when its uplink is busy.
    pub uplinks: BTreeMap<u8, (u64, Instant)>,
    /// The streams of these nodes fail.
    pub down: BTreeSet<u8>,
}

impl Network {
    /// When the bytes have left the node, or `None` if the stream fails.
    fn transmit(&mut self, from: u8, to: u8, bytes: usize) -> Option<Instant> {
        if self.down.contains(&from) || self.down.contains(&to) {
            return None;
        }
        let (sent, busy) = self.uplinks.entry(from).or_insert((0, Instant::now()));
        let nanos = (bytes as u64 * 1_000_000_000).checked_div(self.bytes_per_second).unwrap_or(0);
        (*sent, *busy) = (*sent + bytes as u64, Instant::now().max(*busy) + Duration::from_nanos(nanos));
        Some(*busy)
    }
}

pub(crate) struct Cluster {
    pub runtime: Runtime,
    pub services: BTreeMap<u8, Service>,
    pub network: Arc<Mutex<Network>>,
    pub desired: Desired,
    pub is_guarded: bool,
    pub directory: tempfile::TempDir,
}

impl Cluster {
    pub(crate) fn new(founders: u8, size: u64) -> Self {
        Self::with_delay(founders, size, Duration::ZERO)
    }

    pub(crate) fn with_delay(founders: u8, size: u64, delay: Duration) -> Self {
        Service::probe().expect("these tests need root and /dev/fuse");
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
        let mut cluster = Self {
            runtime: tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap(),
            services: BTreeMap::new(),
            network: Arc::new(Mutex::new(Network { delay, ..Network::default() })),
            desired: Desired {
                me: node(0),
                revision: 1,
                recovery: 0,
                founders: nodes(0..founders),
                may_found: true,
                voters: nodes(0..founders),
                learners: Vec::new(),
                volumes: [("data".into(), size)].into(),
                snapshots_kept: 2,
            },
            is_guarded: false,
            directory: tempfile::tempdir().unwrap(),
        };
        fs::set_permissions(cluster.directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        (0..founders).for_each(|index| cluster.start(index));
        cluster.desired.may_found = false;
        cluster
    }

    #[track_caller]
    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(async { timeout(PATIENCE, future).await }).unwrap()
    }

    pub(crate) fn home(&self, index: u8) -> PathBuf {
        home(self.directory.path(), index)
    }

    pub(crate) fn client(&self, index: u8) -> Client {
        Client::new(self.home(index).join("socket"))
    }

    pub(crate) fn start(&mut self, index: u8) {
        let (service, socket) = (Service::open(self.home(index)).unwrap(), self.home(index).join("socket"));
        self.services.insert(index, service.clone());
        self.runtime.spawn(async move { service.serve(&socket, None).await.unwrap() });
        until(|| self.run(self.client(index).list()).is_ok());
        let (mut dials, root, network) =
            (self.client(index).dials(), self.directory.path().to_owned(), self.network.clone());
        self.runtime.spawn(async move {
            while let Ok((Node([to, ..]), local)) = dials.next().await {
                let Ok(remote) = Client::new(home(&root, to).join("socket")).accept(node(index)).await else {
                    continue;
                };
                let (delay, network) = (network.lock().unwrap().delay, network.clone());
                tokio::spawn(async move {
                    let is_cut = || network.lock().unwrap().isolated.iter().any(|node| [index, to].contains(node));
                    let due = |from, to, bytes| Some(network.lock().unwrap().transmit(from, to, bytes)? + delay);
                    let ((local_in, local_out), (remote_in, remote_out)) = (local.into_split(), remote.into_split());
                    let _ = tokio::join!(
                        carry(local_in, remote_out, |bytes| due(index, to, bytes), &is_cut),
                        carry(remote_in, local_out, |bytes| due(to, index, bytes), &is_cut),
                    );
                });
            }
        });
        self.configure(index);
    }

    fn configure(&self, index: u8) {
        let (client, desired) = (self.client(index), Desired { me: node(index), ..self.desired.clone() });
        if self.is_guarded {
            self.run(client.configure_guarded(GROUP, desired, self.guard(index))).unwrap();
        } else {
            self.run(client.configure(GROUP, desired)).unwrap();
        }
    }

    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Desired)) {
        change(&mut self.desired);
        self.desired.revision += 1;
        self.services.keys().for_each(|index| self.configure(*index));
    }

    /// The service flushes nothing and releases no lease.
    pub(crate) fn kill(&mut self, index: u8) {
        self.isolate(index);
        let service = self.services.remove(&index).unwrap();
        self.run(service.shutdown());
        self.heal(index);
    }

    pub(crate) fn wipe(&mut self, index: u8) {
        self.kill(index);
        fs::remove_dir_all(self.home(index)).unwrap();
    }

    pub(crate) fn isolate(&self, index: u8) {
        self.network.lock().unwrap().isolated.insert(index);
    }

    pub(crate) fn heal(&self, index: u8) {
        self.network.lock().unwrap().isolated.remove(&index);
    }

    #[track_caller]
    pub(crate) fn try_attach(&self, index: u8, lease: u64, id_base: u32) -> Result<Attachment> {
        self.run(self.services[&index].attach(GROUP, Epoch { recovery: self.desired.recovery, lease }, id_base))
    }

    /// Also returns the path of the volume `data`.
    #[track_caller]
    pub(crate) fn attach(&self, index: u8, lease: u64) -> (Attachment, PathBuf) {
        let attachment = self.try_attach(index, lease, 0).unwrap();
        let path = attachment.path("data").unwrap();
        (attachment, path)
    }

    pub(crate) fn status(&self, index: u8) -> Status {
        self.run(self.client(index).status(GROUP)).unwrap()
    }

    pub(crate) fn condition(&self, index: u8) -> Condition {
        self.run(self.client(index).condition(GROUP)).unwrap()
    }

    #[track_caller]
    pub(crate) fn await_state(&self, index: u8, state: ReplicaState) {
        until(|| self.condition(index).state == state);
    }

    /// Recovers as the daemon does: the survivor alone votes at first.
    pub(crate) fn recover(&mut self, survivor: u8, others: &[u8]) {
        self.change(|desired| {
            (desired.recovery, desired.revision) = (desired.recovery + (1 << 20), 0);
            (desired.voters, desired.learners) = (nodes([survivor]), nodes(others.iter().copied()));
        });
        until(|| self.condition(survivor).position.is_some_and(|position| position.0 == self.desired.recovery));
        self.change(|desired| desired.voters.append(&mut desired.learners));
    }

    pub(crate) fn export_local(&self, index: u8) -> Vec<u8> {
        let mut archive = Vec::new();
        let mut export = self.run(self.client(index).export_local(GROUP, "data")).unwrap();
        self.run(export.read_to_end(&mut archive)).unwrap();
        archive
    }

    /// Waits until each desired voter sees all of them as caught-up voters.
    #[track_caller]
    pub(crate) fn settle(&self) {
        let voters = &self.desired.voters;
        let is_settled = |status: Status| {
            status.caught_up
                && voters
                    .iter()
                    .all(|node| status.replicas.iter().any(|it| it.node == *node && it.voter && it.caught_up))
        };
        until(|| voters.iter().all(|node| is_settled(self.status(node.0[0]))));
    }

    pub(crate) fn export(&self, index: u8, snapshot: Option<u64>) -> Vec<u8> {
        let mut archive = Vec::new();
        let mut export = self.run(self.client(index).export(GROUP, "data", snapshot)).unwrap();
        self.run(export.read_to_end(&mut archive)).unwrap();
        archive
    }

    /// The files of a node's replica whose paths match a `find` pattern.
    pub(crate) fn files(&self, index: u8, pattern: &str) -> Vec<PathBuf> {
        shell(&self.home(index), &format!("find $PWD/groups -type f -path '{pattern}' || true"))
            .lines()
            .map(PathBuf::from)
            .collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.services.values().for_each(|service| self.run(service.shutdown()));
    }
}

/// Too long for a socket address.
fn home(root: &Path, index: u8) -> PathBuf {
    root.join(format!("{index:0>110}"))
}

pub(crate) async fn pipe<S: AsyncRead + AsyncWrite>(one: S, other: S, delay: Duration, is_cut: impl Fn() -> bool) {
    let ((one_in, one_out), (other_in, other_out)) = (tokio::io::split(one), tokio::io::split(other));
    let due = |_| Some(Instant::now() + delay);
    let _ = tokio::join!(carry(one_in, other_out, due, &is_cut), carry(other_in, one_out, due, &is_cut));
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    due: impl Fn(usize) -> Option<Instant>,
    is_cut: &impl Fn() -> bool,
) -> io::Result<()> {
    let (queue, mut queued) = tokio::sync::mpsc::channel(256);
    let read = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = queue.send((due(length).ok_or(io::ErrorKind::ConnectionReset)?, buffer[..length].to_vec())).await;
        }
        Ok(())
    };
    let write = async {
        while let Some((due, bytes)) = queued.recv().await {
            if due > Instant::now() {
                sleep_until(due.into()).await;
            }
            if is_cut() {
                sleep(10 * PATIENCE).await;
            }
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

#[track_caller]
pub(crate) fn until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[track_caller]
pub(crate) fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{script}\n{stdout}{}", String::from_utf8_lossy(&output.stderr));
    stdout.trim().into()
}

pub(crate) fn noise(seed: u64, length: u64) -> Vec<u8> {
    let mut bytes = vec![0; length.try_into().unwrap()];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

pub(crate) fn write_synced(path: impl AsRef<Path>, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Names, types, modes, owners, links and contents of a directory tree.
pub(crate) fn listing(root: &Path) -> String {
    shell(
        root,
        r"{ find . -type d -printf '%p %m %U %G\n' -o -printf '%p %y %m %U %G %n %s %l\n'
        find . -type f -exec cksum {} +; } | sort",
    )
}
