//! An app's timeline and health. One voter answers from its own replica, so they need no quorum and wake no cell.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::{Path, Query, Request, State},
    middleware::Next,
    response::Response,
    routing::get,
};
use bocage_api::{health::View, wording};
use bocage_protocol::{
    cell::{self, Answer, Description},
    command::{AppShown, Command, Reply},
    id::{CellId, NodeId, TenantId},
    refusal::Code,
};
use futures::{StreamExt as _, stream};
use http::request::Parts;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::OpenApi;

use super::{
    Control,
    api::AppStatus,
    auth::AUTHORIZATION,
    rollout::FullStatus,
    routes::{COMMAND_MAX, Known, No, Said, Shared, ask, hosted, must_be_tenant, no, unexpected},
};
use crate::history;

pub use bocage_api::events::{AppHealth, AppSummary, Event, Events, Move};

/// The time for a peer to answer from memory.
const PEER_MAX: Duration = Duration::from_secs(3);
/// A peer's answer, with the health of over 10,000 apps.
const ANSWER_BYTES_MAX: usize = 8 << 20;
const ASKED_AT_ONCE: usize = 32;

#[derive(OpenApi)]
#[openapi(paths(events, last_status))]
pub(super) struct Api;

/// The paths that only a voter answers.
pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}/events", get(events))
        .route("/v1/cells/{cell}/last-status", get(last_status))
        .route("/v1/cells/{cell}/evidence", get(super::evidence::evidence))
        .route("/v1/cells/{cell}/evidence/faults", get(super::evidence::faults))
}

/// Middleware: forwards the request to any reachable voter, unless this node is one.
pub(super) async fn to_voter(
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    request: Request,
    next: Next,
) -> Result<Response, No> {
    if hosted(&control, cell).await?.is_some_and(|app| votes(&control, &app)) {
        return Ok(next.run(request).await);
    }
    let Answer::Description(app) = history::read(&control.node, cell, cell::Query::Describe).await? else {
        return Err(unexpected());
    };
    must_be_tenant(known, app.tenant)?;
    check_rules(&app)?;
    if !request.headers().contains_key(AUTHORIZATION) {
        let fix = "sign the request with the tenant's key, or use the socket of a voter that `bocage status -v` lists";
        return Err(no(Code::Unauthorised, format!("this node is not one of the voters of {}: {fix}", app.app)));
    }
    let unreachable = || no(Code::Unreachable, "none of the app's voters answered: try again");
    let voter =
        app.leader.into_iter().chain(app.voters()).find(|it| control.mesh.is_up(*it)).ok_or_else(unreachable)?;
    let _probing = control.mesh.watch(voter);
    timeout(COMMAND_MAX * 2, control.mesh.request(voter, request))
        .await
        .ok()
        .and_then(Result::ok)
        .ok_or_else(unreachable)
}

fn votes(control: &Control, app: &Description) -> bool {
    app.voters().any(|voter| voter == control.me)
}

fn check_rules(app: &Description) -> Result<(), No> {
    if app.rules < cell::state::RULES_OF_EVENTS {
        let detail = "some of the app's voters are too old to record its history: ask their hosters to upgrade";
        return Err(no(Code::Unsupported, detail));
    }
    Ok(())
}

/// The app as this voter last applied it.
pub(super) async fn own(control: &Control, cell: CellId) -> Result<Arc<Description>, No> {
    let app = hosted(control, cell).await?.filter(|app| votes(control, app));
    let app = app.ok_or_else(|| no(Code::Unreachable, "this node is not one of the app's voters: try again"))?;
    check_rules(&app).map(|()| app)
}

pub(super) fn view<'a>(control: &Control, app: &'a Description) -> View<'a> {
    View::of_voter(app, |node| node == control.me || control.mesh.is_up(node))
}

#[derive(Deserialize)]
struct After {
    #[serde(default)]
    after: u64,
}

/// List an app's events, or those after an id.
#[utoipa::path(get, path = "/v1/cells/{cell}/events", params(("cell" = String, Path), ("after" = Option<u64>, Query)),
    responses((status = 200, body = Events)))]
async fn events(
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(After { after }): Query<After>,
) -> Said<Events> {
    let app = own(&control, cell).await?;
    must_be_tenant(known, app.tenant)?;
    let has_news = app.history().is_some_and(|head| head.newest > after);
    let events = if has_news { history::events(&control.node, cell, after).await? } else { Vec::new() };
    Ok(Json(Events { events: events.iter().map(wording::event).collect(), stale: !view(&control, &app).has_quorum() }))
}

/// Get an app's status as one voter last saw it, even without a quorum.
#[utoipa::path(get, path = "/v1/cells/{cell}/last-status", params(("cell" = String, Path)),
    responses((status = 200, body = AppStatus)))]
async fn last_status(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<FullStatus> {
    let mut app = Arc::unwrap_or_clone(own(&control, cell).await?);
    must_be_tenant(known, app.tenant)?;
    app.progress.clear();
    if !view(&control, &app).has_quorum() {
        (app.leader, app.grade) = (None, bocage_protocol::placement::Grade::Nothing);
    }
    Ok(Json(FullStatus::seen(&view(&control, &app))))
}

/// One voter's summary of an app.
#[derive(Serialize, Deserialize)]
pub(super) struct Opinion {
    cell: CellId,
    /// The recovery epoch, whether it reaches a quorum, and its log position. The highest wins.
    rank: (u64, bool, u64),
    summary: AppSummary,
}

#[derive(Deserialize)]
pub(super) struct Whose {
    tenant: TenantId,
}

/// Answers a peer that forwards the tenant's request for the app list.
pub(super) async fn for_peer(
    State(control): State<Shared>,
    known: Known,
    Query(whose): Query<Whose>,
) -> Said<Vec<Opinion>> {
    must_be_tenant(known, whose.tenant)?;
    opinions(&control, whose.tenant).await.map(Json)
}

async fn opinions(control: &Control, tenant: TenantId) -> Result<Vec<Opinion>, No> {
    let Reply::Cells(apps) = ask(control, COMMAND_MAX, Command::Cells(None)).await? else { return Err(unexpected()) };
    let views = apps.iter().filter(|app| app.tenant == tenant && votes(control, app)).map(|app| view(control, app));
    Ok(views
        .map(|it| Opinion {
            cell: it.app.cell,
            rank: (it.app.line, it.has_quorum(), it.app.rank()),
            summary: it.summary(),
        })
        .collect())
}

/// Asks each node of these apps once, with the tenant's `signed` request.
pub(super) async fn summaries(
    control: &Control,
    tenant: TenantId,
    apps: &[AppShown],
    signed: &Parts,
) -> Result<BTreeMap<CellId, AppSummary>, No> {
    let mut all = opinions(control, tenant).await?;
    let settled: BTreeSet<_> = all.iter().filter(|it| it.rank.1).map(|it| it.cell).collect();
    let replicas: BTreeMap<_, _> =
        apps.iter().filter(|it| !settled.contains(&it.cell)).map(|it| (it.cell, it.replicas.clone())).collect();
    let _ = timeout(PEER_MAX, connect(control, &replicas)).await;
    let peers: BTreeSet<_> = replicas.values().flatten().copied().collect();
    let ask = |peer| async move {
        let request = http::Request::get(signed.uri.path_and_query()?.as_str())
            .header(AUTHORIZATION, signed.headers.get(AUTHORIZATION)?);
        let answer = fetch(control, peer, request).await?;
        Some((peer, serde_json::from_slice::<Vec<Opinion>>(&answer).ok()?))
    };
    let answers: Vec<_> = stream::iter(peers).map(ask).buffer_unordered(ASKED_AT_ONCE).collect().await;
    for (peer, opinions) in answers.into_iter().flatten() {
        all.extend(opinions.into_iter().filter(|it| replicas.get(&it.cell).is_some_and(|nodes| nodes.contains(&peer))));
    }
    all.sort_by_key(|it| it.rank);
    let mut best = BTreeMap::new();
    best.extend(all.into_iter().map(|it| (it.cell, it.summary)));
    Ok(best)
}

/// Reading from a cell connects this node to one of its voters, which then answers for all its apps.
async fn connect(control: &Control, replicas: &BTreeMap<CellId, Vec<NodeId>>) {
    let cells: Vec<_> = replicas.keys().copied().collect();
    let read = |cell| async move {
        if !replicas[&cell].iter().any(|node| control.mesh.is_up(*node)) {
            let _ = history::read(&control.node, cell, cell::Query::Describe).await;
        }
    };
    stream::iter(cells).for_each_concurrent(ASKED_AT_ONCE, read).await;
}

/// The body of a peer's successful answer.
pub(super) async fn fetch(control: &Control, peer: NodeId, request: http::request::Builder) -> Option<Bytes> {
    // Probing ends the link to a dead peer well before the timeout.
    let _probing = control.mesh.is_up(peer).then(|| control.mesh.watch(peer))?;
    let request = request.body(Body::empty()).ok()?;
    let body = async {
        let response = control.mesh.request(peer, request).await.ok()?;
        let body = response.status().is_success().then(|| response.into_body())?;
        axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.ok()
    };
    timeout(PEER_MAX, body).await.ok()?
}
