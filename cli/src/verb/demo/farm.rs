//! The demo's processes: started, watched, stopped. Each is a process group of its own, so that neither Ctrl-C nor the
//! end of the demo's own process reaches it unless we say so.
use std::{
    fs,
    io::{Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::{Duration, Instant},
};

use bocage_client::{
    demos::NodeRecord,
    failure::{Exit, Failure},
};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::{runners, shown};
use crate::verb::node::ports;

/// A node stops within this after SIGTERM, with all that it began, or it is killed: it is built to be.
const STOP_MAX: Duration = Duration::from_secs(15);
/// Between two looks whether a process has ended.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// So much of a log is shown when a node does not start.
const LOG_BYTES_SHOWN: u64 = 2_000;

/// Processes that this one started, in the order of the record's nodes.
#[derive(Debug, Default)]
pub(super) struct Farm {
    children: Vec<Grown>,
    nodes: Vec<NodeRecord>,
}

#[derive(Debug)]
struct Grown {
    child: Child,
    log: PathBuf,
    gone: bool,
}

impl Farm {
    /// Starts the daemon of each node; writes its pid into the record.
    pub(super) fn start(&mut self, nodes: &mut [NodeRecord]) -> Result<(), Failure> {
        let exe =
            std::env::current_exe().map_err(|error| Failure::io("cannot locate the bocage executable", &error))?;
        let started = runners::start(&exe, nodes);
        self.nodes = nodes.to_vec();
        started.map_err(|error| Failure::io("cannot start a runner", &error))?;
        for node in nodes {
            let log = node.dir.join("log");
            let child = spawn(&exe, &node.dir, &log).map_err(|error| Failure::io("cannot start a node", &error))?;
            node.pid = child.id().expect("a child that was not waited for has a pid");
            self.children.push(Grown { child, log, gone: false });
        }
        Ok(())
    }

    /// Why a node that should start has ended, if it has.
    pub(super) fn failed(&mut self, number: usize) -> Result<Option<Failure>, Failure> {
        let Some(grown) = self.children.get_mut(number) else { return Ok(None) };
        let ended = grown.child.try_wait().map_err(|error| Failure::io("cannot check a node process", &error))?;
        Ok(ended.map(|status| {
            grown.gone = true;
            let log = tail(&grown.log);
            let is_taken = log.contains("error[port]") || grown.log.parent().is_some_and(ports::is_one_taken);
            let code = if is_taken { "port" } else { "start" };
            Failure::new(Exit::Failed, code, format!("a demo node failed to start ({status}):\n{log}"))
                .next(format!("see its log: {}", shown(&grown.log)))
        }))
    }

    /// Collects a node that has ended, and says how it did.
    pub(super) fn reap(&mut self, number: usize) -> Option<ExitStatus> {
        let grown = self.children.get_mut(number).filter(|grown| !grown.gone)?;
        grown.child.try_wait().ok()?.inspect(|_| grown.gone = true)
    }

    /// Stops all, in order if they let us.
    pub(super) async fn stop(&mut self) {
        runners::stop(&self.nodes).await;
        let pids: Vec<_> =
            self.children.iter().filter(|grown| !grown.gone).filter_map(|grown| grown.child.id()).collect();
        for pid in pids {
            signal_to(pid, Signal::TERM);
        }
        let began = Instant::now();
        while self.has_living() && began.elapsed() < STOP_MAX {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        for grown in &mut self.children {
            // It has ended already: fine.
            let _ = grown.child.kill().await;
        }
        self.children.clear();
    }

    fn has_living(&mut self) -> bool {
        self.children.iter_mut().any(|grown| matches!(grown.child.try_wait(), Ok(None)))
    }
}

/// Stops nodes that another process started; says how many ran.
pub(super) async fn stop_all(nodes: &[NodeRecord]) -> usize {
    runners::stop(nodes).await;
    let running: Vec<_> = nodes.iter().filter(|node| node.is_alive()).collect();
    for node in &running {
        signal_to(node.pid, Signal::TERM);
    }
    let began = Instant::now();
    while running.iter().any(|node| node.is_alive()) && began.elapsed() < STOP_MAX {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    for node in running.iter().filter(|node| node.is_alive()) {
        signal_to(node.pid, Signal::KILL);
    }
    running.len()
}

fn spawn(exe: &Path, dir: &Path, log: &Path) -> std::io::Result<Child> {
    let log = fs::OpenOptions::new().create(true).append(true).open(log)?;
    Command::new(exe)
        .args(["node", "run", "--color", "never", "--dir"])
        .arg(dir)
        // A node asks nobody, in nobody's name.
        .env_remove("BOCAGE_NODE")
        .env_remove("BOCAGE_KEY")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .spawn()
}

pub(super) fn signal_to(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // It has ended already: fine.
        let _ = kill_process(pid, signal);
    }
}

fn tail(log: &Path) -> String {
    let mut text = String::new();
    if let Ok(mut file) = fs::File::open(log) {
        let size = file.metadata().map_or(0, |metadata| metadata.len());
        let _ = file.seek(SeekFrom::Start(size.saturating_sub(LOG_BYTES_SHOWN)));
        let _ = file.read_to_string(&mut text);
    }
    text
}
