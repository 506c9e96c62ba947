//! `bocage sim replay`: a capsule or any run, played back and looked into.
use std::{path::PathBuf, process::ExitCode};

use bocage_simulator::{Capsule, Replayed, Scenario, ScenarioError, View};
use clap::Args;

use super::wrong;
use crate::{
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
};

/// Plays a failing run back until what failed, or until a moment, and shows the chain of causes that led there, and a node
/// as it was then: the one that --node gives by its number, else the one that the violation is about. With --seed it plays the run
/// of a scenario, for what is odd and violates nothing.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim replay capsule-17.toml --until 42.5 --node 3
  bocage sim replay simulator/scenarios/home-hosters.toml --seed 1 --until 131 --node 14
  bocage sim replay capsule-17.toml --since 40 --until 42.5 --node 3
  bocage sim replay capsule-17.toml --since 0 --node 3 --about Verdict

Exit codes: 0 nothing was violated until then, 1 something was, 2 the file cannot be played.")]
pub(crate) struct Replay {
    /// A file that `sim hunt` made; with --seed, a scenario
    #[arg(value_name = "CAPSULE")]
    file: PathBuf,
    /// The file is a scenario: play its run with this seed
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Stop so many seconds after the first node's start
    #[arg(long, value_name = "T", value_parser = seconds)]
    until: Option<f64>,
    /// Show each step of the node that --node gives from then on: what it was told, and what it asked for
    #[arg(long, value_name = "T", value_parser = seconds)]
    since: Option<f64>,
    /// Show of these steps only what mentions this, a cell's id or a word such as Binding, and that whole
    #[arg(long, value_name = "TEXT", requires = "since")]
    about: Option<String>,
}

fn seconds(text: &str) -> Result<f64, String> {
    let number: f64 = text.trim_end_matches('s').parse().map_err(|_| "a number of seconds, please, such as 12.5")?;
    if number.is_finite() && number >= 0.0 {
        Ok(number)
    } else {
        Err("not before the first node's start, please".into())
    }
}

impl Replay {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        if let Some(since) = self.since {
            if at.simulated.is_none() {
                return Err(Failure::new(
                    Exit::Usage,
                    "node",
                    "--since shows the steps of one node: say which, as in --node 3",
                ));
            }
            if let Some(until) = self.until.filter(|until| *until < since) {
                return Err(Failure::new(Exit::Usage, "since", format!("--since {since} is after --until {until}")));
            }
        }
        let (replayed, nodes) = self.play(at)?;
        if let (Some(node), None) = (at.simulated, &replayed.node) {
            let what = format!("there is no node {node}: the mesh starts with {nodes}, from 0 up");
            return Err(Failure::new(Exit::Usage, "node", what));
        }
        say::to_stdout(&if at.say.is_json() { replayed.to_json() + "\n" } else { replayed.to_text() });
        Ok(ExitCode::from(u8::from(!replayed.violations.is_empty())))
    }

    /// What came of it, and with how many nodes the mesh starts.
    fn play(&self, at: &Invocation) -> Result<(Replayed, u64), Failure> {
        let view = View { until_s: self.until, node: at.simulated, since_s: self.since, about: self.about.as_deref() };
        let Some(seed) = self.seed else {
            let capsule = Capsule::load(&self.file).map_err(|error| self.no_capsule(&error))?;
            at.say.step(format!("{} with seed {}", capsule.scenario.name, capsule.seed));
            return Ok((bocage_simulator::replay(&capsule, view), capsule.scenario.nodes()));
        };
        let scenario = Scenario::load(&self.file).map_err(|error| wrong(&self.file, &error))?;
        at.say.step(format!("{} with seed {seed}", scenario.name));
        let replayed = bocage_simulator::replay_run(&scenario, seed, view).ok_or_else(|| {
            let what = "this is a crowd, which has no whole nodes to show: `bocage sim run` runs it";
            Failure::new(Exit::Usage, "crowd", what)
        })?;
        Ok((replayed, scenario.nodes()))
    }

    fn no_capsule(&self, error: &ScenarioError) -> Failure {
        if Scenario::load(&self.file).is_err() {
            return wrong(&self.file, error);
        }
        let what =
            format!("{} is a scenario, and no capsule: say which of its runs, as in --seed 1", self.file.display());
        Failure::new(Exit::Usage, "seed", what)
    }
}
