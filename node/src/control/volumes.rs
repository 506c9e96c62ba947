//! A tenant's operations on volumes, at one of their replicas.

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::Query,
    response::Response,
    routing::{get, post},
};
use bocage_protocol::{
    cell::history::Incident,
    id::NodeId,
    refusal::{Code, Refusal},
};
use bocage_volume::{Client, Error, GroupId, Node};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt as _;
use tokio_util::io::ReaderStream;
use utoipa::{OpenApi, ToSchema};

use super::{
    Local,
    routes::{No, Said, Shared, no, unexpected},
    tunnel::{App, Upgrade},
};
use crate::history::record_incident;

/// An app's volumes, as one replica sees them.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Volumes {
    pub volumes: Vec<Volume>,
    pub replicas: Vec<VolumeReplica>,
    /// Oldest first. Each covers all volumes.
    pub snapshots: Vec<Snapshot>,
    /// The answering replica follows a leader and is up to date.
    pub current: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    pub name: String,
    /// 0 once a release has removed it.
    pub size_bytes: u64,
    pub used_bytes: u64,
    /// The current release uses it.
    pub mounted: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeReplica {
    pub node_id: String,
    /// Absent for a node that is leaving the app.
    pub operator: Option<String>,
    /// `writer`, `voter` or `learner`.
    pub role: String,
    pub current: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    pub id: u64,
    pub taken_ms: u64,
    pub automatic: bool,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum VolumeAction {
    Snapshot,
    Restore {
        snapshot: u64,
        volume: Option<String>,
    },
    DeleteSnapshot {
        snapshot: u64,
    },
    /// Of a volume that a release has removed.
    Delete {
        volume: String,
    },
}

#[derive(OpenApi)]
#[openapi(paths(list_volumes, change_volumes, export_volume, import_volume), components(schemas(VolumeAction)))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/volumes", get(list_volumes).post(change_volumes))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/export", get(export_volume))
        .route("/v1/cells/{cell}/nodes/{node}/volumes/import", post(import_volume))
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

impl From<bocage_volume::Snapshot> for Snapshot {
    fn from(it: bocage_volume::Snapshot) -> Self {
        Self { id: it.id, taken_ms: it.time.saturating_mul(1_000), automatic: it.automatic, size_bytes: it.bytes }
    }
}

fn replica(local: &Local, app: &App) -> Result<(Client, GroupId), No> {
    Ok((local.containers.runner().map_err(|why| no(Code::NotFound, why))?.volumes.client.clone(), GroupId(app.cell.0)))
}

/// List an app's volumes, their replicas and their snapshots.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/volumes",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = Volumes)))]
async fn list_volumes(local: Local, app: App) -> Said<Volumes> {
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
    Ok(Json(Volumes {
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
        current: status.caught_up,
    }))
}

/// Apply the `VolumeAction` in the JSON body. Returns the snapshot that it took, if any.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = Option<Snapshot>)))]
async fn change_volumes(local: Local, app: App, body: Bytes) -> Said<Option<Snapshot>> {
    let (client, group) = replica(&local, &app)?;
    let taken = match serde_json::from_slice(&body).map_err(|error| no(Code::Invalid, error.to_string()))? {
        VolumeAction::Snapshot => Some(client.snapshot(group).await?),
        VolumeAction::Restore { snapshot, volume } => {
            // Spawned, so that the event is recorded even if the client hangs up.
            let restore = tokio::spawn(async move {
                let before = client.restore(group, snapshot, volume.as_deref()).await?;
                record_incident(&local.host, &app, Incident::Restored { snapshot, volume, previous: before.id }).await;
                Ok::<_, Error>(before)
            });
            Some(restore.await.map_err(|_| unexpected())??)
        }
        VolumeAction::DeleteSnapshot { snapshot } => client.delete_snapshot(group, snapshot).await.map(|()| None)?,
        VolumeAction::Delete { volume } => client.delete_volume(group, &volume).await.map(|()| None)?,
    };
    Ok(Json(taken.map(Snapshot::from)))
}

#[derive(Deserialize)]
struct Which {
    volume: String,
    snapshot: Option<u64>,
}

/// Download a volume as a tar archive.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/volumes/export",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query),
        ("snapshot" = Option<u64>, Query)),
    responses((status = 200, body = Vec<u8>)))]
async fn export_volume(local: Local, app: App, Query(which): Query<Which>) -> Result<Body, No> {
    let (client, group) = replica(&local, &app)?;
    Ok(Body::from_stream(ReaderStream::with_capacity(
        client.export(group, &which.volume, which.snapshot).await?,
        64 << 10,
    )))
}

/// Replace a volume. Send a tar archive and half-close; one line of JSON answers with `Ok` and the snapshot of the old
/// contents, or with `Err` and the reason.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/volumes/import",
    params(("cell" = String, Path), ("node" = String, Path), ("volume" = String, Query)),
    responses((status = 101)))]
async fn import_volume(local: Local, app: App, upgrade: Upgrade, Query(which): Query<Which>) -> Result<Response, No> {
    let (client, group) = replica(&local, &app)?;
    Ok(upgrade.accept(move |mut stream| async move {
        let result = client.import(group, &which.volume, &mut stream).await;
        if let Ok(before) = &result {
            record_incident(&local.host, &app, Incident::VolumeImported { volume: which.volume, previous: before.id })
                .await;
        }
        let line = serde_json::to_string(&result.map(Snapshot::from).map_err(|error| error.to_string()))? + "\n";
        stream.write_all(line.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing with unread input would reset the connection and lose the answer.
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    }))
}
