//! Results that were kept, found again: of one run, of all runs of one variant, or of a whole sweep.
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use super::{
    folder::{self, ResultsError},
    manifest::Manifest,
    row::Row,
    table,
};
use crate::{Scenario, sweep};

/// Where a sweep keeps its runs: `runs/VARIANT/SEED.parquet`.
pub(crate) const RUNS: &str = "runs";

/// One run whose results were kept.
#[derive(Clone, Debug)]
pub struct Kept {
    /// What is known of it.
    pub manifest: Manifest,
    pub(super) path: PathBuf,
}

impl Kept {
    /// The Parquet file of one run.
    pub(crate) fn open(path: &Path) -> Result<Self, ResultsError> {
        let damaged = |what: String| ResultsError::Damaged { path: path.to_owned(), what };
        let run = table::run_of(folder::read(path)?).map_err(|error| damaged(error.to_string()))?;
        let manifest = serde_json::from_str(&run).map_err(|error| damaged(format!("its manifest: {error}")))?;
        Ok(Self { manifest, path: path.to_owned() })
    }

    /// Its rows.
    pub(crate) fn rows(&self) -> Result<Vec<Row>, ResultsError> {
        let rows = table::read(folder::read(&self.path)?);
        rows.map_err(|error| ResultsError::Damaged { path: self.path.clone(), what: error.to_string() })
    }
}

/// Every run in a folder that `sim run --out` or `sim sweep --out` made, or in one variant's folder of a sweep; by variant,
/// then seed.
///
/// # Errors
/// When there is none, or one cannot be read.
pub fn kept(path: &Path) -> Result<Vec<Kept>, ResultsError> {
    let runs = path.join(RUNS);
    let mut found = match () {
        () if runs.is_dir() => {
            let mut all = Vec::new();
            for variant in entries(&runs)? {
                all.extend(parquets(&variant)?);
            }
            all
        }
        () if path.join("measures.parquet").is_file() => vec![path.join("measures.parquet")],
        () if path.is_dir() => parquets(path)?,
        () => vec![path.to_owned()],
    };
    found.sort_unstable();
    let mut all = BTreeMap::new();
    for file in found {
        let kept = Kept::open(&file)?;
        all.insert((in_order(&kept.manifest.variant), kept.manifest.seed), kept);
    }
    if all.is_empty() {
        let what = if path.join(super::shard::SHARDS).is_dir() {
            "its shards are not merged: repeat the sweep without --shard"
        } else {
            "no results found: pass a directory written by sim run --out or sim sweep --out"
        };
        return Err(ResultsError::Unreadable { path: path.to_owned(), what: what.to_owned() });
    }
    Ok(all.into_values().collect())
}

/// Names of variants in the order of their numbers: `probe_ms=500` before `probe_ms=1000`.
fn in_order(variant: &str) -> Vec<(Option<u64>, String)> {
    variant.split([',', '=']).map(|part| (part.parse().ok(), part.to_owned())).collect()
}

/// What a scenario expects on the average of its runs and did not come true.
pub(crate) fn missed<'r>(scenario: &Scenario, runs: impl Iterator<Item = &'r Manifest>) -> Vec<String> {
    let mut values: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
    for (measure, value) in runs.flat_map(|run| &run.measures) {
        let (total, count) = values.entry(measure).or_default();
        (*total, *count) = (*total + value, *count + 1.0);
    }
    // No digits that nobody reads.
    let mean = |(total, count): &(f64, f64)| (total / count * 1e6).round() / 1e6;
    sweep::missed(scenario, |measure| values.get(measure).map(mean))
}

/// The counts of each of these runs. What only others of them counted never happened in it: that is a 0, and no gap.
#[expect(clippy::cast_precision_loss, reason = "for people, who need no 16th digit")]
pub(crate) fn counts<'r>(runs: impl Iterator<Item = &'r Kept> + Clone) -> impl Iterator<Item = BTreeMap<String, f64>> {
    let names: BTreeSet<&String> = runs.clone().flat_map(|run| run.manifest.counts.keys()).collect();
    runs.map(move |run| {
        let count = |name: &String| run.manifest.counts.get(name).map_or(0.0, |count| *count as f64);
        names.iter().map(|name| ((*name).clone(), count(name))).collect()
    })
}

pub(super) fn parquets(folder: &Path) -> Result<Vec<PathBuf>, ResultsError> {
    let is_run = |path: &PathBuf| {
        let hidden = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
        !hidden && path.extension().is_some_and(|extension| extension == "parquet")
    };
    Ok(entries(folder)?.into_iter().filter(is_run).collect())
}

pub(super) fn entries(folder: &Path) -> Result<Vec<PathBuf>, ResultsError> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let read = || std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>, std::io::Error>>();
    read().map_err(|why| ResultsError::io("read", folder, why))
}
