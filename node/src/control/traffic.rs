//! An app's request counts and latencies on one of its nodes.

use std::time::Duration;

use axum::{Json, Router, extract::Query, routing::get};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{Local, routes::Shared, tunnel::App};
use crate::{settings::wall, traffic::TrafficSample};

#[derive(OpenApi)]
#[openapi(paths(traffic))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/nodes/{node}/traffic", get(traffic))
}

#[derive(Deserialize)]
struct Window {
    seconds: u64,
}

/// Count the requests that a node has served for the app: per 10 s for up to an hour, or per 5 min for up to a day.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/traffic",
    params(("cell" = String, Path), ("node" = String, Path), ("seconds" = u64, Query)),
    responses((status = 200, body = Vec<TrafficSample>)))]
async fn traffic(local: Local, app: App, Query(window): Query<Window>) -> Json<Vec<TrafficSample>> {
    Json(local.instances.traffic.read(app.cell, wall().0, Duration::from_secs(window.seconds)))
}
