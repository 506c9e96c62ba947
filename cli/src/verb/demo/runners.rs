//! The demo's runners and volume services, one of each for each node.

use std::{
    fs::{self, File},
    io,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use bocage_api::directory::FILE;
use bocage_client::demos::{NodeRecord, RUNNER_DIRECTORY};
use bocage_container::Config;
use bocage_protocol::capacity::Capabilities;
use bocage_volume::Mounter;
use rustix::process::Signal;
use toml_edit::DocumentMut;

use super::farm::signal_to;
use crate::say;

/// In each node's directory.
pub(super) const SOCKET: &str = "runner.sock";
/// The wait for the volume services to listen.
const START_MAX: Duration = Duration::from_secs(10);
/// A runner that has not stopped its containers by then is killed.
const STOP_MAX: Duration = Duration::from_secs(25);

/// Says what is missing if this machine cannot run containers.
pub(super) fn start(exe: &Path, nodes: &mut [NodeRecord]) -> io::Result<()> {
    let Some(first) = nodes.first() else { return Ok(()) };
    let config =
        Config { allow_rootless: true, ..Config::new(first.dir.join(RUNNER_DIRECTORY), first.dir.join(SOCKET)) };
    let bocage_container::Report { missing, warnings, rootless } = bocage_container::probe(&config);
    if !missing.is_empty() {
        say::warning(format!("this demo runs sites and components, but no containers: {}", missing.join("; ")));
        return Ok(());
    }
    warnings.iter().filter(|_| rootless).for_each(say::warning);
    let fuse = File::options().read(true).write(true).open("/dev/fuse");
    let has_fuse = fuse.is_ok();
    if let Err(error) = fuse {
        say::warning(format!(
            "this demo has no volumes: cannot open /dev/fuse ({error}). Install fuse3, or run as root"
        ));
    }
    for node in nodes.iter_mut().filter(|node| has_fuse && !Mounter::has_service(&node.dir.join(RUNNER_DIRECTORY))) {
        node.volumes_pid = command(exe, node, "volumes")?.spawn()?.id();
    }
    let began = Instant::now();
    for node in nodes.iter_mut().filter(|node| node.living_runner().is_none()) {
        // A runner that finds no service starts one that stops with it.
        while has_fuse && !Mounter::has_service(&node.dir.join(RUNNER_DIRECTORY)) && began.elapsed() < START_MAX {
            std::thread::sleep(Duration::from_millis(5));
        }
        let mut runner = command(exe, node, "--rootless")?;
        node.runner_pid =
            runner.args(["--linger=12", "--socket"]).arg(node.dir.join(SOCKET)).process_group(0).spawn()?.id();
    }
    Ok(())
}

/// What every node will offer once its runner answers.
pub(super) fn common_capabilities(nodes: &[NodeRecord]) -> Capabilities {
    let containers = bocage_image::architecture(std::env::consts::ARCH).and_then(Capabilities::containers);
    let have_volumes = nodes.iter().all(|node| node.living_volume_service().is_some());
    let have_runners = nodes.iter().all(|node| node.living_runner().is_some() && accepts_everything(node));
    containers.filter(|_| have_runners).map_or(Capabilities::NONE, |it| it | Capabilities::VOLUME.when(have_volumes))
}

/// The user may have restricted a node before resuming the demo.
fn accepts_everything(node: &NodeRecord) -> bool {
    let text = fs::read_to_string(node.dir.join(FILE)).unwrap_or_default();
    text.parse::<DocumentMut>().is_ok_and(|settings| {
        settings.contains_key("runner") && settings.get("accept").and_then(|it| it.get("kinds")).is_none()
    })
}

fn command(exe: &Path, node: &NodeRecord, mode: &str) -> io::Result<tokio::process::Command> {
    let log = File::options().create(true).append(true).open(node.dir.join("runner.log"))?;
    let mut command = tokio::process::Command::new(exe);
    command.args(["runner", mode, "--color", "never", "--dir"]).arg(node.dir.join(RUNNER_DIRECTORY));
    command.env_remove("BOCAGE_NODE").stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Ok(command)
}

/// The volume services stop last, so that containers can commit their last writes. Also removes what killed runners
/// left behind.
pub(super) async fn stop(nodes: &[NodeRecord]) {
    for process in [NodeRecord::living_runner, NodeRecord::living_volume_service] {
        let living = || nodes.iter().filter_map(process);
        for signal in [Signal::TERM, Signal::KILL] {
            living().for_each(|pid| signal_to(pid, signal));
            let began = Instant::now();
            while living().next().is_some() && began.elapsed() < STOP_MAX {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
    for node in nodes.iter().filter(|node| node.runner_pid.is_some()) {
        if let Err(error) = bocage_container::clean(node.dir.join(RUNNER_DIRECTORY)) {
            say::warning(format!("cannot clean up after the runner of {}: {error}", node.operator));
        }
    }
}
