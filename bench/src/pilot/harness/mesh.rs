//! A demo whose processes can be killed, frozen and restarted. Dropping it removes them, with their mounts and cgroups.
use std::{
    collections::BTreeMap,
    fmt,
    fs::{self, File},
    os::{
        linux::net::SocketAddrExt as _,
        unix::{
            net::{SocketAddr, UnixDatagram, UnixStream},
            process::CommandExt as _,
        },
    },
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{
    cli::Cli,
    disks::{self, Disk, Mounts},
    journal::shell_line,
    retry,
};
use crate::{
    client::Client,
    demo::{Bocage, Demo, Node, Said},
    process::output,
};

const START_MAX: Duration = Duration::from_mins(1);
const STOP_MAX: Duration = Duration::from_mins(1);
/// In a node's directory. The daemon reads its clock's offset from it, if `BOCAGE_CLOCK_FAULTS` names it.
const CLOCK_FILE: &str = "clock.toml";

/// The processes of a node, in the order in which they start. Pods end with the runner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Process {
    VolumeService,
    Runner,
    Daemon,
}

pub(crate) const PROCESSES: [Process; 3] = [Process::VolumeService, Process::Runner, Process::Daemon];

pub(crate) struct Mesh {
    pub(crate) cli: Cli,
    /// Those of the demo that are still members.
    nodes: Vec<Node>,
    /// By operator. The demo's own record goes stale with the first restart.
    pids: BTreeMap<(String, Process), u32>,
    /// By operator, for the nodes that no longer start the demo's binary.
    upgrades: BTreeMap<String, PathBuf>,
    mounts: Mounts,
    /// Renews the demo's claims, so that no other mesh takes the ports of a dead node.
    port_claims: Vec<UnixDatagram>,
    demo: Demo,
}

impl Mesh {
    /// With `with_faults`, each node gets disks that [`Disk::fill`] can fill, and a clock that can be set.
    pub(crate) fn start(
        bocage: &Bocage,
        nodes: usize,
        with_faults: bool,
        mut environment: Vec<(&'static str, String)>,
    ) -> anyhow::Result<Self> {
        disks::enter_mount_namespace()?;
        let demo = bocage.demo_of(&["--bare", "--operators", &nodes.to_string()])?;
        environment.extend(with_faults.then(|| ("BOCAGE_CLOCK_FAULTS", CLOCK_FILE.to_owned())));
        let cli = Cli::new(&bocage.path().canonicalize()?, demo.home(), environment);
        cli.journal.command(format!("bocage demo --detach --bare --operators {nodes} --dir demo"));
        cli.set_entrances(demo.said.nodes.clone());
        let nodes = demo.said.nodes.clone();
        let mut mesh = Self {
            cli,
            nodes,
            pids: BTreeMap::new(),
            upgrades: BTreeMap::new(),
            mounts: Mounts::default(),
            port_claims: Vec::new(),
            demo,
        };
        for node in &mesh.demo.said.nodes {
            mesh.port_claims.extend(claim_ports(node)?);
        }
        mesh.adopt(&mesh.demo.said.clone())?;
        if with_faults {
            mesh.add_disks()?;
        }
        Ok(mesh)
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The node has left or was excluded, and its processes have ended.
    pub(crate) fn forget(&mut self, node: &Node) {
        self.nodes.retain(|other| other.operator != node.operator);
    }

    pub(crate) fn node(&self, operator: &str) -> anyhow::Result<Node> {
        let node = self.nodes().iter().find(|node| node.operator == operator);
        node.cloned().with_context(|| format!("the mesh has no operator {operator}"))
    }

    /// `None` if the process has ended, even if another program now has its id.
    pub(crate) fn pid(&self, node: &Node, process: Process) -> Option<u32> {
        let pid = *self.pids.get(&(node.operator.clone(), process))?;
        let command_line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        String::from_utf8_lossy(&command_line).contains(&*node.dir.to_string_lossy()).then_some(pid)
    }

    pub(crate) fn signal(&self, node: &Node, process: Process, signal: Signal) -> anyhow::Result<()> {
        let pid = self.pid(node, process).with_context(|| format!("the {process} of {} has ended", node.operator))?;
        self.cli.journal.command(format!("kill -s {signal} {pid}  # the {process} of {}", node.operator));
        Ok(kill(Pid::from_raw(pid.cast_signed()), signal)?)
    }

    /// Kills all of a node's processes, as a power cut would.
    pub(crate) fn kill(&self, node: &Node) -> anyhow::Result<()> {
        self.close_entrance(node);
        // The daemon goes first, so that it cannot report the others' deaths.
        PROCESSES.into_iter().rev().try_for_each(|process| self.signal(node, process, Signal::SIGKILL))
    }

    /// Stops the node's processes in the order of the package's units, as a shutdown would.
    pub(crate) async fn shut_down(&self, node: &Node) -> anyhow::Result<()> {
        self.stop(node, &[Process::Runner, Process::VolumeService, Process::Daemon]).await
    }

    pub(crate) async fn stop(&self, node: &Node, processes: &[Process]) -> anyhow::Result<()> {
        for &process in processes {
            if self.pid(node, process).is_some() {
                self.signal(node, process, Signal::SIGTERM)?;
                self.await_end(node, process).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn await_end(&self, node: &Node, process: Process) -> anyhow::Result<()> {
        let has_ended = async || {
            ensure!(self.pid(node, process).is_none(), "the {process} of {} does not end", node.operator);
            Ok(())
        };
        retry(STOP_MAX, has_ended).await
    }

    /// Erases all that a dead node had stored, and has `restore` make its directory again. Only the logs stay.
    pub(crate) async fn replace_disk(
        &mut self,
        node: &Node,
        restore: impl AsyncFnOnce(&Cli) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let disks = self.mounts.remove_all_of(self.demo.home(), node);
        let old = tempfile::tempdir_in(self.demo.home())?.keep().join("disk");
        self.cli.journal.command(format!("mv demo/{} {}", node.operator, old.display()));
        fs::rename(&node.dir, &old)?;
        restore(&self.cli).await?;
        for log in Self::logs(node) {
            fs::rename(old.join(log.strip_prefix(&node.dir)?), log)?;
        }
        disks.into_iter().try_for_each(|disk| self.mounts.add(self.demo.home(), node, disk))
    }

    /// Starts those of a node's processes that have ended, as systemd would.
    pub(crate) async fn restart(&mut self, node: &Node) -> anyhow::Result<()> {
        // First, because a thread of one that starts may get the id of another that has ended.
        let ended: Vec<_> = PROCESSES.into_iter().filter(|process| self.pid(node, *process).is_none()).collect();
        for process in ended {
            self.spawn(node, process)?;
            let ready = retry(START_MAX, async || process.probe(node).await).await;
            ready.with_context(|| format!("the {process} of {} does not start", node.operator))?;
        }
        Ok(())
    }

    /// The node's processes use this binary from their next start, as after a package upgrade.
    pub(crate) fn install(&mut self, node: &Node, binary: &Path) {
        self.upgrades.insert(node.operator.clone(), binary.to_owned());
    }

    /// Makes the daemon's wall clock run this far ahead. The machine's clock stays as it is.
    pub(crate) fn set_clock(&self, node: &Node, ahead_ms: i64) -> anyhow::Result<()> {
        let setting = format!("ahead_ms = {ahead_ms}");
        self.cli.journal.command(format!("echo '{setting}' > demo/{}/{CLOCK_FILE}", node.operator));
        let unfinished = node.dir.join(CLOCK_FILE).with_extension("new");
        fs::write(&unfinished, setting)?;
        Ok(fs::rename(unfinished, node.dir.join(CLOCK_FILE))?)
    }

    /// Sends clients to the other nodes.
    pub(crate) fn close_entrance(&self, node: &Node) {
        self.cli.close_entrance(node);
    }

    pub(crate) fn logs(node: &Node) -> [PathBuf; 2] {
        [Process::Daemon, Process::Runner].map(|process| process.log(node))
    }

    fn spawn(&mut self, node: &Node, process: Process) -> anyhow::Result<()> {
        let arguments = process.arguments(node);
        self.cli.journal.command(shell_line("bocage", arguments.iter().map(String::as_str)) + " &");
        let log = File::options().append(true).open(process.log(node))?;
        let binary = self.upgrades.get(&node.operator).map_or(self.demo.binary(), PathBuf::as_path);
        let mut command = Command::new(binary);
        command.args(&arguments).args(["--color", "never"]).env_remove("BOCAGE_NODE").env_remove("BOCAGE_KEY");
        command.envs(self.cli.environment());
        command.stdin(std::process::Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        // Tokio reaps the child.
        let child = tokio::process::Command::from(command).spawn()?;
        self.pids.insert((node.operator.clone(), process), child.id().context("a new child has an id")?);
        Ok(())
    }

    fn adopt(&mut self, said: &Said) -> anyhow::Result<()> {
        for node in &said.nodes {
            for (process, pid) in PROCESSES.into_iter().zip([node.volumes_pid, node.runner_pid, Some(node.pid)]) {
                let pid =
                    pid.context("this machine cannot run containers with volumes: see `bocage runner --check`")?;
                self.pids.insert((node.operator.clone(), process), pid);
            }
        }
        Ok(())
    }

    fn add_disks(&mut self) -> anyhow::Result<()> {
        self.cli.journal.comment("each node's runner/volumes and buckets move to ext4 file systems below disks/");
        let directory = self.demo.home().join("demo").to_string_lossy().into_owned();
        self.demo.run(&["demo", "stop", "--dir", &directory])?;
        for node in &self.demo.said.nodes {
            self.mounts.add(self.demo.home(), node, Disk::Volumes)?;
            self.mounts.add(self.demo.home(), node, Disk::Buckets)?;
        }
        let resumed = output(self.cli.command().args(["demo", "--detach", "--bare", "--dir", &directory]))?;
        let resumed: serde_json::Value = serde_json::from_str(&resumed)?;
        self.adopt(&Said { nodes: serde_json::from_value(resumed["nodes"].clone())?, app: crate::demo::App::default() })
    }

    fn remove(&mut self) -> anyhow::Result<()> {
        for node in &self.demo.said.nodes {
            for pid in PROCESSES.into_iter().rev().filter_map(|process| self.pid(node, process)) {
                // It fails only if the process has just ended.
                let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL);
            }
        }
        // This removes the pods' cgroups. In process groups of their own, the commands outlast a second Ctrl-C.
        let stopped = output(self.cli.command().args(["demo", "stop", "--dir", "demo"]).process_group(0));
        self.mounts = Mounts::default();
        output(Command::new("rm").args(["-rf", "--one-file-system"]).arg(self.demo.home()).process_group(0))?;
        stopped.map(drop)
    }
}

impl Drop for Mesh {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("cannot remove the mesh in {}: {error:#}", self.demo.home().display());
        }
    }
}

impl Process {
    fn arguments(self, node: &Node) -> Vec<String> {
        let directory = node.dir.to_string_lossy();
        let runner = format!("{directory}/runner");
        let socket = format!("{directory}/runner.sock");
        let arguments: &[&str] = match self {
            Self::VolumeService => &["runner", "volumes", "--dir", &runner],
            Self::Runner => &["runner", "--dir", &runner, "--socket", &socket],
            Self::Daemon => &["node", "run", "--dir", &directory],
        };
        arguments.iter().map(|argument| (*argument).to_owned()).collect()
    }

    fn log(self, node: &Node) -> PathBuf {
        node.dir.join(match self {
            Self::VolumeService | Self::Runner => "runner.log",
            Self::Daemon => "log",
        })
    }

    async fn probe(self, node: &Node) -> anyhow::Result<()> {
        match self {
            Self::VolumeService => {
                ensure!(bocage_volume::Mounter::has_service(&node.dir.join("runner")), "it does not listen");
            }
            Self::Runner => drop(UnixStream::connect(node.dir.join("runner.sock"))?),
            Self::Daemon => {
                let status = Client::new(&node.control, &node.control).get("/readyz").await?.status();
                ensure!(status.is_success(), "/readyz returns {status}");
            }
        }
        Ok(())
    }
}

impl fmt::Display for Process {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::VolumeService => "volume service",
            Self::Runner => "runner",
            Self::Daemon => "daemon",
        })
    }
}

/// Holds the names by which `bocage_node::ports` claims each port in a node's settings.
fn claim_ports(node: &Node) -> anyhow::Result<Vec<UnixDatagram>> {
    let settings = fs::read_to_string(node.dir.join("bocage.toml"))?;
    let claim = |text: &str| {
        let port = text.split(|character: char| !character.is_ascii_digit()).next()?;
        UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("bocage/port/{port}")).ok()?).ok()
    };
    Ok(["127.0.0.1:", "/tcp/"]
        .into_iter()
        .flat_map(|prefix| settings.split(prefix).skip(1))
        .filter_map(claim)
        .collect())
}
