//! `bocage node`: be a hoster.
pub(crate) mod make;
pub(crate) mod machine;
pub(crate) mod init;
pub(crate) mod run;
mod attempt;
mod join;
mod renew;
mod status;
pub(super) mod drain;
pub(super) mod pause;
mod repeats;
mod leave;
mod farewell;
mod backup;
mod public;
pub(super) mod ports;
mod hosted;
mod apps;
mod evict;
mod refuse;
pub(crate) mod tenants;
mod quota;
pub(crate) mod edit;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use bocage_client::{failure::Failure, folders, invocation::Invocation};
use bocage_node::settings::Hosting;
use clap::{Args, Subcommand};
use rustix::fs::Mode;

use super::wait;
use crate::service;

pub(crate) use join::bad_token;

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum Node {
    /// Create a node directory with keys and settings
    Init(init::Init),
    /// Run a node until SIGTERM
    Run(run::Run),
    /// Join a mesh with an invite, or add bootstrap peers
    Join(join::Join),
    /// Renew a node's certificate
    Renew(renew::Renew),
    /// Wait for a node's turn to reboot, move its instances away, and keep its copies
    Pause(pause::Pause),
    /// Move a node's replicas and instances elsewhere so that it can be stopped
    Drain(drain::Drain),
    /// Drain a node and permanently remove it from the mesh
    Leave(leave::Leave),
    /// Write a node's keys, settings, customers and invoices to an encrypted file
    Backup(backup::Backup),
    /// Create a node's directory from its backup, such as on a new disk
    Restore(backup::Restore),
    /// Show a node's state, peers and offer
    Status(status::Status),
    /// List the apps on a node, their tenants and what they use
    Apps(apps::Apps),
    /// Move an app off a node without interrupting it
    Evict(evict::Evict),
    /// Stop running, forwarding and resolving an app at once, and keep its data
    Refuse(refuse::Refuse),
}

/// The directory of a local node.
#[derive(Clone, Debug, Args)]
pub(crate) struct Folder {
    /// Node directory [default: `$XDG_DATA_HOME/bocage/node`]
    #[arg(long, value_name = "DIR", env = "BOCAGE_DIR")]
    dir: Option<PathBuf>,
}

impl Folder {
    pub(crate) fn path(&self) -> Result<PathBuf, Failure> {
        self.dir.clone().map_or_else(folders::node, Ok)
    }

    /// The path, for a command that creates files there. They will be private, and belong to the node's user.
    pub(crate) fn for_writing(&self) -> Result<PathBuf, Failure> {
        let path = self.path()?;
        service::become_owner(&path)?;
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        Ok(path)
    }

    pub(crate) fn start_command(&self) -> String {
        let service = Path::new(bocage_api::durable::SERVICE_HOME).join("node");
        if !self.path().is_ok_and(|path| path == service) {
            return format!("bocage node run{}", self.flag());
        }
        let has_runner = Hosting::read(&service).is_ok_and(|hosting| hosting.runner.is_some());
        format!("sudo systemctl enable --now bocage{}", if has_runner { " bocage-runner" } else { "" })
    }

    /// How the person names it in the next command.
    pub(crate) fn flag(&self) -> String {
        self.dir.as_ref().map(|dir| format!(" --dir {}", dir.display())).unwrap_or_default()
    }
}

impl Node {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            Self::Init(init) => init.run(at),
            Self::Run(run) => run.run(at),
            Self::Join(join) => join.run(at),
            Self::Renew(renew) => wait(renew.run(at)),
            Self::Pause(pause) => wait(pause.run(at)),
            Self::Drain(drain) => wait(drain.run(at)),
            Self::Leave(leave) => wait(leave.run(at)),
            Self::Backup(backup) => backup.run(at).map(|()| ExitCode::SUCCESS),
            Self::Restore(restore) => restore.run(at).map(|()| ExitCode::SUCCESS),
            Self::Status(status) => wait(status.run(at)),
            Self::Apps(apps) => wait(apps.run(at)),
            Self::Refuse(refuse) => wait(refuse.run(at)),
            Self::Evict(evict) => wait(evict.run(at)),
        }
    }
}
