//! The dead node starts again from its disks.
use anyhow::Context as _;
use async_trait::async_trait;

use super::{Operation, failure};
use crate::{
    demo::Node,
    pilot::{
        checks::{Property, availability::RESTART_MAX},
        harness::retry,
        model::Model,
        session::Session,
        workload::Depth,
    },
    random::Random,
};

pub(super) struct ReturnNode;

#[async_trait(?Send)]
impl Operation for ReturnNode {
    fn name(&self) -> &'static str {
        "return-node"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_some()
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, _: &mut Random) -> anyhow::Result<()> {
        revive(session).await
    }
}

pub(crate) async fn revive(session: &mut Session<'_>) -> anyhow::Result<()> {
    let node = session.model.dead.take().context("no node is dead")?;
    session.mesh.restart(&node).await?;
    failure::end(session);
    reopen(session, &node).await
}

/// Sends clients to the node again, once its edge has learnt where the apps run.
pub(crate) async fn reopen(session: &Session<'_>, node: &Node) -> anyhow::Result<()> {
    for app in session.model.serving() {
        let serves = async || {
            app.endpoint.release(&node.edge).await?;
            app.endpoint.rows(&node.edge, Depth::Recent).await
        };
        let served = retry(RESTART_MAX * session.setup.slack, serves).await;
        served.map_err(|error| {
            let message = format!("{} has returned, but does not serve {}: {error:#}", node.operator, app.name());
            Property::Availability.violation(message)
        })?;
    }
    session.cli().open_entrance(node);
    Ok(())
}
