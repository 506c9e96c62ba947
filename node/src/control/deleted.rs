//! A tenant's deleted apps, and the progress of their erasure.

use std::{cmp::Reverse, time::Duration};

use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::get,
};
use bocage_protocol::{
    cell::{self, Answer, Description},
    codec,
    command::{AppShown, Command, Reply},
    id::{CellId, TenantId},
    refusal::Code,
    route::DELETED_APPS,
};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};
use utoipa::OpenApi;

use super::{
    Control,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, describe, must_be_tenant, no, unexpected},
};
use crate::history;

pub use bocage_api::deleted::{DeletedApp, DeletedCopy};

/// A deleted app whose nodes take longer is listed as unreachable.
const LISTING_MAX: Duration = Duration::from_secs(8);
const ASKED_AT_ONCE: usize = 64;

#[derive(OpenApi)]
#[openapi(paths(deleted_apps, deletion, confirmations))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/deleted", get(deleted_apps))
        .route("/v1/cells/{cell}/deletion", get(deletion))
        .route("/v1/cells/{cell}/deletion/confirmations", get(confirmations))
}

#[derive(Deserialize)]
struct Which {
    tenant: TenantId,
    app: Option<String>,
}

/// List a tenant's deleted apps, newest first. `app` selects by name or cell ID.
#[utoipa::path(get, path = "/v1/deleted", params(("tenant" = String, Query), ("app" = Option<String>, Query)),
    responses((status = 200, body = Vec<DeletedApp>)))]
async fn deleted_apps(
    State(control): State<Shared>,
    known: Known,
    Query(which): Query<Which>,
) -> Said<Vec<DeletedApp>> {
    let Which { tenant, app: wanted } = which;
    must_be_tenant(known, tenant)?;
    let command = Command::Apps { tenant, app: Some(DELETED_APPS.into()) };
    let Reply::Apps(mut apps) = ask(&control, COMMAND_MAX, command).await? else { return Err(unexpected()) };
    apps.retain(|it| {
        wanted.as_ref().is_none_or(|name| [&it.app, &it.cell.short(), &it.cell.to_string()].contains(&name))
    });
    let (control, deadline) = (&control, Instant::now() + LISTING_MAX);
    let look = |AppShown { app, cell, .. }| async move {
        let found = timeout_at(deadline, read(control, known, cell)).await.ok().and_then(Result::ok);
        DeletedApp::new(app, cell, found.filter(|it| it.tenant == tenant).as_ref())
    };
    let mut all: Vec<_> = stream::iter(apps).map(look).buffer_unordered(ASKED_AT_ONCE).collect().await;
    all.sort_by_key(|it| (Reverse(it.deleted_ms), it.cell));
    Ok(Json(all))
}

/// Get a deleted app, with the nodes that have erased it.
#[utoipa::path(get, path = "/v1/cells/{cell}/deletion", params(("cell" = String, Path)),
    responses((status = 200, body = DeletedApp)))]
async fn deletion(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<DeletedApp> {
    let app = read(&control, known, cell).await?;
    Ok(Json(DeletedApp::new(app.app.clone(), cell, Some(&app))))
}

/// Get the nodes' confirmations of erasure, as the CBOR of a list of `Signed<HostReport>`.
#[utoipa::path(get, path = "/v1/cells/{cell}/deletion/confirmations", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
async fn confirmations(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let deletion = describe(&control, known, cell).await?.deletion().unwrap_or_default();
    Ok(codec::encode(&deletion.confirmations.into_values().collect::<Vec<_>>()).0)
}

/// Needs no quorum, unless the replica that answers has missed the deletion.
async fn read(control: &Control, known: Known, cell: CellId) -> Result<Description, No> {
    let app = match history::read(&control.node, cell, cell::Query::Describe).await? {
        Answer::Description(app) if app.removed.is_some() => *app,
        _ => describe(control, known, cell).await?,
    };
    must_be_tenant(known, app.tenant)?;
    Some(app).filter(|app| app.removed.is_some()).ok_or_else(|| no(Code::NotFound, "the app is not deleted"))
}
