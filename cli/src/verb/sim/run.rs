//! `bocage sim run`: one scenario as it stands, with one seed or with many.
use std::{num::NonZero, path::PathBuf, process::ExitCode, time::Duration};

use bocage_client::{failure::Failure, invocation::Invocation};
use bocage_protocol::node::Node;
use bocage_simulator::{Options, Spectator, results, run_before};
use clap::Args;
use indicatif::ProgressBar;

use super::{cores, load, seeds_from, sweep::progress, unkept};
use crate::say;

/// Runs are deterministic: the same scenario and seed produce the same events and trace hash.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim new three && bocage sim run three.toml --seed 7
  bocage sim run lab.toml --out results/lab-1       write measures.parquet, measures.csv, scenario.toml, manifest.json

Exit codes: 0 no violations, 1 a property was violated, 2 invalid scenario or results not saved, 3 a node crashed.")]
pub(crate) struct Run {
    /// Scenario file
    #[arg(value_name = "SCENARIO.toml")]
    scenario: PathBuf,
    /// Random seed
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Run N seeds in parallel, starting at --seed, and print a summary; use `sim sweep` to save each run
    #[arg(long, value_name = "N", conflicts_with = "out")]
    seeds: Option<NonZero<u64>>,
    /// Save results in this new or empty directory
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Share of nodes on the previous wire protocol version, in thousandths (overrides the scenario)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1_000))]
    previous_wire_per_mille: Option<u32>,
}

/// Shows how far a run is.
struct Clock(ProgressBar);

impl Spectator for Clock {
    fn every(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn stays(&mut self, at: Duration) -> bool {
        self.0.set_position(at.as_secs());
        true
    }
}

impl Run {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let Self { scenario: path, seed, seeds, out, previous_wire_per_mille } = self;
        let mut experiment = load(&path)?;
        if let Some(share) = previous_wire_per_mille {
            experiment.scenario_mut().knobs.previous_wire_per_mille = share;
        }
        let scenario = experiment.scenario();
        if let Some(count) = seeds {
            at.say.step(format!("{} with {count} seeds from {seed}", scenario.name));
            let seeds = seeds_from(seed, count.get())?;
            let bar = progress(at.say.quiet, "runs");
            bar.set_length(count.get());
            let sweep = bocage_simulator::sweep::sweep(scenario, seeds, cores(), &|done| bar.set_position(done));
            bar.finish_and_clear();
            say::to_stdout(&if at.say.is_json() { sweep.to_json() + "\n" } else { sweep.to_text() });
            return super::conclude(sweep.ended());
        }
        at.say.step(format!("{} with seed {seed}", scenario.name));
        for expect in scenario.expect.iter().filter(|expect| expect.get_ref().is_of_the_mean()) {
            let measure = &expect.get_ref().measure;
            at.say.step(format!("skipping the expectation on the mean of {measure}: it requires --seeds"));
        }
        let mut clock = Clock(progress(at.say.quiet, "simulated seconds"));
        clock.0.set_length(scenario.duration_s + scenario.settle_s);
        let report = match &out {
            None => run_before::<Node>(scenario, seed, &Options::default(), &mut clock).map(|(report, _)| report),
            Some(folder) => results::run_into(&experiment, seed, folder, &mut clock).map_err(|error| unkept(&error))?,
        };
        clock.0.finish_and_clear();
        let report = report.expect("a clock stays to the end");
        say::to_stdout(&if at.say.is_json() { report.to_json() + "\n" } else { report.to_text() });
        if let Some(folder) = out {
            at.say.step(format!("results saved in {}", folder.display()));
        }
        super::conclude(report.ended())
    }
}
