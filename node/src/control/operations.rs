//! What a restore or undelete needs of the control API: its status, its read plan, and the original's data.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Path, Query, State},
    routing::post,
};
use bocage_protocol::{
    codec::Blob,
    id::{CellId, NodeId},
    internal::operation::ORDER_LASTS,
    refusal::Code,
};
use http::{HeaderMap, Uri};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    auth::{AUTHORIZATION, detached::Detached},
    parts,
    routes::{No, Shared, decode, no},
};
use crate::{backups::Backups, time};

#[derive(OpenApi)]
#[openapi(paths(store_read_plan))]
pub(super) struct Api;

pub(super) fn member_routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/nodes/{node}/read-plans", post(store_read_plan))
}

/// Store the read plan of a restore, if this node reaches its S3 service. The body is its key and ciphertext in CBOR.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/read-plans",
    params(("cell" = String, Path), ("node" = String, Path)), request_body = Vec<u8>, responses((status = 200)))]
async fn store_read_plan(
    backups: Extension<Arc<Backups>>,
    State(control): State<Shared>,
    body: Bytes,
) -> Result<(), No> {
    let (key, sealed): (Blob, Blob) = decode("read plan", &body)?;
    super::routes::check_room(&control, sealed.len())?;
    let _place = parts::admit()?;
    backups.accept_plan(&key, sealed.to_vec()).await.map_err(|error| no(Code::Conflict, error.to_string()))
}

#[derive(Deserialize)]
pub(super) struct Wanted {
    /// Node ids, with commas between them.
    readers: String,
    at_ms: Option<u64>,
}

/// Streams an app's volumes or objects to a node that the tenant has named. The signature may be up to a day old.
pub(super) async fn copy_for_peer(
    backups: Extension<Arc<Backups>>,
    Extension(peer): Extension<NodeId>,
    Path(cell): Path<CellId>,
    Query(wanted): Query<Wanted>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Body, No> {
    let apps = &backups.host.apps;
    let header = headers.get(AUTHORIZATION).and_then(|header| header.to_str().ok()).unwrap_or_default();
    let path = uri.path_and_query().map_or("", |path| path.as_str());
    let signed = Detached::of_post(header, path, b"", &apps.node.keyring()).map_err(No)?;
    let is_reader = wanted.readers.split(',').any(|reader| reader.parse().is_ok_and(|reader: NodeId| reader == peer));
    let is_recent = time::now() < signed.at + ORDER_LASTS;
    let app = apps.get(cell).await.filter(|app| app.tenant == signed.tenant);
    let app = app.ok_or_else(|| no(Code::NotFound, "the node no longer has the original"))?;
    if !is_reader || !is_recent || signed.token.is_some() {
        return Err(no(Code::Unauthorised, "the tenant has not allowed this node to copy the app, or not recently"));
    }
    let place = parts::admit()?;
    let stream = backups.data(&app, wanted.at_ms).await;
    parts::send(app, "data", place, stream)
}
