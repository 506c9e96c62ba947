//! A hoster pauses its node and reboots it. The node keeps its copies, and no app waits for longer than a move takes.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};

use anyhow::ensure;
use async_trait::async_trait;
use serde::Deserialize;
use tokio::time::sleep;

use super::{Operation, failure, return_node};
use crate::{
    demo::Node,
    pilot::{
        checks::{
            Property,
            availability::{self, Allowance, MOVE_MAX},
            history::Mark,
        },
        harness::{cli::Cli, mesh::Mesh, retry},
        model::Model,
        session::Session,
    },
    random::Random,
};

/// Well past the time after which the copies of a node that has failed are replaced.
const REBOOT: Duration = Duration::from_secs(30);
const RESUME_PATIENCE: Duration = Duration::from_mins(5);
/// What the volume service logs when catching up from the log is not enough.
const WHOLE_COPY: &str = "copying the whole volumes";

#[derive(Deserialize)]
struct State {
    state: String,
}

pub(super) struct Pause;

/// Where the apps' copies are, and how many have been made so far.
pub(crate) struct Copies {
    voters: BTreeMap<String, BTreeSet<String>>,
    made: usize,
}

#[async_trait(?Send)]
impl Operation for Pause {
    fn name(&self) -> &'static str {
        "pause"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none()
    }

    /// Backups switch the point-in-time history on.
    fn needs_backups(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        availability::require_restored_reserves(session).await?;
        let node = failure::choose_host(session, random).await?;
        let (copies, history) = (Copies::read(session).await?, Mark::set(session).await?);
        allow_moves(session, &node).await?;
        session.cli().operator(&node, &["node", "pause"]).run().await?;
        reboot(session, &node, REBOOT).await?;
        await_resumption(session.cli(), &node).await?;
        copies.check(session).await?;
        history.check(session).await;
        Ok(())
    }
}

pub(super) async fn allow_moves(session: &mut Session<'_>, from: &Node) -> anyhow::Result<()> {
    for (name, status) in session.statuses().await? {
        if status.runs_at(&from.operator) {
            session.allow(&name, Allowance::of(MOVE_MAX));
        }
    }
    Ok(())
}

pub(crate) async fn reboot(session: &mut Session<'_>, node: &Node, down: Duration) -> anyhow::Result<()> {
    session.mesh.close_entrance(node);
    session.mesh.shut_down(node).await?;
    sleep(down).await;
    session.mesh.restart(node).await?;
    return_node::reopen(session, node).await
}

pub(crate) async fn await_resumption(cli: &Cli, node: &Node) -> anyhow::Result<()> {
    let has_resumed = async || {
        let State { state } = cli.operator(node, &["node", "pause", "--check"]).query().await?;
        ensure!(state == "running", "{} is still {state}", node.operator);
        Ok(())
    };
    retry(RESUME_PATIENCE, has_resumed).await
}

impl Copies {
    pub(crate) async fn read(session: &Session<'_>) -> anyhow::Result<Self> {
        let statuses = session.statuses().await?.into_iter();
        let voters = statuses.map(|(name, status)| (name, status.voters().map(str::to_owned).collect())).collect();
        let mut made = 0;
        for log in session.mesh.nodes().iter().flat_map(Mesh::logs) {
            made += String::from_utf8_lossy(&fs::read(log)?).matches(WHOLE_COPY).count();
        }
        Ok(Self { voters, made })
    }

    /// Adds a violation if a copy was moved or made anew since, and returns how many were.
    pub(crate) async fn check(&self, session: &mut Session<'_>) -> anyhow::Result<usize> {
        let now = Self::read(session).await?;
        let moved = now.voters.iter().filter(|(app, voters)| self.voters.get(*app) != Some(voters));
        let (moved, made): (Vec<_>, _) = (moved.map(|(app, _)| app).collect(), now.made - self.made);
        let count = made.max(moved.len());
        if count > 0 {
            let message = format!("a pause caused {made} whole copies, and changed the voters of {moved:?}");
            session.step.violations.push(Property::Hygiene.violation(message));
        }
        Ok(count)
    }
}
