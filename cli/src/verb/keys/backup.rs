//! `bocage keys backup`: a key file, sealed with a passphrase in age's format, so that `age -d` opens it too.
//! A tenant's backup is also a recovery kit.
use std::{
    fs,
    path::{Path, PathBuf},
};

use age::scrypt::Recipient;
use bocage_api::{keyfile::Kind, words::Code};
use bocage_client::{
    failure::{Exit, Failure},
    folders::{self, beside},
    invocation::Invocation,
    kit::{self, Kit},
    kit_upkeep,
    tenant::Tenant,
};
use clap::Args;
use serde_json::json;

use super::{load, passphrase::From};
use crate::say::Results as _;

/// The base-2 logarithm of scrypt's cost, as in the `age` program. The library would weaken it on a busy machine.
const WORK_FACTOR: u8 = 18;

#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage keys backup NODE/keys/operator.key --to /media/usb/operator.key.age

A backup of a tenant key also has your retired keys, your logins and the URLs of your apps' backups.")]
pub(crate) struct Backup {
    /// Operator, tenant, node or recovery key file [default: your tenant key]
    file: Option<PathBuf>,
    /// Output file, which must not exist [default: the key file's path plus .age]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    #[command(flatten)]
    passphrase: From,
}

impl Backup {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let path = self.file.or_else(|| at.key.clone()).map_or_else(folders::tenant_key, Ok)?;
        let to = self.to.unwrap_or_else(|| beside(&path, ".age"));
        // Whatever is wrong with the file is found now and not when it is needed.
        let key = load(&path)?;
        let mut bytes = fs::read(&path).map_err(|error| Failure::io(path.display(), &error))?;
        let passphrase = self.passphrase.new_one()?;
        if let Some(genesis) = key.genesis().filter(|_| key.kind == Kind::Tenant) {
            let mut kit = Kit::new(genesis.tenant(), vec![key.clone()]);
            kit_upkeep::refresh(at, &Tenant::of(path.clone(), key.clone()), &mut kit).await;
            bytes = kit::append_to_key_file(&bytes, &kit);
        }
        write_new(&to, &encrypt(passphrase, &bytes)?, USE_TO)?;
        let said = json!({ "key": path, "backup": to, "serial": key.successions.len() });
        at.say.done(
            &said,
            format!(
                "Wrote an encrypted backup to {}.\n  To restore it: bocage keys restore {} --to FILE\n  Store it on \
                 another machine, and back up again after each key rotation.",
                to.display(),
                to.display()
            ),
        );
        Ok(())
    }
}

pub(crate) fn encrypt(passphrase: age::secrecy::SecretString, bytes: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut recipient = Recipient::new(passphrase);
    recipient.set_work_factor(WORK_FACTOR);
    age::encrypt(&recipient, bytes)
        .map_err(|error| Failure::new(Exit::Failed, Code::Backup, format!("cannot encrypt the backup: {error}")))
}

pub(super) const USE_TO: &str = "choose another file with --to";

/// For its owner's eyes only, and never over another file.
pub(crate) fn write_new(path: &Path, bytes: &[u8], advice: &str) -> Result<(), Failure> {
    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => Failure::new(
            Exit::Conflict,
            "exists",
            format!("{} already exists and will not be overwritten", path.display()),
        )
        .next(advice),
        _ => Failure::io(path.display(), &error),
    };
    bocage_api::durable::create_private(path, bytes).map_err(failed)
}
