//! The status of a cell's buckets. Keys and settings change through ordinary tenant commands.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{Path, Query, State},
    routing::{get, post},
};
use bocage_protocol::{
    app::Kind,
    cell::{self, Answer, deletion::ObjectLock, state::RESPONSES_STORE},
    codec,
    id::{CellId, NodeId},
    refusal::Code,
};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{Known, No, Said, Shared, decode, describe, no, read},
};
use crate::{
    public::{Public, S3Endpoint},
    time,
    workloads::bucket::Status,
};

#[derive(OpenApi)]
#[openapi(paths(buckets, object_lock, bucket_retention, open_s3_endpoint))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/buckets", get(buckets))
        .route("/v1/cells/{cell}/buckets/lock", get(object_lock))
        .route("/v1/cells/{cell}/buckets/retention", get(bucket_retention))
}

pub(super) fn node_routes() -> Router<Shared> {
    Router::new().route("/v1/s3-endpoints/{node}", post(open_s3_endpoint))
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
    Ok(Json((lock.until > time::passed()).then(|| lock.to_string())))
}

/// Get the CBOR of the `BucketRetention`, for the tenant to amend and sign.
#[utoipa::path(get, path = "/v1/cells/{cell}/buckets/retention", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
async fn bucket_retention(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let detail = "some of the bucket's voters are too old for snapshots: ask their operators to upgrade";
    let retention = describe(&control, known, cell).await?.bucket_retention();
    Ok(codec::encode(&retention.ok_or_else(|| no(Code::Unsupported, detail))?).0)
}

/// Have a node serve tenant-wide keys over HTTPS. Returns null if it has no HTTPS, is too old or does not answer.
#[utoipa::path(post, path = "/v1/s3-endpoints/{node}", params(("node" = String, Path)),
    responses((status = 200, body = Option<S3Endpoint>)))]
async fn open_s3_endpoint(public: Extension<Arc<Public>>, Path(node): Path<NodeId>) -> Json<Option<S3Endpoint>> {
    Json(public.open_s3_endpoint(node).await)
}
