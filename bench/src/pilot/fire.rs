//! Each node dies once, in a new mesh that is booked with `SQLite` databases, all of them under writes.
//!
//! Unlike the pilot, it holds every database to the bound, whatever `status` promised.
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::ensure;
use clap::{ValueEnum, builder::RangedU64ValueParser};

use super::{
    NODES,
    booking::{self, Offer},
    checks::{
        Violation,
        availability::{self, Allowance, FAILOVER_MAX, PAUSE_MAX},
        durability,
    },
    harness::interrupts::until_interrupted,
    operations::{kill_node, return_node},
    report::report_violations,
    session::{Session, Setup},
    settling::{await_copies, await_service},
    workload::project::{DATABASE_CPU_MILLIS, DATABASE_MEMORY_MIB, Images},
};
use crate::{
    demo::{Bocage, Node},
    table::{Figure, count, median},
};

/// What a database reserves with its three replicas, as `docs/reference/manifest.md` states it.
pub(super) const APP_MEMORY_MIB: u64 = DATABASE_MEMORY_MIB + 3 * 16;
const APP_CPU_MILLIS: u64 = DATABASE_CPU_MILLIS + 3 * 20;
/// The share of the memory that instances and replicas must be able to book.
pub(super) const MEMORY_BOOKED_PERCENT_MIN: u64 = 70;
/// CPU needs no reserve. The rest is lost to rounding on each node.
const CPU_BOOKED_PERCENT: u64 = 90;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// Size the offers so that at least this many databases must fit
    #[arg(long, default_value_t = 60, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    databases: u32,
    /// The resource that runs out
    #[arg(long, value_name = "RESOURCE", default_value = "memory")]
    by: Resource,
    /// Kill only these operators' nodes, such as alder [default: each in turn]
    #[arg(long, value_name = "OPERATORS", value_delimiter = ',')]
    kill: Vec<String>,
    /// Nodes with equal offers
    #[arg(long, default_value_t = 6, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(NODES))]
    nodes: usize,
    /// Each database's writer rests this long between writes
    #[arg(long, default_value_t = 1000, value_name = "N")]
    write_interval_ms: u64,
    /// Keep a failed run's logs in a new directory below this one [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    logs: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Resource {
    Memory,
    Cpu,
}

/// One value for each node that died.
#[derive(Default)]
struct Results {
    databases: Vec<f64>,
    violations: Vec<f64>,
    longest_outage_s: Vec<f64>,
    median_outage_s: Vec<f64>,
    longest_pause_s: Vec<f64>,
    repair_s: Vec<f64>,
    lost_writes: Vec<f64>,
}

pub(crate) async fn measure(bocage: &Bocage, options: &Options) -> anyhow::Result<Vec<Figure>> {
    until_interrupted(async {
        let images = Images::build(false)?;
        let mut results = Results::default();
        let turns = if options.kill.is_empty() { options.nodes } else { options.kill.len() };
        for turn in 0..turns {
            let mut session = Session::start(bocage, &images, options.setup()?).await?;
            let victim = options.victim(&session, turn)?;
            let violations = burn(&mut session, victim, &mut results).await;
            results.databases.push(count(session.model.apps.len()));
            results.violations.push(count(violations.len()));
            report_violations(&session, options.logs.as_deref(), "booked-fire", &violations).await?;
        }
        figures(options, results)
    })
    .await
}

/// Goes on after a violation for as long as every database serves, so that one slow failover hides no other figure.
async fn burn(session: &mut Session<'_>, victim: Node, results: &mut Results) -> Vec<Violation> {
    let mut violations = session.step("Book the mesh", booking::fill).await.err().unwrap_or_default();
    if await_service(session).await {
        let title = format!("Kill {}", victim.operator);
        let killed = session.step(&title, async |session| kill(session, victim, results).await).await;
        violations.extend(killed.err().unwrap_or_default());
        violations.extend(session.step("Return it", return_node::revive).await.err().unwrap_or_default());
    }
    violations
}

async fn kill(session: &mut Session<'_>, victim: Node, results: &mut Results) -> anyhow::Result<()> {
    if let Err(error) = availability::require_reserves(session).await {
        session.step.violations.push(error.into());
    }
    for (name, status) in session.statuses().await? {
        if status.runs_at(&victim.operator) {
            session.allow(&name, Allowance { outage: FAILOVER_MAX, promise: status.promise().ok() });
        }
    }
    let died = Instant::now();
    kill_node::kill(session, victim)?;
    let repair = if await_service(session).await {
        await_copies(session).await
    } else {
        Err(anyhow::anyhow!("the repairs were not timed, because a database is still down"))
    };
    let window = died..Instant::now();

    let mut outages = Vec::new();
    let mut pauses = Vec::new();
    for app in &session.model.apps {
        let seconds = app.writer.record().history.longest_pause(&window).as_secs_f64();
        if session.has_allowance(app.name()) {
            session.cli().journal.comment(format!("{} was down for {seconds:.1} s", app.name()));
            outages.push(seconds);
        } else {
            pauses.push(seconds);
        }
    }
    if !outages.is_empty() {
        results.longest_outage_s.push(outages.iter().copied().fold(0.0, f64::max));
        results.median_outage_s.push(median(outages.into_iter()));
    }
    results.longest_pause_s.push(pauses.into_iter().fold(0.0, f64::max));
    results.repair_s.push(if repair.is_ok() { (window.end - window.start).as_secs_f64() } else { f64::INFINITY });
    results.lost_writes.push(count(durability::count_lost_writes(session).await));
    repair
}

fn figures(options: &Options, results: Results) -> anyhow::Result<Vec<Figure>> {
    let offer = options.offer()?;
    let (name, per_app, per_node) = match options.by {
        Resource::Memory => ("memory booked by instances and replicas", APP_MEMORY_MIB, offer.memory_mib),
        Resource::Cpu => ("CPU booked by instances and replicas", APP_CPU_MILLIS, offer.cpu_millis),
    };
    let percent_per_app = 100.0 * count(per_app.try_into()?) / (count(options.nodes) * count(per_node.try_into()?));
    let booked = results.databases.iter().map(|databases| databases * percent_per_app).collect();
    let refused = results.databases.iter().map(|databases| (f64::from(options.databases) - databases).max(0.0));
    let refused = refused.collect();
    Ok(vec![
        Figure::told("databases", "", results.databases),
        Figure::told(name, "%", booked),
        Figure::worst("databases that must fit and were refused", "", 0.0, refused),
        Figure::worst("longest outage of a database", "s", FAILOVER_MAX.as_secs_f64(), results.longest_outage_s),
        Figure::told("median outage", "s", results.median_outage_s),
        Figure::worst("longest pause of another app", "s", PAUSE_MAX.as_secs_f64(), results.longest_pause_s),
        Figure::told("until every app has three copies", "s", results.repair_s),
        Figure::worst("acknowledged writes lost", "", 0.0, results.lost_writes),
        Figure::worst("violations of the pilot's checks", "", 0.0, results.violations),
    ])
}

impl Options {
    /// The databases fit exactly if the required share of this offer can be booked.
    fn offer(&self) -> anyhow::Result<Offer> {
        let nodes = u64::try_from(self.nodes)?;
        let per_node = |per_app: u64, percent: u64| u64::from(self.databases) * per_app * 100 / (percent * nodes);
        let offer = match self.by {
            Resource::Memory => Offer::of_memory(per_node(APP_MEMORY_MIB, MEMORY_BOOKED_PERCENT_MIN)),
            Resource::Cpu => Offer::of_cpu(per_node(APP_CPU_MILLIS, CPU_BOOKED_PERCENT)),
        };
        ensure!(
            offer.memory_mib >= APP_MEMORY_MIB && offer.cpu_millis >= APP_CPU_MILLIS,
            "no node would have room for a database: raise --databases"
        );
        Ok(offer)
    }

    fn setup(&self) -> anyhow::Result<Setup> {
        Ok(Setup {
            nodes: self.nodes,
            offer: self.offer()?,
            databases_max: None,
            with_faults: false,
            with_backups: false,
            with_history: false,
            with_caches: false,
            write_interval: Duration::from_millis(self.write_interval_ms),
            slack: 1,
        })
    }

    fn victim(&self, session: &Session<'_>, turn: usize) -> anyhow::Result<Node> {
        match self.kill.get(turn) {
            Some(operator) => session.mesh.node(operator),
            None => Ok(session.mesh.nodes()[turn].clone()),
        }
    }
}
