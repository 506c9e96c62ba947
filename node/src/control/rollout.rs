//! An app's rollout, its retained releases in full, and the settings that are stored with a release's files.

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, State},
    routing::get,
};
use bocage_protocol::{
    app::Kind,
    cell::{Answer, Query, rollout::Deployment, state::RESPONSES_STORE},
    id::CellId,
    refusal::Code,
};
use utoipa::OpenApi;

use super::{
    routes::{Known, No, Said, Shared, describe, no, read, unexpected},
    trees::Hosted,
};
use crate::workloads::container::images;

pub use bocage_api::rollout::{Contents, FullStatus, Revert, Rollout, Version};

#[derive(OpenApi)]
#[openapi(paths(releases, contents), components(schemas(FullStatus)))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/releases", get(releases)).route("/v1/cells/{cell}/contents", get(contents))
}

/// List an app's retained releases with their settings and signers.
///
/// The response is a CBOR-encoded array of `Deployment`, oldest first.
#[utoipa::path(get, path = "/v1/cells/{cell}/releases", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
async fn releases(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let query = Query::Get { store: RESPONSES_STORE.into(), key: Deployment::KEY.into() };
    let Answer::Value(all) = read(&control, known, cell, query).await? else { return Err(unexpected()) };
    Ok(all.ok_or_else(|| no(Code::Unsupported, "the app's leader is too old to list releases in full"))?.value.0)
}

/// Get the services or site options of an app's current release.
#[utoipa::path(get, path = "/v1/cells/{cell}/contents", params(("cell" = String, Path)),
    responses((status = 200, body = Contents)))]
async fn contents(
    host: Hosted,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Said<Contents> {
    let app = describe(&control, known, cell).await?;
    let (workload, mut contents) = (&app.release().ok_or_else(unexpected)?.workload, Contents::default());
    let absent = || no(Code::Unreachable, "this node cannot read the current release's files: try again");
    match Kind::of_app(&app) {
        Kind::Site => {
            let tree = host.trees.tree(app.tenant, workload).await.map_err(|_| absent())?;
            contents.spa = tree.file(bocage_site::SPA_MARKER).is_some();
        }
        Kind::Container => {
            let services = images::description(&host.trees, &app, workload).await.map_err(|_| absent())?;
            contents.options = images::options(&host.trees, &app, workload, &services).await.map_err(|_| absent())?;
            contents.containers = Some(services);
        }
        _ => {}
    }
    Ok(Json(contents))
}
