//! What a restore or undelete needs of the control API: its status, its read plan, and the original's data.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Path, Query, State},
    routing::post,
};
use bocage_protocol::{
    cell::Description,
    codec::Blob,
    id::{CellId, NodeId},
    internal::operation::{Data, ORDER_LASTS, Operation, Phase},
    refusal::Code,
};
use http::{HeaderMap, Uri};
use serde::{Deserialize, Serialize};
use utoipa::{OpenApi, ToSchema};

use super::{
    auth::{AUTHORIZATION, detached::Detached},
    parts,
    routes::{No, Shared, decode, no},
};
use crate::{backups::Backups, history::wording::plain, time};

/// An app's restore, undelete or import, until the command that began it has seen it end.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OperationStatus {
    /// `restore`, `undelete` or `import`.
    pub kind: String,
    pub state: OperationState,
    /// Identifies the data that is copied.
    pub source: String,
    /// It replaces the volumes of an app that is running.
    pub in_place: bool,
    /// When it was ordered, or ended.
    pub since_ms: u64,
    /// The node that is copying the data.
    pub node_id: Option<String>,
    pub copied_bytes: u64,
    /// Null if it is unknown.
    pub total_bytes: Option<u64>,
    /// Why it failed, or why its last attempt did.
    pub error: Option<String>,
    /// The snapshot of the data that was replaced.
    pub previous_snapshot: Option<u64>,
    /// Names the objects that the source had lost.
    pub missing: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum OperationState {
    Staged,
    Copying,
    Done,
    Failed,
}

impl OperationStatus {
    pub(super) fn of(app: &Description) -> Option<Self> {
        let operation = Operation::of(app)?;
        Some(Self {
            kind: operation.kind().to_string(),
            state: match operation.phase {
                Phase::Staged => OperationState::Staged,
                Phase::Copying => OperationState::Copying,
                Phase::Done => OperationState::Done,
                Phase::Failed => OperationState::Failed,
            },
            source: operation.source.to_string(),
            in_place: !operation.is_new,
            since_ms: operation.since.0,
            node_id: operation.runner.map(|runner| runner.node.to_string()),
            copied_bytes: operation.runner.map_or(0, |runner| runner.copied_bytes),
            total_bytes: match operation.order.map(|order| order.data) {
                Some(Data::Backup { size_bytes, .. }) => Some(size_bytes),
                _ => None,
            },
            error: operation.failure.map(|failure| plain(&failure.error)),
            previous_snapshot: operation.loaded.previous,
            missing: operation.loaded.missing.as_deref().map(plain),
        })
    }
}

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

/// The path that a tenant signs to let these nodes copy an app's data.
#[must_use]
pub fn copy_path(cell: CellId, readers: &[String], at_ms: Option<u64>) -> String {
    let path = crate::backups::operation::PEER_PATH.replace("{cell}", &cell.to_string());
    let at = at_ms.map(|at_ms| format!("&at_ms={at_ms}")).unwrap_or_default();
    format!("{path}?readers={}{at}", readers.join(","))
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
