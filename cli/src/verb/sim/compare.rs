//! `bocage sim compare`: two sets of runs, seed by seed.
use std::{path::PathBuf, process::ExitCode};

use bocage_client::{failure::Failure, invocation::Invocation};
use bocage_simulator::results;
use clap::Args;

use super::unkept;
use crate::say::Results as _;

/// Pairs runs by seed, since equal seeds inject the same faults. Reports the mean difference, its 95 % confidence
/// interval (paired Student's t) and the effect size (Cohen's d of paired differences).
#[derive(Debug, Args)]
#[command(after_help = "Example:
  bocage sim compare results/lab/runs/knobs.probe_ms=500 results/lab/runs/knobs.probe_ms=2000")]
pub(crate) struct Compare {
    /// Results directory from `sim run --out` or `sim sweep --out`, or one variant's subdirectory
    #[arg(value_name = "A")]
    a: PathBuf,
    /// Results directory to compare with A
    #[arg(value_name = "B")]
    b: PathBuf,
}

impl Compare {
    pub(crate) fn run(&self, at: &Invocation) -> Result<ExitCode, Failure> {
        let comparison = results::compare(&self.a, &self.b).map_err(|error| unkept(&error))?;
        at.say.result(&comparison, results::Comparison::to_text);
        Ok(ExitCode::SUCCESS)
    }
}
