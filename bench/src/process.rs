//! What a daemon uses, as the kernel and the daemon itself tell.
use std::process::Command;

use anyhow::Context as _;

use crate::{client::Client, demo::Node};

/// Of `/proc/PID/stat`: 100 on every Linux that we know.
const TICKS_A_SECOND: f64 = 100.0;

pub(crate) fn resident_kib(node: &Node) -> anyhow::Result<f64> {
    status_kib(node.pid, "VmRSS:").map(f64::from)
}

/// Resident memory without mapped files.
pub(crate) fn anonymous_kib(pid: u32) -> anyhow::Result<u32> {
    status_kib(pid, "RssAnon:")
}

fn status_kib(pid: u32, label: &str) -> anyhow::Result<u32> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(label));
    let line = line.with_context(|| format!("process {pid} has ended"))?;
    Ok(line.trim().trim_end_matches("kB").trim().parse()?)
}

pub(crate) fn cpu_s(node: &Node) -> anyhow::Result<f64> {
    process_cpu_s(node.pid)
}

/// Seconds of CPU so far: fields 14 and 15, counted behind the name, which may hold spaces.
pub(crate) fn process_cpu_s(pid: u32) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, behind) = stat.rsplit_once(')').context("no name")?;
    let fields: Vec<_> = behind.split_whitespace().collect();
    let field = |number: usize| -> anyhow::Result<f64> { Ok(fields.get(number - 3).context("too short")?.parse()?) };
    Ok((field(14)? + field(15)?) / TICKS_A_SECOND)
}

/// These processes and their direct children.
pub(crate) fn with_children(parents: &[u32]) -> anyhow::Result<Vec<u32>> {
    let parent = |pid: u32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()
    };
    let all = std::fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    Ok(all.filter(|pid| parents.contains(pid) || parent(*pid).is_some_and(|it| parents.contains(&it))).collect())
}

/// The standard output of a command that must succeed.
pub(crate) fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("cannot run {}", command.get_program().display()))?;
    anyhow::ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Frames sent to other nodes so far.
pub(crate) async fn frames_out(node: &Node) -> anyhow::Result<f64> {
    metric(node, "bocage_frames_out").await
}

/// The sum of a metric over its labels.
pub(crate) async fn metric(node: &Node, name: &str) -> anyhow::Result<f64> {
    metric_at(&node.control, name).await
}

pub(crate) async fn metric_at(address: &str, name: &str) -> anyhow::Result<f64> {
    let answer = Client::new(address, address).get("/metrics").await?;
    anyhow::ensure!(answer.status().is_success(), "/metrics: {}", answer.status());
    let text = std::str::from_utf8(answer.body())?;
    let lines = text.lines().filter(|line| line.starts_with(name));
    let numbers = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    Ok(numbers.sum())
}
