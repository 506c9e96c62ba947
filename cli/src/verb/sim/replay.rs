//! `bocage sim replay`: a capsule or any run, played back and looked into.
use std::{path::PathBuf, process::ExitCode};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_simulator::{Capsule, Replayed, Scenario, ScenarioError, View};
use clap::Args;

use super::wrong;
use crate::say;

/// Replays a run up to its violation or a given time, then shows the causal chain and one node's state. Select the node
/// by number with --node; the default is the node involved in the violation. With --seed, replays any run of a
/// scenario.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage sim replay capsule-17.toml --until 42.5 --node 3
  bocage sim replay simulator/scenarios/home-hosters.toml --seed 1 --until 131 --node 14
  bocage sim replay capsule-17.toml --since 40 --until 42.5 --node 3
  bocage sim replay capsule-17.toml --since 0 --node 3 --about Verdict

Exit codes: 0 no violations in the replayed part, 1 a violation, 2 the file cannot be replayed.")]
pub(crate) struct Replay {
    /// Reproducer from `sim hunt`, or a scenario file with --seed
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Treat the file as a scenario and replay this seed
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Stop this many seconds after the first node starts
    #[arg(long, value_name = "T", value_parser = seconds)]
    until: Option<f64>,
    /// Trace the inputs and outputs of the node selected by --node, from this time in seconds
    #[arg(long, value_name = "T", value_parser = seconds)]
    since: Option<f64>,
    /// Show only trace entries containing this text (such as a cell ID or Binding), untruncated
    #[arg(long, value_name = "TEXT", requires = "since")]
    about: Option<String>,
}

fn seconds(text: &str) -> Result<f64, String> {
    if let Ok(duration) = bocage_protocol::quantity::duration(text) {
        return Ok(duration.as_secs_f64());
    }
    // Simulated time is finer than a millisecond.
    let number: f64 = text.trim_end_matches('s').parse().map_err(|_| "expected a number of seconds, such as 12.5")?;
    if number.is_finite() && number >= 0.0 {
        Ok(number)
    } else {
        Err("expected a finite, non-negative number of seconds".into())
    }
}

impl Replay {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        if let Some(since) = self.since {
            if at.simulated.is_none() {
                return Err(Failure::new(Exit::Usage, "node", "--since requires a node number, such as --node 3"));
            }
            if let Some(until) = self.until.filter(|until| *until < since) {
                return Err(Failure::new(Exit::Usage, "since", format!("--since {since} is after --until {until}")));
            }
        }
        let (replayed, nodes) = self.play(at)?;
        if let (Some(node), None) = (at.simulated, &replayed.node) {
            let what = format!("node {node} does not exist: the mesh starts with {nodes} nodes, numbered from 0");
            return Err(Failure::new(Exit::Usage, "node", what));
        }
        say::to_stdout(&if at.say.is_json() { replayed.to_json() + "\n" } else { replayed.to_text() });
        super::require(replayed.violations.is_empty(), "violated", "a property was violated")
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
            let what = "replay does not support the large-scale reduced model; use `bocage sim run`";
            Failure::new(Exit::Usage, "crowd", what)
        })?;
        Ok((replayed, scenario.nodes()))
    }

    fn no_capsule(&self, error: &ScenarioError) -> Failure {
        if Scenario::load(&self.file).is_err() {
            return wrong(&self.file, error);
        }
        let what = format!("{} is a scenario, so it requires a seed, such as --seed 1", self.file.display());
        Failure::new(Exit::Usage, "seed", what)
    }
}
