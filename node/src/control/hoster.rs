//! The operator's routes for hosted apps and conditions, and the node's readiness.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::State,
    http::StatusCode,
    routing::{get, post},
};
use bocage_protocol::{
    command::{Command, Reply},
    refusal::Code,
};
use serde::{Deserialize, Serialize};
use utoipa::{OpenApi, ToSchema};

use super::{
    doctor::Checkup,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, no},
};
use crate::apps::booking::Booking;
use crate::history::evidence::fault_clause;
use crate::hoster::{Change, Conditions, HostedApp, Hoster, Quota, Refused, pause::Pause};

/// Absent where a program serves the API without a daemon.
pub(super) type Managed = Extension<Arc<Hoster>>;

/// An order to pause.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewPause {
    /// How long the node may be down, up to an hour.
    pub for_ms: u64,
}

impl NewPause {
    #[must_use]
    pub fn new(absence: Duration) -> Self {
        Self { for_ms: bocage_protocol::time::millis(absence) }
    }
}

#[derive(OpenApi)]
#[openapi(paths(hosted_apps, kept_apps, conditions, change_conditions, refuse, pause, order_pause))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/node/apps", get(hosted_apps))
        .route("/v1/node/deleted", get(kept_apps))
        .route("/v1/node/conditions", get(conditions).post(change_conditions))
        .route("/v1/node/refusals", post(refuse))
        .route("/v1/node/pause", get(pause).put(order_pause))
}

fn for_operator(hoster: Option<Managed>, known: Known) -> Result<Arc<Hoster>, No> {
    if !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "only this node's operator can manage what it hosts"));
    }
    hoster.map(|hoster| hoster.0).ok_or_else(|| no(Code::Unsupported, "this node hosts no apps"))
}

/// List the apps on this node and what they use. For its operator.
#[utoipa::path(get, path = "/v1/node/apps", responses((status = 200, body = Vec<HostedApp>)))]
async fn hosted_apps(hoster: Option<Managed>, known: Known) -> Said<Vec<HostedApp>> {
    Ok(Json(for_operator(hoster, known)?.hosted().await?))
}

/// List the deleted apps whose data this node keeps. For its operator.
#[utoipa::path(get, path = "/v1/node/deleted", responses((status = 200, body = Vec<HostedApp>)))]
async fn kept_apps(hoster: Option<Managed>, known: Known) -> Said<Vec<HostedApp>> {
    Ok(Json(for_operator(hoster, known)?.deleted().await?))
}

/// Get this node's blocks, evictions and quotas. For its operator.
#[utoipa::path(get, path = "/v1/node/conditions", responses((status = 200, body = Conditions)))]
async fn conditions(hoster: Option<Managed>, known: Known) -> Said<Conditions> {
    Ok(Json(for_operator(hoster, known)?.conditions().await))
}

/// Set or remove a block, an eviction or a quota. For the node's operator.
#[utoipa::path(post, path = "/v1/node/conditions", request_body = Change, responses((status = 204)))]
async fn change_conditions(hoster: Option<Managed>, known: Known, body: Bytes) -> Result<StatusCode, No> {
    let hoster = for_operator(hoster, known)?;
    let change: Change = super::billing::json(&body)?;
    hoster.change(|it| it.with(change)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Stop running, forwarding and resolving an app, or without a reason serve it again. For the node's operator.
#[utoipa::path(post, path = "/v1/node/refusals", request_body = Refused, responses((status = 204)))]
async fn refuse(hoster: Option<Managed>, known: Known, body: Bytes) -> Result<StatusCode, No> {
    let (hoster, refused) = (for_operator(hoster, known)?, super::billing::json::<Refused>(&body)?);
    hoster.change(|it| it.refusing(refused)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get whether this node may stop, and the progress of its pause. For its operator.
#[utoipa::path(get, path = "/v1/node/pause", responses((status = 200, body = Pause)))]
async fn pause(hoster: Option<Managed>, known: Known) -> Said<Pause> {
    Ok(Json(for_operator(hoster, known)?.pause().await))
}

/// Pause this node, or with `null` resume. Repeat the order every second, and once more when the node is paused.
#[utoipa::path(put, path = "/v1/node/pause", request_body = Option<NewPause>, responses((status = 204)))]
async fn order_pause(hoster: Option<Managed>, known: Known, body: Bytes) -> Result<StatusCode, No> {
    let (hoster, order) = (for_operator(hoster, known)?, super::billing::json::<Option<NewPause>>(&body)?);
    let absence = order.map(|order| Duration::from_millis(order.for_ms));
    if absence > Some(bocage_protocol::internal::pause::PAUSE_MAX) {
        return Err(no(Code::Invalid, "a pause lasts at most an hour: drain the node for a longer stop"));
    }
    hoster.order_pause(absence);
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn ready(hoster: Option<Managed>, State(control): State<Shared>) -> (StatusCode, String) {
    let obstacles = match hoster {
        Some(hoster) => hoster.obstacles().await,
        None => match ask(&control, COMMAND_MAX, Command::Status).await {
            Ok(Reply::Status(status)) => Hoster::faults(&status),
            _ => vec!["the state machine does not answer".into()],
        },
    };
    if obstacles.is_empty() {
        return (StatusCode::OK, "ready\n".into());
    }
    (StatusCode::SERVICE_UNAVAILABLE, obstacles.join("\n") + "\n")
}

pub(super) async fn checkup(hoster: Option<Managed>, known: Known) -> Checkup {
    let Some(hoster) = hoster else { return Checkup::default() };
    let (runner, lacks_service) = tokio::join!(hoster.runner(), hoster.lacks_volume_service());
    let mut faults = Vec::new();
    let apps = hoster.host.apps.all().await;
    for app in &apps {
        hoster.host.peers.learn_from(app);
        let own = app.integrity().named.into_iter().filter(|it| it.at.node == hoster.host.apps.me);
        faults.extend(
            own.map(|it| format!("the app {} has proof that this node {}", app.app, fault_clause(it.log, it.fault))),
        );
    }
    Checkup {
        faults,
        hosting: hoster.findings(known.0.is_operator()).await,
        reserves: Booking::of(hoster.host.apps.me, &apps).warnings(),
        task_failures: hoster.host.apps.tasks.failures(),
        is_alone: matches!(hoster.expects_peers().await, Ok(false)),
        is_outsider: matches!(hoster.is_member().await, Ok(false)),
        lacks_quota: hoster.conditions().await.default_quota == Some(Quota::UNLIMITED),
        warnings: hoster.warnings.clone(),
        runner,
        volume_service: lacks_service.then_some("does not answer"),
        volume_problems: hoster.volumes().await.into_iter().flatten().filter_map(|group| group.problem).collect(),
        ..Checkup::default()
    }
}
