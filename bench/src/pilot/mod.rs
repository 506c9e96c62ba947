//! The pilot: a seeded sequence of what tenants and bad luck do to a booked mesh of real daemons, checked against a model.
//!
//! It uses only the CLI, HTTP and signals. Each step runs one of the `operations`, waits for the mesh to settle, and then
//! runs the `checks`. The first step with a violation ends the run.
mod session;
mod model;
mod operations;
mod checks;
mod plants;
mod booking;
mod backups;
mod settling;
mod upgrade;
mod report;
mod workload;
mod harness;
pub(crate) mod fire;
pub(crate) mod reboots;

use std::{
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::ensure;
use clap::builder::{PossibleValuesParser, RangedU64ValueParser};

use self::{
    booking::Offer,
    checks::{Violation, hygiene::Usage},
    harness::interrupts::until_interrupted,
    operations::Deck,
    plants::Plant,
    report::Report,
    session::{Session, Setup},
    upgrade::Upgrade,
    workload::{Kind, project::Images},
};
use crate::{demo::Bocage, random::Random};

/// The demo's first seven nodes are at sites of their own, and a repair needs a fourth.
const NODES: std::ops::RangeInclusive<u64> = 4..=7;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// The first seed
    #[arg(long, default_value_t = 1, value_name = "N")]
    seed: u64,
    /// Run this many consecutive seeds, each on a new mesh
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Start no step later than this after the mesh is booked
    #[arg(long, default_value_t = 600, value_name = "N")]
    seconds: u64,
    /// Run exactly this many steps, however long they take
    #[arg(long, value_name = "N", conflicts_with = "seconds")]
    steps: Option<u64>,
    /// Choose only from these operations [default: all]
    #[arg(long, value_name = "NAMES", value_delimiter = ',',
        value_parser = PossibleValuesParser::new(operations::ALL.iter().map(|operation| operation.name())))]
    operations: Vec<String>,
    /// Cause this fault behind the model's back instead of running operations; the checks must report it
    #[arg(long, value_name = "FAULT", conflicts_with_all = ["operations", "steps", "seconds"])]
    plant: Option<Plant>,
    /// Start the mesh with this binary of the last release, and upgrade it node by node in two thirds of the time
    #[arg(long, value_name = "FILE", conflicts_with_all = ["plant", "steps"])]
    upgrade_from: Option<PathBuf>,
    /// Nodes, each with its own operator and site
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(NODES))]
    nodes: usize,
    /// Each node's offer of memory, which decides how many databases of 256 MiB fit
    #[arg(long, default_value_t = 1024, value_name = "N")]
    memory_mib: u64,
    /// Run at most this many small databases, which leaves room to spare [default: as many as fit]
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    databases: Option<usize>,
    /// Leave out the Postgres database, which takes most of the set-up's processor time
    #[arg(long)]
    no_postgres: bool,
    /// Each app's writer rests this long between writes
    #[arg(long, default_value_t = 500, value_name = "N")]
    write_interval_ms: u64,
    /// Multiply the bounds on outages and latency by this, for a debug binary or a busy machine
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10))]
    slack: u32,
    /// Keep a failed run's logs in a new directory below this one [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    logs: Option<PathBuf>,
}

pub(crate) async fn run(bocage: &Bocage, options: &Options, json: bool) -> anyhow::Result<ExitCode> {
    until_interrupted(async {
        let images = Images::build(!options.no_postgres)?;
        let mut has_failed = false;
        for seed in (options.seed..).take(options.seeds.try_into()?) {
            let report = run_seed(bocage, &images, options, seed).await?;
            println!("{}", if json { serde_json::to_string(&report)? } else { report.to_string() });
            has_failed |= !report.violations.is_empty();
        }
        Ok(ExitCode::from(u8::from(has_failed)))
    })
    .await
}

async fn run_seed(bocage: &Bocage, images: &Images, options: &Options, seed: u64) -> anyhow::Result<Report> {
    let setup = Setup {
        nodes: options.nodes,
        offer: Offer::of_memory(options.memory_mib),
        databases_max: options.databases,
        with_faults: true,
        with_backups: options.needs_backups(),
        with_history: false,
        with_caches: options.upgrade_from.is_none(),
        write_interval: Duration::from_millis(options.write_interval_ms),
        slack: options.slack,
    };
    let last_release = options.upgrade_from.as_ref().map(|path| Bocage::at(path.canonicalize()?)).transpose()?;
    let mut session = Session::start(last_release.as_ref().unwrap_or(bocage), images, setup).await?;
    let mut steps = Vec::new();
    let violations = run_steps(&mut session, bocage, options, seed, &mut steps).await.err().unwrap_or_default();
    let logs = if violations.is_empty() {
        None
    } else {
        Some(report::keep_logs(&session, options.logs.as_deref(), &format!("pilot-{seed}"), &violations).await?)
    };
    Ok(Report {
        seed,
        replay: options.replay(bocage, seed, steps.len()),
        steps,
        acknowledged_writes: session.model.acknowledged_writes(),
        violations,
        script: session.mesh.cli.journal.script(),
        logs,
    })
}

async fn run_steps(
    session: &mut Session<'_>,
    bocage: &Bocage,
    options: &Options,
    seed: u64,
    steps: &mut Vec<&'static str>,
) -> Result<(), Vec<Violation>> {
    let period = Duration::from_secs(options.seconds);
    let mut upgrade = None;
    let prepare = async |session: &mut Session<'_>| {
        book(session, options.needs_group()).await?;
        if options.upgrade_from.is_none() {
            return checks::availability::require_reserves(session).await;
        }
        upgrade = Some(Upgrade::begin(session, bocage.path().canonicalize()?, period * 2 / 3).await?);
        Ok(())
    };
    session.step("Book the mesh", prepare).await?;
    if let Some(plant) = options.plant {
        return session.step("Plant a fault", async |session| plant.run(session).await).await;
    }
    let baseline = Usage::measure(session).await.map_err(|error| vec![Violation::from(error)])?;

    let deadline = Instant::now() + period;
    let mut deck = Deck::new(seed, &options.operations);
    for number in 1.. {
        let is_over = options.steps.map_or(Instant::now() >= deadline, |steps| number > steps);
        if let Some(upgrade) = upgrade.as_mut().filter(|upgrade| upgrade.is_due() || is_over && upgrade.is_unfinished())
        {
            upgrade.advance(session, steps).await?;
            continue;
        }
        if is_over {
            break;
        }
        let Some(operation) = deck.deal(&session.model) else { break };
        steps.push(operation.name());
        // A step's choices do not depend on how many the earlier steps made.
        let mut random = Random::stream(seed, number);
        let title = format!("Step {number}: {}", operation.name());
        session.step(&title, async |session| operation.run(session, &mut random).await).await?;
    }

    if session.model.dead.is_some() {
        session.step("Return the dead node", operations::return_node::revive).await?;
    }
    let verify = async |session: &mut Session<'_>| {
        checks::durability::check_everything(session).await;
        checks::recall::verify_all(session).await?;
        checks::hygiene::check_growth(session, &baseline).await
    };
    session.step("Verify all data", verify).await
}

async fn book(session: &mut Session<'_>, with_group: bool) -> anyhow::Result<()> {
    let postgres = session.images.has_postgres().then_some(Kind::Postgres);
    for kind in [Kind::Bucket, Kind::Site].into_iter().chain(postgres).chain(with_group.then_some(Kind::Group)) {
        ensure!(booking::add_app(session, kind).await?, "an empty mesh has no room for an app of kind {kind:?}");
    }
    booking::fill(session).await?;
    ensure!(session.model.of_kind(Kind::Sqlite).next().is_some(), "no SQLite database fits: raise --memory-mib");
    if session.setup.with_backups {
        backups::set_first(session).await?;
    }
    Ok(())
}

impl Options {
    fn needs_backups(&self) -> bool {
        match self.plant {
            Some(plant) => plant.needs_backups(),
            None => operations::chosen(&self.operations).any(operations::Operation::needs_backups),
        }
    }

    fn needs_group(&self) -> bool {
        self.plant.is_none() && operations::chosen(&self.operations).any(operations::Operation::needs_group)
    }

    fn replay(&self, bocage: &Bocage, seed: u64, steps: usize) -> String {
        let Self { nodes, memory_mib, write_interval_ms, slack, .. } = self;
        let length = match &self.upgrade_from {
            Some(path) => format!("--upgrade-from {} --seconds {}", path.display(), self.seconds),
            None => format!("--steps {steps}"),
        };
        let choice = match self.plant {
            Some(plant) => format!("--plant {plant}"),
            None if self.operations.is_empty() => length,
            None => format!("{length} --operations {}", self.operations.join(",")),
        };
        let databases = self.databases.map(|count| format!(" --databases {count}")).unwrap_or_default();
        let postgres = if self.no_postgres { " --no-postgres" } else { "" };
        format!(
            "bocage-bench --bocage {} pilot --seed {seed} {choice} --nodes {nodes} --memory-mib {memory_mib}{databases}{postgres} \
             --write-interval-ms {write_interval_ms} --slack {slack}",
            bocage.path().display()
        )
    }
}
