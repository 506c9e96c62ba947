//! The hit counts of an app's cache on one of its nodes, and the calls between voters, remote caches and nameservers.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::Query,
    routing::{get, post},
};
use bocage_api::cache::{CacheHistory, CacheUse};
use bocage_protocol::{codec, id::NodeId, refusal::Code};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    routes::{No, Shared, decode, no},
    tunnel::App,
};
use crate::{
    caching::{
        Caching,
        voter::{CHECK_IN_PATH, NOTICE_PATH},
    },
    public::{Public, nearby},
};

type Cached = Extension<Arc<Caching>>;

#[derive(OpenApi)]
#[openapi(paths(counts))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/nodes/{node}/cache", get(counts))
}

pub(super) fn peer_routes() -> Router<Shared> {
    Router::new()
        .route(CHECK_IN_PATH, post(check_in))
        .route(NOTICE_PATH, post(notice))
        .route(nearby::PEER_PATH, post(announcement))
}

#[derive(Deserialize)]
struct Window {
    seconds: u64,
}

/// Count what the app's cache did on a node, in the same intervals as its requests. A voter's counts include those that
/// remote caches have reported to it.
#[utoipa::path(get, path = "/v1/cells/{cell}/nodes/{node}/cache",
    params(("cell" = String, Path), ("node" = String, Path), ("seconds" = u64, Query)),
    responses((status = 200, body = std::collections::BTreeMap<u64, CacheUse>)))]
async fn counts(caching: Cached, app: App, Query(window): Query<Window>) -> Json<CacheHistory> {
    caching.count();
    Json(caching.uses.read(app.cell, Duration::from_secs(window.seconds)))
}

async fn check_in(caching: Cached, Extension(peer): Extension<NodeId>, body: Bytes) -> Result<Bytes, No> {
    let answer = caching.answer_check_in(peer, decode("check-in", &body)?).await;
    Ok(codec::encode(&answer.ok_or_else(|| no(Code::NotFound, "this node is not one of the app's voters"))?).0)
}

async fn notice(caching: Cached, Extension(peer): Extension<NodeId>, body: Bytes) -> Result<Bytes, No> {
    caching.take_notice(peer, decode("notice", &body)?).await;
    Ok(codec::encode(&()).0)
}

async fn announcement(
    public: Extension<Arc<Public>>,
    Extension(peer): Extension<NodeId>,
    body: Bytes,
) -> Result<(), No> {
    public.take_announcement(peer, decode("announcement", &body)?).await;
    Ok(())
}
