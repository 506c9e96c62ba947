//! `bocage sim hunt`: a swarm of random experiments, and what fails in one file each.
use std::{
    fs,
    num::NonZero,
    path::{Path, PathBuf},
    process::ExitCode,
};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_simulator::{
    Capsule, Scenario, Violation,
    hunt::{self, Hunted, Ran},
};
use clap::Args;

use super::{bug, cores, seeds_from, sweep::progress, wrong};
use crate::say;

/// Runs cells of five to nine nodes for ten simulated minutes each, with random faults and all checkers. Each failure
/// is saved as a reproducer for `sim replay`, and its faults are minimised when the search ends.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim hunt --seeds 1000
  bocage sim hunt lab.toml --seeds 200      add random faults to the scenario in lab.toml

Exit codes: 0 no violations, 1 a violation, or a coverage condition not reached in 2,000 random seeds,
2 invalid scenario.")]
pub(crate) struct Hunt {
    /// Scenario to test [default: randomly generated cells]
    #[arg(value_name = "SCENARIO.toml")]
    scenario: Option<PathBuf>,
    /// Number of seeds; a tenth of the random cells are also run at 20 operations per second
    #[arg(long, default_value = "100", value_name = "N")]
    seeds: NonZero<u64>,
    /// First seed
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Output directory for reproducers
    #[arg(long, default_value = ".", value_name = "DIR")]
    capsules: PathBuf,
    /// Number of threads [default: all cores]
    #[arg(long, value_name = "N")]
    threads: Option<NonZero<usize>>,
    /// Inject a known bug to check that it is detected
    #[arg(long, value_name = "BUG", value_parser = bug)]
    bug: Option<bocage_simulator::Bug>,
}

impl Hunt {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let Self { scenario, seeds, seed, capsules, threads, bug } = self;
        let seeds = seeds_from(seed, seeds.get())?;
        let within = scenario.map(|path| experiment(&path)).transpose()?;
        let made = |error: std::io::Error| Failure::io(format_args!("cannot write to {}", capsules.display()), &error);
        fs::create_dir_all(&capsules).map_err(made)?;
        let bar = progress(at.say.quiet, "runs");
        let keep = |capsule: &Capsule, busy: bool| {
            let file = capsules.join(format!("capsule-{}{}.toml", capsule.seed, if busy { "-busy" } else { "" }));
            fs::write(&file, capsule.to_toml()).map(|()| file.display().to_string())
        };
        let told = |Ran { done, all, seed, busy, violation, capsule }: Ran| {
            bar.set_length(all);
            bar.set_position(done);
            if let Some(Violation { property, what, .. }) = violation {
                let kept = match capsule.map(|capsule| keep(capsule, busy)) {
                    Some(Ok(file)) => format!(" ({file})"),
                    Some(Err(error)) => format!(" (cannot write the reproducer: {error})"),
                    None => String::new(),
                };
                let busy = if busy { " (under load)" } else { "" };
                bar.suspend(|| at.say.step(format_args!("seed {seed}{busy} violates {property:?}: {what}{kept}")));
            }
        };
        let threads = threads.unwrap_or_else(cores);
        let mut hunted: Hunted = hunt::hunt(&hunt::Hunt { within, seeds, threads, bug }, &told);
        bar.finish_and_clear();
        for failed in &mut hunted.failed {
            let Some(capsule) = &failed.capsule else { continue };
            failed.capsule_file = Some(keep(capsule, failed.busy).map_err(made)?);
        }
        say::to_stdout(&if at.say.is_json() { hunted.to_json() + "\n" } else { hunted.to_text() });
        super::require(hunted.passed(), "violated", "the randomised runs did not pass")
    }
}

fn experiment(path: &Path) -> Result<Scenario, Failure> {
    let scenario = Scenario::load(path).map_err(|error| wrong(path, &error))?;
    if scenario.is_a_crowd() {
        let what = "it uses the large-scale reduced model ([broadcast] or parts), which has no full nodes";
        return Err(Failure::new(
            Exit::Usage,
            "scenario",
            format!("cannot inject random faults into {}: {what}", path.display()),
        ));
    }
    Ok(scenario)
}
