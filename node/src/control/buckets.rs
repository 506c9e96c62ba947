//! The status of a cell's buckets. Keys and settings change through ordinary tenant commands.

use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::get,
};
use bocage_protocol::{app::Kind, id::CellId, refusal::Code};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{Known, Said, Shared, describe, no},
};
use crate::workloads::bucket::Status;

#[derive(OpenApi)]
#[openapi(paths(buckets))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/buckets", get(buckets))
}

#[derive(Deserialize)]
struct Which {
    #[serde(default)]
    prefix: String,
}

/// The cell's buckets whose names start with `prefix`, and the state of its replicas.
#[utoipa::path(get, path = "/v1/cells/{cell}/buckets", params(("cell" = String, Path), ("prefix" = Option<String>, Query)),
    responses((status = 200, body = Status)))]
async fn buckets(
    local: Local,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(which): Query<Which>,
) -> Said<Status> {
    let app = describe(&control, known, cell).await?;
    if Kind::of_app(&app) != Kind::Bucket || app.removed.is_some() {
        return Err(no(Code::NotFound, format!("{} is not a bucket", app.app)));
    }
    local
        .buckets
        .status(&app, &which.prefix)
        .await
        .map(Json)
        .map_err(|error| no(Code::Unreachable, error.message().unwrap_or_default()))
}
