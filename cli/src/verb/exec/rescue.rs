//! `bocage exec --rescue`: scales the app to 0 for as long as a command has its volumes.

use std::process::ExitCode;

use bocage_api::words::{HealthState, Role};
use bocage_client::{
    control::{Control, hosts},
    failure::{Exit, Failure},
    tenant::Tenant,
    volumes::choice::{Wanted, choose},
};
use bocage_formats::exec::Exec;
use bocage_protocol::{cell::TenantAction, id::CellId};

use super::session;
use crate::{interrupts::Interrupts, say};

pub(super) async fn run(control: &Control, tenant: &Tenant, cell: CellId, exec: &Exec) -> Result<ExitCode, Failure> {
    let (path, app) = (path(control, cell).await?, control.app_status(cell).await?.app);
    // The node checks the request first, so a mistake stops nothing.
    match session(control, &path, &app, exec).await {
        Err(failure) if failure.exit == Exit::Conflict => {}
        result => return result,
    }
    let before = control.app_status(cell).await?;
    let (min, max) = (before.scale_min, before.scale_max);
    let undo = format!("bocage scale {app} --min {min} --max {max}");
    let scale =
        async |min, max| control.submit(cell, &tenant.command(Some(cell), TenantAction::Scale { min, max })).await;
    let mut interrupts = Interrupts::listen()?;
    say::warning(format!("stopping {app} for this session; if it stays stopped afterwards, run: {undo}"));
    scale(0, 0).await?;
    let result = tokio::select! {
        result = session(control, &path, &app, exec) => result,
        status = interrupts.next() => Ok(status.into()),
    };
    // A deploy or `scale` during the session has the last word.
    if !control.app_status(cell).await.is_ok_and(|now| now.scale_max > 0) {
        scale(min, max)
            .await
            .map_err(|failure| failure.next(format!("{app} may still be stopped; start it: {undo}")))?;
        control.say.step(format!("{app} is starting again: see bocage status {app}"));
    }
    result
}

/// Prefers the writer, which has the images, and which refuses a second session while it runs one.
async fn path(control: &Control, cell: CellId) -> Result<String, Failure> {
    let (answering, volumes) = choose(control, cell, Wanted::Current).await?;
    let voters =
        volumes.seen.replicas.iter().filter(|it| it.current && it.role() != Role::Learner && it.operator.is_some());
    let nodes = voters.map(|it| (it.role() == Role::Writer, hosts::prefix(cell, &it.node_id)));
    let best = nodes.max_by_key(|(is_writer, node)| (*is_writer, *node == answering));
    Ok(format!("{}/rescue", best.map_or(answering, |(_, node)| node)))
}

/// Points to the rescue shell if the app has volumes and does not serve.
pub(super) async fn suggest(control: &Control, cell: CellId, failure: Failure) -> Failure {
    match control.app_status(cell).await {
        Ok(it) if !it.volumes.is_empty() && it.health.state() == HealthState::Starting => {
            failure.next(format!("it is starting, so try again; if that lasts, {}", advice(&it.app)))
        }
        Ok(it) if !it.volumes.is_empty() && matches!(it.health.state(), HealthState::Down | HealthState::Stopped) => {
            failure.next(advice(&it.app))
        }
        _ => failure,
    }
}

pub(in crate::verb) fn advice(app: &str) -> String {
    format!("see `bocage status {app}` and `bocage logs {app}`; to repair its files: bocage exec --rescue {app}")
}
