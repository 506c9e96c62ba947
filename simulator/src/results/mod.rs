//! Results that go into a paper: what a run measured, in long form; the scenario as it was run; and a manifest by which
//! anybody can run it again and see that it is the same.
//!
//! ```text
//!   measures.parquet   rows: time, seed, variant, measure, unit, labels, value
//!   measures.csv       the same
//!   scenario.toml      every include and default written out
//!   report.json        what `bocage sim run --output json` says
//!   manifest.json      commit, seed, hashes, trace hash, what it took; written last
//! ```
pub(crate) mod folder;
pub(crate) mod manifest;
pub(crate) mod row;
pub(crate) mod table;
pub(crate) mod runs;
pub(crate) mod study;
mod shard;
mod job;
pub(crate) mod compare;
pub(crate) mod gathered;

use std::path::Path;

pub use compare::{Compared, Comparison, OneSided, compare};
pub use folder::ResultsError;
pub use gathered::{Gathered, gather};
pub use job::Job;
pub use manifest::{Manifest, Program};
pub use row::{MEASURES, Row, unit};
pub use runs::{Kept, kept};
pub use shard::Shard;
pub use study::{OfVariant, Progress, Study, Swept, sweep_into};

use crate::{Options, Report, Spectator, scenario::Experiment};
use bocage_protocol::node::Node;
use folder::{Folder, MANIFEST};
use table::Parquet;

/// The variant of a scenario as it stands.
const BASE: &str = "base";

const SCENARIO: &str = "scenario.toml";

/// What a run that did not end may have left.
const BEFORE_THE_MANIFEST: [&str; 4] = [SCENARIO, "measures.parquet", "measures.csv", "report.json"];

/// A run with its rows.
#[derive(Clone, Debug)]
pub struct Measured {
    /// What the run said.
    pub report: Report,
    /// What it measured on the way.
    pub rows: Vec<Row>,
    /// So many more rows were taken and not kept.
    pub rows_left_out: u64,
}

/// Runs the scenario of an experiment as it stands, and keeps what it measured in a folder that is new or empty. Nothing is kept if the
/// spectator leaves before the end.
///
/// # Errors
/// When the folder holds something already, before anything is run; when it cannot be written.
pub fn run_into(
    experiment: &Experiment,
    seed: u64,
    folder: &Path,
    spectator: &mut dyn Spectator,
) -> Result<Option<Report>, ResultsError> {
    let folder = begin(experiment, folder)?;
    let measured = crate::measure_before::<Node>(experiment.scenario(), seed, &Options::default(), spectator);
    let Some(measured) = measured else { return Ok(None) };
    keep(experiment, &measured, &folder)?;
    Ok(Some(measured.report))
}

/// The folder, before anything is run: with the scenario in it. One in which a run of the same scenario did not end is taken again.
fn begin(experiment: &Experiment, path: &Path) -> Result<Folder, ResultsError> {
    let scenario = experiment.scenario().to_toml();
    let is_begun = folder::read(&path.join(SCENARIO)).is_ok_and(|there| there == scenario.as_bytes());
    let folder = Folder::new(path, if is_begun { &BEFORE_THE_MANIFEST } else { &[] })?;
    folder.write(SCENARIO, scenario.as_bytes())?;
    Ok(folder)
}

/// Writes what one run of the scenario as it stands came to.
fn keep(experiment: &Experiment, measured: &Measured, folder: &Folder) -> Result<(), ResultsError> {
    let mut manifest = base(experiment, measured);
    let rows = &measured.rows;
    let parquet = parquet(&folder.path("measures.parquet"), &manifest, rows)?;
    let mut csv = Vec::new();
    let mut writer = csv::Writer::from_writer(&mut csv);
    let path = folder.path("measures.csv");
    table::write_csv(&mut writer, true, BASE, rows).map_err(|why| ResultsError::io("written", &path, why))?;
    drop(writer);
    let report = measured.report.to_json() + "\n";
    let files = [("measures.parquet", &parquet[..]), ("measures.csv", &csv), ("report.json", report.as_bytes())];
    for (name, bytes) in files {
        folder.write(name, bytes)?;
        manifest.files.insert(name.to_owned(), blake3::hash(bytes).to_hex().to_string());
    }
    folder.write(MANIFEST, manifest.to_json().as_bytes())
}

/// The manifest of a run of the scenario as it stands.
fn base(experiment: &Experiment, measured: &Measured) -> Manifest {
    let (config, rows) = (experiment.scenario().to_toml(), measured.rows.len() as u64);
    Manifest::new(&measured.report, BASE, &config, experiment.hashes(), rows, measured.rows_left_out)
}

/// The Parquet file of one run, its manifest within.
pub(crate) fn parquet(path: &Path, manifest: &Manifest, rows: &[Row]) -> Result<Vec<u8>, ResultsError> {
    Parquet::of_run(manifest.to_json(), &manifest.variant, rows).map_err(|error| ResultsError::table(path, &error))
}
