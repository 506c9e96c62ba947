//! `bocage runner volumes`: the unprivileged process that stores and replicates a runner's volumes.

use std::{
    io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use bocage_client::{failure::Failure, invocation::Invocation};
use bocage_volume::Sandbox;
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use super::{DIRECTORY, failed};
use crate::verb::node::run::{LogFormat, log, runtime};

#[derive(Debug, Args)]
#[command(after_help = "Start it before the runner, as the same user. It gives up root, capabilities and the network.")]
pub(super) struct Volumes {
    /// The runner's directory
    #[arg(long, default_value = DIRECTORY)]
    dir: PathBuf,
    /// Exit when standard input closes
    #[arg(long, hide = true)]
    child: bool,
}

/// The service as a runner's child. The path stays valid when an upgrade replaces the file.
pub(super) fn child(dir: &Path, verbose: u8) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("bocage").args(["runner", "volumes", "--child", "--dir"]).arg(dir).args((0..verbose).map(|_| "-v"));
    command.env_clear().envs(std::env::var_os("BOCAGE_LOG").map(|filter| ("BOCAGE_LOG", filter)));
    command
}

impl Volumes {
    pub(super) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        log(LogFormat::Pretty, at.say.verbose);
        // The service manager's socket is out of reach afterwards.
        let sandbox = Sandbox::enter(&self.dir, || drop(sd_notify::notify(&[sd_notify::NotifyState::Ready])));
        let sandbox = sandbox.map_err(failed)?;
        if self.child {
            std::thread::spawn(move || {
                let _ = io::copy(&mut io::stdin(), &mut io::sink());
                // At once, or the next runner would take this service for one that is here to stay.
                std::process::exit(1);
            });
        }
        runtime()?.block_on(async {
            let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
            let stop = async {
                tokio::select! { _ = terminate.recv() => {}, _ = tokio::signal::ctrl_c() => {} }
            };
            sandbox.serve(stop).await.map(|()| ExitCode::SUCCESS).map_err(failed)
        })
    }
}
