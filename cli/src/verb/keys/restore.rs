//! `bocage keys restore`: a key file out of its backup.
use std::{fs, path::PathBuf};

use age::scrypt::Identity;
use clap::Args;
use serde_json::json;

use super::{backup::write_new, load, passphrase::From};
use crate::{
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
};

/// A key file is some hundred bytes; with all successions that a party may have, some thousand.
const BACKUP_BYTES_MAX: u64 = 1 << 20;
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
        let to = self.to.or_else(|| at.globals.key.clone()).map_or_else(folders::tenant_key, Ok)?;
        let io = |error: std::io::Error| Failure::io(self.backup.display(), &error);
        if fs::metadata(&self.backup).map_err(io)?.len() > BACKUP_BYTES_MAX {
            let what = format!("{} is too large to be a key backup", self.backup.display());
            return Err(Failure::new(Exit::Usage, "backup", what));
        }
        let sealed = fs::read(&self.backup).map_err(io)?;
        let mut identity = Identity::new(self.passphrase.known_one()?);
        identity.set_max_work_factor(WORK_FACTOR_MAX);
        let bytes = age::decrypt(&identity, &sealed).map_err(|error| {
            let what = format!("cannot decrypt {}: {error}", self.backup.display());
            Failure::new(Exit::Unauthorised, "backup", what).next("check the passphrase and the file")
        })?;
        bocage_node::durable::create_parents(&to).map_err(|error| Failure::io(to.display(), &error))?;
        write_new(&to, &bytes)?;
        let key = load(&to)?;
        let said = json!({ "key": to, "serial": key.successions.len() });
        at.say.done(&said, format!("Restored the key to {} (serial {}).", to.display(), key.successions.len()));
        Ok(())
    }
}
