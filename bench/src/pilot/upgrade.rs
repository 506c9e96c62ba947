//! A mesh of the last release is upgraded node by node between the other steps, as the operators' guide describes.
//!
//! That release reserved no room for failovers. So its mesh is booked, the hosters double their offers, and tenants get
//! more databases only once all nodes are upgraded.
use std::{
    collections::VecDeque,
    path::PathBuf,
    time::{Duration, Instant},
};

use super::{
    booking,
    checks::{
        Violation,
        availability::{self, Allowance, MOVE_MAX, RESTART_MAX},
    },
    harness::mesh::Process,
    operations::return_node,
    session::Session,
    workload::Kind,
};
use crate::demo::Node;

/// A node's daemon is restarted first, and works with the old runner for a while.
const STAGES: [Stage; 2] = [
    Stage { name: "upgrade-daemon", processes: &[Process::Daemon], outage: MOVE_MAX },
    Stage { name: "upgrade-runner", processes: &[Process::Runner, Process::VolumeService], outage: RESTART_MAX },
];

#[derive(Clone, Copy)]
struct Stage {
    name: &'static str,
    /// In the order in which they stop.
    processes: &'static [Process],
    /// Of the apps that run on the node.
    outage: Duration,
}

pub(super) struct Upgrade {
    binary: PathBuf,
    remaining: VecDeque<(Node, Stage)>,
    interval: Duration,
    due: Instant,
    /// The limit that the run was given, which holds again afterwards.
    databases_max: Option<usize>,
}

impl Upgrade {
    /// Spreads the restarts over `period`. From here on, tenants and operators use the new CLI.
    pub(super) async fn begin(session: &mut Session<'_>, binary: PathBuf, period: Duration) -> anyhow::Result<Self> {
        session.setup.offer.memory_mib *= 2;
        booking::set_offers(&session.mesh, session.setup.offer).await?;
        let databases_max = session.setup.databases_max.replace(session.model.of_kind(Kind::Sqlite).count());
        session.mesh.cli.install(&binary);
        session.model.is_mixed = true;

        let nodes = session.mesh.nodes().iter();
        session.model.outdated = nodes.clone().map(|node| node.operator.clone()).collect();
        let remaining: VecDeque<_> = nodes.flat_map(|node| STAGES.map(|stage| (node.clone(), stage))).collect();
        let interval = period / u32::try_from(remaining.len())?;
        Ok(Self { binary, remaining, interval, due: Instant::now() + interval, databases_max })
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_unfinished() && Instant::now() >= self.due
    }

    pub(super) fn is_unfinished(&self) -> bool {
        !self.remaining.is_empty()
    }

    /// Does the next restart as a step of its own, and adds it to `steps`.
    pub(super) async fn advance(
        &mut self,
        session: &mut Session<'_>,
        steps: &mut Vec<&'static str>,
    ) -> Result<(), Vec<Violation>> {
        let Some((node, stage)) = self.remaining.pop_front() else { return Ok(()) };
        if session.model.dead.is_some() {
            session.step("Return the dead node", return_node::revive).await?;
        }
        steps.push(stage.name);
        let title = format!("Step {}: {} of {}", steps.len(), stage.name, node.operator);
        session.mesh.install(&node, &self.binary);
        session.model.outdated.remove(&node.operator);
        session.step(&title, async |session| stage.run(session, &node).await).await?;
        self.due += self.interval;
        if self.is_unfinished() {
            return Ok(());
        }
        session.model.is_mixed = false;
        session.setup.with_caches = true;
        session.setup.databases_max = self.databases_max;
        session.step("Await the reserves", async |session| availability::require_restored_reserves(session).await).await
    }
}

impl Stage {
    async fn run(self, session: &mut Session<'_>, node: &Node) -> anyhow::Result<()> {
        session.step.has_fault = true;
        for (name, status) in session.statuses().await? {
            if status.runs_at(&node.operator) {
                session.allow(&name, Allowance::of(self.outage));
            }
        }
        session.mesh.close_entrance(node);
        session.mesh.stop(node, self.processes).await?;
        session.mesh.restart(node).await?;
        return_node::reopen(session, node).await
    }
}
