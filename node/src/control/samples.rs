//! An app's metrics of the last week, for its tenant and for its other nodes.

use std::time::Duration;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{Path, Query},
    routing::{get, post},
};
use bocage_api::samples::Sample;
use bocage_protocol::{
    id::{CellId, NodeId},
    refusal::Code,
};
use bocage_task::blocking;
use serde::Deserialize;
use tokio::sync::Semaphore;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{No, Shared, no},
    trees::Hosted,
    tunnel::App,
};
use crate::{
    history::samples::{
        copies::{self, PEER_PATH},
        files,
    },
    time,
};

/// Readers take turns, which bounds their memory.
static READERS: Semaphore = Semaphore::const_new(2);

#[derive(OpenApi)]
#[openapi(paths(samples))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/nodes/{node}/samples", get(samples))
}

pub(super) fn peer_routes() -> Router<Shared> {
    Router::new().route(PEER_PATH, post(receive)).route(&format!("{PEER_PATH}/{{cell}}/{{day}}"), get(of_day))
}

#[derive(Deserialize)]
struct Window {
    seconds: u64,
}

/// Read what a node knows of the app's requests and resource use, for each node that measured them: per minute for up
/// to an hour, per 5 min for up to a day, or per hour for up to a week.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/samples",
    params(("cell" = String, Path), ("node" = String, Path), ("seconds" = u64, Query)),
    responses((status = 200, body = Vec<Object>)))]
async fn samples(local: Local, app: App, Query(Window { seconds }): Query<Window>) -> Json<Vec<Sample>> {
    let (_turn, folder, cell) = (READERS.acquire().await, local.host.folder.clone(), app.cell);
    Json(blocking(move || files::read(&folder, cell, time::now().0, Duration::from_secs(seconds))).await)
}

async fn receive(host: Hosted, Extension(peer): Extension<NodeId>, batch: Bytes) {
    copies::receive(&host, peer, &batch).await;
}

async fn of_day(
    host: Hosted,
    Extension(peer): Extension<NodeId>,
    Path((cell, day)): Path<(CellId, u64)>,
) -> Result<Vec<u8>, No> {
    if !host.apps.get(cell).await.is_some_and(|app| app.is_hosted_by(peer)) {
        return Err(no(Code::Unauthorised, "only the app's own nodes may read its metrics"));
    }
    let (_turn, folder) = (READERS.acquire().await, host.folder.clone());
    Ok(blocking(move || files::of_day(&folder, cell, day)).await)
}
