//! An app's deleted volumes.

use axum::{
    Json, Router,
    body::Body,
    extract::Query,
    routing::{get, post},
};
use bocage_formats::fill;
use bocage_protocol::{
    cell::{REMOVAL_GRACE, history::Incident},
    time::Timestamp,
};
use serde::Deserialize;
use tokio_util::io::ReaderStream;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{No, Said, Shared},
    tunnel::App,
    volumes::{Snapshot, replica},
    warrant::Warrant,
};
use crate::history::record_incident;

pub use bocage_api::deleted::DeletedVolume;

#[derive(OpenApi)]
#[openapi(paths(deleted_volumes, export_deleted_volume, undelete_volume, purge_volume))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/volumes/deleted", get(deleted_volumes))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/deleted/export", get(export_deleted_volume))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/undelete", post(undelete_volume))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/purge", post(purge_volume))
}

#[derive(Deserialize)]
struct Which {
    volume: String,
    into: Option<String>,
}

/// List the deleted volumes that are still kept.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/volumes/deleted",
    params(("cell" = String, Path), ("node" = String, Path)), responses((status = 200, body = Vec<DeletedVolume>)))]
async fn deleted_volumes(local: Local, app: App) -> Said<Vec<DeletedVolume>> {
    let (client, group) = replica(&local, &app)?;
    let all = client.deleted(group).await?.into_iter().map(|it| {
        fill!(DeletedVolume {
            name: it.name,
            size_bytes: it.size,
            used_bytes: it.used,
            deleted_ms: it.deleted_ms,
            kept_until_ms: (Timestamp(it.deleted_ms) + REMOVAL_GRACE).0,
        })
    });
    Ok(Json(all.collect()))
}

/// Download the newest deleted volume of this name as a tar archive. The app may be deleted too.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/volumes/deleted/export",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query)),
    responses((status = 200, body = Vec<u8>)))]
async fn export_deleted_volume(local: Local, app: App, Query(which): Query<Which>) -> Result<Body, No> {
    let (client, group) = replica(&local, &app)?;
    let archive = bocage_volume::internal::export_deleted(&client, group, &which.volume).await?;
    Ok(Body::from_stream(ReaderStream::with_capacity(archive, 64 << 10)))
}

/// Replace the volume `into` with the newest deleted one of this name. Returns the snapshot of the old contents.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/undelete",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query), ("into" = Option<String>, Query)),
    responses((status = 200, body = Snapshot)))]
async fn undelete_volume(
    local: Local,
    app: App,
    Query(Which { volume, into }): Query<Which>,
    warrant: Warrant,
) -> Said<Snapshot> {
    let (client, group) = warrant.present(&local, &app).await?;
    let before = client.undelete_volume(group, &volume, into.as_ref().unwrap_or(&volume)).await?;
    let incident = Incident::VolumeLoaded { volume: into.or(Some(volume)), from_trash: true, previous: before.id };
    record_incident(&local.host, &app, incident).await;
    Ok(Json(before.into()))
}

/// Erase the volumes of this name that are deleted, or that a release has removed.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/purge",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query)), responses((status = 200)))]
async fn purge_volume(local: Local, app: App, Query(which): Query<Which>, warrant: Warrant) -> Said<()> {
    let (client, group) = warrant.present(&local, &app).await?;
    client.purge_volume(group, &which.volume).await?;
    record_incident(&local.host, &app, Incident::VolumeDeleted { volume: which.volume, purged: true }).await;
    Ok(Json(()))
}
