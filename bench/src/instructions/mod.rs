//! User-space instructions per request, against recorded figures. Unlike CPU time, they hardly depend on the machine.
mod callgrind;

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};

use crate::{
    demo::{Bocage, Demo},
    peers::{cases::Route, load::Load, subject::Subject},
    table::{Figure, count, median},
};

/// Each path's name in `peers`, and its requests per run. One client sends them, because batching depends on timing.
const PATHS: [(&str, Route, usize); 8] = [
    ("hello", Route::Hello, 400),
    ("hello-remote", Route::HelloRemote, 300),
    ("put-1", Route::Put, 100),
    ("get", Route::Get, 200),
    ("file", Route::File, 1_500),
    ("container", Route::Container, 1_000),
    ("container-remote", Route::ContainerRemote, 500),
    ("container-volume", Route::ContainerVolume, 1_000),
];
const RISE_MAX: f64 = 1.1;
const IDLE: Duration = Duration::from_secs(5);
/// An idle rate that keeps this share of the one before has stopped falling.
const SETTLED_SHARE: f64 = 0.8;
const ATTEMPTS_MAX: usize = 3;
const QUIC_WITHIN: Duration = Duration::from_mins(5);

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// The recorded figures, such as bench/instructions.json
    file: PathBuf,
    /// Replace them with this run's
    #[arg(long)]
    write: bool,
}

pub(crate) async fn measure(bocage: &Bocage, options: &Options, runs: usize) -> anyhow::Result<Vec<Figure>> {
    ensure!(runs > 0, "--runs must be at least 1");
    let (counts, file) = (count_paths(bocage, runs).await?, &options.file);
    if options.write {
        let medians: BTreeMap<_, _> = counts.iter().map(|(name, runs)| (name, median(runs.iter().copied()))).collect();
        fs::write(file, serde_json::to_string_pretty(&medians)? + "\n")?;
    }
    let text = fs::read(file).with_context(|| format!("cannot read {}\nCreate it with --write", file.display()))?;
    let recorded: BTreeMap<String, f64> = serde_json::from_slice(&text)?;
    let compare = |(name, runs)| {
        let before = recorded.get(name).with_context(|| format!("{name} is not recorded\nAdd it with --write"))?;
        Ok(Figure::median(&format!("{name}, recorded as {before}"), "", (before * RISE_MAX).floor(), runs))
    };
    counts.into_iter().map(compare).collect()
}

async fn count_paths(bocage: &Bocage, runs: usize) -> anyhow::Result<Vec<(&'static str, Vec<f64>)>> {
    let scratch = tempfile::tempdir()?;
    let mut subject = Subject::new(callgrind::demo(bocage, scratch.path())?);
    for (name, route, _) in PATHS {
        eprintln!("deploying {name}");
        deploy(&mut subject, route).await.context(name)?;
    }
    let mut counts = Vec::new();
    for (name, route, requests) in PATHS {
        eprintln!("counting {name}");
        counts.push((name, count_undisturbed(&mut subject, route, requests, runs).await.context(name)?));
    }
    Ok(counts)
}

/// A node pauses while callgrind translates new code, and a deploy times out if that breaks a link.
async fn deploy(subject: &mut Subject, route: Route) -> anyhow::Result<()> {
    for _ in 1..ATTEMPTS_MAX {
        let Err(error) = subject.load(route).await else { return Ok(()) };
        eprintln!("repeating the deploy: {error:#}");
        await_quic(&subject.demo)?;
    }
    subject.load(route).await.map(drop)
}

/// Callgrind slows the nodes so much that a link may break, or a cell elect another leader.
async fn count_undisturbed(
    subject: &mut Subject,
    route: Route,
    requests: usize,
    runs: usize,
) -> anyhow::Result<Vec<f64>> {
    let needs_leader = matches!(route, Route::Put | Route::Get);
    for _ in 0..ATTEMPTS_MAX {
        if needs_leader && !subject.is_probe_at_leader()? {
            eprintln!("replacing the probe, whose cell has another leader");
            subject.replace_probe()?;
        }
        let Load::Http(load) = subject.load(route).await? else { bail!("it is not plain HTTP") };
        let send = |requests| load.send(1, requests)?.successes(route.body_bytes()).map(drop);
        await_quic(&subject.demo)?;
        let counts = count_requests(&subject.demo, send, requests, runs)?;
        if !subject.demo.has_only_quic_links()? {
            eprintln!("a link left QUIC");
        } else if !needs_leader || subject.is_probe_at_leader()? {
            return Ok(counts);
        }
    }
    bail!("a link or the leader changed in each of {ATTEMPTS_MAX} attempts\nRun it again on an idle machine")
}

/// The instructions per request in each run.
fn count_requests(
    demo: &Demo,
    send: impl Fn(usize) -> anyhow::Result<()>,
    requests: usize,
    runs: usize,
) -> anyhow::Result<Vec<f64>> {
    send(requests / 4)?;
    // Heartbeats and timers cost per second, so a slow machine would charge each request more for them.
    let idle_rate = settled_idle_rate(demo)?;
    let run = |_| {
        let (all, seconds) = during(demo, || send(requests))?;
        let background = idle_rate * seconds;
        eprintln!("{all} instructions in {seconds:.1} s, {background:.0} of them in the background");
        Ok(((all - background) / count(requests)).round())
    };
    (0..runs).map(run).collect()
}

/// Instructions per second, once that stops falling. The work that follows a deploy would hide a request's cost.
fn settled_idle_rate(demo: &Demo) -> anyhow::Result<f64> {
    let mut previous = f64::INFINITY;
    loop {
        let (instructions, seconds) = during(demo, || {
            std::thread::sleep(IDLE);
            Ok(())
        })?;
        let rate = instructions / seconds;
        if rate >= previous * SETTLED_SHARE {
            return Ok(rate.min(previous));
        }
        previous = rate;
    }
}

/// A link that breaks under callgrind's load may return over TCP, which takes more instructions.
fn await_quic(demo: &Demo) -> anyhow::Result<()> {
    let began = Instant::now();
    while !demo.has_only_quic_links()? {
        ensure!(began.elapsed() < QUIC_WITHIN, "a link does not return to QUIC\nAllow UDP on loopback");
        eprintln!("waiting for a link to return to QUIC");
        std::thread::sleep(IDLE);
    }
    Ok(())
}

/// Instructions and seconds.
fn during(demo: &Demo, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<(f64, f64)> {
    let (before, began) = (callgrind::instructions(demo)?, Instant::now());
    work()?;
    Ok((callgrind::instructions(demo)? - before, began.elapsed().as_secs_f64()))
}
