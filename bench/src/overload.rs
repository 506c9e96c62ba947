//! Offers one instance at least ten times the writes that it can commit, while the tenant writes through another node.
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use crate::{
    demo::{Bocage, Demo},
    h2load::H2load,
    peers::PROBE,
    process::{metric, resident_kib},
    table::{Figure, count},
};

/// Asked of `h2load`, which falls behind when it shares the cores.
const FACTOR: f64 = 15.0;
const CONNECTIONS: usize = 64;
const CALIBRATION_SECONDS: u32 = 5;
/// Large values load Raft and the disks, and keep the capacity low enough for one machine to exceed it tenfold.
const PATH: &str = "/store/32768/key";

pub(crate) async fn measure(bocage: &Bocage, seconds: u32) -> anyhow::Result<Vec<Figure>> {
    let demo = bocage.demo()?;
    let app = demo.deploy_component("probe", PROBE, "")?;
    let load = H2load::new(&app.node.edge, &format!("http://{}{PATH}", app.host));
    let capacity = count(load.run(CONNECTIONS, CALIBRATION_SECONDS)?.count(200)) / f64::from(CALIBRATION_SECONDS);
    ensure!(capacity > 0.0, "the app served no request");
    let other = demo.said.nodes.iter().find(|node| node.pid != app.node.pid).context("the demo has one node")?;

    let changes_before = leader_changes(&demo).await?;
    let load = load.with(&["-m128", &format!("--rps={}", capacity * FACTOR / count(CONNECTIONS))]);
    let flood = tokio::task::spawn_blocking(move || load.run(CONNECTIONS, seconds));
    let (mut failed, mut slowest, mut resident) = (0, Duration::ZERO, 0.0);
    while !flood.is_finished() {
        let began = Instant::now();
        let written = demo.run(&["kv", "set", "probe", "canary", "1", "--node", &other.control]);
        failed += usize::from(written.inspect_err(|error| eprintln!("{error}")).is_err());
        slowest = slowest.max(began.elapsed());
        resident = resident_kib(&app.node)?.max(resident);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let responses = flood.await??;
    let relative = |requests| vec![count(requests) / f64::from(seconds) / capacity];
    let unexpected = responses.all.len() - responses.count(200) - responses.count(503);
    Ok(vec![
        Figure::told("capacity", "writes/s", vec![capacity]),
        Figure::told("offered", "times capacity", relative(responses.all.len())),
        Figure::told("served", "times capacity", relative(responses.count(200))),
        Figure::told("p99 of 503 responses", "ms", vec![responses.p99_ms(503)]),
        Figure::worst("responses other than 200 and 503", "", 0.0, vec![count(unexpected)]),
        Figure::worst("leader changes", "", 0.0, vec![leader_changes(&demo).await? - changes_before]),
        Figure::worst("failed writes of the tenant", "", 0.0, vec![count(failed)]),
        Figure::told("slowest write of the tenant", "s", vec![slowest.as_secs_f64()]),
        Figure::told("peak resident memory", "MiB", vec![resident / 1024.0]),
    ])
}

async fn leader_changes(demo: &Demo) -> anyhow::Result<f64> {
    let counts = demo.said.nodes.iter().map(|node| metric(node, "bocage_raft_leader_changes"));
    Ok(futures::future::try_join_all(counts).await?.iter().sum())
}
