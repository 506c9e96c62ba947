//! The node under measurement: the only one of its demo that hosts anything.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context as _, bail};
use tokio::time::{Instant, sleep};

use super::{Cost, LINEAR};
use crate::{
    client::Client,
    demo::{Bocage, Demo, Node},
    images::image,
};

/// For the background work that an operation leaves behind.
pub(super) const SETTLE: Duration = Duration::from_secs(5);
/// Until cells are quiescent, and then the length of the idle measurement.
const REST: Duration = Duration::from_secs(30);
const ANSWER_MAX: Duration = Duration::from_mins(2);

pub(super) struct Subject {
    pub(super) demo: Demo,
    pub(super) node: Node,
    /// The manifest lines of a small web server.
    pub(super) container: String,
}

impl Subject {
    pub(super) fn start(bocage: &Bocage) -> anyhow::Result<Self> {
        let demo = bocage.demo_of(&["--bare", "--operators", "3"])?;
        let container = format!("container.image = '{}'\nresources.disk = '16 MiB'", image(demo.home(), "busybox")?);
        let mut offer = &["--cpu=64", "--memory=256GiB", "--disk=4TiB", "--overcommit"][..];
        for node in &demo.said.nodes {
            let key = format!("--operator-key={}", node.dir.join("keys/operator.key").display());
            demo.run(&[&["offer", "set", &key, "--node", &node.control], offer].concat())?;
            offer = &["--nothing"];
        }
        Ok(Self { node: demo.said.nodes[0].clone(), demo, container })
    }

    /// Returns the app's hostname.
    pub(super) fn deploy(&self, app: &str, lines: &str) -> anyhow::Result<String> {
        let manifest = self.demo.home().join("bocage.toml");
        fs::write(&manifest, format!("app = '{app}'\nplace.voters = 1\n{lines}"))?;
        let deployed = self.demo.run(&["deploy", &manifest.to_string_lossy(), "--node", &self.node.control])?;
        Ok(deployed["host"].as_str().context("the deploy names no hostname")?.into())
    }

    /// The CPU seconds that the node uses meanwhile.
    pub(super) async fn cpu_of(&self, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<f64> {
        let before = self.cpu_s();
        work.await?;
        Ok(self.cpu_s() - before)
    }

    pub(super) async fn idle(&self) -> [Cost; 2] {
        sleep(REST).await;
        let before = self.cpu_s();
        sleep(REST).await;
        let percent = (self.cpu_s() - before) / REST.as_secs_f64() * 100.0;
        let kib = |pid| read(pid, "smaps_rollup").split_once("Pss:")?.1.split_whitespace().next()?.parse::<f64>().ok();
        let mib = self.processes().filter_map(kib).sum::<f64>() / 1024.0;
        [("Idle, % of a core", LINEAR, percent), ("Memory, MiB", LINEAR, mib)]
    }

    /// Kills the services whose subcommand is listed, and returns the CPU seconds from their start until `hosts` answer.
    pub(super) async fn restart(&self, subcommands: &[&str], hosts: &[String]) -> anyhow::Result<f64> {
        let is_listed = |pid: &u32| read(*pid, "cmdline").split('\0').any(|it| subcommands.contains(&it));
        Command::new("kill").arg("-9").args(self.services().filter(is_listed).map(|it| it.to_string())).status()?;
        sleep(SETTLE).await;
        self.cpu_of(async {
            self.demo.run(&["demo", "start-site", &self.node.site])?;
            visit(&self.node, hosts).await?;
            sleep(SETTLE).await;
            Ok(())
        })
        .await
    }

    /// The daemon, runner and volume service, which all have the node's directory in an argument.
    fn services(&self) -> impl Iterator<Item = u32> {
        pids().filter(|pid| read(*pid, "cmdline").split('\0').any(|it| Path::new(it).starts_with(&self.node.dir)))
    }

    /// The services and the pods' holders, but not the containers.
    fn processes(&self) -> impl Iterator<Item = u32> {
        let services: Vec<_> = self.services().collect();
        pids().filter(move |pid| services.contains(pid) || services.contains(&stat(*pid, 4, 1)))
    }

    /// Includes the children that have exited, such as runc.
    fn cpu_s(&self) -> f64 {
        self.processes().map(|pid| f64::from(stat(pid, 14, 4)) / 100.0).sum()
    }
}

/// Requests each hostname through a node's edge until it answers.
pub(super) async fn visit(through: &Node, hosts: &[String]) -> anyhow::Result<()> {
    for host in hosts {
        let (mut client, began) = (Client::new(&through.edge, host), Instant::now());
        loop {
            match client.get("/").await {
                Ok(response) if response.status().is_success() => break,
                failure if began.elapsed() > ANSWER_MAX => bail!("{host} does not answer: {failure:?}"),
                _ => sleep(Duration::from_millis(250)).await,
            }
        }
    }
    Ok(())
}

pub(super) fn pids() -> impl Iterator<Item = u32> {
    fs::read_dir("/proc").into_iter().flatten().filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok())
}

/// Empty if the process has exited.
pub(super) fn read(pid: u32, file: &str) -> String {
    fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
}

/// The sum of `count` fields, numbered as in `proc_pid_stat(5)`.
fn stat(pid: u32, first: usize, count: usize) -> u32 {
    let text = read(pid, "stat");
    let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(first - 3).take(count).filter_map(|it| it.parse::<u32>().ok()).sum()
}
