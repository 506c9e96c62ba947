//! A new party's key, with the recovery keys that it is born with: a genesis never changes.
use std::path::{Path, PathBuf};

use bocage_api::{
    keyfile::{KeyFile, KeyFileError, Kind},
    time::wall,
};
use clap::Args;

use crate::{
    failure::{Exit, Failure},
    folders::beside,
    kit::{self, Kit},
    tenant::Tenant,
};

/// Recovery options for a new key.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Recovery {
    /// Number of recovery keys to write next to a new key (at most 16)
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=16))]
    recovery: u32,
    /// Number of recovery keys needed to recover the key [default: a majority]
    #[arg(long, value_name = "K")]
    threshold: Option<u32>,
}

impl Recovery {
    /// The same, if it can be.
    pub fn checked(self) -> Result<Self, Failure> {
        let Self { recovery, threshold } = self;
        if threshold.is_some_and(|threshold| !(1..=recovery).contains(&threshold)) {
            let what = format!("--threshold must be between 1 and --recovery ({recovery})");
            return Err(Failure::new(Exit::Usage, "threshold", what));
        }
        Ok(self)
    }

    /// Makes a key and its recovery keys. Where those are.
    pub fn make(self, kind: Kind, name: &str, path: &Path) -> Result<(KeyFile, Vec<PathBuf>), KeyFileError> {
        let (key, apart) = self.generate(kind, name, self.recovery);
        create(&key, &apart, path).map(|paths| (key, paths))
    }

    /// Also writes the tenant's kit. That holds one recovery key, unless separate ones were asked for.
    pub fn make_tenant(self, name: &str, path: &Path) -> Result<(KeyFile, Vec<PathBuf>), KeyFileError> {
        let (key, mut apart) = self.generate(Kind::Tenant, name, self.recovery.max(1));
        let mut kit = Kit::new(key.genesis().expect("a tenant's key file has a genesis").tenant(), Vec::new());
        if self.recovery == 0 {
            kit.keys.append(&mut apart);
            kit.keys.push(key.clone());
        }
        let kit_path = kit::local_path(path, kit.tenant);
        kit::create(&kit_path, &kit)?;
        let paths = create(&key, &apart, path).inspect_err(|_| drop(std::fs::remove_file(&kit_path)))?;
        Ok((key, paths))
    }

    fn generate(self, kind: Kind, name: &str, count: u32) -> (KeyFile, Vec<KeyFile>) {
        let threshold = self.threshold.unwrap_or(count / 2 + 1);
        KeyFile::generate_with_recovery(kind, name, wall(), count as usize, threshold)
    }
}

/// The recovery keys first: a key whose recovery keys could not be written is not made.
fn create(key: &KeyFile, apart: &[KeyFile], path: &Path) -> Result<Vec<PathBuf>, KeyFileError> {
    if path.exists() {
        return Err(KeyFileError::Exists(path.to_owned()));
    }
    let mut paths = Vec::new();
    let written = (1..).zip(apart).try_for_each(|(number, spare)| {
        let at = beside(path, &format!(".recovery-{number}"));
        spare.create(&at).map(|()| paths.push(at))
    });
    let written = written.and_then(|()| key.create(path));
    if written.is_err() {
        for at in &paths {
            drop(std::fs::remove_file(at));
        }
    }
    written.map(|()| paths)
}

/// What to do with a new tenant's kit.
pub fn told_of_kit(tenant: &Tenant) -> String {
    let path = kit::local_path(&tenant.path, tenant.id());
    format!(
        "\n  Wrote your recovery kit: {}. Move it off this machine: you need it if you lose the key.",
        path.display()
    )
}

/// What to do with recovery keys.
pub fn told(paths: &[PathBuf]) -> String {
    match paths {
        [] => String::new(),
        [first, ..] => format!(
            "\n  Wrote {} recovery keys, starting with {}. Move each to a separate place off this machine.",
            paths.len(),
            first.display()
        ),
    }
}
