//! Fills one bucket on three nodes, and compares its costs at 10,000 objects with those at millions.
//!
//! Keys are hashes, which spread each flush over the whole index and so are the worst case for it.

use std::{
    cell::Cell,
    fs,
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use http::Method;
use tokio::time::sleep;

use crate::{
    client::Client,
    demo::{self, Bocage, Demo, Node},
    peers::s3::{BUCKET, Key, S3_CLIENTS},
    process::anonymous_kib,
    table::{Figure, median},
};

const SMALL: u32 = 10_000;
/// The objects that the large bucket's PUTs are timed over: enough for several flushes.
const TIMED_PUTS: u32 = 50_000;
const FILLING_CLIENTS: usize = 128;
const OBJECT_BYTES: usize = 256;
const FAILOVERS: usize = 3;
const ANSWER_MAX: Duration = Duration::from_mins(2);

struct Bucket {
    demo: Demo,
    key: Key,
}

/// In milliseconds, but the failover in seconds.
struct Costs {
    put: f64,
    get: f64,
    listing: f64,
    failover: f64,
}

pub(crate) async fn measure(bocage: &Bocage, count: u32) -> anyhow::Result<Vec<Figure>> {
    let demo = bocage.demo_of(&["--bare", "--operators", "3"])?;
    for node in &demo.said.nodes {
        let key = format!("--operator-key={}", node.dir.join("keys/operator.key").display());
        demo.run(&["offer", "set", &key, "--node", &node.control, "--disk=1TiB", "--overcommit"])?;
    }
    let bucket = Bucket { key: serde_json::from_value(demo.run(&["bucket", "create", BUCKET])?)?, demo };
    bucket.put(0..SMALL / 2, FILLING_CLIENTS).await?;
    let small = bucket.costs(SMALL / 2..SMALL).await?;
    bucket.get(SMALL).await?;

    let (before, began) = (bucket.memory_mib(), Instant::now());
    let (timed, peak) = (count.saturating_sub(TIMED_PUTS).max(SMALL), Cell::new(0.0_f64));
    let work = async {
        for first in (SMALL..timed).step_by(100_000) {
            let mean = bucket.put(first..timed.min(first + 100_000), FILLING_CLIENTS).await?;
            let (now, peak) = (bucket.memory_mib(), peak.get());
            eprintln!("objects: from {first}, {mean:.1} ms a PUT, {now:.0?} MiB, peak growth {peak:.0} MiB");
        }
        anyhow::Ok((began.elapsed().as_secs_f64(), bucket.costs(timed..count).await?))
    };
    let watch = async {
        loop {
            let now = bucket.memory_mib();
            peak.set(now.iter().zip(&before).map(|(now, before)| now - before).fold(peak.get(), f64::max));
            sleep(Duration::from_secs(1)).await;
        }
    };
    let (filling_s, large) = tokio::select! { done = work => done?, never = watch => never };
    let status = bucket.demo.run(&["bucket", "status", BUCKET])?;
    eprintln!("objects: {status}");
    ensure!(status["objects"] == count, "the bucket has {} objects instead of {count}", status["objects"]);

    let mut figures = vec![
        Figure::told("filling the bucket", "PUT/s", vec![f64::from(timed - SMALL) / filling_s]),
        Figure::worst("a node's anonymous memory, peak growth", "MiB", 122.0, vec![peak.get()]),
    ];
    for (name, unit, small, large, ratio) in [
        ("PUT", "ms", small.put, large.put, 2.0),
        ("GET", "ms", small.get, large.get, 2.0),
        ("listing of 1,000", "ms", small.listing, large.listing, 2.0),
        ("gateway killed: next PUT and GET", "s", small.failover, large.failover, 1.25),
    ] {
        figures.push(Figure::told(&format!("{name}, {SMALL} objects"), unit, vec![small]));
        figures.push(Figure::worst(&format!("{name}, {count} objects"), unit, small * ratio, vec![large]));
    }
    Ok(figures)
}

impl Bucket {
    /// Adds these objects, which are the last so far.
    async fn costs(&self, added: Range<u32>) -> anyhow::Result<Costs> {
        let count = added.end;
        let (put, get) = (self.put(added, S3_CLIENTS).await?, self.get(count).await?);
        // These start within the first half of the keys, so that each page is full.
        let listing = self.time(&self.gateway()?, 0..200, 1, |it| Ask::List(format!("{:03x}", it * 10))).await?;
        eprintln!("objects: at {count}, {put:.2} ms a PUT, {get:.2} ms a GET, {listing:.2} ms a listing");
        let mut failovers = Vec::new();
        for _ in 0..FAILOVERS {
            failovers.push(self.fail_over(count).await?);
        }
        Ok(Costs { put, get, listing, failover: median(failovers.into_iter()) })
    }

    async fn put(&self, numbers: Range<u32>, clients: usize) -> anyhow::Result<f64> {
        self.time(&self.gateway()?, numbers, clients, Ask::Put).await
    }

    async fn get(&self, count: u32) -> anyhow::Result<f64> {
        self.time(&self.gateway()?, 0..SMALL, S3_CLIENTS, |number| Ask::Get(number * (count / SMALL))).await
    }

    async fn fail_over(&self, count: u32) -> anyhow::Result<f64> {
        let lost = self.gateway()?;
        let other = self.demo.said.nodes.iter().find(|it| it.dir != lost.dir).context("the demo has one node")?;
        let killed =
            demo::kill(&Node { pid: daemon(&lost).context("the gateway's node has stopped")?, ..lost.clone() })?;
        self.time(other, 0..2, 1, |number| if number == 0 { Ask::Put(0) } else { Ask::Get(count - 1) }).await?;
        let took = killed.elapsed().as_secs_f64();
        self.demo.run(&["demo", "start-site", &lost.site])?;
        let is_whole = || {
            let status = self.demo.run(&["bucket", "status", BUCKET]).unwrap_or_default();
            (0..3).all(|copy| status["replicas"][copy]["state"] == "complete")
        };
        while !is_whole() {
            ensure!(killed.elapsed() < ANSWER_MAX * 5, "the restarted node's copy does not become complete");
            sleep(Duration::from_secs(1)).await;
        }
        eprintln!("objects: failover in {took:.1} s, three complete copies after {:.0?}", killed.elapsed());
        Ok(took)
    }

    /// The mean time of a request in milliseconds, with its retries.
    async fn time(
        &self,
        at: &Node,
        numbers: Range<u32>,
        clients: usize,
        ask: impl Fn(u32) -> Ask,
    ) -> anyhow::Result<f64> {
        let each = async |first: usize| {
            let (mut client, began) = (Client::new(&at.edge, &at.edge), Instant::now());
            for number in numbers.clone().skip(first).step_by(clients) {
                self.send(&mut client, &at.edge, ask(number)).await?;
            }
            anyhow::Ok(began.elapsed().as_secs_f64() * 1e3)
        };
        let total: f64 = try_join_all((0..clients).map(each)).await?.into_iter().sum();
        Ok(total / f64::from(numbers.end - numbers.start))
    }

    async fn send(&self, client: &mut Client, address: &str, ask: Ask) -> anyhow::Result<()> {
        let (method, key, query, body) = match &ask {
            Ask::Put(number) => (Method::PUT, key(*number), String::new(), content(*number)),
            Ask::Get(number) => (Method::GET, key(*number), String::new(), Bytes::new()),
            Ask::List(after) => (Method::GET, String::new(), format!("&marker={after}"), Bytes::new()),
        };
        let (target, began) = (self.key.presign(&method, address, &key, &query), Instant::now());
        let answer = loop {
            match client.ask(method.clone(), &target, None, body.clone()).await {
                Ok(answer) if !answer.status().is_server_error() => break answer,
                failure => ensure!(began.elapsed() < ANSWER_MAX, "{method} {key}: {failure:?}"),
            }
            sleep(Duration::from_millis(50)).await;
        };
        let is_right = match ask {
            Ask::Put(_) => answer.status().is_success(),
            Ask::Get(number) => *answer.body() == content(number),
            Ask::List(_) => str::from_utf8(answer.body())?.matches("<Key>").count() == 1_000,
        };
        ensure!(is_right, "{method} {key}: {answer:?}");
        Ok(())
    }

    fn gateway(&self) -> anyhow::Result<Node> {
        let status = self.demo.run(&["status", BUCKET])?;
        let running = status["instances"].as_array().into_iter().flatten().find(|it| it["state"] == "running");
        self.demo.node(running.and_then(|it| it["node_id"].as_str()).context("no gateway runs")?)
    }

    /// Of each daemon, or 0 while it is stopped.
    fn memory_mib(&self) -> Vec<f64> {
        let kib = |node| anonymous_kib(daemon(node)?).ok();
        self.demo.said.nodes.iter().map(|node| kib(node).map_or(0.0, f64::from) / 1024.0).collect()
    }
}

enum Ask {
    Put(u32),
    Get(u32),
    /// The page after this key.
    List(String),
}

fn key(number: u32) -> String {
    blake3::hash(&number.to_be_bytes()).to_hex()[..32].into()
}

fn content(number: u32) -> Bytes {
    let mut bytes = vec![0; OBJECT_BYTES];
    blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes.into()
}

/// The node's process, which changes with each restart.
fn daemon(node: &Node) -> Option<u32> {
    let mut pids = fs::read_dir("/proc").ok()?.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    pids.find(|pid| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split('\0').any(|it| it == "node") && line.split('\0').any(|it| Path::new(it) == node.dir)
    })
}
