//! Puts the same load on the demo, on other Bocage binaries and on its peers, in interleaved rounds.
pub(crate) mod cases;
pub(crate) mod load;
pub(crate) mod s3;
pub(crate) mod subject;
pub(crate) mod servers;
mod web;
mod keys;
pub(crate) mod buckets;
mod report;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, ensure};

use self::{
    buckets::Store,
    cases::{CASES, Case, Route, Suite},
    load::Load,
    report::{Report, Row, Sample},
    servers::Servers,
    subject::Subject,
};
use crate::{demo::Bocage, process::process_cpu_s, table::count};

pub(crate) const PROBE: &[u8] = include_bytes!("../../../examples/fixtures/probe/probe.wasm");
const HELLO: &[u8] = include_bytes!("../../../examples/fixtures/hello/hello.wasm");

const WARM_UP_SECONDS: u32 = 1;
/// After each load, so that its remaining work is charged to it and not to the next.
const SETTLE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// The comparisons to run [default: all, unless there is a --row]
    suites: Vec<Suite>,
    /// Single rows to run
    #[arg(long, value_delimiter = ',', value_parser = CASES.map(|case| case.id))]
    row: Vec<String>,
    /// Another bocage binary to measure in the same rounds; repeatable
    #[arg(long, value_name = "FILE")]
    baseline: Vec<PathBuf>,
    /// The peer for the S3 rows
    #[arg(long, default_value = "garage")]
    s3_peer: Store,
    /// Length of one round of one load
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

/// One server's part in a row.
struct Side {
    name: String,
    load: Load,
    /// The processes whose CPU counts.
    pids: Vec<u32>,
    rounds: Vec<Sample>,
}

pub(crate) async fn measure(bocage: &Bocage, options: &Options, rounds: usize) -> anyhow::Result<Report> {
    ensure!(rounds > 0, "--runs must be at least 1");
    let start = |path: &PathBuf| Ok(Subject::new(Bocage::at(path.clone())?.demo()?));
    let mut baselines = options.baseline.iter().map(start).collect::<anyhow::Result<Vec<_>>>()?;
    let (mut subject, mut report) = (Subject::new(bocage.demo()?), Report::default());
    for case in CASES.iter().filter(|case| options.selects(case)) {
        let (suite, (peer_name, programs)) = (case.route.suite(), peer(case.route, options.s3_peer));
        if !subject.supports(suite) || suite == Suite::Containers && !report.finds(&["nginx", "umoci", "busybox"]) {
            report.skipped.push(case.id);
            continue;
        }
        eprintln!("{}", case.name());
        let (mut ours, mut others, mut theirs) = (Side::of(&mut subject, case).await?, Vec::new(), None);
        for baseline in baselines.iter_mut().filter(|it| it.supports(suite) && it.has(case.route)) {
            others.push(Side::of(baseline, case).await?);
        }
        let mut servers = Servers::new()?;
        if report.finds(programs) {
            let load = start_peer(case.route, options.s3_peer, &mut servers).await.context(peer_name)?;
            theirs = Some(Side { name: peer_name.into(), load, pids: servers.pids(), rounds: Vec::new() });
        }
        for round in 0..=rounds {
            for side in [&mut ours].into_iter().chain(&mut others).chain(&mut theirs) {
                let seconds = if round == 0 { WARM_UP_SECONDS } else { options.seconds };
                let sample = side.sample(case, seconds).await.with_context(|| side.name.clone())?;
                side.rounds.extend((round > 0).then_some(sample));
            }
        }
        let row = Row::new(&case.name(), peer_name, case.target, &ours.rounds, theirs.as_ref().map(|it| &*it.rounds));
        report.rows.push(others.iter().fold(row, |row, it| row.with_baseline(&it.name, &ours.rounds, &it.rounds)));
    }
    Ok(report)
}

/// The peer's name and its programs.
fn peer(route: Route, store: Store) -> (&'static str, &'static [&'static str]) {
    match route {
        Route::Hello => ("wasmtime serve", &["wasmtime"]),
        Route::HelloRemote => ("nginx + wasmtime serve", &["nginx", "wasmtime"]),
        Route::Put | Route::PutSpread | Route::Get => ("etcd", &["etcd"]),
        Route::File => ("nginx", &["nginx"]),
        Route::FileHttps => ("Caddy", &["caddy"]),
        Route::Container | Route::ContainerVolume => ("nginx as proxy", &["nginx"]),
        Route::CacheHit => ("nginx proxy_cache", &["nginx"]),
        Route::ContainerRemote => ("Traefik", &["nginx", "traefik"]),
        Route::S3Put(_) | Route::S3Get(_) => match store {
            Store::Garage => ("Garage", &["garage"]),
            Store::Seaweedfs => ("SeaweedFS", &["weed"]),
        },
    }
}

async fn start_peer(route: Route, store: Store, servers: &mut Servers) -> anyhow::Result<Load> {
    let page = |address: String| Load::http1(&address, "localhost", "/index.html");
    let load = match route {
        Route::Hello => page(web::wasmtime(servers).await?),
        Route::HelloRemote => page(web::nginx_proxy(&web::wasmtime(servers).await?, servers).await?),
        Route::Put | Route::PutSpread => keys::put(&keys::etcd(servers).await?, servers)?,
        Route::Get => keys::get(&keys::etcd(servers).await?, servers).await?,
        Route::File => page(web::nginx_file(route.body_bytes(), servers).await?),
        Route::FileHttps => web::caddy(servers).await?,
        Route::Container | Route::ContainerVolume => page(web::nginx_proxy(&web::app(servers).await?, servers).await?),
        Route::CacheHit => page(web::nginx_cache(&web::app(servers).await?, servers).await?),
        Route::ContainerRemote => page(web::traefik(&web::app(servers).await?, servers).await?),
        Route::S3Put(bytes) => Load::S3(store.start(bytes, servers).await?),
        Route::S3Get(bytes) => Load::S3(store.start(bytes, servers).await?.into_reads().await?),
    };
    load.ready().await
}

impl Options {
    fn selects(&self, case: &Case) -> bool {
        let is_named = self.suites.contains(&case.route.suite()) || self.row.iter().any(|id| id == case.id);
        is_named || self.suites.is_empty() && self.row.is_empty()
    }
}

impl Side {
    async fn of(subject: &mut Subject, case: &Case) -> anyhow::Result<Self> {
        let name = subject.demo.binary().display().to_string();
        let load = subject.load(case.route).await.with_context(|| name.clone())?;
        Ok(Self { name, load, pids: subject.pids()?, rounds: Vec::new() })
    }

    async fn sample(&self, case: &Case, seconds: u32) -> anyhow::Result<Sample> {
        // A compiler or another short-lived child may have exited since the deploy.
        let before: Vec<_> = self.pids.iter().filter_map(|&pid| Some((pid, process_cpu_s(pid).ok()?))).collect();
        let responses = self.load.run(case.clients, seconds).await?;
        tokio::time::sleep(SETTLE).await;
        let cpu_s: f64 = before.iter().filter_map(|&(pid, before)| Some(process_cpu_s(pid).ok()? - before)).sum();
        let served = count(responses.successes(case.route.body_bytes())?);
        Ok(Sample {
            cpu_us: cpu_s * 1e6 / served,
            per_second: served / f64::from(seconds),
            p99_ms: responses.p99_ms(200),
        })
    }
}
