//! Splits a sweep between machines. Shards share no file, so they need no coordination.
use std::{
    fs,
    path::{Path, PathBuf},
    str::FromStr,
};

use super::{
    folder::{self, Folder, ResultsError},
    runs::{Kept, parquets},
};

pub(super) const SHARDS: &str = "shards";

/// Written `K/N`: every Nth run of a sweep, starting with the Kth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    number: usize,
    count: usize,
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |(k, n): (&str, &str)| Some(Self { number: k.trim().parse().ok()?, count: n.trim().parse().ok()? });
        let shard = text.split_once('/').and_then(parse).filter(|it| (1..=it.count).contains(&it.number));
        shard.ok_or_else(|| "expected K/N with K from 1 to N, such as 3/16 (with Slurm, --array=1-16)".to_owned())
    }
}

impl Shard {
    pub(super) const fn has(self, run: usize) -> bool {
        run % self.count == self.number - 1
    }

    /// Where it saves its runs, within the directory of the whole sweep.
    #[must_use]
    pub fn directory(self, sweep: &Path) -> PathBuf {
        sweep.join(SHARDS).join(format!("{}-of-{}", self.number, self.count))
    }
}

/// Adds a shard's runs of one variant to the whole sweep's. The shard keeps them, so that it can still resume.
pub(super) fn merge(from: &Path, into: &Folder) -> Result<(), ResultsError> {
    for file in parquets(from)? {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if into.path(&name).exists() {
            continue;
        }
        // A copy between machines may have been cut short.
        Kept::open(&file)?;
        if fs::hard_link(&file, into.path(&name)).is_err() {
            into.write(&name, &folder::read(&file)?)?;
        }
    }
    Ok(())
}
