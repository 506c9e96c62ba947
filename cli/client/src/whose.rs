//! Which node an operator's command addresses, and with which key.

use std::{env, path::PathBuf};

use bocage_api::{
    directory::FILE,
    keyfile::{KeyFile, Kind},
    words::Code,
};
use clap::Args;

use crate::{
    control::{Control, Signer},
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    target::Target,
};

/// The node to manage, and the operator key to sign with.
#[derive(Debug, Args)]
pub struct Whose {
    /// Node directory [default: `$XDG_DATA_HOME/bocage/node`]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Operator key file [default: keys/operator.key in the node directory]
    #[arg(long, value_name = "FILE")]
    pub operator_key: Option<PathBuf>,
}

impl Whose {
    /// The node: `--node`, else `--dir`, else `BOCAGE_NODE`, else this machine's own, else a demo's. With both flags `--dir` says where
    /// the operator's key is.
    pub fn control(&self, at: &Invocation) -> Result<Control, Failure> {
        let own = env::var_os("BOCAGE_DIR").map_or_else(folders::node, |path| Ok(path.into()));
        let own_with = |file: &str| own.as_ref().ok().filter(|path| path.join(file).exists());
        let target = match (&self.dir, &at.node, own_with("control.sock")) {
            (Some(dir), ..) if !at.node_is_typed => Target::socket(dir),
            (_, Some(node), _) => node.clone(),
            (_, None, Some(own)) => Target::socket(own),
            (_, None, None) => Target::find(None).map_err(|failure| {
                if folders::service_needs_sudo() {
                    failure.next("to manage this machine's node, use sudo")
                } else if let Some(own) = own_with(FILE).filter(|_| failure.code() == Code::NoNode) {
                    Failure::new(failure.exit, Code::NoNode, format!("the node in {} is not running", own.display()))
                        .next(
                            "start it with `systemctl start bocage` if it is a service, or else with `bocage node run`",
                        )
                } else {
                    failure
                }
            })?,
        };
        let signer = match &target {
            Target::Unix(_) => None,
            remote => self.signer(at, &remote.to_string())?,
        };
        Ok(at.control_at(target, signer))
    }

    /// The operator, if his key is at hand; else whoever the tenant is: reading needs no more.
    fn signer(&self, at: &Invocation, address: &str) -> Result<Option<Signer>, Failure> {
        let in_folder = |dir: &PathBuf| dir.join("keys/operator.key");
        let of_demo = crate::demos::folder_of(address);
        let path = self.operator_key.clone().or_else(|| self.dir.as_ref().or(of_demo.as_ref()).map(in_folder));
        let Some(path) = path else { return Ok(Some(at.tenant_at_first_use()?.signer())) };
        let key = KeyFile::load(&path, Kind::Operator)
            .map_err(|error| Failure::new(Exit::Unauthorised, "no-key", error.to_string()))?;
        Ok(Some(key.into()))
    }
}

/// Whether `text` is this id, or begins it as lists show it.
pub fn is_id(id: &str, text: &str) -> bool {
    text.len() >= crate::say::short(id).len() && id.starts_with(text)
}
