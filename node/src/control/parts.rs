//! An app's data as streams, out of one of its nodes and into one.

use std::{io::Cursor, sync::Arc};

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Path, Query, State},
    response::Response,
    routing::{get, post},
};
use bocage_api::settings::{SETTINGS, Settings};
use bocage_protocol::{
    cell::{Description, history::Incident},
    codec,
    id::{CellId, ContentHash, NodeId},
    refusal::Code,
    time::Timestamp,
};
use bocage_task::bridge::Reader;
use futures::TryStreamExt as _;
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::io::ReaderStream;
use utoipa::OpenApi;

use super::{
    Local,
    api::Applied,
    routes::{self, Known, No, Said, Shared, no},
    trees::Hosted,
    tunnel::{App, Upgrade},
    volumes::Snapshot,
    warrant::Warrant,
};
use crate::{
    backups::{
        Backups,
        format::{OBJECTS, RELEASE, STATE, VOLUMES},
    },
    history::record_incident,
    runtime::BoxError,
};

/// Exports, copies and imports of buckets that a node serves at once. Further ones are refused.
const TRANSFERS_MAX: usize = 32;

static TRANSFERS: Semaphore = Semaphore::const_new(TRANSFERS_MAX);

#[derive(OpenApi)]
#[openapi(paths(read_part, load_volumes, load_objects, submit_at_node))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/parts/{part}", get(read_part))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/load", post(load_volumes))
        .route("/v1/cells/{cell}/nodes/{node}/objects/load", post(load_objects))
        .route("/v1/cells/{cell}/nodes/{node}/commands", post(submit_at_node))
}

#[derive(Deserialize)]
struct Which {
    root: Option<ContentHash>,
    at_ms: Option<u64>,
    time_ms: Option<u64>,
    only: Option<String>,
}

pub(super) fn admit() -> Result<SemaphorePermit<'static>, No> {
    TRANSFERS.try_acquire().map_err(|_| no(Code::Full, "the node is serving too many exports: try again"))
}

/// Download the app's `state`, `settings`, `volumes`, `objects`, or the `release` whose content is `root`.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/parts/{part}",
    params(("cell" = String, Path), ("node" = String, Path), ("part" = String, Path), ("root" = Option<String>, Query),
        ("at_ms" = Option<u64>, Query)),
    responses((status = 200, body = Vec<u8>)))]
async fn read_part(
    backups: Extension<Arc<Backups>>,
    app: App,
    Path((_, _, part)): Path<(CellId, NodeId, String)>,
    Query(which): Query<Which>,
) -> Result<Body, No> {
    if app.is_erased() {
        return Err(no(Code::NotFound, format!("{} has been erased", app.app)));
    }
    let place = admit()?;
    let release = app.releases.iter().find(|it| it.workload.stored().map(|it| it.0) == which.root);
    let stream = match (&part[..], release) {
        (STATE, _) => backups.state(&app).await.map(|state| Box::pin(Cursor::new(codec::encode(&state).0)) as Reader),
        (SETTINGS, _) => Ok(Box::pin(Cursor::new(codec::encode(&Settings::of(&app)).0)) as Reader),
        (RELEASE, Some(release)) => backups.release(&app, &release.workload).await,
        (VOLUMES, _) => backups.base(&app, which.at_ms).await.map(|it| it.1),
        (OBJECTS, _) => backups.objects(&app).await,
        _ => return Err(no(Code::NotFound, "the app has no such part")),
    };
    send(app.0, &part, place, stream)
}

/// The body holds its place among the transfers until it ends.
pub(super) fn send(
    app: Arc<Description>,
    part: &str,
    place: SemaphorePermit<'static>,
    stream: Result<Reader, BoxError>,
) -> Result<Body, No> {
    let part = part.to_owned();
    let stream =
        stream.map_err(|error| no(Code::Conflict, format!("cannot read the {part} of {}: {error}", app.app)))?;
    Ok(Body::from_stream(ReaderStream::with_capacity(stream, 256 << 10).inspect_err(move |error| {
        let _held = &place;
        tracing::warn!(%error, app = app.app, part, "an export failed");
    })))
}

/// Like a volume's import, from a replay up to `at_ms`. With `time_ms`, the timeline records a restore to that time.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/load",
    params(("cell" = String, Path), ("node" = String, Path), ("at_ms" = Option<u64>, Query),
        ("time_ms" = Option<u64>, Query), ("only" = Option<String>, Query)),
    responses((status = 101)))]
async fn load_volumes(
    local: Local,
    app: App,
    upgrade: Upgrade,
    Query(which): Query<Which>,
    warrant: Warrant,
) -> Result<Response, No> {
    let (client, group) = warrant.present(&local, &app).await?;
    Ok(upgrade.receive(move |replay| async move {
        let before = client.load(group, replay, which.at_ms, which.only.as_deref()).await?;
        let (volume, previous) = (which.only, before.id);
        let incident = match which.time_ms.map(Timestamp) {
            Some(time) => Incident::RestoredTo { time, volume, previous },
            None => Incident::VolumeLoaded { volume, from_trash: false, previous },
        };
        record_incident(&local.host, &app, incident).await;
        Ok(Snapshot::from(before))
    }))
}

/// Like a volume's import, into a new bucket at the node of its gateway.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/objects/load",
    params(("cell" = String, Path), ("node" = String, Path), ("only" = Option<String>, Query)),
    responses((status = 101)))]
async fn load_objects(local: Local, app: App, upgrade: Upgrade, Query(which): Query<Which>) -> Result<Response, No> {
    let gateway = local
        .buckets
        .running_gateway(app.cell)
        .ok_or_else(|| no(Code::NotFound, "this node has no gateway of the bucket"))?;
    let place = admit()?;
    Ok(upgrade.receive(move |archive| async move {
        let _held = place;
        Ok(bocage_s3::archive::import(gateway, which.only, archive).await?)
    }))
}

/// Submit a tenant's signed command at one of the app's nodes, as a write to a CRDT store requires.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/commands", params(("cell" = String, Path), ("node" = String, Path)),
    request_body = Vec<u8>, responses((status = 200, body = Applied)))]
async fn submit_at_node(
    host: Option<Hosted>,
    control: State<Shared>,
    known: Known,
    app: App,
    body: Bytes,
) -> Said<Applied> {
    routes::submit(host, control, known, Path(app.cell), body).await
}
