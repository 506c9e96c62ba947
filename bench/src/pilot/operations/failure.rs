//! What the operations that break a node have in common.
use anyhow::Context as _;

use crate::{
    demo::Node,
    pilot::{
        checks::availability::{Allowance, RESTART_MAX},
        session::Session,
    },
    random::Random,
};

/// The node of a random database.
pub(super) async fn choose_host(session: &Session<'_>, random: &mut Random) -> anyhow::Result<Node> {
    let database = random.choose(session.model.databases()).context("no database runs")?;
    host_of(session, database.name()).await
}

pub(crate) async fn host_of(session: &Session<'_>, app: &str) -> anyhow::Result<Node> {
    let status = session.status(session.model.app(app)?).await?;
    session.mesh.node(status.hosts().next().with_context(|| format!("{app} has no running instance"))?)
}

/// Bounds an app's outage if that was promised, and otherwise excuses it until the fault ends.
pub(super) fn expect(session: &mut Session<'_>, app: &str, allowance: Allowance) -> anyhow::Result<()> {
    if allowance.promise.is_some() {
        session.allow(app, allowance);
        return Ok(());
    }
    session.cli().journal.comment(format!("{app} is promised no failover"));
    excuse(session, app)
}

pub(super) fn excuse(session: &mut Session<'_>, app: &str) -> anyhow::Result<()> {
    session.model.app_mut(app)?.is_excused = true;
    Ok(())
}

/// The fault is over, so the excused apps must come back.
pub(super) fn end(session: &mut Session<'_>) {
    for app in session.model.end_excuses() {
        session.allow(&app, Allowance::of(RESTART_MAX));
    }
}
