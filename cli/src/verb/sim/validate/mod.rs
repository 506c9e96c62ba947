//! `bocage sim validate`: one scenario in the simulator and as real processes over emulated links, side by side.
//!
//! Read: the mesh of processes (`nodes`), whoever asks one of them again and again (`asker`), and one file for each question.
mod nodes;
mod asker;
mod failover;
mod offer;

use std::{num::NonZero, ops::RangeInclusive, path::PathBuf, process::ExitCode};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::random::{Rng, Seed};
use bocage_simulator::{
    Layout, Question,
    validate::{ANSWERS_A_MESH, Held, Kept, simulated},
};
use clap::Args;

use self::nodes::Nodes;
use super::{cores, load, seeds_from, sweep::progress, unkept, wrong};
use crate::say::Results as _;

/// So many meshes are simulated for each of real processes, unless the person says otherwise: they cost little.
const SEEDS_A_MESH: u32 = 10;

/// Takes the measurement in the scenario's `[validate]` table on real processes, each on an emulated host, and in the
/// simulator. Reports both medians, their ratio and its 95 % confidence interval. Requires root (or `CAP_NET_ADMIN` and
/// `CAP_SYS_ADMIN`), /dev/net/tun, iproute2 and an otherwise idle machine.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim validate simulator/scenarios/validate-failover.toml
  bocage sim validate simulator/scenarios/validate-offer.toml --runs 60 --out results/offer

Exit codes: 0 the confidence interval of the ratio is within 0.9 to 1.1, 1 it is not,
2 the scenario cannot run as real processes or the results were not saved.")]
pub(crate) struct Validate {
    /// Scenario file, with the measurement in its `[validate]` table
    #[arg(value_name = "SCENARIO.toml")]
    scenario: PathBuf,
    /// Number of real-process samples, five per mesh; fewer than twelve meshes are inconclusive
    #[arg(long, default_value_t = NonZero::new(60).expect("60 is not 0"), value_name = "N")]
    runs: NonZero<u32>,
    /// Number of simulated meshes, each with its own seed and five samples [default: ten per real mesh]
    #[arg(long, value_name = "N")]
    seeds: Option<NonZero<u32>>,
    /// First seed; also seeds link emulation and timing in the real runs
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Save all samples in this new or empty directory
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl Validate {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let Self { scenario: path, runs, seeds, seed, out } = self;
        let experiment = load(&path)?;
        let layout = experiment.layout().map_err(|error| wrong(&path, &error))?;
        let kept = out.as_ref().map(|out| Kept::begin(&experiment, out)).transpose().map_err(|error| unkept(&error))?;
        let scenario = experiment.scenario();
        let meshes = runs.get().div_ceil(ANSWERS_A_MESH);
        let seeds = seeds.map_or(u64::from(SEEDS_A_MESH) * u64::from(meshes), |seeds| seeds.get().into());
        let all = seeds_from(seed, seeds)?;
        at.say.step(format!("{} in the simulator with {seeds} seeds from {seed}", scenario.name));
        let bar = progress(at.say.quiet, "simulated meshes");
        bar.set_length(seeds);
        let simulated = simulated(scenario, all, cores(), &|done| bar.set_position(done));
        bar.finish_and_clear();
        let simulated = simulated.map_err(|what| Failure::new(Exit::Usage, "no-answer", what))?;
        at.say.step(format!("{} as {} real processes, {runs} runs", scenario.name, layout.seats.len()));
        let mut real = Vec::new();
        for first in (1..=runs.get()).step_by(ANSWERS_A_MESH as usize) {
            let of_mesh = first..=runs.get().min(first + ANSWERS_A_MESH - 1);
            real.extend(answers_of_mesh(&layout, of_mesh, seed, at)?);
            if let Some(kept) = &kept {
                kept.answers(layout.question, &real, &simulated).map_err(|error| unkept(&error))?;
            }
        }
        let held = Held::of(scenario, layout.question, real, simulated, seed);
        if let Some(kept) = kept {
            kept.end(&held).map_err(|error| unkept(&error))?;
        }
        at.say.result(&held, Held::to_text);
        super::require(held.holds, "diverged", "the simulation differs from the real nodes")
    }
}

/// What befell the mesh in one run is over before the next begins.
fn answers_of_mesh(
    layout: &Layout,
    runs: RangeInclusive<u32>,
    seed: u64,
    at: &Invocation,
) -> Result<Vec<f64>, Failure> {
    let nodes = Nodes::raise(layout, seed.wrapping_add(u64::from(*runs.start())), at.say)?;
    let seed = Seed([0; 32]).split_for("validate", &seed.to_be_bytes());
    let draws = |run: u32| seed.split_for("run", &run.to_be_bytes()).rng();
    let asked = match layout.question {
        Question::Failover => {
            let app = nodes.deploy(layout)?;
            each(runs, at, |run| failover::ask(&nodes, layout, &app, run, draws(run)))
        }
        Question::Offer => {
            nodes.rest();
            each(runs, at, |run| offer::ask(&nodes, layout, draws(run)))
        }
    };
    asked.inspect_err(|_| at.say.detail(nodes.mesh.last_words()))
}

fn each(
    runs: RangeInclusive<u32>,
    at: &Invocation,
    mut ask: impl FnMut(u32) -> Result<f64, Failure>,
) -> Result<Vec<f64>, Failure> {
    let mut answers = Vec::new();
    for run in runs {
        let answer = ask(run)?;
        at.say.step(format!("  run {run}: {answer:.1} ms"));
        answers.push(answer);
    }
    Ok(answers)
}

/// Of so many one, but not this one.
fn other_than(not: usize, of: usize, rng: &mut Rng) -> usize {
    let drawn = rng.index(of - 1).unwrap_or(0);
    if drawn < not { drawn } else { drawn + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_others_are_drawn_and_never_the_one() {
        let mut rng = Seed([7; 32]).rng();
        let mut seen = [0; 5];
        (0..200).for_each(|_| seen[other_than(2, 5, &mut rng)] += 1);
        assert!(seen[2] == 0 && [0, 1, 3, 4].iter().all(|node| seen[*node] > 20), "{seen:?}");
    }
}
