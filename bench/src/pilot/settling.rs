//! Waiting for the mesh to get over an operation.
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;

use super::{
    checks::{
        Property,
        truth::{self, HEALTHY_OUTAGE_MAX},
    },
    harness::{retry, status::Status},
    model::App,
    session::Session,
};

/// An app that is past its bound is watched for this much longer, to see its outage end or `status` misreport it.
const OVERTIME: Duration = HEALTHY_OUTAGE_MAX.saturating_add(Duration::from_secs(5));
const REPAIR_MAX: Duration = Duration::from_mins(5);
const SERVICE_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn settle(session: &Session<'_>) -> anyhow::Result<()> {
    if await_service(session).await && session.model.dead.is_none() {
        truth::await_health(session).await?;
    }
    Ok(())
}

/// Waits until every app has served a new write, and returns false if one is far past its bound instead. The
/// availability check reports that.
pub(super) async fn await_service(session: &Session<'_>) -> bool {
    let began = Instant::now();
    for app in session.model.serving() {
        let patience = session.allowance(app.name()).outage + OVERTIME;
        while !app.writer.record().history.has_served_since(began) {
            if began.elapsed() > patience {
                return false;
            }
            sleep(SERVICE_POLL_INTERVAL).await;
        }
    }
    true
}

/// Waits until every app has three copies on living nodes.
pub(super) async fn await_copies(session: &Session<'_>) -> anyhow::Result<()> {
    let has_copies = |app: &App, status: &Status| {
        let is_whole = status.has_three_copies(app.project.kind.has_data(), session.model.dead_operator());
        ensure!(is_whole || awaits_an_upgrade(session, status), "{}", status.health.summary);
        Ok(())
    };
    await_statuses(session, REPAIR_MAX, Property::Durability, "lacks a third copy", has_copies).await
}

/// An app whose voters are exactly the upgraded nodes is on a state machine version that no other node can apply.
fn awaits_an_upgrade(session: &Session<'_>, status: &Status) -> bool {
    let (model, nodes) = (&session.model, session.mesh.nodes());
    let votes = |operator: &str| status.voters().any(|voter| voter == operator);
    let is_outdated = |operator: &str| model.outdated.contains(operator);
    !model.outdated.is_empty()
        && model.dead_operator().is_some_and(votes)
        && nodes.iter().all(|node| votes(&node.operator) != is_outdated(&node.operator))
}

/// Polls one app after the other until `accept` takes its status. An app that runs out of time violates `property`.
pub(super) async fn await_statuses(
    session: &Session<'_>,
    patience: Duration,
    property: Property,
    complaint: &str,
    accept: impl Fn(&App, &Status) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let began = Instant::now();
    for app in session.model.serving() {
        let attempt = async || accept(app, &session.status(app).await?);
        if let Err(error) = retry(patience.saturating_sub(began.elapsed()), attempt).await {
            let message = format!("{} {complaint} after {:.0?}: {error:#}", app.name(), began.elapsed());
            return Err(property.violation(message).into());
        }
    }
    Ok(())
}
