//! `bocage sim report`: results as one page.
use std::{path::PathBuf, process::ExitCode};

use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Args;
use serde::Serialize;

use super::unkept;
use crate::say::Results as _;

/// Writes a self-contained HTML file. Each chart's data and Vega-Lite specification go in figures/ next to it.
#[derive(Debug, Args)]
pub(crate) struct Report {
    /// Results directory from `sim run --out` or `sim sweep --out`
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

#[derive(Serialize)]
struct Made {
    report: PathBuf,
    figures: usize,
}

impl Report {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let figures = bocage_simulator::write_report(&self.folder).map_err(|error| unkept(&error))?;
        let made = Made { report: self.folder.join("report.html"), figures };
        at.say.result(&made, |made| format!("{}\n", made.report.display()));
        Ok(ExitCode::SUCCESS)
    }
}
