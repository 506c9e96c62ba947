//! What is left of an app that has lost its majority, and the recovery that its tenant has carried out. The recovery proves
//! itself, so it does not matter who brings it; its signatures are checked here, outside the machine.
use std::time::Duration;

use axum::{
    Json,
    body::Bytes,
    extract::{Path, State},
};
use bocage_protocol::{
    cell::RecoveryPapers,
    command::{Command, Reply},
    id::CellId,
    identity::Verified,
    refusal::Code,
};

use super::{
    Local, api,
    copies::{self, FullSurvey, check_base},
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, decode, no, unexpected},
};

pub use bocage_api::recover::{Kept, Loss, Missing, Recovered, Survey, Survivor};

/// A survey comes first, then what it is about is made durable.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// Assess a cell's quorum loss. Available to the app's tenant and to operators, who may need to sign.
#[utoipa::path(get, path = "/v1/cells/{cell}/survey", params(("cell" = String, Path)),
    responses((status = 200, body = Survey), (status = 404, body = api::Problem)))]
pub(super) async fn survey(
    local: Option<Local>,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Said<FullSurvey> {
    let Reply::Surveyed(found) = ask(&control, COMMAND_MAX, Command::Survey { cell }).await? else {
        return Err(unexpected());
    };
    let Some((tenant, app)) = found.of.clone() else {
        let detail = "no reachable node has state for this cell; try a node that was one of its members";
        return Err(no(Code::NotFound, detail));
    };
    if !known.0.is_tenant(tenant) && !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "this app belongs to another tenant"));
    }
    Ok(Json(copies::full_survey(*found, app, local.as_ref().map(|it| &*it.0)).await))
}

/// Recover a cell. The body is the CBOR of `RecoveryPapers`.
#[utoipa::path(post, path = "/v1/recoveries", request_body = Vec<u8>,
    responses((status = 200, body = Recovered), (status = 409, body = api::Problem)))]
pub(super) async fn recover(local: Option<Local>, State(control): State<Shared>, body: Bytes) -> Said<Recovered> {
    let read = decode::<RecoveryPapers>("recovery", &body).and_then(|papers| {
        Verified::check(papers, |_| false).map_err(|error| no(Code::Unauthorised, error.to_string()))
    });
    let papers = read.inspect_err(|No(refusal)| {
        tracing::warn!(%refusal, "rejected an invalid recovery");
        control.node.recoveries_refused().inc();
    })?;
    let papers = papers.into_inner();
    if let Ok(recovery) = papers.statement.open() {
        check_base(local.as_ref().map(|it| &*it.0), &recovery).await?;
    }
    let command = Command::Recover(Box::new(papers));
    let Reply::Recovered { line } = ask(&control, RECOVERY_MAX, command).await? else { return Err(unexpected()) };
    Ok(Json(Recovered { line }))
}
