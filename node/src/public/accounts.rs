//! The node's own account at an ACME CA, which its apps share. Its key never leaves the node.

use std::{
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use bocage_protocol::id::ContentHash;
use bocage_task::blocking;
use bocage_tls::{Account, Acme, AcmeError};
use tokio::sync::Mutex;

use crate::durable;

/// In the node's directory.
pub(super) const DIRECTORY: &str = "acme";

pub(crate) struct AcmeCa {
    pub(crate) acme: Acme,
    path: PathBuf,
    /// Locked during registration, because an external account key may work only once.
    account: Mutex<Option<Account>>,
}

impl AcmeCa {
    pub(super) fn new(folder: &Path, acme: Acme) -> Self {
        let name = format!("account-{}.json", ContentHash::of(acme.directory.as_bytes()).short());
        Self { path: folder.join(DIRECTORY).join(name), acme, account: Mutex::default() }
    }

    /// Registers if there is no account yet, or only the `lost` one. That stays on disk until it has a successor.
    pub(crate) async fn account(&self, lost: Option<&Account>) -> Result<Account, AcmeError> {
        let mut known = self.account.lock().await;
        let path = self.path.clone();
        let stored = blocking(move || fs::read_to_string(path)).await.ok().and_then(|text| text.parse().ok());
        let account = match known.clone().or_else(|| stored.clone()).filter(|it| Some(it) != lost) {
            Some(account) => account,
            None => self.acme.register().await?,
        };
        if stored.as_ref() != Some(&account) {
            tracing::info!(uri = account.uri(), "registered this node's ACME account");
            let (path, text) = (self.path.clone(), account.to_secret_string());
            if let Err(error) = blocking(move || persist(&path, text.as_bytes())).await {
                tracing::warn!(%error, "cannot write {}; the next order tries again", self.path.display());
            }
        }
        Ok(known.insert(account).clone())
    }
}

pub(super) fn persist(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| fs::DirBuilder::new().recursive(true).mode(0o700).create(parent))?;
    durable::write(path, bytes)
}
