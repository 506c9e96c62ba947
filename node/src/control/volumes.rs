//! A tenant's operations on volumes, at one of their replicas.

use axum::{
    Json, Router,
    body::Body,
    extract::{Path, Query},
    response::Response,
    routing::{get, post},
};
use bocage_api::health::View;
use bocage_formats::fill;
use bocage_protocol::{
    cell::{
        TenantAction,
        data::{DataReport, DataState, check_volume_size},
        history::Incident,
    },
    id::{CellId, NodeId},
    refusal::{Code, Refusal},
    time::Timestamp,
};
use bocage_volume::{Client, Error, GroupId, Node};
use serde::Deserialize;
use tokio_util::io::ReaderStream;
use utoipa::OpenApi;

use super::{
    Control, Local,
    copies::{DataCopy, FullSurvey},
    routes::{Known, No, Said, Shared, describe, must_be_tenant, no},
    tunnel::{App, Upgrade},
    warrant::Warrant,
};
use crate::history::record_incident;

#[doc(hidden)]
pub use super::warrant::fuzz_warrant;

pub use bocage_api::volumes::{
    COMPLETE_UNTIL, FullVolumes, SNAPSHOT, Snapshot, Volume, VolumeAction, VolumeHistory, VolumeReplica, Volumes,
};

#[derive(OpenApi)]
#[openapi(
    paths(list_volumes, change_volumes, export_volume, export_retained, import_volume, empty_volume, rewind_volumes),
    components(schemas(VolumeAction, FullVolumes, FullSurvey))
)]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/volumes", get(list_volumes).post(change_volumes))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/export", get(export_volume))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/import", post(import_volume))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/empty", post(empty_volume))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/rewind", post(rewind_volumes))
}

impl From<Error> for No {
    fn from(error: Error) -> Self {
        let detail = error.to_string();
        match error {
            Error::NotFound(_) => no(Code::NotFound, detail),
            Error::Invalid(_) | Error::Fenced => no(Code::Invalid, detail),
            Error::Unavailable(_) => Refusal::indefinite(Code::Unreachable, detail).into(),
            Error::Io(_) => Refusal::indefinite(Code::DiskFailed, detail).into(),
        }
    }
}

pub(super) fn replica(local: &Local, app: &App) -> Result<(Client, GroupId), No> {
    Ok((local.containers.runner().map_err(|why| no(Code::NotFound, why))?.volumes.client.clone(), GroupId(app.cell.0)))
}

/// List an app's volumes, their replicas and their snapshots.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/volumes",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = Volumes)))]
async fn list_volumes(local: Local, app: App) -> Said<FullVolumes> {
    let (client, group) = replica(&local, &app)?;
    let status = client.status(group).await?;
    let mounted = local.containers.runner().map_err(|why| no(Code::NotFound, why))?.volumes.mounted(&app).await;
    let operator = |node: Node| app.members.iter().find(|it| it.node.0 == node.0).map(|it| it.operator_name.clone());
    let replicas = status.replicas.iter().map(|it| VolumeReplica {
        node_id: NodeId(it.node.0).to_string(),
        operator: operator(it.node),
        role: if status.writer == Some(it.node) {
            "writer"
        } else if it.voter {
            "voter"
        } else {
            "learner"
        }
        .into(),
        current: it.caught_up,
    });
    let report = local.report(&app).await;
    // A copy that lacks a snapshot, or room, must still take the commands that free space.
    let is_in_step =
        |it: &DataReport| it.has_leader && it.votes && matches!(it.state, DataState::Current | DataState::Full);
    let seen = Volumes {
        replicas: replicas.collect(),
        volumes: status
            .volumes
            .into_iter()
            .map(|it| Volume {
                mounted: mounted.as_ref().is_none_or(|names| names.contains(&it.name)),
                name: it.name,
                size_bytes: if it.listed { it.size } else { 0 },
                used_bytes: it.used,
            })
            .collect(),
        snapshots: status.snapshots.into_iter().map(Snapshot::from).collect(),
        current: (status.caught_up && report.as_ref().is_none_or(|it| it.has_leader))
            || report.as_ref().is_some_and(is_in_step),
    };
    let (me, mesh) = (local.host.apps.me, &local.host.mesh);
    let copy = report.map(|report| DataCopy::of(me, &report));
    let copies = DataCopy::reported(&View::of_voter(&app, |node| node == me || mesh.is_up(node)));
    let history = client
        .history(group)
        .await
        .ok()
        .and_then(|it| Some(fill!(VolumeHistory { from_ms: it.from_ms?, until_ms: it.until_ms? })));
    let retained = client.retained(group).await.into_iter().flatten().map(Snapshot::from).collect();
    let guarded = client.condition(group).await.is_ok_and(|it| it.is_guarded());
    Ok(Json(fill!(FullVolumes { seen, copy, copies, history, retained, guarded })))
}

/// Apply the `VolumeAction` in the JSON body. Returns the snapshot that it took, if any.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = Option<Snapshot>)))]
async fn change_volumes(local: Local, app: App, warrant: Warrant) -> Said<Option<Snapshot>> {
    let (client, group) = replica(&local, &app)?;
    let taken = match serde_json::from_slice(&warrant.body).map_err(|error| no(Code::Invalid, error.to_string()))? {
        VolumeAction::Snapshot => Some(client.snapshot(group).await?),
        VolumeAction::Restore { snapshot, volume } => {
            warrant.present(&local, &app).await?;
            // A client that hangs up drops this future, which cancels the restore.
            let before = client.restore(group, snapshot, volume.as_deref()).await?;
            record_incident(&local.host, &app, Incident::Restored { snapshot, volume, previous: before.id }).await;
            Some(before)
        }
        VolumeAction::DeleteSnapshot { snapshot } => {
            let is_retained = client.retained(group).await.is_ok_and(|all| all.iter().any(|it| it.id == snapshot));
            warrant.present(&local, &app).await?;
            match client.delete_snapshot(group, snapshot).await {
                // The order alone deletes one that the group does not list.
                Err(Error::NotFound(_)) if is_retained => {}
                result => result?,
            }
            record_incident(&local.host, &app, Incident::SnapshotDeleted { snapshot }).await;
            None
        }
        VolumeAction::Delete { volume } => {
            warrant.present(&local, &app).await?;
            client.delete_volume(group, &volume).await?;
            record_incident(&local.host, &app, Incident::VolumeDeleted { volume, purged: false }).await;
            None
        }
    };
    Ok(Json(taken.map(Snapshot::from)))
}

#[derive(Deserialize)]
pub(super) struct Which {
    volume: String,
    snapshot: Option<u64>,
    at_ms: Option<u64>,
    #[serde(default)]
    stale: bool,
}

/// Download a volume as a tar archive. With `stale`, it comes from this replica's copy, which needs no quorum.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/volumes/export",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query),
        ("snapshot" = Option<u64>, Query), ("stale" = Option<bool>, Query), ("at_ms" = Option<u64>, Query)),
    responses((status = 200, body = Vec<u8>)))]
async fn export_volume(local: Local, app: App, Query(which): Query<Which>) -> Result<Body, No> {
    let (client, group) = replica(&local, &app)?;
    let archive = match which.snapshot {
        None if let Some(at_ms) = which.at_ms => client.export_at(group, &which.volume, at_ms).await?,
        None if which.stale => client.export_local(group, &which.volume).await?,
        snapshot => client.export(group, &which.volume, snapshot).await?,
    };
    Ok(Body::from_stream(ReaderStream::with_capacity(archive, 64 << 10)))
}

/// Download a volume from the copy on the node that receives the request, even if that node has left the app.
#[utoipa::path(get, path = "/v1/cells/{cell}/retained",
    params(("cell" = String, Path), ("volume" = String, Query), ("snapshot" = Option<u64>, Query)),
    responses((status = 200, body = Vec<u8>,
        headers(("bocage-complete-until" = u64, description = "Milliseconds since the Unix epoch")))))]
pub(super) async fn export_retained(
    local: Local,
    known: Known,
    Path(cell): Path<CellId>,
    Query(which): Query<Which>,
) -> Result<Response, No> {
    let (volumes, group) =
        (&local.containers.runner().map_err(|why| no(Code::NotFound, why))?.volumes, GroupId(cell.0));
    let absent = || no(Code::NotFound, "this node has no copy of the app's volumes: choose another with --node");
    must_be_tenant(known, volumes.tenant_of(cell).await.ok_or_else(absent)?)?;
    let current_at = volumes.complete_until(cell).await?;
    let archive = match which.snapshot {
        None => volumes.client.export_local(group, &which.volume).await?,
        snapshot => volumes.client.export(group, &which.volume, snapshot).await?,
    };
    let mut response = Response::new(Body::from_stream(ReaderStream::with_capacity(archive, 64 << 10)));
    if let Some(id) = which.snapshot {
        response.headers_mut().insert(SNAPSHOT, id.into());
    } else if let Some(seconds) = current_at {
        response.headers_mut().insert(COMPLETE_UNTIL, seconds.saturating_mul(1_000).into());
    }
    Ok(response)
}

/// Empty a volume, so that the next start fills it from the image. Returns the snapshot of the old contents.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/empty",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query)),
    responses((status = 200, body = Snapshot)))]
async fn empty_volume(
    local: Local,
    app: App,
    Query(Which { volume, .. }): Query<Which>,
    warrant: Warrant,
) -> Said<Snapshot> {
    let (client, group) = warrant.present(&local, &app).await?;
    let before = client.empty(group, &volume).await?;
    record_incident(&local.host, &app, Incident::VolumeEmptied { volume, previous: before.id }).await;
    Ok(Json(before.into()))
}

/// Replace a volume. Send a tar archive and half-close; one line of JSON answers with `Ok` and the snapshot of the old
/// contents, or with `Err` and the reason.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/import",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query)),
    responses((status = 101)))]
async fn import_volume(
    local: Local,
    app: App,
    upgrade: Upgrade,
    Query(which): Query<Which>,
    warrant: Warrant,
) -> Result<Response, No> {
    let (client, group) = warrant.present(&local, &app).await?;
    Ok(upgrade.receive(move |archive| async move {
        let before = client.import(group, &which.volume, archive).await?;
        record_incident(&local.host, &app, Incident::VolumeImported { volume: which.volume, previous: before.id })
            .await;
        Ok(Snapshot::from(before))
    }))
}

#[derive(Deserialize)]
struct When {
    at_ms: u64,
    volume: Option<String>,
}

/// Restore the volumes to a time in this replica's history. Returns the snapshot of the old contents.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/rewind",
    params(("cell" = String, Path), ("node" = String, Path), ("at_ms" = u64, Query), ("volume" = Option<String>, Query)),
    responses((status = 200, body = Snapshot)))]
async fn rewind_volumes(
    local: Local,
    app: App,
    Query(When { at_ms, volume }): Query<When>,
    warrant: Warrant,
) -> Said<Snapshot> {
    let (client, group) = warrant.present(&local, &app).await?;
    let before = client.restore_at(group, at_ms, volume.as_deref()).await?;
    record_incident(&local.host, &app, Incident::RestoredTo { time: Timestamp(at_ms), volume, previous: before.id })
        .await;
    Ok(Json(before.into()))
}

/// Rejects oversize volumes before placement does, which would only report a lack of capacity.
pub(super) async fn check_size(
    control: &Control,
    known: Known,
    action: &TenantAction,
    cell: Option<CellId>,
) -> Result<(), No> {
    let TenantAction::Release(release) = action else { return Ok(()) };
    match (check_volume_size(&release.policy, None), cell) {
        (Err(_), Some(cell)) => {
            Ok(check_volume_size(&release.policy, Some(&describe(control, known, cell).await?.policy))?)
        }
        (result, _) => Ok(result?),
    }
}
