//! An app's requests, bytes and access log on one of its nodes, and the bandwidth in the node's offer.

use std::time::Duration;

use axum::{Json, Router, body::Bytes, extract::Query, http::StatusCode, routing::get};
use bocage_protocol::refusal::Code;
use bocage_task::blocking;
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    Local,
    routes::{Known, No, Shared, no},
    tunnel::App,
};
use crate::{
    apps::booking::Booking,
    history::visits,
    settings::{Bandwidth, wall},
    traffic::{TrafficSample, TransferHistory, Visit},
};

#[derive(OpenApi)]
#[openapi(paths(traffic, transfer, access_log, bandwidth, set_bandwidth, reserve))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/nodes/{node}/traffic", get(traffic))
        .route("/v1/cells/{cell}/nodes/{node}/transfer", get(transfer))
        .route("/v1/cells/{cell}/nodes/{node}/access-log", get(access_log))
}

pub(super) fn offer_routes() -> Router<Shared> {
    Router::new()
        .route("/v1/offer/bandwidth", get(bandwidth).put(set_bandwidth))
        .route("/v1/offer/reserve", get(reserve))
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

/// Count the app's bytes on a node, in the same intervals as its requests.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/transfer",
    params(("cell" = String, Path), ("node" = String, Path), ("seconds" = u64, Query)),
    responses((status = 200, body = TransferHistory)))]
async fn transfer(local: Local, app: App, Query(window): Query<Window>) -> Json<TransferHistory> {
    Json(local.host.meters.history(app.cell, wall().0, Duration::from_secs(window.seconds)))
}

#[derive(Deserialize)]
struct Cursor {
    after: Option<u64>,
}

/// Read up to 1,000 entries of the app's access log on a node, oldest first: those after an ID, or else the newest.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/access-log",
    params(("cell" = String, Path), ("node" = String, Path), ("after" = Option<u64>, Query)),
    responses((status = 200, body = Vec<Visit>)))]
async fn access_log(local: Local, app: App, Query(Cursor { after }): Query<Cursor>) -> Json<Vec<Visit>> {
    Json(blocking(move || visits::read(&local.host.folder, &local.host.meters, app.cell, after)).await)
}

/// Get the bytes per second that this node allows each app in each direction, or `null` if it sets no limit.
#[utoipa::path(get, path = "/v1/offer/bandwidth", responses((status = 200, body = Option<u64>)))]
async fn bandwidth(local: Local) -> Json<Option<u64>> {
    Json(local.host.meters.bandwidth())
}

/// Get the room that this node keeps free for failovers.
#[utoipa::path(get, path = "/v1/offer/reserve", responses((status = 200, body = Booking)))]
async fn reserve(local: Local) -> Json<Booking> {
    Json(local.host.booking().await)
}

/// Set the bandwidth in this node's offer until it restarts. For the node's operator.
#[utoipa::path(put, path = "/v1/offer/bandwidth", request_body = Option<u64>, responses((status = 204)))]
async fn set_bandwidth(local: Local, known: Known, body: Bytes) -> Result<StatusCode, No> {
    if !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "only this node's operator can change its offer"));
    }
    let rate: Option<u64> = serde_json::from_slice(&body).map_err(|error| no(Code::Invalid, error.to_string()))?;
    local.host.set_bandwidth(Bandwidth::from(rate).checked().map_err(|why| no(Code::Invalid, why))?);
    Ok(StatusCode::NO_CONTENT)
}
