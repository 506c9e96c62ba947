//! `bocage demo`: independent hosters on one machine, each a process with keys, disk and ports of its own, who found a
//! mesh together and host an app.
//!
//! Read in this order: who they are (`hedge`), their folders (`layout`), their processes (`farm`), what the demo goes
//! through (`raise`), and what is remembered of it (`record`).
mod hedge;
mod layout;
mod https;
mod farm;
mod runners;
mod raise;
pub(super) mod dashboard;
mod site;
mod stop;

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bocage_api::time::wall;
use bocage_client::{
    addresses,
    demos::{self, NodeRecord, Record},
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
};
use clap::{Args, Subcommand};
use farm::Farm;
use serde::Serialize;

use crate::{
    interrupts::Interrupts,
    say::{self, Results as _, Say},
};

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  bocage demo                                  run until Ctrl-C
  bocage demo --detach --dir /tmp/demo         run in the background
  bocage demo stop-site paris                  watch the app move
  bocage demo stop --dir /tmp/demo"
)]
pub(crate) struct Demo {
    #[command(subcommand)]
    then: Option<Then>,
    #[command(flatten)]
    start: Start,
}

#[derive(Debug, Subcommand)]
enum Then {
    /// Stop a demo and keep its data, so that `bocage demo --dir` can resume it
    Stop(stop::Stop),
    /// Kill the nodes of one site, as a power cut would
    StopSite(site::Site),
    /// Start a site's stopped nodes again
    StartSite(site::Site),
}

/// The record, and the link that is too private to be saved in it.
#[derive(Serialize)]
struct Running<'a> {
    #[serde(flatten)]
    record: &'a Record,
    dashboard: Option<String>,
}

impl Running<'_> {
    fn link(&self) -> String {
        self.dashboard.as_ref().map(|url| format!("\nDashboard: {}\n", say::bold(url))).unwrap_or_default()
    }
}

#[derive(Debug, Args)]
struct Start {
    /// Number of operators, each with one node
    #[arg(long, default_value_t = 5, value_name = "N",
        value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(3..=hedge::OPERATORS_MAX))]
    operators: usize,
    /// Data directory; resumes a stopped demo [default: a new directory in `$XDG_CACHE_HOME/bocage/demos`]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Run every second node on the previous wire protocol version
    #[arg(long)]
    mixed_wire: bool,
    /// Start only the nodes, without the sample app or the dashboard
    #[arg(long)]
    bare: bool,
    /// Exit once the app responds, leaving the nodes running
    #[arg(long)]
    detach: bool,
}

impl Demo {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self.then {
            Some(Then::Stop(stop)) => stop.run(at).await,
            Some(Then::StopSite(site)) => site.stop(at).await,
            Some(Then::StartSite(site)) => site.start(at).await,
            None => self.start.run(at).await,
        }
    }
}

impl Start {
    async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let began = Instant::now();
        let dir = self.place()?;
        let before = Record::load(&dir)?;
        if let Some(before) = before.as_ref().filter(|before| before.is_running()) {
            return self.runs_already(before, at).await;
        }
        dashboard::stop(&dir);
        let mut interrupted = Interrupts::listen()?;
        let mut farm = Farm::default();
        let raised = tokio::select! {
            raised = async {
                match before {
                    Some(before) => raise::again(before, self.bare, &mut farm, at).await,
                    None => raise::anew(&dir, &self, &mut farm, at).await,
                }
            } => raised,
            _ = interrupted.next() => Err(interruption()),
        };
        let record = match raised {
            Ok(record) => record,
            Err(failure) => {
                farm.stop().await;
                return Err(failure);
            }
        };
        let running = Running { record: &record, dashboard: self.dashboard(&record.dir, at).await };
        let took = began.elapsed().as_secs_f64();
        if at.say.is_json() {
            say::json(&running);
        } else {
            say::to_stdout(&(welcome(&record, took) + &running.link()));
            at.say.step(say::dim(&try_this(&record)));
        }
        if self.detach {
            at.say.step(format!(
                "Running in the background. To stop it: bocage demo stop --dir {}",
                record.dir.display()
            ));
            return Ok(());
        }
        at.say.step("Press Ctrl-C to stop.");
        tokio::select! {
            () = stay(&record, &mut farm, at.say) => {}
            _ = interrupted.next() => {}
        }
        dashboard::stop(&record.dir);
        farm::stop_all(&record.reloaded().nodes).await;
        let dir = record.dir.display();
        at.say.step(format!("Stopped.\nTo resume: bocage demo --dir {dir}\nTo delete: rm -r {dir}"));
        Err(interruption())
    }

    async fn dashboard(&self, dir: &Path, at: &Invocation) -> Option<String> {
        if self.bare { None } else { dashboard::ensure(dir, at).await }
    }

    /// The folder that is named, or a new one.
    fn place(&self) -> Result<PathBuf, Failure> {
        let dir = match &self.dir {
            Some(dir) => dir.clone(),
            None => folders::demos()?.join(wall().0.to_string()),
        };
        fs::create_dir_all(&dir).map_err(|error| Failure::io(dir.display(), &error))?;
        let dir = dir.canonicalize().map_err(|error| Failure::io(dir.display(), &error))?;
        let strange = || fs::read_dir(&dir).is_ok_and(|mut entries| entries.next().is_some());
        if !dir.join(demos::FILE).exists() && strange() {
            let what = format!("{} is not empty and is not a demo directory", dir.display());
            return Err(Failure::new(Exit::Conflict, "foreign-folder", what)
                .next("choose another directory with --dir, or omit the flag to create one"));
        }
        Ok(dir)
    }

    async fn runs_already(&self, record: &Record, at: &Invocation) -> Result<(), Failure> {
        let dir = record.dir.display();
        if !self.detach {
            let what = format!("a demo is already running in {dir}");
            return Err(Failure::new(Exit::Conflict, "runs", what).next(format!(
                "show it with `bocage demo --detach --dir {dir}`, or stop it with `bocage demo stop --dir {dir}`"
            )));
        }
        at.say.step(format!("A demo is already running in {dir}."));
        let running = Running { record, dashboard: self.dashboard(&record.dir, at).await };
        at.say.result(&running, |running| table(record) + &running.link());
        for node in record.nodes.iter().filter(|node| !node.is_alive()) {
            let name = &node.operator;
            at.say.step(format!("{name} is down. To restart it: bocage demo start-site {name} --dir {dir}"));
        }
        Ok(())
    }
}

fn interruption() -> Failure {
    Failure::new(Exit::Interrupted, "interrupted", "the demo has stopped")
}

/// Reports each node that exits, until none is left.
async fn stay(record: &Record, farm: &mut Farm, say: Say) {
    let mut before = vec![true; record.nodes.len()];
    while before.contains(&true) {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let now: Vec<_> = record.reloaded().nodes.iter().map(NodeRecord::is_alive).collect();
        for (number, node) in record.nodes.iter().enumerate() {
            if before.get(number) > now.get(number) {
                say.step(format!(
                    "{} ({}, {}) exited{}. {} still running. Check the app: bocage status guestbook",
                    say::bold(&node.operator),
                    node.jurisdiction,
                    node.site,
                    farm.reap(number).map(|how| format!(": {how}")).unwrap_or_default(),
                    say::counted(now.iter().filter(|alive| **alive).count(), "node"),
                ));
            }
        }
        before = now;
    }
}

fn welcome(record: &Record, took: f64) -> String {
    let head = format!("{} operators, one mesh, up in {took:.1} s", record.nodes.len());
    let mut text = format!("{}\n\n{}", say::bold(&head), table(record));
    if let Some(app) = &record.app {
        let _ = writeln!(text, "\n{}", say::bold(&app.url));
    }
    text
}

fn table(record: &Record) -> String {
    say::table(
        ["OPERATOR", "JURISDICTION", "SITE", "NODE", "CONTROL", "EDGE", "PID"],
        record.nodes.iter().map(|node| {
            [
                node.operator.clone(),
                node.jurisdiction.clone(),
                node.site.clone(),
                say::short(&node.node_id),
                node.control.clone(),
                node.edge.clone(),
                if node.is_alive() { node.pid.to_string() } else { "down".to_owned() },
            ]
        }),
    )
}

fn try_this(record: &Record) -> String {
    let (Some(app), Some(first), Some(last)) = (&record.app, record.nodes.first(), record.nodes.last()) else {
        return String::new();
    };
    let through_last = addresses::url(&app.host, &last.edge);
    let leader = record.leader.as_ref().and_then(|leader| record.nodes.iter().find(|node| node.node_id == *leader));
    let kill = leader.map(|node| {
        format!(
            "  kill -9 {}    # kill the app's leader ({}), then repeat the commands above\n",
            node.pid, node.operator
        )
    });
    let https = record.ca.as_ref().zip(first.edge_tls.as_ref().and_then(|address| address.rsplit_once(':')));
    let https =
        https.map(|(ca, (_, port))| format!("  curl --cacert {} https://{}:{port}/entries\n", ca.display(), app.host));
    format!(
        "Try\n  curl -d 'hello' {url}entries\n  curl {through_last}entries    # through {last}\n{https}  bocage status {name} --node {control}\n{kill}",
        url = app.url,
        last = last.operator,
        name = app.name,
        control = first.control,
        kill = kill.unwrap_or_default(),
        https = https.unwrap_or_default(),
    )
}

/// Part of a path that people see.
fn shown(path: &Path) -> String {
    path.display().to_string()
}
