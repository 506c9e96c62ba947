//! The demo's dashboard: a process of its own, so that it outlives `--detach` and any one node.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use bocage_client::{demos::runs_in, invocation::Invocation};
use rustix::process::Signal;
use tokio::{process::Command, time::sleep};

use super::farm::signal_to;
use crate::{say, verb::dashboard::Listening};

/// The dashboard's output. It holds the token, so only its owner can read it.
const FILE: &str = "dashboard.json";
/// The demo continues without a dashboard that is not listening by then.
const START_MAX: Duration = Duration::from_secs(30);

fn running(dir: &Path) -> Option<Listening> {
    let listening: Listening = serde_json::from_slice(&fs::read(dir.join(FILE)).ok()?).ok()?;
    runs_in(listening.pid, dir).then_some(listening)
}

/// Starts the dashboard unless it is running, and returns its URL.
pub(super) async fn ensure(dir: &Path, at: &Invocation) -> Option<String> {
    if let Some(listening) = running(dir) {
        return Some(listening.url);
    }
    let warn = |error| say::warning(format!("the dashboard did not start ({error}); run: bocage dashboard"));
    start(dir, at).await.map_err(warn).ok()
}

async fn start(dir: &Path, at: &Invocation) -> io::Result<String> {
    let output = File::options().write(true).create(true).truncate(true).mode(0o600).open(dir.join(FILE))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["dashboard", "--no-open", "--output=json", "--demo"]).arg(dir);
    command.env_remove("BOCAGE_NODE").env_remove("BOCAGE_DIR").envs(at.key.iter().map(|it| ("BOCAGE_KEY", it)));
    let mut child = command.stdin(Stdio::null()).stdout(output).stderr(Stdio::null()).process_group(0).spawn()?;
    let began = Instant::now();
    while began.elapsed() < START_MAX {
        if let Some(listening) = running(dir) {
            return Ok(listening.url);
        }
        if let Some(status) = child.try_wait()? {
            return Err(io::Error::other(status.to_string()));
        }
        sleep(Duration::from_millis(10)).await;
    }
    Err(io::ErrorKind::TimedOut.into())
}

pub(super) fn stop(dir: &Path) {
    if let Some(listening) = running(dir) {
        signal_to(listening.pid, Signal::TERM);
    }
    // The next start would overwrite it anyway.
    let _ = fs::remove_file(dir.join(FILE));
}
