//! `bocage node renew`: a new certificate for the node of a folder, by its operator's key. A node that runs takes it at once.
use std::path::PathBuf;

use bocage_api::keyfile::{KeyFile, Kind};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_node::settings;
use clap::Args;
use serde_json::json;

use super::Folder;
use crate::{say::Results as _, verb::keys};

#[derive(Debug, Args)]
#[command(after_help = "A node renews its certificate automatically if its directory contains the operator key.

Example:
  bocage node renew --operator-key operator.key")]
pub(crate) struct Renew {
    #[command(flatten)]
    folder: Folder,
    /// Operator key file [default: keys/operator.key in the node directory]
    #[arg(long, value_name = "FILE")]
    operator_key: Option<PathBuf>,
}

impl Renew {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = self.folder.path()?;
        let key_path = self.operator_key.unwrap_or_else(|| path.join("keys/operator.key"));
        let operator = KeyFile::load(&key_path, Kind::Operator).map_err(|error| {
            Failure::new(Exit::Unauthorised, "no-key", error.to_string())
                .next("pass --operator-key FILE; you may need to copy the key from another machine")
        })?;
        let running = keys::certify(at, std::slice::from_ref(&path), &operator).await?;
        let unread = |why: String| Failure::new(Exit::Failed, "node-folder", why);
        let signed = settings::Folder::certificate(&path).map_err(|error| unread(error.to_string()))?;
        let serial = signed.open().map_err(|error| unread(error.to_string()))?.serial;
        let said = json!({
            "dir": path, "serial": operator.successions.len(), "certificate_serial": serial, "at_once": running == 1,
        });
        let when = if running == 1 { "it is now in use" } else { "it takes effect at the next start" };
        at.say.done(
            &said,
            format!("Renewed the certificate of the node in {} (serial {serial}); {when}.", path.display()),
        );
        Ok(())
    }
}
