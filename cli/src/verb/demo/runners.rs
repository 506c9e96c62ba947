//! The demo's runners, one for each node.

use std::{
    fs::File,
    io,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use bocage_container::Config;
use rustix::process::Signal;

use super::{farm::signal_to, record::NodeRecord};
use crate::say;

/// In each node's directory.
pub(super) const SOCKET: &str = "runner.sock";
pub(super) const DIRECTORY: &str = "runner";
/// A runner that has not stopped its containers by then is killed.
const STOP_MAX: Duration = Duration::from_secs(25);

/// Says what is missing if this machine cannot run containers.
pub(super) fn start(exe: &Path, nodes: &mut [NodeRecord]) -> io::Result<()> {
    let Some(first) = nodes.first() else { return Ok(()) };
    let config = Config { allow_rootless: true, ..Config::new(first.dir.join(DIRECTORY), first.dir.join(SOCKET)) };
    let bocage_container::Report { missing, warnings, rootless } = bocage_container::probe(&config);
    if !missing.is_empty() {
        say::warning(format!("this demo runs sites and components, but no containers: {}", missing.join("; ")));
        return Ok(());
    }
    warnings.iter().filter(|_| rootless).for_each(say::warning);
    if let Err(error) = File::options().read(true).write(true).open("/dev/fuse") {
        say::warning(format!(
            "this demo has no volumes: cannot open /dev/fuse ({error}). Install fuse3, or run as root"
        ));
    }
    for node in nodes.iter_mut().filter(|node| node.living_runner().is_none()) {
        let log = File::options().create(true).append(true).open(node.dir.join("runner.log"))?;
        let mut command = tokio::process::Command::new(exe);
        command
            .args(["runner", "--rootless", "--linger=12", "--color", "never", "--dir"])
            .arg(node.dir.join(DIRECTORY));
        command.arg("--socket").arg(node.dir.join(SOCKET)).env_remove("BOCAGE_NODE");
        node.runner_pid =
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0).spawn()?.id();
    }
    Ok(())
}

/// Also removes what killed runners left behind.
pub(super) async fn stop(nodes: &[NodeRecord]) {
    let living = || nodes.iter().filter_map(NodeRecord::living_runner);
    for signal in [Signal::TERM, Signal::KILL] {
        living().for_each(|pid| signal_to(pid, signal));
        let began = Instant::now();
        while living().next().is_some() && began.elapsed() < STOP_MAX {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    for node in nodes.iter().filter(|node| node.runner_pid.is_some()) {
        if let Err(error) = bocage_container::clean(node.dir.join(DIRECTORY)) {
            say::warning(format!("cannot clean up after the runner of {}: {error}", node.operator));
        }
    }
}
