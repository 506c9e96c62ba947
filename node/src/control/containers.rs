//! A tenant's access to running containers, and to a release's files.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Bytes,
    extract::Query,
    response::Response,
    routing::{get, post},
};
use bocage_container::{Client, Error, ErrorKind, ServiceReport};
use bocage_protocol::{id::ContentHash, refusal::Code};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{No, Said, Shared, no},
    tunnel::{App, Upgrade},
};
use crate::{
    instances::InUse,
    workloads::container::{
        pod::Pod,
        rescue::{Rescue, until_over},
        update::spare_memory_bytes,
    },
};

/// A pod that has just started or woken gets this long to open a private port.
const LISTEN_MAX: Duration = Duration::from_secs(5);

#[derive(OpenApi)]
#[openapi(paths(services, settled, spare_memory, exec, rescue, connect, download))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/services", get(services))
        .route("/v1/cells/{cell}/nodes/{node}/settled", get(settled))
        .route("/v1/cells/{cell}/nodes/{node}/spare-memory", get(spare_memory))
        .route("/v1/cells/{cell}/nodes/{node}/exec", post(exec))
        .route("/v1/cells/{cell}/nodes/{node}/rescue", post(rescue))
        .route("/v1/cells/{cell}/nodes/{node}/connect", post(connect))
        .route("/v1/cells/{cell}/nodes/{node}/tree", post(download))
}

impl From<Error> for No {
    fn from(error: Error) -> Self {
        let code = match error.kind {
            ErrorKind::Unreachable | ErrorKind::NotFound => Code::Unreachable,
            ErrorKind::App => Code::Invalid,
            ErrorKind::Refused | ErrorKind::Host => Code::InstanceFailed,
        };
        no(code, error.message)
    }
}

async fn running<'a>(local: &'a Local, app: &App) -> Result<(&'a Client, Arc<Pod>), No> {
    let absent = || no(Code::Unreachable, format!("{} is not running at the moment: try again", app.app));
    let lease = app.leases.iter().find(|lease| lease.node == local.host.apps.me).ok_or_else(absent)?;
    let pod = local.instances.find(lease.instance).await;
    local.containers.runner().ok().map(|runner| &runner.pods).zip(pod).ok_or_else(absent)
}

/// Starts a parked instance, and keeps it running for a session.
async fn wake(local: &Local, app: &App) -> Option<InUse> {
    local.instances.enter(app.leases.iter().find(|lease| lease.node == local.host.apps.me)?.instance).await
}

/// List the services of the app's instance on a node, with their state, restarts and resource use.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/services",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = Vec<Object>)))]
async fn services(local: Local, app: App) -> Said<Vec<ServiceReport>> {
    let (client, pod) = running(&local, &app).await?;
    Ok(Json(client.services(&pod.name).await?))
}

/// Whether the app's containers on a node have restarted with the current secrets.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/settled",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = bool)))]
async fn settled(local: Local, app: App) -> Json<bool> {
    let app = local.host.apps.current(app.cell).await;
    Json(app.is_some_and(|app| {
        app.leases.iter().any(|it| local.instances.is_settled(it.instance, app.secrets.key_generation))
    }))
}

/// The bytes of memory that a node has for starting a service beside its old self.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/spare-memory",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 200, body = u64)))]
async fn spare_memory(local: Local, _: App) -> Json<u64> {
    Json(spare_memory_bytes(&local.host).await)
}

/// Run a command in a container. The body is JSON with `command`, and optionally `service`, `user` and `tty`.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/exec",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 101)))]
async fn exec(local: Local, app: App, upgrade: Upgrade, body: Bytes) -> Result<Response, No> {
    let exec = serde_json::from_slice(&body).map_err(|error| no(Code::Invalid, error.to_string()))?;
    let in_use = wake(&local, &app).await;
    let (client, pod) = running(&local, &app).await?;
    Ok(upgrade.pipe_keeping(client.exec(&pod.name, exec).await?, in_use))
}

/// Run a command on the volumes of an app that is scaled to 0, without its services. The body is as for `exec`.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/rescue",
    params(("cell" = String, Path), ("node" = String, Path)),
    responses((status = 101)))]
async fn rescue(local: Local, app: App, upgrade: Upgrade, body: Bytes) -> Result<Response, No> {
    let exec = serde_json::from_slice(&body).map_err(|error| no(Code::Invalid, error.to_string()))?;
    let runner = local.containers.runner().map_err(|why| no(Code::Unsupported, why))?;
    let Rescue { spec, exec, app } = Box::pin(Rescue::prepare(&local.containers, app.cell, exec)).await?;
    let mut session = runner.pods.launch_rescue(spec, exec).await?;
    let over = until_over(local.host.clone(), app);
    Ok(upgrade.accept(|mut client| async move {
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut client, &mut session) => {}
            () = over => {}
        }
    }))
}

#[derive(Deserialize)]
struct Port {
    service: Option<String>,
    port: u16,
}

/// Open a TCP connection to a container. With only `tls=true` in the query, open a TLS connection to the node.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/connect",
    params(("cell" = String, Path), ("node" = String, Path), ("port" = u16, Query),
        ("service" = Option<String>, Query)),
    responses((status = 101)))]
async fn connect(local: Local, app: App, upgrade: Upgrade, Query(to): Query<Port>) -> Result<Response, No> {
    let in_use = wake(&local, &app).await;
    let (client, pod) = running(&local, &app).await?;
    let stream = loop {
        match client.connect(&pod.name, to.service.as_deref(), to.port).await {
            Err(error) if error.kind == ErrorKind::Refused && pod.created.elapsed() < LISTEN_MAX => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            result => break result?,
        }
    };
    let _ = stream.set_nodelay(true);
    Ok(upgrade.pipe_keeping(stream, in_use))
}

#[derive(Deserialize)]
struct Root {
    root: ContentHash,
}

/// Download a retained release's files with the blob transfer protocol.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/tree",
    params(("cell" = String, Path), ("node" = String, Path), ("root" = String, Query)),
    responses((status = 101)))]
async fn download(local: Local, app: App, upgrade: Upgrade, Query(Root { root }): Query<Root>) -> Result<Response, No> {
    let release = app.releases.iter().find(|it| it.workload.stored().is_some_and(|(hash, _)| hash == root));
    let workload = &release.ok_or_else(|| no(Code::NotFound, "no retained release has these files"))?.workload;
    local.host.trees.bring(&app, workload).await;
    let root = local.host.trees.tree(app.tenant, workload).await.map_err(|why| no(Code::NotFound, why))?.root();
    Ok(upgrade
        .accept(move |client| async move { bocage_blob::serve(&local.host.trees.store, root, client, |_| {}).await }))
}
