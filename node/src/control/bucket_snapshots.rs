//! The snapshots that one node keeps of a bucket. A former member serves them only to a direct request.

use axum::{
    Json, Router,
    body::Body,
    extract::{Path, State},
    routing::get,
};
use bocage_protocol::{
    id::{CellId, NodeId},
    refusal::Code,
};
use bocage_s3::{Snapshot, archive::Export};
use futures::TryStreamExt as _;
use tokio_util::io::ReaderStream;
use utoipa::OpenApi;

use super::{
    Local, parts,
    routes::{Known, No, Said, Shared, describe, no},
    tunnel::App,
};

#[derive(OpenApi)]
#[openapi(paths(bucket_snapshots, take_bucket_snapshot, read_bucket_snapshot, kept_snapshots, read_kept_snapshot))]
pub(super) struct Api;

pub(super) fn member_routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/objects/snapshots", get(bucket_snapshots).post(take_bucket_snapshot))
        .route("/v1/cells/{cell}/nodes/{node}/objects/snapshots/{id}", get(read_bucket_snapshot))
}

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/kept/{cell}/objects/snapshots", get(kept_snapshots))
        .route("/v1/kept/{cell}/objects/snapshots/{id}", get(read_kept_snapshot))
}

/// List a member's snapshots of the bucket, oldest first.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/objects/snapshots",
    params(("cell" = String, Path), ("node" = String, Path)), responses((status = 200, body = Vec<Object>)))]
async fn bucket_snapshots(local: Local, app: App) -> Json<Vec<Snapshot>> {
    list(&local, app.cell).await
}

/// Have a member take a snapshot of the bucket, unless it is empty or unchanged. Returns all of them.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/objects/snapshots",
    params(("cell" = String, Path), ("node" = String, Path)), responses((status = 200, body = Vec<Object>)))]
async fn take_bucket_snapshot(local: Local, app: App) -> Said<Vec<Snapshot>> {
    local.buckets.take_snapshot(&app).await.map_err(|error| failed(&error))?;
    Ok(list(&local, app.cell).await)
}

/// Download one of a member's snapshots, in the format of a bucket's export.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/objects/snapshots/{id}",
    params(("cell" = String, Path), ("node" = String, Path), ("id" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
async fn read_bucket_snapshot(
    local: Local,
    app: App,
    Path((_, _, id)): Path<(CellId, NodeId, String)>,
) -> Result<Body, No> {
    read(&local, app.cell, &id).await
}

/// List this node's own snapshots of the bucket, which it may have left.
#[utoipa::path(get, path = "/v1/kept/{cell}/objects/snapshots", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<Object>)))]
async fn kept_snapshots(
    local: Local,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Said<Vec<Snapshot>> {
    describe(&control, known, cell).await?;
    Ok(list(&local, cell).await)
}

/// Download one of this node's own snapshots of the bucket.
#[utoipa::path(get, path = "/v1/kept/{cell}/objects/snapshots/{id}",
    params(("cell" = String, Path), ("id" = String, Path)), responses((status = 200, body = Vec<u8>)))]
async fn read_kept_snapshot(
    local: Local,
    State(control): State<Shared>,
    known: Known,
    Path((cell, id)): Path<(CellId, String)>,
) -> Result<Body, No> {
    describe(&control, known, cell).await?;
    read(&local, cell, &id).await
}

async fn list(local: &Local, cell: CellId) -> Json<Vec<Snapshot>> {
    let Some(replica) = local.buckets.keeper(cell) else { return Json(Vec::new()) };
    Json(replica.snapshots().await)
}

async fn read(local: &Local, cell: CellId, id: &str) -> Result<Body, No> {
    let replica =
        local.buckets.keeper(cell).ok_or_else(|| no(Code::NotFound, "this node has no copy of the bucket"))?;
    let place = parts::admit()?;
    let archive = Export::begin(replica).read_snapshot(id).await.map_err(|error| failed(&error))?;
    Ok(Body::from_stream(ReaderStream::with_capacity(archive, 256 << 10).inspect_err(move |error| {
        let _held = &place;
        tracing::warn!(%error, %cell, "cannot read a bucket's snapshot");
    })))
}

fn failed(error: &bocage_s3::Error) -> No {
    no(Code::Conflict, error.message().unwrap_or_default())
}
