//! No process panics or exits, none logs an error without a fault, and a steady load uses no more and more resources.
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, ensure};
use tokio::process::Command;

use super::Property;
use crate::{
    pilot::{
        harness::{
            mesh::{Mesh, PROCESSES},
            retry,
        },
        session::Session,
    },
    process::anonymous_kib,
};

/// Caches and logs fill during a run, so each resource may double, and grow by its headroom on every node.
const GROWTH_FACTOR_MAX: u64 = 2;
const HEADROOM: Resources = Resources { memory_mib: 128, descriptors: 16, disk_mib: 512 };
/// Time for garbage collection and for idle connections to close.
const RELEASE_PATIENCE: Duration = Duration::from_mins(2);

/// Remembers how far each log has been checked.
#[derive(Default)]
pub(crate) struct LogReader(BTreeMap<PathBuf, u64>);

/// Of the whole mesh, because failovers move load between nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    nodes: u64,
    apps: u64,
    total: Resources,
}

#[derive(Clone, Copy, Debug, Default)]
struct Resources {
    memory_mib: u64,
    descriptors: u64,
    disk_mib: u64,
}

pub(super) fn check(session: &mut Session<'_>) {
    let mut messages = Vec::new();
    for node in session.mesh.nodes() {
        for log in Mesh::logs(node) {
            match session.logs.read_new(&log) {
                Ok(text) => {
                    let line = first_bad_line(&text, session.step.has_fault);
                    messages.extend(line.map(|line| format!("{} logged: {line}", node.operator)));
                }
                Err(error) => messages.push(format!("cannot read {}: {error}", log.display())),
            }
        }
        if session.model.dead_operator() != Some(&node.operator) {
            let ended = PROCESSES.into_iter().filter(|process| session.mesh.pid(node, *process).is_none());
            messages.extend(ended.map(|process| format!("the {process} of {} has ended", node.operator)));
        }
    }
    session.step.violations.extend(messages.into_iter().map(|message| Property::Hygiene.violation(message)));
}

pub(crate) async fn check_growth(session: &Session<'_>, baseline: &Usage) -> anyhow::Result<()> {
    let is_bounded = async || Usage::measure(session).await.and_then(|usage| usage.compare(baseline).map(|()| usage));
    let usage = retry(RELEASE_PATIENCE, is_bounded).await;
    let usage = usage.map_err(|error| Property::Hygiene.violation(format!("{error:#}")))?;
    session.cli().journal.comment(format!("from {:?} to {:?}", baseline.total, usage.total));
    Ok(())
}

fn first_bad_line(log: &str, has_fault: bool) -> Option<&str> {
    let is_error = |line: &str| line.split_whitespace().take(2).any(|word| word == "ERROR");
    log.lines().find(|line| line.contains("panicked") || (!has_fault && is_error(line)))
}

impl LogReader {
    fn read_new(&mut self, log: &Path) -> std::io::Result<String> {
        let offset = self.0.entry(log.to_owned()).or_default();
        let mut file = File::open(log)?;
        file.seek(SeekFrom::Start(*offset))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        *offset = file.stream_position()?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Usage {
    pub(crate) async fn measure(session: &Session<'_>) -> anyhow::Result<Self> {
        let mut total = Resources::default();
        for node in session.mesh.nodes() {
            for process in PROCESSES {
                let pid = session.mesh.pid(node, process).with_context(|| format!("a {process} has ended"))?;
                total.memory_mib += u64::from(anonymous_kib(pid)?) >> 10;
                total.descriptors += u64::try_from(fs::read_dir(format!("/proc/{pid}/fd"))?.count())?;
            }
            total.disk_mib += disk_mib(&node.dir).await?;
        }
        Ok(Self { nodes: session.mesh.nodes().len().try_into()?, apps: session.model.apps.len().try_into()?, total })
    }

    fn compare(&self, baseline: &Self) -> anyhow::Result<()> {
        let amounts = |of: Resources| [of.memory_mib, of.descriptors, of.disk_mib];
        for (index, name) in ["memory in MiB", "descriptors", "disk use in MiB"].into_iter().enumerate() {
            let before = amounts(baseline.total)[index];
            let after = amounts(self.total)[index];
            let expected = before * self.apps.max(baseline.apps) / baseline.apps;
            let limit = expected * GROWTH_FACTOR_MAX + amounts(HEADROOM)[index] * self.nodes;
            ensure!(after <= limit, "the mesh's {name} grew from {before} to {after}, past {limit}");
        }
        Ok(())
    }
}

async fn disk_mib(directory: &Path) -> anyhow::Result<u64> {
    // It exits with 1 if a file vanishes meanwhile, and still prints the sum.
    let output = Command::new("du").arg("-sm").arg(directory).output().await?;
    Ok(String::from_utf8(output.stdout)?.split_whitespace().next().context("du printed nothing")?.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_excuses_errors_but_no_panic() {
        for (line, has_fault, is_bad) in [
            ("2027-01-04T10:00:00Z  WARN a peer said ERROR", false, false),
            ("2027-01-04T10:00:00Z ERROR cannot write", false, true),
            ("2027-01-04T10:00:00Z ERROR cannot write", true, false),
            ("thread 'main' panicked at node/src/daemon.rs:1:1:", true, true),
        ] {
            assert_eq!(first_bad_line(line, has_fault).is_some(), is_bad, "{line}");
        }
    }

    #[test]
    fn usage_may_grow_with_the_apps_and_not_without_bound() {
        let usage = |apps, memory_mib, descriptors, disk_mib| Usage {
            nodes: 1,
            apps,
            total: Resources { memory_mib, descriptors, disk_mib },
        };
        for (after, is_bounded) in [
            (usage(10, 328, 216, 712), true),
            (usage(10, 329, 100, 100), false),
            (usage(10, 100, 217, 100), false),
            (usage(10, 100, 100, 713), false),
            (usage(20, 500, 400, 900), true),
            (usage(5, 328, 216, 712), true),
        ] {
            assert_eq!(after.compare(&usage(10, 100, 100, 100)).is_ok(), is_bounded, "{after:?}");
        }
    }
}
