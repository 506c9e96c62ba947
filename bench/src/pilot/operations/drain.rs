//! A hoster drains its node, and then takes work again. The point-in-time history moves with the copies.
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;

use super::{Operation, failure, pause};
use crate::{
    demo::Node,
    pilot::{booking, checks::history::Mark, harness::cli::Failure, model::Model, session::Session},
    random::Random,
};

/// Longer than the command's own deadline, so that it reports its failure itself.
pub(super) const DRAIN_MAX: Duration = Duration::from_mins(11);

/// After this, the hoster finds out whether the drain waits for room.
const FIRST_DEADLINE: &str = "--deadline=1m";
/// Of a small database's replica, with its cache.
const REPLICA_MEMORY_BYTES: u64 = 20 << 20;

#[derive(Deserialize)]
struct Offer {
    memory_bytes: u64,
    memory_bytes_used: u64,
}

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
        if let Err(error) = session.cli().operator(&node, &["node", "drain", FIRST_DEADLINE]).run().await {
            if !Failure::has_code(&error, "not-drained") {
                return Err(error);
            }
            if is_another_full(session, &node).await? {
                booking::raise_offers(session).await?;
            }
            session.cli().operator(&node, &["node", "drain"]).run_within(DRAIN_MAX).await?;
        }
        history.check(session).await;
        session.cli().operator(&node, &["node", "drain", "--undo"]).run().await.map(drop)
    }
}

/// The reserves cover the instances that move, but promise no room for a particular replica.
async fn is_another_full(session: &Session<'_>, draining: &Node) -> anyhow::Result<bool> {
    for node in session.mesh.nodes().iter().filter(|node| node.operator != draining.operator) {
        let offer: Offer = session.cli().operator(node, &["offer", "show"]).query().await?;
        if offer.memory_bytes_used + REPLICA_MEMORY_BYTES > offer.memory_bytes {
            return Ok(true);
        }
    }
    Ok(false)
}
