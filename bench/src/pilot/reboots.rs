//! All hosters of a booked mesh ask to pause in the same second, and each reboots as soon as it may.
use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::builder::RangedU64ValueParser;
use tokio::{task::JoinSet, time::sleep};

use super::{
    NODES,
    booking::{self, Offer},
    checks::{
        Property,
        availability::{self, Allowance, MOVE_MAX, PAUSE_MAX},
        durability,
        history::Mark,
    },
    fire::{APP_MEMORY_MIB, MEMORY_BOOKED_PERCENT_MIN},
    harness::interrupts::until_interrupted,
    model::App,
    operations::pause::{self, Copies},
    report::report_violations,
    session::{Session, Setup},
    settling::await_service,
    workload::project::Images,
};
use crate::{
    demo::Bocage,
    table::{Figure, count, median},
};

/// Beside the reboot itself: moving the instances away and back, and catching up.
const TURN_OVERHEAD_MAX: Duration = Duration::from_mins(5);
const RESTARTS: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// Size the offers so that at least this many databases must fit
    #[arg(long, default_value_t = 50, value_name = "N", value_parser = clap::value_parser!(u64).range(10..))]
    databases: u64,
    /// Nodes with equal offers
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(NODES))]
    nodes: usize,
    /// How long each node stays down
    #[arg(long, default_value_t = 180, value_name = "N", value_parser = clap::value_parser!(u64).range(..=600))]
    down_seconds: u64,
    /// Each database's writer rests this long between writes
    #[arg(long, default_value_t = 2500, value_name = "N")]
    write_interval_ms: u64,
    /// Keep a failed run's logs in a new directory below this one [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    logs: Option<PathBuf>,
}

pub(crate) async fn measure(bocage: &Bocage, options: &Options) -> anyhow::Result<Vec<Figure>> {
    until_interrupted(async {
        let images = Images::build(false)?;
        let mut session = Session::start(bocage, &images, options.setup()?).await?;
        let mut violations = session.step("Book the mesh", booking::fill).await.err().unwrap_or_default();
        let mut figures = vec![Figure::told("databases", "", vec![count(session.model.apps.len())])];
        let reboot = async |session: &mut Session<'_>| {
            figures.extend(reboot_all(session, Duration::from_secs(options.down_seconds)).await?);
            Ok(())
        };
        violations.extend(session.step("Reboot every node", reboot).await.err().unwrap_or_default());
        figures.push(Figure::worst("violations of the pilot's checks", "", 0.0, vec![count(violations.len())]));
        report_violations(&session, options.logs.as_deref(), "reboots", &violations).await?;
        Ok(figures)
    })
    .await
}

async fn reboot_all(session: &mut Session<'_>, down: Duration) -> anyhow::Result<Vec<Figure>> {
    availability::require_reserves(session).await?;
    let (copies, history) = (Copies::read(session).await?, Mark::set(session).await?);
    for name in session.model.apps.iter().map(|app| app.name().to_owned()).collect::<Vec<_>>() {
        session.allow(&name, Allowance::of(MOVE_MAX));
    }
    let restart = time_restarts(session).await?;
    let (nodes, began) = (session.mesh.nodes().to_vec(), Instant::now());
    let patience = (down + TURN_OVERHEAD_MAX) * u32::try_from(nodes.len())?;
    let mut waiting = JoinSet::new();
    for node in nodes.clone() {
        let cli = session.cli().clone();
        waiting.spawn(async move {
            let paused = cli.operator(&node, &["node", "pause", "--for", "20m"]).run_within(patience).await;
            paused.map(|_| node)
        });
    }
    // Any two nodes share an app, so no other can be paused until this one has returned.
    while let Some(node) = waiting.join_next().await {
        let node = node.context("a hoster's task failed")??;
        session.cli().journal.comment(format!("{} is paused", node.operator));
        pause::reboot(session, &node, down).await?;
    }
    for node in &nodes {
        pause::await_resumption(session.cli(), node).await?;
        session.cli().journal.comment(format!("{} has resumed", node.operator));
    }
    let window = began..Instant::now();

    let longest_pause = |app: &App| app.writer.record().history.longest_pause(&window).as_secs_f64();
    let pauses: Vec<_> = session.model.apps.iter().map(longest_pause).collect();
    let longest = pauses.iter().copied().fold(0.0, f64::max);
    let allowed = PAUSE_MAX.as_secs_f64() + restart;
    for (app, pause) in session.model.apps.iter().zip(&pauses).filter(|(_, pause)| **pause > allowed) {
        let ago = app.writer.record().history.longest_silence(&window).end.elapsed();
        let what = format!("{} paused for {pause:.1} s, until {}", app.name(), jiff::Timestamp::now() - ago);
        session.step.violations.push(Property::Availability.violation(what));
    }
    let one = |value: f64| vec![value];
    Ok(vec![
        Figure::told("until all have resumed", "s", one((window.end - window.start).as_secs_f64())),
        Figure::told("an app's own stop and start", "s", one(restart)),
        Figure::worst("longest pause of an app", "s", allowed, one(longest)),
        Figure::told("median of the apps' longest pauses", "s", one(median(pauses.into_iter()))),
        Figure::worst("replicas copied whole", "", 0.0, one(count(copies.check(session).await?))),
        Figure::worst("histories lost", "", 0.0, one(count(history.check(session).await))),
        Figure::worst("acknowledged writes lost", "", 0.0, one(count(durability::count_lost_writes(session).await))),
    ])
}

/// The median pause, in seconds, of a few databases that restart on their own nodes.
async fn time_restarts(session: &Session<'_>) -> anyhow::Result<f64> {
    let mut pauses = Vec::new();
    for app in session.model.apps.iter().take(RESTARTS) {
        app.writer.record().is_hurried = true;
        sleep(session.setup.write_interval * 2).await;
        let began = Instant::now();
        session.cli().tenant(app.tenant, &["restart", app.name()]).run().await?;
        await_service(session).await;
        let mut record = app.writer.record();
        record.is_hurried = false;
        let silence = record.history.longest_silence(&(began..Instant::now()));
        pauses.push((silence.end - silence.start).as_secs_f64());
    }
    Ok(median(pauses.into_iter()))
}

impl Options {
    fn setup(&self) -> anyhow::Result<Setup> {
        let shares = MEMORY_BOOKED_PERCENT_MIN * u64::try_from(self.nodes)?;
        Ok(Setup {
            nodes: self.nodes,
            offer: Offer::of_memory(self.databases * APP_MEMORY_MIB * 100 / shares),
            databases_max: None,
            with_faults: false,
            with_backups: false,
            with_history: true,
            with_caches: false,
            write_interval: Duration::from_millis(self.write_interval_ms),
            slack: 1,
        })
    }
}
