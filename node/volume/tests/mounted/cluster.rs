//! Real services in a private mount namespace. Tasks stand in for the daemons that carry their streams.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bocage_volume::{Attachment, Client, Desired, Epoch, GroupId, Node, Result, Service, Status};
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

pub(crate) fn nodes(indexes: impl IntoIterator<Item = u8>) -> Vec<Node> {
    indexes.into_iter().map(|index| Node([index; 32])).collect()
}

#[derive(Default)]
pub(crate) struct Network {
    /// The streams of these nodes stall without an error.
    pub isolated: BTreeSet<u8>,
    /// One way, for new streams.
    pub delay: Duration,
}

pub(crate) struct Cluster {
    pub runtime: Runtime,
    pub services: BTreeMap<u8, Service>,
    pub network: Arc<Mutex<Network>>,
    pub desired: Desired,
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
                me: Node([0; 32]),
                revision: 1,
                recovery: 0,
                founders: nodes(0..founders),
                may_found: true,
                voters: nodes(0..founders),
                learners: Vec::new(),
                volumes: [("data".into(), size)].into(),
                snapshots_kept: 2,
            },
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
                let Ok(remote) = Client::new(home(&root, to).join("socket")).accept(Node([index; 32])).await else {
                    continue;
                };
                let (delay, network) = (network.lock().unwrap().delay, network.clone());
                tokio::spawn(pipe(local, remote, delay, move || {
                    network.lock().unwrap().isolated.iter().any(|node| [index, to].contains(node))
                }));
            }
        });
        self.configure(index);
    }

    fn configure(&self, index: u8) {
        self.run(self.client(index).configure(GROUP, Desired { me: Node([index; 32]), ..self.desired.clone() }))
            .unwrap();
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
    let _ = tokio::join!(carry(one_in, other_out, delay, &is_cut), carry(other_in, one_out, delay, &is_cut));
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
    is_cut: &impl Fn() -> bool,
) -> io::Result<()> {
    let (queue, mut queued) = tokio::sync::mpsc::channel(64);
    let read = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = queue.send((Instant::now() + delay, buffer[..length].to_vec())).await;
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
