//! `bocage sim hunt`: a swarm of random experiments, and what fails in one file each.
use std::{
    fs,
    num::NonZero,
    path::{Path, PathBuf},
    process::ExitCode,
};

use bocage_simulator::{
    Capsule, Scenario, Violation,
    hunt::{self, Hunted, Ran},
};
use clap::Args;

use super::{bug, cores, seeds_from, sweep::progress, wrong};
use crate::{
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
};

/// Cells of five to nine nodes, ten minutes each, a random mix of faults, every checker. Of a seed that fails as few faults
/// as still fail it are put into a capsule, which `sim replay` plays back. Until the hunt is over the capsule holds all of them.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim hunt --seeds 1000
  bocage sim hunt lab.toml --seeds 200      the nodes, apps and liars of lab.toml, and random faults besides its own

Exit codes: 0 nothing was violated, 1 something was, or 2,000 random seeds never saw what must be seen sometimes, 2 the scenario cannot be run.")]
pub(crate) struct Hunt {
    /// Hunt in this experiment instead of random cells
    #[arg(value_name = "SCENARIO.toml")]
    scenario: Option<PathBuf>,
    /// So many seeds; of random cells a tenth is run under 20 operations a second, too
    #[arg(long, default_value = "100", value_name = "N")]
    seeds: NonZero<u64>,
    /// From this seed on
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Where capsules go
    #[arg(long, default_value = ".", value_name = "DIR")]
    capsules: PathBuf,
    /// On so many threads [default: all cores]
    #[arg(long, value_name = "N")]
    threads: Option<NonZero<usize>>,
    /// Plant a bug, to see whether it is found
    #[arg(long, value_name = "BUG", value_parser = bug)]
    bug: Option<bocage_simulator::Bug>,
}

impl Hunt {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let Self { scenario, seeds, seed, capsules, threads, bug } = self;
        let seeds = seeds_from(seed, seeds.get())?;
        let within = scenario.map(|path| experiment(&path)).transpose()?;
        let made =
            |error: std::io::Error| Failure::io(format_args!("cannot write into {}", capsules.display()), &error);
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
                    Some(Err(error)) => format!(" (cannot write its capsule: {error})"),
                    None => String::new(),
                };
                let busy = if busy { ", busy," } else { "" };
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
        Ok(ExitCode::from(u8::from(!hunted.passed())))
    }
}

fn experiment(path: &Path) -> Result<Scenario, Failure> {
    let scenario = Scenario::load(path).map_err(|error| wrong(path, &error))?;
    if scenario.is_a_crowd() {
        let what = "it has a crowd, by [broadcast] or by parts, so no whole nodes that faults could befall";
        return Err(Failure::new(Exit::Usage, "scenario", format!("nobody can hunt in {}: {what}", path.display())));
    }
    Ok(scenario)
}
