//! The status of a cell's buckets. Keys and settings change through ordinary tenant commands.

use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::get,
};
use bocage_protocol::{id::CellId, refusal::Code};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    routes::{Known, Said, Shared, describe, no},
    trees::Hosted,
};
use crate::hosting::buckets::Status;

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
    host: Hosted,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(which): Query<Which>,
) -> Said<Status> {
    let app = describe(&control, known, cell).await?;
    if !app.policy.is_bucket() || app.removed.is_some() {
        return Err(no(Code::NotFound, format!("{} is not a bucket", app.app)));
    }
    host.bucket_status(&app, &which.prefix)
        .await
        .map(Json)
        .map_err(|error| no(Code::Unreachable, error.message().unwrap_or_default()))
}
