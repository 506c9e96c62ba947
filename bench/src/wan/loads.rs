//! The loads that are compared with the link itself.
use std::time::Instant;

use anyhow::{Context as _, ensure};
use bocage_processes::EDGE;
use serde_json::json;

use super::{
    Options,
    network::{Network, Process},
    report::{Report, Target},
};
use crate::{
    machines::until,
    peers::s3::{BUCKET, Key, S3_CLIENTS, Transfers},
    process::output,
    table::{count, median},
};

const SOCKETS: &str = include_str!("../../../cli/tests/images/sockets.py");
const VOLUME: &str = include_str!("volume.py");
/// The limit of a writer that sends each byte to two replicas.
const HALF: &str = "half the uplink";

pub(super) fn private(network: &Network, options: &Options, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let _server = Process::start(network.command(0, "python3").args(["-c", SOCKETS, "serve"]))?;
    for (node, app) in ["server", "client"].into_iter().enumerate() {
        let operator = &network.machines.ask(node, &["node", "status"])?["operator_id"];
        let pinned = format!("place.voters = 1\nrequire.operators = [{operator}]");
        let command = json!(["python3", "-c", SOCKETS, "serve"]);
        network.deploy(app, "python", &format!("container.command = {command}\nallow_from = ['client']\n{pinned}"))?;
        ensure!(network.node_of(app)? == node, "{app} runs on another node than it requires");
    }
    let client = |mode| network.machines.exec("client", &["python3", "-c", SOCKETS, mode, "server.internal"]);
    until("the server echoes", || Ok(client("reverse")? == "True\n"))?;
    let uplink = ("uplink", options.mbit.into());
    for _ in 0..rounds {
        let (ms, mbit) = latency_and_rate(&client("measure")?)?;
        let plain = output(network.command(1, "python3").args(["-c", SOCKETS, "measure", &network.address(0)]))?;
        let (plain_ms, plain_mbit) = latency_and_rate(&plain)?;
        report.add("private connection, round trip", "ms", ms, ("plain TCP", plain_ms)).target =
            Some(Target::AddsUnder(1.0));
        report.add("private connection, one stream", "Mbit/s", mbit, uplink).target = Some(Target::RatioAtLeast(0.8));
        report.add("plain TCP, one stream", "Mbit/s", plain_mbit, uplink);
    }
    Ok(())
}

pub(super) fn volume(network: &Network, options: &Options, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let idle = "container.command = ['python3', '-c', 'import signal; signal.pause()']";
    network.deploy("disk", "python", &format!("{idle}\nvolumes.data = {{ path = '/data', size = '2 GiB' }}"))?;
    let bytes = (u64::from(options.seconds) * u64::from(options.mbit) * 1_000_000 / 8 / 2).to_string();
    let words = ["python3", "-c", VOLUME, "/data/file", &options.seconds.to_string(), &bytes];
    for _ in 0..rounds {
        network.await_replicas("disk")?;
        let (ms, mbit) = latency_and_rate(&network.machines.exec("disk", &words)?)?;
        report.add("volume, fsync of 4 KiB", "ms", ms, ("round trip", options.rtt_ms.into()));
        report.add("volume, bulk write", "Mbit/s", mbit, (HALF, f64::from(options.mbit) / 2.0));
    }
    Ok(())
}

/// The clients run on the gateway's machine.
pub(super) fn bucket(network: &Network, options: &Options, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let key: Key = serde_json::from_value(network.machines.ask(0, &["bucket", "create", BUCKET])?)?;
    let writes = |bytes| Transfers::writes(EDGE, key.clone(), bytes);
    let transfers = async {
        let small = [
            ("S3 PUT of 4 KiB", writes(4 << 10), 0),
            ("S3 GET of 4 KiB", writes(4 << 10).into_reads().await?, 4 << 10),
        ];
        for (name, load, body_bytes) in (0..rounds).flat_map(|_| &small) {
            let responses = load.run(1, options.seconds).await?;
            responses.successes(*body_bytes)?;
            let ms = median(responses.all.iter().map(|(_, micros)| f64::from(*micros) / 1e3));
            report.add(name, "ms", ms, ("round trip", options.rtt_ms.into()));
        }
        for _ in 0..rounds {
            let began = Instant::now();
            let objects = writes(1 << 20).run(S3_CLIENTS, options.seconds).await?.successes(0)?;
            let mbit = count(objects) * count(8 << 20) / 1e6 / began.elapsed().as_secs_f64();
            let name = format!("S3 PUT of 1 MiB, {S3_CLIENTS} clients");
            report.add(&name, "Mbit/s", mbit, (HALF, f64::from(options.mbit) / 2.0));
        }
        Ok(())
    };
    let gateway = &network.machines.mesh.host(network.node_of(BUCKET)?).namespace;
    gateway.within(|| tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(transfers))?
}

/// Reads `N ms, N Mbit/s`.
fn latency_and_rate(line: &str) -> anyhow::Result<(f64, f64)> {
    let mut numbers = line.split(' ').filter_map(|word| word.parse().ok());
    numbers.next().zip(numbers.next()).with_context(|| format!("expected a latency and a rate: {line}"))
}
