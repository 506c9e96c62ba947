//! `bocage keys restore`: a key file out of its backup.
use std::path::{Path, PathBuf};

use age::scrypt::Identity;
use bocage_api::words::Code;
use bocage_client::{
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    kit::{self, Kit},
};
use clap::Args;
use serde_json::json;

use super::{backup::write_new, load, not_a_key_file, passphrase::From};
use crate::say::{self, Results as _};

/// The base-2 logarithm of the highest scrypt cost, as in the `age` program. The library would derive it from this
/// machine's speed, and refuse a backup from a faster one.
const WORK_FACTOR_MAX: u8 = 22;

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// File written by `bocage keys backup`
    backup: PathBuf,
    /// Output file, which must not exist [default: your tenant key]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    #[command(flatten)]
    passphrase: From,
}

impl Restore {
    pub(super) fn run(self, at: &Invocation) -> Result<(), Failure> {
        let to = self.to.or_else(|| at.key.clone()).map_or_else(folders::tenant_key, Ok)?;
        let sealed = kit::read_bytes(&self.backup)?;
        if Kit::parse(&sealed).is_ok() {
            return Err(not_a_key_file(&self.backup));
        }
        let bytes = decrypt(&self.backup, &sealed, &self.passphrase)?;
        bocage_api::durable::create_parents(&to).map_err(|error| Failure::io(to.display(), &error))?;
        write_new(&to, kit::key_file_only(&bytes), super::backup::USE_TO)?;
        let key = load(&to)?;
        if let Ok(kit) = Kit::parse(&bytes) {
            kit::restore_retired_keys(&kit, &to)?;
            kit::restore_logins(&kit)?;
            for backup in &kit.backups {
                at.say.step(say::printable(&format!("{} has backups at {}", backup.app, backup.url)));
            }
        }
        let said = json!({ "key": to, "serial": key.successions.len() });
        at.say.done(&said, format!("Restored the key to {} (serial {}).", to.display(), key.successions.len()));
        Ok(())
    }
}

pub(crate) fn decrypt(path: &Path, sealed: &[u8], passphrase: &From) -> Result<Vec<u8>, Failure> {
    let mut identity = Identity::new(passphrase.known_one()?);
    identity.set_max_work_factor(WORK_FACTOR_MAX);
    age::decrypt(&identity, sealed).map_err(|error| {
        let what = format!("cannot decrypt {}: {error}", path.display());
        Failure::new(Exit::Unauthorised, Code::Backup, what).next("check the passphrase and the file")
    })
}
