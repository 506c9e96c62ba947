//! `bocage sim calibrate`: the figures that turn distance into delay, fitted to measured round trips.
use std::{fmt::Write as _, path::PathBuf, process::ExitCode};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_simulator::geo::fit::{Deviation, FitError, Fitted, Measured};
use clap::Args;

use crate::say::Results as _;

/// Fits latency as a multiple of the fibre propagation delay plus a constant, by least absolute relative deviation.
/// Jitter is fitted to the difference between mean and minimum round-trip times.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim calibrate --matrix rtt_matrix_min_ms.csv --average rtt_matrix_avg_ms.csv --cities cities.csv
  bocage sim calibrate --matrix rtt_matrix_min_ms.csv --cities cities.csv --check p50.json --check-cities regions.csv

A matrix is a square CSV of milliseconds with names in the first row and column, or a cloudping.co response.
A locations file is a CSV with the columns city (or region), lat and lon.")]
pub(crate) struct Calibrate {
    /// Matrix of minimum round-trip times
    #[arg(long, value_name = "FILE")]
    matrix: PathBuf,
    /// Locations file for --matrix
    #[arg(long, value_name = "FILE")]
    cities: PathBuf,
    /// Matrix of mean round-trip times, used to fit jitter [default: keep the built-in jitter]
    #[arg(long, value_name = "FILE")]
    average: Option<PathBuf>,
    /// Independent round-trip matrix to validate the fit against
    #[arg(long, value_name = "FILE", requires = "check_cities")]
    check: Option<PathBuf>,
    /// Locations file for --check
    #[arg(long, value_name = "FILE", requires = "check")]
    check_cities: Option<PathBuf>,
    /// Write the fitted parameters to this file (the built-in ones are in simulator/data/delay.toml)
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

impl Calibrate {
    pub(crate) fn run(&self, at: &Invocation) -> Result<ExitCode, Failure> {
        let unfit = |error: FitError| {
            Failure::new(Exit::Usage, "measurements", error.to_string()).next("for the file formats, see --help")
        };
        let measured = Measured::read(&self.matrix, &self.cities).map_err(unfit)?;
        let figures = measured.fit(self.average.as_deref()).map_err(unfit)?;
        let others = self.check.as_ref().zip(self.check_cities.as_ref());
        let others = others.map(|(matrix, cities)| Measured::read(matrix, cities)).transpose().map_err(unfit)?;
        let checked = others.as_ref().map(|others| others.deviation(&figures));
        let misplaced = std::iter::once(&measured).chain(&others).flat_map(Measured::misplaced).cloned().collect();
        let fitted = Fitted { error: measured.deviation(&figures), figures, checked, misplaced };
        if let Some(path) = &self.write {
            let name = |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let why = format!(
                "Fitted by bocage sim calibrate to {} pairs of {} (data sources: docs/simulator/validity.md).",
                fitted.error.pairs,
                name(&self.matrix)
            );
            std::fs::write(path, fitted.figures.to_file(&why)).map_err(|why| {
                Failure::new(Exit::Usage, "figures", format!("cannot write {}: {why}", path.display()))
                    .next("pass --write a path in an existing directory")
            })?;
        }
        at.say.result(&fitted, shown);
        Ok(ExitCode::SUCCESS)
    }
}

fn shown(fitted: &Fitted) -> String {
    let figures = &fitted.figures;
    let mut text = String::new();
    let mut line = |shown: std::fmt::Arguments| writeln!(text, "{shown}").expect("a String takes every line");
    let factor = format!("{}.{:03}", figures.fibre_per_mille / 1_000, figures.fibre_per_mille % 1_000);
    line(format_args!("one-way delay: {factor} × great-circle fibre propagation time + {} µs", figures.fixed_us));
    line(format_args!("mean one-way jitter by decile of pairs: {:?} µs", figures.jitter_us));
    if !fitted.misplaced.is_empty() {
        let places = fitted.misplaced.join(", ");
        line(format_args!("excluded (faster than light for the stated location): {places}"));
    }
    let mut deviation = |what: &str, of: &Deviation| {
        line(format_args!(
            "{what}, {} pairs: error {:.1} % (median), {:.1} % (p90); bias {:+.1} %",
            of.pairs,
            100.0 * of.median,
            100.0 * of.p90,
            100.0 * of.bias
        ));
        for band in &of.bands {
            line(format_args!(
                "  from {:>5} km, {:>5} pairs: {:>5.1} %, {:>5.1} %; bias {:+.1} %",
                band.from_km,
                band.pairs,
                100.0 * band.median,
                100.0 * band.p90,
                100.0 * band.bias
            ));
        }
    };
    deviation("fit", &fitted.error);
    fitted.checked.iter().for_each(|checked| deviation("validation", checked));
    text
}
