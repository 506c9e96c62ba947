//! The two sides of `bocage.sweep`: the results directory on the caller's machine, and the runs on the workers.
use std::path::PathBuf;

use bocage_simulator::{
    Experiment,
    results::{self, Job},
};
use pyo3::{exceptions::PyRuntimeError, prelude::*, types::PyBytes};

use crate::{seed_range, unkept, warn, wrong};

/// Holds the lock on a sweep's directory until it is closed.
#[pyclass]
pub(crate) struct Study {
    open: Option<results::Study>,
    /// For each variant, the argument of `run_job`.
    #[pyo3(get)]
    jobs: Vec<String>,
}

#[pymethods]
impl Study {
    #[new]
    #[expect(clippy::needless_pass_by_value, reason = "pyo3 extracts owned paths")]
    fn new(
        py: Python<'_>,
        scenario: &str,
        is_text: bool,
        seed: Option<u64>,
        seeds: Option<u64>,
        out: PathBuf,
    ) -> PyResult<Self> {
        let experiment = if is_text { Experiment::parse(scenario) } else { Experiment::load(scenario.as_ref()) };
        let experiment = experiment.map_err(|error| wrong(py, &error))?;
        warn(py, &experiment)?;
        let variants = experiment.variants().map_err(|error| wrong(py, &error))?;
        let grid = &experiment.scenario().sweep;
        let seeds = seed_range(seed.unwrap_or(grid.first_seed), seeds.unwrap_or(grid.seeds))?;
        let open = py.detach(|| results::Study::open(&experiment, &variants, seeds, None, &out));
        let jobs = variants.iter().map(|it| serde_json::to_string(&Job::new(it)).expect("a job is plain JSON"));
        Ok(Self { open: Some(open.map_err(|error| unkept(&error))?), jobs: jobs.collect() })
    }

    fn missing(&self) -> PyResult<Vec<(usize, u64)>> {
        Ok(self.opened()?.missing().to_vec())
    }

    fn save(&self, variant: usize, seed: u64, parquet: &[u8]) -> PyResult<()> {
        self.opened()?.save(variant, seed, parquet).map_err(|error| unkept(&error))
    }

    fn finish(&self, py: Python<'_>) -> PyResult<()> {
        let study = self.opened()?;
        py.detach(|| study.finish()).map(drop).map_err(|error| unkept(&error))
    }

    fn close(&mut self) {
        self.open = None;
    }
}

impl Study {
    fn opened(&self) -> PyResult<&results::Study> {
        self.open.as_ref().ok_or_else(|| PyRuntimeError::new_err("the sweep is closed"))
    }
}

/// Returns the run's Parquet file.
#[pyfunction]
pub(crate) fn run_job<'py>(py: Python<'py>, job: &str, seed: u64) -> PyResult<Bound<'py, PyBytes>> {
    let job: Job =
        serde_json::from_str(job).map_err(|error| PyRuntimeError::new_err(format!("invalid job: {error}")))?;
    // A worker thread's stack can be smaller than a run needs.
    let ran = py.detach(|| std::thread::spawn(move || job.run(seed)).join());
    let parquet = ran.unwrap_or_else(|_| Err(format!("the simulator panicked with seed {seed}")));
    Ok(PyBytes::new(py, &parquet.map_err(PyRuntimeError::new_err)?))
}
