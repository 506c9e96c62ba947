//! A hoster drains its node, and then takes work again. The point-in-time history moves with the copies.
use std::time::Duration;

use async_trait::async_trait;

use super::{Operation, failure, pause};
use crate::{
    pilot::{checks::history::Mark, model::Model, session::Session},
    random::Random,
};

/// Longer than the command's own deadline, so that it reports its failure itself.
pub(super) const DRAIN_MAX: Duration = Duration::from_mins(11);

pub(super) struct Drain;

#[async_trait(?Send)]
impl Operation for Drain {
    fn name(&self) -> &'static str {
        "drain"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none()
    }

    /// Backups switch the point-in-time history on.
    fn needs_backups(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let node = failure::choose_host(session, random).await?;
        let history = Mark::set(session).await?;
        pause::allow_moves(session, &node).await?;
        session.cli().operator(&node, &["node", "drain"]).run_within(DRAIN_MAX).await?;
        history.check(session).await;
        session.cli().operator(&node, &["node", "drain", "--undo"]).run().await.map(drop)
    }
}
