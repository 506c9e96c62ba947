//! Uploads of sites and images.

use std::{collections::BTreeSet, sync::Arc};

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::Path,
    http::{HeaderMap, StatusCode},
    routing::{get, post},
};
use bocage_blob::{Error, Hash, Tree};
use bocage_protocol::{
    cell::{TenantAction, TenantCommand, Workload},
    id::{CellId, ContentHash, TenantId},
    identity::PublicKey,
    refusal::Code,
};
use bocage_task::blocking;
use tokio::sync::Semaphore;
use utoipa::OpenApi;

use super::{
    auth::{Caller, claimed_signer},
    routes::{Known, No, Said, Shared, must_be_tenant, no},
};
use crate::{apps::Host, uploads::TokenUpload};

pub use bocage_api::transfers::Copied;

pub(super) type Hosted = Extension<Arc<Host>>;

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
async fn begin(host: Hosted, known: Known, headers: HeaderMap, body: Bytes) -> Result<Vec<u8>, No> {
    let tree = blocking(move || Tree::decode(&body)).await?;
    must_be_tenant(known, TenantId(tree.owner().0))?;
    let (upload, mut own) = (token_upload(&headers, tree.root()), Vec::new());
    if let Some((_, cell, _)) = upload
        && let Some(app) = host.apps.current(cell).await
    {
        for release in &app.releases {
            own.extend(host.trees.tree(app.tenant, &release.workload).await);
        }
    }
    blocking(move || {
        let Some(upload) = upload else {
            return Ok(host.trees.store.begin(tree)?.iter().flat_map(|it| it.0).collect());
        };
        let all: Vec<_> = hashes(&tree).collect();
        let (missing, mut owed) = (host.trees.store.begin(tree)?, all.iter().copied().collect::<BTreeSet<_>>());
        for hash in own.iter().flat_map(|tree| hashes(tree)) {
            owed.remove(&hash);
        }
        let mut wanted = host.trees.uploads.begin_tree(upload, owed);
        wanted.extend(missing);
        Ok(all.into_iter().filter(|hash| wanted.remove(hash)).flat_map(|hash| hash.0).collect())
    })
    .await
}

fn hashes(tree: &Tree) -> impl Iterator<Item = Hash> {
    tree.files().iter().flat_map(|file| &file.chunks).map(|chunk| chunk.hash)
}

/// A false claim gains nothing: it credits that key and app with bytes that the caller has.
fn token_upload(headers: &HeaderMap, root: Hash) -> Option<TokenUpload> {
    let (key, token) = claimed_signer(headers)?;
    Some((key, token?.delegation.cell, root))
}

/// Upload a batch of a tree's chunks.
#[utoipa::path(post, path = "/v1/trees/{root}/chunks", params(("root" = String, Path)), request_body = Vec<u8>, responses((status = 204)))]
async fn chunks(
    host: Hosted,
    known: Known,
    Path(root): Path<ContentHash>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, No> {
    let root = owned(&host, known, root).await?;
    blocking(move || {
        host.trees.store.put_batch(root, &body)?;
        if let Some((upload, tree)) = token_upload(&headers, root).zip(host.trees.store.manifest(root)?) {
            host.trees.uploads.note_chunks(upload, &bocage_blob::verify_batch(tree.owner(), &body)?);
        }
        Ok(StatusCode::NO_CONTENT)
    })
    .await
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

/// Takes a peer's proof that a tenant has supplied a component, or answers with this node's.
pub(super) async fn exchange_proofs(
    host: Hosted,
    Path((content, tenant)): Path<(ContentHash, TenantId)>,
    body: Bytes,
) -> Vec<u8> {
    // Each reads a whole component.
    static TURN: Semaphore = Semaphore::const_new(1);
    let (_turn, owners) = (TURN.acquire().await, &host.trees.owners);
    let Ok(proof) = body[..].try_into() else {
        // A copy without a list would yield a proof for any tenant.
        let is_listed = owners.of(content).await.is_some() || host.hosts_component(tenant, content).await;
        return if is_listed {
            owners.prove(content, tenant).await.map(Vec::from).unwrap_or_default()
        } else {
            Vec::new()
        };
    };
    owners.accept(content, tenant, proof).await;
    Vec::new()
}

/// A release may name only content that its signer uploaded here, or that the app already has. The tenant's own key
/// may also name any of the tenant's trees.
pub(super) async fn check_content(
    host: Option<&Hosted>,
    known: Known,
    signer: PublicKey,
    command: &TenantCommand,
    cell: Option<CellId>,
) -> Result<(), No> {
    let (Some(host), TenantAction::Release(release)) = (host, &command.action) else { return Ok(()) };
    let Some((hash, _)) = release.workload.stored() else { return Ok(()) };
    let (uploads, is_component) = (&host.trees.uploads, matches!(release.workload, Workload::Component { .. }));
    let is_uploaded =
        uploads.has_component(Some(signer), hash) || (known.0 == Caller::Local && uploads.has_component(None, hash));
    if is_component && is_uploaded && host.trees.manifest(hash).await.is_none() {
        let added = host.trees.owners.add(hash, Some(vec![command.tenant])).await;
        return added.map_err(|error| no(Code::DiskFailed, error.to_string()));
    }
    let is_tenants_tree = host.trees.tree(command.tenant, &release.workload).await.is_ok();
    let is_allowed = if let Some(cell) = cell {
        let no_quorum = || no(Code::Unreachable, "the app has no quorum: try again");
        let app = host.apps.current(cell).await.ok_or_else(no_quorum)?;
        must_be_tenant(Known(Caller::Tenant(command.tenant)), app.tenant)?;
        let is_token = app.authority.as_ref().is_some_and(|it| it.delegates.contains_key(&signer));
        let is_foreign_tree = !is_tenants_tree && host.trees.manifest(hash).await.is_some();
        let is_retained = app.releases.iter().any(|it| it.workload == release.workload) && !is_foreign_tree;
        (is_tenants_tree && (!is_token || uploads.has_tree((signer, cell, Hash(hash.0)))))
            || (is_retained && host.is_owner(&app, hash).await)
    } else {
        is_tenants_tree
    };
    is_allowed
        .then_some(())
        .ok_or_else(|| no(Code::NotFound, "the release's content was not uploaded to this node: deploy again"))
}
