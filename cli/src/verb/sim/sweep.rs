//! `bocage sim sweep`: every variant of a scenario's grid with every seed, into a folder.
use std::{num::NonZero, path::PathBuf, process::ExitCode, time::Duration};

use bocage_client::{failure::Failure, invocation::Invocation};
use bocage_simulator::results;
use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::{cores, load, seeds_from, unkept, wrong};
use crate::say::Results as _;

/// Each run is saved atomically. To resume an interrupted sweep, repeat the command.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim sweep lab.toml --out results/lab                 use the grid and seeds in [sweep]
  bocage sim sweep lab.toml --out results/lab --seeds 100     add seeds, skipping completed runs
  bocage sim sweep lab.toml --out results/lab --shard 3/16    run one part, as a task of a job array

Exit codes: 0 no violations, 1 a property was violated or an expected mean was missed,
2 invalid scenario or results not saved, 3 a node crashed.")]
pub(crate) struct Sweep {
    /// Scenario file, with the variants in its `[sweep]` table
    #[arg(value_name = "SCENARIO.toml")]
    scenario: PathBuf,
    /// Results directory: new, empty or from an earlier run of this sweep
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Seeds per variant (overrides the scenario)
    #[arg(long, value_name = "N")]
    seeds: Option<NonZero<u64>>,
    /// First seed (overrides the scenario)
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Number of threads [default: all cores]
    #[arg(long, value_name = "N")]
    threads: Option<NonZero<usize>>,
    /// Run only part K of N, counted from 1; to merge the parts, repeat the command without --shard
    #[arg(long, value_name = "K/N")]
    shard: Option<results::Shard>,
}

impl Sweep {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let Self { scenario: path, out, seeds, seed, threads, shard } = self;
        let experiment = load(&path)?;
        let variants = experiment.variants().map_err(|error| wrong(&path, &error))?;
        let grid = &experiment.scenario().sweep;
        let first = seed.unwrap_or(grid.first_seed);
        let seeds = seeds_from(first, seeds.map_or(grid.seeds, NonZero::get))?;
        let bar = progress(at.say.quiet, "runs");
        let told = |done: usize, all: usize, found: usize| {
            bar.set_length(all as u64);
            if done == found {
                bar.set_position(found as u64);
                // What was there before says nothing about how long the rest takes.
                bar.reset_eta();
            }
            bar.set_position(done as u64);
        };
        let threads = threads.unwrap_or_else(cores);
        let swept = results::Study::open(&experiment, &variants, seeds, shard, &out)
            .and_then(|study| study.run(threads, &told).and_then(|()| study.finish()));
        bar.finish_and_clear();
        let swept = swept.map_err(|error| unkept(&error))?;
        at.say.result(&swept, |swept| {
            let mut lines = vec![format!(
                "{}: {} runs ({} reused), {} with violations, {} crashed; {:.1} s",
                swept.scenario, swept.runs, swept.found, swept.violated, swept.crashed, swept.wall_s
            )];
            let variant = |(name, of): (&String, &results::OfVariant)| {
                let same = of
                    .same_as
                    .as_ref()
                    .map(|other| format!("; identical to {other}, so the varied parameters have no effect"));
                format!("  {name:40} {:>6} runs {:>6} violated{}", of.runs, of.violated, same.unwrap_or_default())
            };
            lines.extend(swept.variants.iter().map(variant));
            let missed = swept.variants.iter().flat_map(|(name, of)| of.missed.iter().map(move |what| (name, what)));
            lines.extend(missed.map(|(name, what)| format!("MISSED by {name}: {what}")));
            lines.join("\n") + "\n"
        });
        at.say.step(match shard {
            Some(shard) => format!(
                "shard saved in {}. To merge all shards, repeat the command without --shard",
                shard.directory(&out).display()
            ),
            None => format!("results saved in {0}. To generate a report: bocage sim report {0}", out.display()),
        });
        super::conclude(swept.ended())
    }
}

/// A bar on stderr that counts so many of these, with the time that is left; none where nobody sees it.
pub(super) fn progress(quiet: bool, of: &str) -> ProgressBar {
    let target = if quiet { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr() };
    let bar = ProgressBar::with_draw_target(None, target);
    let template = format!("{{bar:30}} {{pos}}/{{len}} {of}, {{elapsed}} so far, {{eta}} left");
    let style = ProgressStyle::with_template(&template);
    bar.set_style(style.expect("the template is a constant that indicatif reads"));
    bar.enable_steady_tick(Duration::from_millis(500));
    bar
}
