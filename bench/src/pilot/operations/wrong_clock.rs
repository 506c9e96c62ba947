//! One node's clock steps by minutes, hours or weeks, stays wrong while backups are made, and is corrected.
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use tokio::time::{Instant, sleep_until};

use super::{Operation, failure, return_node};
use crate::{
    pilot::{backups, model::Model, session::Session},
    random::Random,
};

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
/// Forty days are more than anything is kept by default.
const STEPS_MS: [i64; 6] = [10 * MINUTE_MS, -10 * MINUTE_MS, DAY_MS, -DAY_MS, 40 * DAY_MS, -40 * DAY_MS];
const FAULT_MIN: Duration = Duration::from_secs(20);

pub(super) struct WrongClock;

#[async_trait(?Send)]
impl Operation for WrongClock {
    fn name(&self) -> &'static str {
        "wrong-clock"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none() && model.databases().next().is_some()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let node = failure::choose_host(session, random).await?;
        session.step.has_fault = true;
        // The node rejects signed requests, whose times it takes for wrong.
        session.mesh.close_entrance(&node);
        session.mesh.set_clock(&node, random.choose(STEPS_MS).context("there are no steps")?)?;
        let end = Instant::now() + FAULT_MIN;
        // Each backup is followed by a prune.
        for app in session.model.backed_up() {
            backups::make(session, app).await?;
        }
        sleep_until(end).await;
        session.mesh.set_clock(&node, 0)?;
        return_node::reopen(session, &node).await
    }
}
