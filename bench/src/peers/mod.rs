//! Puts the same load on the demo and on its peers, in interleaved rounds.
mod buckets;
mod keys;
mod report;
mod s3;
mod servers;
mod web;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::ValueEnum;

use self::{
    report::{Report, Row, Sample},
    s3::Transfers,
    servers::Servers,
};
use crate::{
    demo::{Bocage, Demo},
    h2load::H2load,
    process::process_cpu_s,
    table::count,
};

pub(crate) const PROBE: &[u8] = include_bytes!("../../../examples/fixtures/probe/probe.wasm");

/// After each load, so that its remaining work is charged to it and not to the next.
const SETTLE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct Options {
    /// The comparisons to run [default: all]
    suites: Vec<Suite>,
    /// Length of one round of one load
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Suite {
    Components,
    Keys,
    Sites,
    Buckets,
}

struct Case {
    name: String,
    clients: usize,
    /// The smallest body of a success. A gRPC error has status 200 too, but no body.
    body_bytes: usize,
    /// The highest ratio of CPU per operation.
    target: Option<f64>,
    ours: Load,
    peer: &'static str,
    /// `None` if the peer is not installed.
    theirs: Option<Load>,
}

#[derive(Clone)]
enum Load {
    Http(H2load),
    S3(Transfers),
}

pub(crate) async fn measure(bocage: &Bocage, options: &Options, rounds: usize) -> anyhow::Result<Report> {
    ensure!(rounds > 0, "--runs must be at least 1");
    let (demo, mut report) = (bocage.demo()?, Report::default());
    for suite in if options.suites.is_empty() { Suite::value_variants() } else { &options.suites } {
        let mut servers = Servers::new()?;
        let cases = match suite {
            Suite::Components => web::components(&demo, &mut servers).await,
            Suite::Keys => keys::cases(&demo, &mut servers).await,
            Suite::Sites => web::sites(&demo, &mut servers).await,
            Suite::Buckets => buckets::cases(&demo, &mut servers).await,
        };
        for case in cases? {
            eprintln!("{}", case.name);
            report.rows.push(case.compare(&demo, &servers, rounds, options.seconds).await?);
        }
        report.missing.extend(&servers.missing);
    }
    Ok(report)
}

impl Case {
    async fn compare(&self, demo: &Demo, servers: &Servers, rounds: usize, seconds: u32) -> anyhow::Result<Row> {
        let daemons: Vec<_> = demo.said.nodes.iter().map(|node| node.pid).collect();
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        // The first round is a warm-up.
        for _ in 0..=rounds {
            ours.push(self.sample(&self.ours, &daemons, seconds).await.context("Bocage")?);
            if let Some(load) = &self.theirs {
                theirs.push(self.sample(load, &servers.pids(), seconds).await.context(self.peer)?);
            }
        }
        Ok(Row::new(&self.name, self.peer, self.target, &ours[1..], theirs.get(1..)))
    }

    async fn sample(&self, load: &Load, pids: &[u32], seconds: u32) -> anyhow::Result<Sample> {
        let cpu_s = || pids.iter().map(|pid| process_cpu_s(*pid)).sum::<anyhow::Result<f64>>();
        let before = cpu_s()?;
        let responses = match load {
            Load::Http(load) => load.run(self.clients, seconds)?,
            Load::S3(load) => load.run(self.clients, seconds).await?,
        };
        tokio::time::sleep(SETTLE).await;
        let (sent, served) = (responses.all.len(), responses.count(200));
        ensure!(served > 0 && served == sent, "{served} of {sent} requests succeeded");
        ensure!(responses.body_bytes >= served * self.body_bytes, "responses lack their bodies");
        Ok(Sample {
            cpu_us: (cpu_s()? - before) * 1e6 / count(served),
            per_second: count(served) / f64::from(seconds),
            p99_ms: responses.p99_ms(200),
        })
    }
}

fn http1(address: &str, host: &str, path: &str) -> Load {
    Load::Http(H2load::new(address, &format!("http://{host}{path}")).with(&["--h1"]))
}
