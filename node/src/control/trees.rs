//! Uploads of sites and images.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::Path,
    http::StatusCode,
    routing::{get, post},
};
use bocage_blob::{Error, Hash, Tree};
use bocage_protocol::{
    cell::{TenantAction, TenantCommand},
    id::{CellId, ContentHash, TenantId},
    refusal::Code,
};
use bocage_task::blocking;
use serde::{Deserialize, Serialize};
use utoipa::{OpenApi, ToSchema};

use super::{
    auth::Caller,
    routes::{Known, No, Said, Shared, must_be_tenant, no},
};
use crate::apps::Host;

pub(super) type Hosted = Extension<Arc<Host>>;

/// How far other nodes are in fetching a tree from this one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Copied {
    pub done_bytes: u64,
    pub total_bytes: u64,
    pub errors: Vec<String>,
}

#[derive(OpenApi)]
#[openapi(paths(begin, chunks, commit, copied))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/trees", post(begin))
        .route("/v1/trees/{root}/chunks", post(chunks))
        .route("/v1/trees/{root}/commit", post(commit))
        .route("/v1/trees/{root}/copies", get(copied))
}

impl From<Error> for No {
    fn from(error: Error) -> Self {
        let code = match error {
            Error::Quota { .. } | Error::DiskFull { .. } => Code::Conflict,
            Error::Io { .. } | Error::Index(_) => Code::DiskFailed,
            _ => Code::Invalid,
        };
        no(code, error.to_string())
    }
}

/// Begin or resume an upload. The body is the tree's manifest, and the response the 32-byte hashes of missing chunks.
#[utoipa::path(post, path = "/v1/trees", request_body = Vec<u8>, responses((status = 200, body = Vec<u8>)))]
async fn begin(host: Hosted, known: Known, body: Bytes) -> Result<Vec<u8>, No> {
    blocking(move || {
        let tree = Tree::decode(&body)?;
        must_be_tenant(known, TenantId(tree.owner().0))?;
        Ok(host.trees.store.begin(tree)?.iter().flat_map(|hash| hash.0).collect())
    })
    .await
}

/// Upload a batch of a tree's chunks.
#[utoipa::path(post, path = "/v1/trees/{root}/chunks", params(("root" = String, Path)), request_body = Vec<u8>, responses((status = 204)))]
async fn chunks(host: Hosted, known: Known, Path(root): Path<ContentHash>, body: Bytes) -> Result<StatusCode, No> {
    let root = owned(&host, known, root).await?;
    blocking(move || host.trees.store.put_batch(root, &body)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Finish an upload.
#[utoipa::path(post, path = "/v1/trees/{root}/commit", params(("root" = String, Path)), responses((status = 204)))]
async fn commit(host: Hosted, known: Known, Path(root): Path<ContentHash>) -> Result<StatusCode, No> {
    let root = owned(&host, known, root).await?;
    blocking(move || host.trees.store.commit(root)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the progress of a deploy's transfers.
#[utoipa::path(get, path = "/v1/trees/{root}/copies", params(("root" = String, Path)), responses((status = 200, body = Copied)))]
async fn copied(host: Hosted, known: Known, Path(root): Path<ContentHash>) -> Said<Copied> {
    owned(&host, known, root).await?;
    let mut copied = Copied::default();
    for transfer in host.trees.transfers(root) {
        match transfer {
            Ok(progress) => {
                copied.done_bytes = copied.done_bytes.saturating_add(progress.done_bytes);
                copied.total_bytes = copied.total_bytes.saturating_add(progress.total_bytes);
            }
            Err(error) => copied.errors.push(error),
        }
    }
    Ok(Json(copied))
}

/// Another tenant's tree is reported as absent.
async fn owned(host: &Host, known: Known, root: ContentHash) -> Result<Hash, No> {
    let tree = host.trees.manifest(root).await.filter(|tree| known.0.is_tenant(TenantId(tree.owner().0)));
    Ok(tree.ok_or(Error::UnknownTree(Hash(root.0)))?.root())
}

/// A release may name only content that its tenant uploaded here, or that the app already has.
pub(super) async fn check_content(
    host: Option<&Hosted>,
    known: Known,
    command: &TenantCommand,
    cell: Option<CellId>,
) -> Result<(), No> {
    let (Some(host), TenantAction::Release(release)) = (host, &command.action) else { return Ok(()) };
    let Some((hash, _)) = release.workload.stored() else { return Ok(()) };
    if known.0 == Caller::Local || host.trees.is_from(command.tenant, hash).await {
        return Ok(());
    }
    if let Some(cell) = cell
        && let Some(app) = host.apps.current(cell).await
        && app.releases.iter().any(|it| it.workload == release.workload)
    {
        return Ok(());
    }
    Err(no(Code::NotFound, "the release's content was not uploaded to this node: deploy again"))
}
