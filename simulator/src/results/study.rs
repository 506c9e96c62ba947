//! A sweep: every variant of an experiment with every seed, on all cores, one file a run. Whenever it is broken off, what is
//! there is whole, and the same command does the rest: no run twice, none lost.
//!
//! ```text
//!   sweep.json                  which program and scenarios began it
//!   runs/VARIANT/scenario.toml  each variant as it is run
//!   runs/VARIANT/SEED.parquet   the rows of one run, its manifest within
//!   shards/K-of-N/              sweep.json, runs and manifest.json of one shard
//!   measures.parquet, .csv      the rows of all runs, in the end
//!   runs.csv                    the measures and counts of each whole run
//!   manifest.json               of the sweep; written last
//! ```
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    num::NonZero,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
    time::Instant,
};

use serde::{Deserialize, Serialize};

use super::{
    folder::{self, Folder, MANIFEST, ResultsError},
    job,
    manifest::{Manifest, Program},
    runs::{Kept, RUNS, counts, entries, kept, missed},
    shard::{self, SHARDS, Shard},
    table::{self, Parquet},
};
use crate::{Ended, Variant, cores::each, scenario::Experiment};

const SWEEP: &str = "sweep.json";
const LOCK: &str = ".lock";

/// By what a sweep is known again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Begun {
    scenario: String,
    program: Program,
    /// The BLAKE3 hash of each variant as it is run.
    variants: BTreeMap<String, String>,
}

/// What a sweep came to.
#[derive(Clone, Debug, Serialize)]
pub struct Swept {
    /// The scenario's name.
    pub scenario: String,
    /// Which program ran it.
    pub program: Program,
    /// Runs that there are now.
    pub runs: u64,
    /// Those of them that were there before.
    pub found: u64,
    /// Runs in which something was violated.
    pub violated: u64,
    /// Runs in which a node panicked.
    pub crashed: u64,
    /// By variant.
    pub variants: BTreeMap<String, OfVariant>,
    /// What this part of it took to compute.
    pub wall_s: f64,
}

/// What one variant came to.
#[derive(Clone, Debug, Default, Serialize)]
pub struct OfVariant {
    /// The hash of its scenario.
    pub config_hash: String,
    /// Its runs.
    pub runs: u64,
    /// Those in which something was violated.
    pub violated: u64,
    /// What must hold on the average of its runs and does not.
    pub missed: Vec<String>,
    /// The trace hash of each seed.
    pub trace_hashes: BTreeMap<u64, String>,
    /// Another variant that had the very same runs: what tells the two apart has no effect on any node.
    pub same_as: Option<String>,
}

impl Swept {
    /// How it ended: as the worst of its runs, or violated if an average was missed.
    #[must_use]
    pub fn ended(&self) -> Ended {
        match () {
            () if self.crashed > 0 => Ended::Crashed,
            () if self.violated > 0 || self.variants.values().any(|of| !of.missed.is_empty()) => Ended::Violated,
            () => Ended::Well,
        }
    }
}

/// Told after each run: how many are done of how many, and how many of these were there before.
pub type Progress<'a> = &'a (dyn Fn(usize, usize, usize) + Sync);

/// Runs whatever of a sweep is not there yet.
///
/// # Errors
/// When the folder is of another sweep, or cannot be written. What was run is kept.
pub fn sweep_into(
    experiment: &Experiment,
    variants: &[Variant],
    seeds: std::ops::Range<u64>,
    path: &Path,
    threads: NonZero<usize>,
    progress: Progress<'_>,
) -> Result<Swept, ResultsError> {
    let study = Study::open(experiment, variants, seeds, None, path)?;
    study.run(threads, progress)?;
    study.finish()
}

/// A sweep in progress, which holds the lock on its directory.
#[derive(Debug)]
pub struct Study {
    path: PathBuf,
    folder: Folder,
    lock: fs::File,
    begun: Begun,
    variants: Vec<Variant>,
    shard: Option<Shard>,
    missing: Vec<(usize, u64)>,
    found: usize,
    began: Instant,
}

impl Study {
    /// Starts or resumes a sweep in `path`. A shard works in a subdirectory, and the whole sweep merges those.
    pub fn open(
        experiment: &Experiment,
        variants: &[Variant],
        seeds: std::ops::Range<u64>,
        shard: Option<Shard>,
        path: &Path,
    ) -> Result<Self, ResultsError> {
        let began = Instant::now();
        let begun = Begun {
            scenario: experiment.scenario().name.clone(),
            program: Program::this(),
            variants: variants.iter().map(|it| (it.name.clone(), hash(&it.scenario.to_toml()))).collect(),
        };
        // A shard should fail now if it could not be merged later.
        if shard.is_some() && !begun.is_in(path)? {
            Folder::new(path, &[LOCK, SWEEP, SHARDS])?;
        }
        let path = shard.map_or_else(|| path.to_owned(), |shard| shard.directory(path));
        let folder = Folder::open(&path)?;
        let (lock, variants) = (lock(&folder)?, variants.to_vec());
        let mut this = Self { path, folder, lock, begun, variants, shard, missing: Vec::new(), found: 0, began };
        this.begin()?;
        let count = this.variants.len();
        let all = seeds.flat_map(|seed| (0..count).map(move |variant| (variant, seed)));
        for (_, (variant, seed)) in all.enumerate().filter(|(index, _)| shard.is_none_or(|it| it.has(*index))) {
            if this.has(variant, seed)? {
                this.found += 1;
            } else {
                this.missing.push((variant, seed));
            }
        }
        if !this.missing.is_empty() {
            // It would say that the sweep has ended.
            this.folder.remove(MANIFEST)?;
        }
        Ok(this)
    }

    fn begin(&self) -> Result<(), ResultsError> {
        // Shards are checked first, so that a merge with the wrong scenario does not claim the directory.
        let mut shards = Vec::new();
        for shard in entries(&self.folder.path(SHARDS))? {
            shards.extend(self.begun.is_in(&shard)?.then_some(shard));
        }
        if !self.begun.is_in(&self.path)? {
            let text = serde_json::to_string_pretty(&self.begun).expect("it holds nothing that JSON cannot");
            Folder::new(&self.path, &[LOCK, SWEEP, SHARDS])?.write(SWEEP, text.as_bytes())?;
        }
        for (index, variant) in self.variants.iter().enumerate() {
            let folder = Folder::open(&self.directory(index))?;
            folder.write("scenario.toml", variant.scenario.to_toml().as_bytes())?;
            for shard in &shards {
                shard::merge(&shard.join(RUNS).join(&variant.name), &folder)?;
            }
        }
        Ok(())
    }

    fn directory(&self, variant: usize) -> PathBuf {
        self.folder.path(RUNS).join(&self.variants[variant].name)
    }

    /// Reads a saved run, so that damage is reported before the others are computed.
    fn has(&self, variant: usize, seed: u64) -> Result<bool, ResultsError> {
        let path = self.directory(variant).join(format!("{seed}.parquet"));
        if !path.exists() {
            return Ok(false);
        }
        let Manifest { variant: of, seed: with, .. } = Kept::open(&path)?.manifest;
        if (&of, with) != (&self.variants[variant].name, seed) {
            return Err(ResultsError::Damaged { path, what: format!("it is the run of {of} with seed {with}") });
        }
        Ok(true)
    }

    /// The runs that were missing when it was opened, as a variant's index and a seed.
    #[must_use]
    pub fn missing(&self) -> &[(usize, u64)] {
        &self.missing
    }

    /// Saves the result of [`Job::run`](super::Job::run) for one of [`Self::missing`].
    pub fn save(&self, variant: usize, seed: u64, parquet: &[u8]) -> Result<(), ResultsError> {
        Folder::open(&self.directory(variant))?.write(&format!("{seed}.parquet"), parquet)
    }

    /// Computes the missing runs here, and stops at the first that cannot be saved.
    pub fn run(&self, threads: NonZero<usize>, progress: Progress<'_>) -> Result<(), ResultsError> {
        let (done, all) = (AtomicUsize::new(self.found), self.found + self.missing.len());
        progress(self.found, all, self.found);
        each(self.missing.iter(), threads, |&(variant, seed)| {
            self.save(variant, seed, &job::run(&self.variants[variant], seed)?)?;
            progress(done.fetch_add(1, Ordering::Relaxed) + 1, all, self.found);
            Ok(())
        })
    }

    /// Summarises all saved runs, including seeds of earlier commands. A shard leaves tables and means to the merge.
    pub fn finish(&self) -> Result<Swept, ResultsError> {
        let is_idle = self.shard.is_some() && self.found == 0 && self.missing.is_empty();
        let runs = if is_idle { Vec::new() } else { kept(&self.path)? };
        let mut swept = self.summarise(&runs)?;
        if self.shard.is_none() {
            self.judge(&mut swept, &runs);
            write_tables(&self.folder, &runs)?;
        }
        let text = serde_json::to_string_pretty(&swept).expect("it holds nothing that JSON cannot");
        self.folder.write(MANIFEST, (text + "\n").as_bytes())?;
        Ok(swept)
    }

    fn summarise(&self, runs: &[Kept]) -> Result<Swept, ResultsError> {
        let mut variants = BTreeMap::<String, OfVariant>::new();
        for run in runs {
            let Manifest { variant, seed, ended, trace_hash, .. } = &run.manifest;
            let Some(config_hash) = self.begun.variants.get(variant) else {
                let what = format!(
                    "it is a run of {variant}, which is not a variant of this sweep: move it elsewhere, then rerun \
                     the sweep"
                );
                return Err(ResultsError::Unreadable { path: run.path.clone(), what });
            };
            let of = variants.entry(variant.clone()).or_default();
            of.runs += 1;
            of.violated += u64::from(ended != "well");
            of.trace_hashes.insert(*seed, trace_hash.clone());
            of.config_hash.clone_from(config_hash);
        }
        Ok(Swept {
            scenario: self.begun.scenario.clone(),
            program: self.begun.program.clone(),
            runs: runs.len() as u64,
            found: runs.len().saturating_sub(self.missing.len()) as u64,
            violated: variants.values().map(|of| of.violated).sum(),
            crashed: runs.iter().filter(|run| run.manifest.ended == "crashed").count() as u64,
            variants,
            wall_s: self.began.elapsed().as_secs_f64(),
        })
    }

    /// Adds the findings that need all runs: missed means and identical variants.
    fn judge(&self, swept: &mut Swept, runs: &[Kept]) {
        for Variant { name, scenario, .. } in &self.variants {
            if let Some(of) = swept.variants.get_mut(name) {
                of.missed = missed(scenario, runs.iter().map(|run| &run.manifest).filter(|run| run.variant == *name));
            }
        }
        let mut first_with = BTreeMap::new();
        for (name, of) in &mut swept.variants {
            let first = first_with.entry(of.trace_hashes.clone()).or_insert(name);
            of.same_as = (*first != name).then(|| (*first).clone());
        }
    }
}

impl Drop for Study {
    fn drop(&mut self) {
        // Closing the file is not enough if a forked worker has inherited it.
        let _ = self.lock.unlock();
    }
}

impl Begun {
    /// Whether this sweep has begun in `path`. Finding another is an error.
    fn is_in(&self, path: &Path) -> Result<bool, ResultsError> {
        let file = path.join(SWEEP);
        if !file.exists() {
            return Ok(false);
        }
        let before: Self = serde_json::from_slice(&folder::read(&file)?)
            .map_err(|error| ResultsError::Unreadable { path: file, what: error.to_string() })?;
        let differs = |what: &str| Err(ResultsError::Differs { path: path.to_owned(), what: what.to_owned() });
        match () {
            () if before.variants != self.variants => differs("the scenario or its grid has changed"),
            () if before.program != self.program => differs("another build of the program began it"),
            () => Ok(true),
        }
    }
}

/// Nobody else works in the folder while the file is held.
fn lock(folder: &Folder) -> Result<fs::File, ResultsError> {
    let path = folder.path(LOCK);
    let file = fs::File::create(&path).map_err(|why| ResultsError::io("made", &path, why))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => {
            let why = io::Error::new(io::ErrorKind::ResourceBusy, "another sweep is running in this directory");
            Err(ResultsError::io("locked", &path, why))
        }
        Err(fs::TryLockError::Error(why)) => Err(ResultsError::io("locked", &path, why)),
    }
}

fn write_tables(folder: &Folder, runs: &[Kept]) -> Result<(), ResultsError> {
    let (file, part) = (folder.path("measures.csv"), folder.path(".measures.csv.part"));
    let failed = |why| ResultsError::io("written", &file, why);
    let mut writer = csv::Writer::from_writer(io::BufWriter::new(fs::File::create(&part).map_err(failed)?));
    let mut whole = Parquet::new();
    let mut summary = csv::Writer::from_writer(Vec::new());
    summary.write_record(["variant", "seed", "measure", "unit", "value"]).map_err(|error| failed(error.into()))?;
    for (number, (run, counts)) in runs.iter().zip(counts(runs.iter())).enumerate() {
        let Manifest { variant, seed, measures, .. } = &run.manifest;
        let rows = run.rows()?;
        whole.add(variant, &rows).map_err(|error| ResultsError::table(&folder.path("measures.parquet"), &error))?;
        table::write_csv(&mut writer, number == 0, variant, &rows).map_err(failed)?;
        for (measure, value) in measures.iter().chain(&counts) {
            let unit = crate::measure::unit(measure);
            let record = [variant, &seed.to_string(), measure, unit, &value.to_string()];
            summary.write_record(record).map_err(|error| failed(error.into()))?;
        }
    }
    let mut buffered = writer.into_inner().map_err(|error| failed(error.into_error()))?;
    let synced = buffered.flush().and_then(|()| buffered.get_ref().sync_all());
    synced.and_then(|()| fs::rename(&part, &file)).map_err(failed)?;
    let whole = whole.finish().map_err(|error| ResultsError::table(&folder.path("measures.parquet"), &error))?;
    folder.write("measures.parquet", &whole)?;
    let summary = summary.into_inner().map_err(|error| failed(error.into_error()))?;
    folder.write("runs.csv", &summary)
}

fn hash(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex().to_string()
}
