//! `bocage runner`: the privileged process that runs containers and mounts volumes for a node.

mod restart;
mod volumes;

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    process::ExitCode,
};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_container::{Config, Outbound};
use bocage_node::hosting::runner;
use clap::{Args, Subcommand};
use ipnet::IpNet;
use tokio::signal::unix::{SignalKind, signal};

use super::node::run::{LogFormat, log, runtime};
use crate::say;

const DIRECTORY: &str = "/var/lib/bocage-runner";

#[derive(Debug, Args)]
#[command(after_help = "Run it as root, and add [runner] to the node's bocage.toml. Stopping it stops its containers.")]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Runner {
    #[command(subcommand)]
    action: Option<Action>,
    /// Directory for image layers, scratch space and volumes
    #[arg(long, default_value = DIRECTORY)]
    dir: PathBuf,
    /// Socket that the node connects to
    #[arg(long, default_value = runner::SOCKET)]
    socket: PathBuf,
    /// Group that may use the socket: the node's
    #[arg(long)]
    group: Option<String>,
    /// OCI runtime
    #[arg(long, default_value = "runc")]
    runtime: PathBuf,
    /// Give containers no outbound access
    #[arg(long)]
    no_outbound: bool,
    /// Ports that containers cannot connect to
    #[arg(long, value_name = "PORT", value_delimiter = ',', default_value = "25")]
    deny_port: Vec<u16>,
    /// Networks that containers cannot connect to, besides private and local ones
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    deny_network: Vec<IpNet>,
    /// DNS resolvers for containers [default: those in /etc/resolv.conf]
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    resolver: Vec<IpAddr>,
    /// Allow running without root, and so without resource limits; not for untrusted apps
    #[arg(long)]
    rootless: bool,
    /// Check that this machine can run containers, and exit
    #[arg(long)]
    check: bool,
    /// Keeps the runner's own volume service running while other runners stop
    #[arg(long, hide = true, default_value = "0", value_parser = crate::quantity::seconds)]
    linger: std::time::Duration,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Restart the runner's service, after listing the apps that this stops or draining the node
    Restart(restart::Restart),
    /// Run the volume service apart from the runner, so that replicas stay online while that restarts
    Volumes(volumes::Volumes),
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, "runner", format!("{error}"))
}

impl Runner {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self.action {
            Some(Action::Restart(restart)) => return super::wait(restart.run(at)),
            Some(Action::Volumes(volumes)) => return volumes.run(at),
            None => {}
        }
        let absolute = |path| std::path::absolute(path).map_err(failed);
        let mut config = Config::new(absolute(self.dir)?, absolute(self.socket)?);
        (config.group, config.runtime, config.allow_rootless) = (self.group, self.runtime, self.rootless);
        config.outbound =
            Outbound { enabled: !self.no_outbound, denied_ports: self.deny_port, denied_networks: self.deny_network };
        if !self.resolver.is_empty() {
            config.resolvers = self.resolver.into_iter().map(|ip| SocketAddr::new(ip, 53)).collect();
        }
        let report = bocage_container::probe(&config);
        report.warnings.iter().for_each(say::warning);
        if !report.missing.is_empty() {
            return Err(failed(format!("this machine cannot run containers: {}", report.missing.join("; "))));
        }
        if self.check {
            at.say.step("This machine can run containers.");
            return Ok(ExitCode::SUCCESS);
        }
        bocage_container::enter(&config).map_err(failed)?;
        log(LogFormat::Pretty, at.say.verbose);
        runtime()?.block_on(async {
            let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
            let stop = async {
                tokio::select! { _ = terminate.recv() => {}, _ = tokio::signal::ctrl_c() => {} }
            };
            let service = volumes::child(&config.dir, at.say.verbose);
            runner::serve_isolated(config, service, self.linger, stop).await.map(|()| ExitCode::SUCCESS).map_err(failed)
        })
    }
}
