//! The files that a recovery reads.

use std::{
    io,
    path::{self, Path, PathBuf},
};

use bocage_api::keyfile::{KeyFile, Kind};
use bocage_client::{
    failure::{Exit, Failure},
    kit::{self, Kit},
};
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::verb::keys::{load_kind, passphrase, restore};

#[derive(Debug, Args, Serialize, Deserialize)]
pub(super) struct Sources {
    /// Recovery key file (repeat to meet the threshold)
    #[arg(long, value_name = "FILE", required_unless_present = "kit")]
    recovery: Vec<PathBuf>,
    /// Recovery kit, or a backup of a tenant key
    #[arg(long, value_name = "FILE")]
    kit: Option<PathBuf>,
    #[command(flatten)]
    passphrase: passphrase::From,
}

pub(super) struct Loaded {
    /// Of one owner. If there are none, the kit has a tenant key.
    pub(super) recovery: Vec<KeyFile>,
    pub(super) kit: Option<Kit>,
}

impl Sources {
    pub(super) fn load(&self) -> Result<Loaded, Failure> {
        let mut kit = self.kit.as_deref().map(|path| self.read_kit(path)).transpose()?;
        let mut recovery = Vec::new();
        for path in &self.recovery {
            match kit::read_if_kit(path)? {
                Some(found) if kit.is_none() => kit = Some(found),
                _ => recovery.push(load_kind(path, Kind::Recovery)?),
            }
        }
        recovery.extend(kit.iter().flat_map(|kit| kit.keys_of(Kind::Recovery)).cloned());
        let owners: Option<Vec<_>> = recovery.iter().map(KeyFile::genesis).collect();
        let Some(owners) = owners else {
            return Err(Failure::new(Exit::Usage, "no-party", "the recovery key does not identify its owner"));
        };
        if owners
            .iter()
            .any(|owner| *owner != owners[0] || kit.as_ref().is_some_and(|kit| kit.tenant != owner.tenant()))
        {
            return Err(Failure::new(Exit::Usage, "no-party", "the recovery keys have different owners")
                .next("check each key's owner: bocage keys show FILE"));
        }
        if recovery.is_empty() && kit.as_ref().is_none_or(|kit| kit.keys.is_empty()) {
            let what = "this kit holds no keys, because the tenant was created with separate recovery keys";
            return Err(Failure::new(Exit::Unauthorised, "recovery", what).next("add each with --recovery FILE"));
        }
        Ok(Loaded { recovery, kit })
    }

    fn read_kit(&self, path: &Path) -> Result<Kit, Failure> {
        let mut bytes = kit::read_bytes(path)?;
        if kit::is_encrypted(&bytes) {
            bytes = restore::decrypt(path, &bytes, &self.passphrase)?;
        }
        kit::parse(path, &bytes).or_else(|failure| Kit::of_key_file(&bytes).ok_or(failure))
    }

    /// The same files, from any working directory.
    pub(super) fn absolute(&self) -> io::Result<Self> {
        Ok(Self {
            recovery: self.recovery.iter().map(path::absolute).collect::<io::Result<_>>()?,
            kit: self.kit.as_ref().map(path::absolute).transpose()?,
            passphrase: self.passphrase.absolute()?,
        })
    }
}
