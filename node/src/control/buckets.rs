//! The status of a cell's buckets. Keys and settings change through ordinary tenant commands.

use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::get,
};
use bocage_protocol::{
    app::Kind,
    cell::{self, Answer, deletion::ObjectLock, state::RESPONSES_STORE},
    id::CellId,
    refusal::Code,
};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{Known, Said, Shared, decode, describe, no, read},
};
use crate::{settings::wall, workloads::bucket::Status};

#[derive(OpenApi)]
#[openapi(paths(buckets, object_lock))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/buckets", get(buckets))
        .route("/v1/cells/{cell}/buckets/lock", get(object_lock))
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
    if Kind::of_app(&app) != Kind::Bucket || app.is_erased() {
        return Err(no(Code::NotFound, format!("{} is not a bucket", app.app)));
    }
    local
        .buckets
        .status(&app, &which.prefix)
        .await
        .map(Json)
        .map_err(|error| no(Code::Unreachable, error.message().unwrap_or_default()))
}

/// Describe the compliance lock that ends last, or return null if none prevents the deletion of the cell's buckets.
#[utoipa::path(get, path = "/v1/cells/{cell}/buckets/lock", params(("cell" = String, Path)),
    responses((status = 200, body = Option<String>)))]
async fn object_lock(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<Option<String>> {
    let query = cell::Query::Get { store: RESPONSES_STORE.into(), key: ObjectLock::KEY.into() };
    let Answer::Value(Some(found)) = read(&control, known, cell, query).await? else { return Ok(Json(None)) };
    let lock: ObjectLock = decode("object lock", &found.value)?;
    Ok(Json((lock.until > wall()).then(|| lock.to_string())))
}
