//! `bocage sim`: experiments in the simulator, where whole nodes run the same protocol as real ones. One verb a file.
mod list;
mod new;
mod run;
mod live;
mod sweep;
mod compare;
mod report;
mod hunt;
mod replay;
mod tape;
mod bench;
mod calibrate;
mod validate;
mod schema;

use std::{num::NonZero, ops::Range, path::Path, process::ExitCode, thread};

use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    mistake::{Location, Mistake},
};
use bocage_simulator::{Bug, Ended, Experiment, ScenarioError, results::ResultsError, scenario::SEEDS_MAX};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Sim {
    /// List the built-in example scenarios
    List,
    /// Copy a built-in scenario to a file, to run or edit
    New(new::New),
    /// Run a scenario
    Run(run::Run),
    /// Run a scenario and watch it in the browser
    Live(live::Live),
    /// Run every variant of a scenario with many seeds and save the results
    Sweep(sweep::Sweep),
    /// Compare two sets of runs, paired by seed
    Compare(compare::Compare),
    /// Generate an HTML report with charts
    Report(report::Report),
    /// Search for bugs with randomised fault injection
    Hunt(hunt::Hunt),
    /// Replay and inspect a run
    Replay(replay::Replay),
    /// Replay a real node's recording and verify its outputs
    Tape(tape::Tape),
    /// Benchmark the simulation engine
    Bench(bench::Bench),
    /// Fit the latency model to measured round-trip times
    Calibrate(calibrate::Calibrate),
    /// Validate the simulator against real processes
    Validate(validate::Validate),
    /// Print the JSON schema of scenario files, for editors
    Schema(schema::Schema),
}

impl Sim {
    pub(crate) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            Self::List => Ok(list::run(at)),
            Self::New(new) => new.run(at),
            Self::Run(run) => run.run(at),
            Self::Live(live) => live.run(at),
            Self::Sweep(sweep) => sweep.run(at),
            Self::Compare(compare) => compare.run(at),
            Self::Report(report) => report.run(at),
            Self::Hunt(hunt) => hunt.run(at),
            Self::Replay(replay) => replay.run(at),
            Self::Tape(tape) => tape.run(at),
            Self::Bench(bench) => Ok(bench.run(at)),
            Self::Calibrate(calibrate) => calibrate.run(at),
            Self::Validate(validate) => validate.run(at),
            Self::Schema(schema) => Ok(schema.run()),
        }
    }
}

/// Ends a subcommand that has printed its report.
fn conclude(ended: Ended) -> Result<ExitCode, Failure> {
    let (exit, code, what) = match ended {
        Ended::Well => return Ok(ExitCode::SUCCESS),
        Ended::Violated => (Exit::Failed, "violated", "a property was violated or an expectation was missed"),
        Ended::Usage => (Exit::Usage, "scenario", "the scenario cannot be run"),
        // The simulator gives exit code 3 a meaning of its own.
        Ended::Crashed => (Exit::NotFound, "crashed", "a simulated node crashed"),
    };
    Err(Failure::explained(exit, code, what).next(SEE_REPORT))
}

/// As [`conclude`], for a subcommand that can fail in only one way.
fn require(holds: bool, code: &str, otherwise: &str) -> Result<ExitCode, Failure> {
    holds.then_some(ExitCode::SUCCESS).ok_or_else(|| Failure::explained(Exit::Failed, code, otherwise).next(SEE_REPORT))
}

const SEE_REPORT: &str = "see the report on stdout";

fn cores() -> NonZero<usize> {
    thread::available_parallelism().unwrap_or(NonZero::<usize>::MIN)
}

/// So many seeds, from the first on.
fn seeds_from(first: u64, count: u64) -> Result<Range<u64>, Failure> {
    let end = first.checked_add(count).filter(|_| count <= SEEDS_MAX);
    end.map(|end| first..end).ok_or_else(|| {
        let what = format!("too many seeds: {count} starting at {first}");
        Failure::new(Exit::Usage, "seeds", what).next(format!("use at most {SEEDS_MAX} seeds, all below {}", u64::MAX))
    })
}

/// A planted bug by its name.
fn bug(name: &str) -> Result<Bug, String> {
    serde_json::from_value(name.into()).map_err(|error| error.to_string())
}

/// Reads a scenario, and says what in it has no effect.
fn load(path: &Path) -> Result<Experiment, Failure> {
    let experiment = Experiment::load(path).map_err(|error| wrong(path, &error))?;
    for warning in experiment.warnings() {
        eprintln!("warning: {warning}");
    }
    Ok(experiment)
}

/// A scenario that cannot be run. A mistake in it is drawn where it stands.
fn wrong(path: &Path, error: &ScenarioError) -> Failure {
    match error {
        ScenarioError::Unreadable { path, why } => {
            let what = format!("cannot read the scenario {}: {why}", path.display());
            Failure::new(Exit::Usage, "scenario", what).next("start from an example: bocage sim list")
        }
        ScenarioError::Wrong(mistake) => {
            let bocage_simulator::Mistake { path: file, text, span, line, column, message, help } = &**mistake;
            let name = file.as_deref().unwrap_or(path).display().to_string();
            let what = format!("line {line}, column {column}: {message}");
            let mut failure = Failure::new(Exit::Usage, "scenario", format!("{name}: {what}"));
            let at = Location { file: name, line: *line, column: *column };
            let drawn = Mistake::new("scenario", at, text, message.clone(), Some(span.clone()), help.clone());
            failure.drawn = Some(Box::new(drawn));
            failure.next("list valid keys: bocage sim schema")
        }
    }
}

/// Results that cannot be written or read.
fn unkept(error: &ResultsError) -> Failure {
    let failure = Failure::new(Exit::Usage, "results", error.to_string());
    match error {
        ResultsError::Exists { .. } | ResultsError::Differs { .. } => {
            failure.next("choose another directory with --out")
        }
        ResultsError::Many { .. }
        | ResultsError::Full { .. }
        | ResultsError::Io { .. }
        | ResultsError::Damaged { .. }
        | ResultsError::Unreadable { .. } => failure,
    }
}
