//! The paths of the control API. Each handler reads, asks the machine, and says what came of it.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Bytes,
    extract::{DefaultBodyLimit, FromRequestParts, Path, Query, Request, State},
    http::{StatusCode, header, request::Parts},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{get, post, put},
};
use bocage_api::health::View;
use bocage_protocol::{
    cell::{self, Answer, Description, Outcome, TenantAction, TenantCommand},
    codec,
    command::{AppShown, Command, Reply, Terms},
    id::{CellId, ContentHash, NodeId, TenantId},
    identity::{Lineage, Signed},
    refusal::{Code, Refusal},
    resources::{Price, Resources},
};
use serde::Deserialize;
use utoipa::{
    OpenApi,
    openapi::{RefOr, Schema},
};

pub(super) use super::reads::{describe, read};
use super::{
    Control, access, api,
    auth::{Caller, Via},
    billing, changes, containers, contracts,
    doctor::{self, Around, Health, Relaying},
    domains, events, evidence, forward,
    hoster::{self, Managed},
    rollout::FullStatus,
    sealed, tokens,
    trees::{self, Hosted},
    tunnel, volumes,
};
use crate::{edge::problem, handle::Ask, settings::wall, transfer::ContentStore as _};

/// A command is answered within this.
pub(super) const COMMAND_MAX: Duration = Duration::from_secs(10);
/// A deploy is answered within this.
pub(super) const DEPLOY_MAX: Duration = Duration::from_mins(1);
/// Uploads leave so much of the disk to the store, for its largest segment and the next: without these the node would end.
const UPLOADS_LEAVE_BYTES: u64 = 256 << 20;

pub(super) type Shared = Arc<Control>;

/// A no, as the API says it.
#[derive(Debug)]
pub(super) struct No(pub(super) Refusal);

impl From<Refusal> for No {
    fn from(refusal: Refusal) -> Self {
        Self(refusal)
    }
}

impl IntoResponse for No {
    fn into_response(self) -> Response {
        problem(&self.0).map(axum::body::Body::new)
    }
}

pub(super) fn no(code: Code, detail: impl Into<String>) -> No {
    No(Refusal::definite(code, detail))
}

pub(super) type Said<T> = Result<Json<T>, No>;

#[derive(OpenApi)]
#[openapi(
    info(title = "Bocage control API", description = "The node API used by the CLI and the dashboard."),
    paths(
        status,
        health,
        apps,
        cell_status,
        submit,
        read_key,
        list_keys,
        upload,
        deploy,
        super::plan::plan,
        set_offer,
        secrets,
        current_release,
        super::export::capture,
        super::export::piece,
        super::export::component,
        super::recover::survey,
        super::recover::recover,
        super::drain::drained,
        super::drain::drain,
        super::drain::leave,
        super::roll::roll,
        super::roll::papers,
        super::keys::tell,
        super::keys::lineage,
        super::keys::ruling,
        super::keys::certificate
    ),
    components(schemas(super::plan::FullPlan))
)]
struct Api;

fn openapi() -> utoipa::openapi::OpenApi {
    let mut api = vec![
        trees::Api::openapi(),
        access::Api::openapi(),
        domains::Api::openapi(),
        super::sovereignty::Api::openapi(),
        events::Api::openapi(),
        changes::Api::openapi(),
        evidence::Api::openapi(),
        super::deleted::Api::openapi(),
        super::deleted_volumes::Api::openapi(),
        hoster::Api::openapi(),
        billing::Api::openapi(),
        contracts::Api::openapi(),
        containers::Api::openapi(),
        volumes::Api::openapi(),
        super::buckets::Api::openapi(),
        super::bucket_snapshots::Api::openapi(),
        super::rollout::Api::openapi(),
        super::traffic::Api::openapi(),
        super::samples::Api::openapi(),
        super::caching::Api::openapi(),
        super::backups::Api::openapi(),
        super::parts::Api::openapi(),
        super::operations::Api::openapi(),
        super::reseal::Api::openapi(),
        bocage_customers::api::Api::openapi(),
    ]
    .into_iter()
    .fold(Api::openapi(), utoipa::openapi::OpenApi::merge_from);
    for (full, released) in [
        ("FullStatus", "AppStatus"),
        ("FullSurvey", "Survey"),
        ("FullHealth", "Health"),
        ("FullPlan", "Plan"),
        ("FullVolumes", "Volumes"),
    ] {
        extend_schema(&mut api, full, released);
    }
    api
}

/// Publishes the fields of a struct that flattens a released one under the released name, which generated clients use.
fn extend_schema(api: &mut utoipa::openapi::OpenApi, full: &str, released: &str) {
    let schemas = &mut api.components.get_or_insert_default().schemas;
    if let Some(RefOr::T(Schema::AllOf(mut full))) = schemas.remove(full)
        && let Some(RefOr::T(Schema::Object(added))) = full.items.pop()
        && let Some(RefOr::T(Schema::Object(schema))) = schemas.get_mut(released)
    {
        schema.properties.extend(added.properties);
    }
}

/// The paths that name one of the app's nodes.
fn on_one_node(control: &Shared) -> Router<Shared> {
    containers::routes()
        .route_layer(middleware::from_fn_with_state(Arc::clone(control), sealed::intercept))
        .merge(super::deleted_volumes::routes())
        .merge(volumes::routes())
        .merge(super::traffic::routes())
        .merge(super::samples::routes())
        .merge(super::caching::routes())
        .merge(super::parts::routes())
        .merge(super::operations::member_routes())
        .merge(super::reseal::routes())
        .merge(super::bucket_snapshots::member_routes())
        .route_layer(middleware::from_fn_with_state(Arc::clone(control), tunnel::to_node))
}

/// The paths that any one of the app's voters answers.
fn on_a_voter() -> Router<Shared> {
    events::routes().merge(changes::app_routes())
}

/// The paths that need authentication.
pub(super) fn guarded(control: &Shared, via: Via) -> Router<Shared> {
    Router::new()
        .route("/v1/status", get(status))
        .route("/v1/doctor", get(health))
        .route("/v1/apps", get(apps).post(deploy))
        .route("/v1/plan", post(super::plan::plan))
        .route("/v1/offer", put(set_offer))
        .merge(super::traffic::offer_routes())
        .route("/v1/drain", get(super::drain::drained).put(super::drain::drain))
        .route("/v1/leave", put(super::drain::leave))
        .route("/v1/roll", get(super::roll::roll))
        .route("/v1/papers", post(super::roll::papers))
        .route("/v1/keys", put(super::keys::tell))
        .route("/v1/keys/{party}", get(super::keys::lineage))
        .route("/v1/rulings/{operator}/{node}", get(super::keys::ruling))
        .route("/v1/certificate", put(super::keys::certificate))
        .route("/v1/content/{hash}", put(upload))
        .route("/v1/cells/{cell}/commands", post(submit))
        .route("/v1/cells/{cell}/survey", get(super::recover::survey))
        .route("/v1/cells/{cell}/retained", get(volumes::export_retained))
        .route("/v1/recoveries", post(super::recover::recover))
        .merge(trees::routes())
        .merge(access::routes())
        .merge(super::deleted::routes())
        .merge(hoster::routes())
        .merge(billing::routes())
        .merge(super::buckets::node_routes())
        .merge(super::bucket_snapshots::routes())
        .merge(contracts::routes())
        .merge(super::sovereignty::routes())
        .merge(super::customers::routes())
        .merge(on_one_node(control))
        .merge(changes::node_routes())
        .merge(on_a_voter().route_layer(middleware::from_fn_with_state(Arc::clone(control), events::to_voter)))
        .merge(private_reads().route_layer(middleware::from_fn_with_state(Arc::clone(control), forward::to_member)))
        .route_layer(middleware::from_fn_with_state((Arc::clone(control), via), enter))
        // `enter` has read the body within its own bounds.
        .layer(DefaultBodyLimit::disable())
}

/// All paths of the socket or the control port.
pub(super) fn router(control: Shared, local: bool) -> Router {
    guarded(&control, if local { Via::Socket } else { Via::Port })
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(hoster::ready))
        .route("/metrics", get(metrics))
        .route("/version", get(|| async { concat!(env!("CARGO_PKG_VERSION"), "\n") }))
        .route("/v1/openapi.json", get(|| async { Json(openapi()) }))
        .with_state(control)
}

/// The paths that return an app's private data. Only a node that hosts the app can answer them.
fn private_reads() -> Router<Shared> {
    Router::new()
        .route("/v1/cells/{cell}", get(cell_status))
        .route("/v1/cells/{cell}/stores/{store}/keys", get(list_keys))
        .route("/v1/cells/{cell}/stores/{store}/value", get(read_key))
        .route("/v1/cells/{cell}/secrets", get(secrets))
        .route("/v1/cells/{cell}/release", get(current_release))
        .route("/v1/cells/{cell}/capture", post(super::export::capture))
        .route("/v1/cells/{cell}/capture/{content}", get(super::export::piece))
        .route("/v1/cells/{cell}/components/{content}", get(super::export::component))
        .route("/v1/cells/{cell}/logs", get(super::logs::logs))
        .route("/v1/cells/{cell}/terms", get(billing::terms))
        .route("/v1/cells/{cell}/operators", get(contracts::holders))
        .merge(super::buckets::routes())
        .merge(super::rollout::routes())
        .merge(super::backups::routes())
        .merge(domains::routes())
        .merge(super::sovereignty::app_routes())
}

/// The paths that peers may forward. Requests must be signed, and are not forwarded again.
pub(super) fn peer_router(control: Shared) -> Router {
    private_reads()
        .merge(on_one_node(&control))
        .merge(on_a_voter())
        .route("/v1/apps", get(events::for_peer))
        .route("/v1/bill", post(billing::bill))
        .route_layer(middleware::from_fn_with_state((Arc::clone(&control), Via::Peer), enter))
        .route(crate::billing::PEER_PATH, post(billing::from_peer))
        .route(crate::contracts::PEER_PATH, post(contracts::from_peer))
        .route(crate::history::log_copies::PEER_PATH, post(super::logs::copy))
        .merge(super::samples::peer_routes())
        .merge(super::caching::peer_routes())
        .route(crate::customers::reports::PEER_PATH, post(super::customers::for_peer))
        .route(crate::apps::possession::PEER_PATH, post(trees::exchange_proofs))
        .route(crate::backups::operation::PEER_PATH, post(super::operations::copy_for_peer))
        .route(evidence::PEER_PATH, get(evidence::for_peer))
        .route(crate::apps::testimony::PEER_PATH, get(super::copies::for_peer))
        .with_state(control)
}

/// The paths within a [`sealed`] connection. Requests must be signed.
pub(super) fn sealed_router(control: Shared) -> Router {
    private_reads()
        .merge(on_one_node(&control))
        .route("/v1/cells/{cell}/commands", post(submit))
        .route_layer(middleware::from_fn_with_state((Arc::clone(&control), Via::Peer), enter))
        .layer(DefaultBodyLimit::disable())
        .with_state(control)
}

/// Asks the door who it is, reads the body, and passes both on. The body of somebody who is not let in is not read.
async fn enter(State((control, via)): State<(Shared, Via)>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let (announced, token) = if via == Via::Socket {
        (None, None)
    } else {
        match access::admit(&control, via, &parts).await {
            Ok((announced, token)) => (Some(announced), token),
            Err(response) => return response,
        }
    };
    let (body, _memory) = match control.bodies.read(body).await {
        Ok(read) => read,
        Err(refusal) => return No(refusal).into_response(),
    };
    if let Some(Err(no)) = token.as_ref().map(|token| tokens::check_body(token, parts.uri.path(), &body)) {
        return no.into_response();
    }
    if let Err(no) = sealed::refuse_downgrade(&control, parts.uri.path_and_query().map_or("", |it| it.as_str())).await {
        return no.into_response();
    }
    match announced.map_or(Ok(Caller::Local), |announced| announced.with_body(&body)) {
        Ok(caller) if let Some(refusal) = access::refuse_blocked(via, caller, &parts, &body) => refusal,
        Ok(caller) => {
            parts.extensions.insert(Known(caller));
            let validity = token.map(|token| super::validity::Validity { control: control.clone(), token });
            if let Some(validity) = &validity {
                parts.extensions.insert(validity.clone());
            }
            let response = next.run(Request::from_parts(parts, axum::body::Body::from(body))).await;
            match validity {
                Some(validity) => validity.guard(response),
                None => response,
            }
        }
        Err(refusal) => No(refusal).into_response(),
    }
}

/// Who asks, for handlers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known(pub(super) Caller);

impl<S: Send + Sync> FromRequestParts<S> for Known {
    type Rejection = No;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, No> {
        parts.extensions.get().copied().ok_or_else(|| no(Code::Unauthorised, "the request is not authenticated"))
    }
}

pub(super) async fn ask(control: &Control, timeout: Duration, command: Command) -> Result<Reply, No> {
    Ok(control.node.ask(Ask::within(timeout), command).await?)
}

pub(super) fn unexpected() -> No {
    No(Refusal::indefinite(Code::Unsupported, "unexpected response type from the node: this is a bug"))
}

/// Get the status of this node and its mesh.
#[utoipa::path(get, path = "/v1/status", responses((status = 200, body = api::Node)))]
async fn status(public: Option<access::Served>, State(control): State<Shared>) -> Said<api::Node> {
    let Reply::Status(status) = ask(&control, COMMAND_MAX, Command::Status).await? else { return Err(unexpected()) };
    let node = api::Node::of(*status, &control.zone, &control.mesh_id.to_string());
    Ok(Json(api::Node {
        edge: Some(control.edge.to_string()),
        https_port: public.and_then(|it| it.setup.https_port()),
        ..node
    }))
}

/// Diagnose this node's health and connectivity.
#[utoipa::path(get, path = "/v1/doctor", responses((status = 200, body = Health)))]
async fn health(
    customers: super::customers::Service,
    known: Known,
    hoster: Option<Managed>,
    public: Option<access::Served>,
    State(control): State<Shared>,
) -> Said<doctor::FullHealth> {
    let Reply::Status(status) = ask(&control, COMMAND_MAX, Command::Status).await? else { return Err(unexpected()) };
    let Reply::Reach(mut reach) = ask(&control, COMMAND_MAX, Command::Reach).await? else { return Err(unexpected()) };
    let (public_tcp, tcp) = if let Some(it) = &public { it.tcp_checkup().await } else { (None, Vec::new()) };
    let mismatches = public.map(|it| crate::machine::mismatches(&control.folder, &it.published(), &reach.seen));
    let customers = super::customers::problems(customers, known).await;
    let around = Around {
        mismatches: mismatches.unwrap_or_default(),
        checkup: doctor::Checkup { customers, tcp, ..hoster::checkup(hoster.clone(), known).await },
        now: wall(),
        certificate_expires: status.keys.certificate_expires,
        disk_free_bytes: doctor::disk_free_bytes(&control.folder),
        relaying: control.relays.then(|| Relaying {
            circuits: control.carried.relay_circuits.get(),
            bytes: control.carried.relayed_bytes.get(),
        }),
    };
    for link in reach.links.iter_mut().filter(|link| link.place.is_none()) {
        let known = hoster.as_ref().and_then(|hoster| hoster.host.peers.get(link.node));
        link.place = known.map(|peer| (peer.operator, peer.jurisdiction, peer.site));
    }
    Ok(Json(doctor::FullHealth { health: Health::of(&status, *reach, around), public_tcp }))
}

#[derive(Deserialize)]
struct WhichApps {
    tenant: TenantId,
    app: Option<String>,
    #[serde(default)]
    health: bool,
}

/// List a tenant's apps, or find one by name.
#[utoipa::path(get, path = "/v1/apps", params(("tenant" = String, Query), ("app" = Option<String>, Query),
        ("health" = Option<bool>, Query)),
    responses((status = 200, body = Vec<api::App>)))]
async fn apps(
    State(control): State<Shared>,
    known: Known,
    Query(which): Query<WhichApps>,
    parts: Parts,
) -> Said<Vec<api::App>> {
    must_be_tenant(known, which.tenant)?;
    let command = Command::Apps { tenant: which.tenant, app: which.app };
    let Reply::Apps(apps) = ask(&control, COMMAND_MAX, command).await? else { return Err(unexpected()) };
    let mut summaries =
        if which.health { events::summaries(&control, which.tenant, &apps, &parts).await? } else { BTreeMap::new() };
    let shown = |app: AppShown| {
        let AppShown { app, shadowed, cell, hosts, taken, .. } = app;
        api::App { app, cell: cell.to_string(), hosts, taken, shadowed, summary: summaries.remove(&cell) }
    };
    Ok(Json(apps.into_iter().map(shown).collect()))
}

pub(super) fn must_be_tenant(known: Known, tenant: TenantId) -> Result<(), No> {
    if known.0.is_tenant(tenant) {
        return Ok(());
    }
    Err(no(Code::Unauthorised, "this app belongs to another tenant"))
}

/// Get an app's replicas, instances and releases.
#[utoipa::path(get, path = "/v1/cells/{cell}", params(("cell" = String, Path)), responses((status = 200, body = api::AppStatus)))]
async fn cell_status(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<FullStatus> {
    Ok(Json(FullStatus::seen(&View::of_leader(&describe(&control, known, cell).await?))))
}

/// Submit a tenant's signed command to an app.
///
/// The body is a CBOR-encoded `Signed<TenantCommand>`.
#[utoipa::path(post, path = "/v1/cells/{cell}/commands", params(("cell" = String, Path)), request_body = Vec<u8>,
    responses((status = 200, body = api::Applied), (status = 409, body = api::Problem)))]
pub(super) async fn submit(
    host: Option<Hosted>,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
    body: Bytes,
) -> Said<api::Applied> {
    let signed: Signed<TenantCommand> = decode("tenant command", &body)?;
    let opened = verify(&signed)?;
    trees::check_content(host.as_ref(), known, signed.key(), &opened, Some(cell)).await?;
    volumes::check_size(&control, known, &opened.action, Some(cell)).await?;
    if let TenantAction::Write(writes) = &opened.action
        && let Some(here) = hosted(&control, cell).await?
        && writes.iter().any(|write| here.policy.converges(write.store()))
    {
        // This node answers by itself, and the cell does not look who signed: so the door has, and here it is said for whom.
        must_be_tenant(known, here.tenant)?;
        if opened.tenant != here.tenant {
            return Err(no(Code::Unauthorised, "the command is not signed by this app's tenant"));
        }
    }
    let timeout = if matches!(opened.action, TenantAction::Release(_)) { DEPLOY_MAX } else { COMMAND_MAX };
    let command = Box::new(cell::Command::Tenant { signed, receipts: Vec::new() });
    let ask = Ask { op: Some(opened.op), tenant: Some(opened.tenant), ..Ask::within(timeout) };
    let reply = control.node.ask(ask, Command::Submit { cell, command }).await?;
    let Reply::Applied(applied) = reply else { return Err(unexpected()) };
    let (outcome, number) = match applied.outcome {
        Outcome::Released(number) => ("released", number),
        Outcome::Written { version, .. } => ("written", version),
        Outcome::Conflict { version } => ("conflict", version),
        Outcome::Done | Outcome::Group(_) => ("done", 0),
        Outcome::Refused(refusal) => return Err(No(refusal)),
    };
    if let (Some(host), TenantAction::Release(release)) = (host, &opened.action) {
        host.prove_possession(cell, &release.workload).await;
    }
    Ok(Json(api::Applied { index: applied.index, outcome: outcome.to_owned(), number }))
}

/// What this node knows of a cell that it has a replica or a lease of.
pub(super) async fn hosted(control: &Control, cell: CellId) -> Result<Option<Arc<Description>>, No> {
    let reply = ask(control, COMMAND_MAX, Command::Cells(Some(cell))).await?;
    let Reply::Cells(cells) = reply else { return Err(unexpected()) };
    Ok(cells.into_iter().next())
}

/// Reads a statement and checks its signature: only what was checked may enter the machine.
fn verify(signed: &Signed<TenantCommand>) -> Result<TenantCommand, No> {
    let invalid = |error: bocage_protocol::identity::BadSignature| no(Code::Unauthorised, error.to_string());
    Ok(signed.verify().map_err(invalid)?.into_inner())
}

pub(super) fn decode<T: for<'b> minicbor::Decode<'b, ()>>(what: &'static str, body: &[u8]) -> Result<T, No> {
    codec::decode(what, body).map_err(|error| no(Code::Invalid, error.to_string()))
}

#[derive(Deserialize)]
struct WhichKey {
    key: String,
}

/// Get a key's current value and version.
#[utoipa::path(get, path = "/v1/cells/{cell}/stores/{store}/value",
    params(("cell" = String, Path), ("store" = String, Path), ("key" = String, Query)),
    responses((status = 200, body = api::Value), (status = 404, body = api::Problem)))]
async fn read_key(
    State(control): State<Shared>,
    known: Known,
    Path((cell, store)): Path<(CellId, String)>,
    Query(WhichKey { key }): Query<WhichKey>,
) -> Said<api::Value> {
    let query = cell::Query::Get { store, key: key.clone() };
    match read(&control, known, cell, query).await? {
        Answer::Value(Some(versioned)) => {
            let value = data_encoding::BASE64.encode(&versioned.value);
            Ok(Json(api::Value { value, version: versioned.version }))
        }
        Answer::Value(None) => Err(no(Code::NotFound, format!("there is no key {key:?}"))),
        _ => Err(unexpected()),
    }
}

#[derive(Deserialize)]
struct WhichKeys {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<u32>,
}

/// List a store's keys in order.
#[utoipa::path(get, path = "/v1/cells/{cell}/stores/{store}/keys",
    params(("cell" = String, Path), ("store" = String, Path), ("prefix" = Option<String>, Query),
        ("after" = Option<String>, Query), ("limit" = Option<u32>, Query)),
    responses((status = 200, body = api::Keys)))]
async fn list_keys(
    State(control): State<Shared>,
    known: Known,
    Path((cell, store)): Path<(CellId, String)>,
    Query(which): Query<WhichKeys>,
) -> Said<api::Keys> {
    let limit = which.limit.unwrap_or(1_000);
    let query = cell::Query::List { store, prefix: which.prefix, after: which.after, limit };
    match read(&control, known, cell, query).await? {
        Answer::Keys { keys, more } => Ok(Json(api::Keys { keys, more })),
        _ => Err(unexpected()),
    }
}

/// Get an app's encrypted secrets and the public encryption keys of its nodes.
///
/// Only the app's tenant can read them.
#[utoipa::path(get, path = "/v1/cells/{cell}/secrets", params(("cell" = String, Path)), responses((status = 200, body = api::Sealed)))]
async fn secrets(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Said<api::Sealed> {
    let description = describe(&control, known, cell).await?;
    // A key is shown as ids are: 52 characters of base32.
    let holders = description.holders().into_iter().map(|(node, key)| format!("{node}:{}", NodeId(key.0)));
    let secrets = data_encoding::BASE64.encode(&codec::encode(&description.secrets));
    Ok(Json(api::Sealed { secrets, holders: holders.collect() }))
}

/// Get an app's current release and placement policy.
///
/// The response is a CBOR-encoded `Release`, which a client can edit, sign and submit.
#[utoipa::path(get, path = "/v1/cells/{cell}/release", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<u8>)))]
async fn current_release(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let description = describe(&control, known, cell).await?;
    let workload = description.release().ok_or_else(unexpected)?.workload.clone();
    let Description { app, env, policy, mut domains, authority, .. } = description;
    domains.retain(|domain| authority.as_ref().is_none_or(|it| !it.domains.contains_key(domain)));
    Ok(codec::encode(&cell::Release { app, workload, env, policy, domains }).0)
}

/// Upload content that other nodes can then fetch by its hash.
#[utoipa::path(put, path = "/v1/content/{hash}", params(("hash" = String, Path)), request_body = Vec<u8>,
    responses((status = 204), (status = 400, body = api::Problem)))]
async fn upload(
    host: Option<Hosted>,
    headers: http::HeaderMap,
    State(control): State<Shared>,
    Path(hash): Path<ContentHash>,
    body: Bytes,
) -> Result<StatusCode, No> {
    if ContentHash::of(&body) != hash {
        return Err(no(Code::Invalid, "content hash mismatch: upload it again"));
    }
    check_room(&control, body.len())?;
    if let Some(host) = host {
        host.trees.uploads.note_component(super::auth::claimed_signer(&headers).map(|it| it.0), hash);
        host.trees.owners.restrict_new(hash).await.map_err(|error| no(Code::DiskFailed, error.to_string()))?;
    }
    let contents = Arc::clone(&control.content);
    let kept = tokio::task::spawn_blocking(move || contents.put(hash, &mut &body[..])).await;
    match kept {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(no(Code::DiskFailed, error.to_string())),
        Err(_) => return Err(no(Code::DiskFailed, "the content store failed: this is a bug")),
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Create an app from a signed release.
///
/// The body is a CBOR-encoded `Founding`, which contains the tenant's identity and the release.
#[utoipa::path(post, path = "/v1/apps", request_body = Vec<u8>,
    responses((status = 200, body = api::Deployed), (status = 422, body = api::Problem)))]
async fn deploy(
    hosting: Option<Hosted>,
    register: contracts::Register,
    headers: http::HeaderMap,
    known: Known,
    State(control): State<Shared>,
    body: Bytes,
) -> Said<api::Deployed> {
    let api::Founding { tenant, release, successions } = decode("deploy", &body)?;
    let successions = successions.unwrap_or_default();
    let lineage =
        Lineage { genesis: tenant.open().map_err(|error| no(Code::Invalid, error.to_string()))?, successions };
    lineage.verify().map_err(|error| no(Code::Unauthorised, error))?;
    let successions = lineage.successions;
    tenant.verify().map_err(|error| no(Code::Unauthorised, error.to_string()))?;
    let command = verify(&release)?;
    trees::check_content(hosting.as_ref(), known, release.key(), &command, None).await?;
    volumes::check_size(&control, known, &command.action, None).await?;
    let TenantAction::Release(wanted) = command.action else {
        return Err(no(Code::Invalid, "creating a cell requires a release"));
    };
    let intent = cell::rollout::Intent::of(&release).unwrap_or_default();
    contracts::check_new_app(register, known, &headers, command.tenant, &wanted, intent).await?;
    let ask = Ask { op: Some(command.op), tenant: Some(command.tenant), ..Ask::within(DEPLOY_MAX) };
    let deploy = Command::Deploy { tenant, successions, release };
    let reply = super::founding::create(&control, command.tenant, &wanted.app, ask, deploy).await?;
    let Reply::Deployed { cell, host, .. } = reply else { return Err(unexpected()) };
    if let Some(hosting) = hosting {
        hosting.prove_possession(cell, &wanted.workload).await;
    }
    Ok(Json(api::Deployed { app: wanted.app, cell: cell.to_string(), release: 1, host }))
}

/// The resources that a node offers, and their hourly prices in millionths of the currency's minor unit.
#[derive(Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
struct NewOffer {
    cpu_millis: u64,
    memory_bytes: u64,
    disk_bytes: u64,
    currency: String,
    cpu_core_hour_micro: u64,
    memory_gib_hour_micro: u64,
    disk_gib_hour_micro: u64,
}

/// Set the resources and prices that this node offers.
///
/// A `null` body withdraws the offer.
#[utoipa::path(put, path = "/v1/offer", request_body = Option<NewOffer>, responses((status = 204)))]
async fn set_offer(
    hoster: Option<Managed>,
    State(control): State<Shared>,
    known: Known,
    Json(offer): Json<Option<NewOffer>>,
) -> Result<StatusCode, No> {
    if !known.0.is_operator() {
        return Err(no(Code::Unauthorised, "only this node's operator can change its offer"));
    }
    let terms = offer.map(|offer| {
        let currency = offer.currency.parse().map_err(|error| no(Code::Invalid, format!("{error}")))?;
        Ok::<_, No>(Terms {
            total: Resources {
                cpu_millis: offer.cpu_millis,
                memory_bytes: offer.memory_bytes,
                disk_bytes: offer.disk_bytes,
            },
            price: Price {
                currency,
                cpu_core_hour: offer.cpu_core_hour_micro,
                memory_gib_hour: offer.memory_gib_hour_micro,
                disk_gib_hour: offer.disk_gib_hour_micro,
            },
        })
    });
    ask(&control, COMMAND_MAX, Command::Offer(terms.transpose()?)).await?;
    if let Some(hoster) = hoster {
        hoster.refresh().await;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn metrics(hoster: Option<Managed>, State(control): State<Shared>) -> Response {
    if let Some(hoster) = hoster {
        Box::pin(hoster.measure()).await;
    }
    let mut text = String::new();
    if prometheus_client::encoding::text::encode(&mut text, &control.metrics).is_err() {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    }
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

/// Rejects an upload that would leave the node's disk nearly full.
pub(super) fn check_room(control: &Control, size_bytes: usize) -> Result<(), No> {
    let left = doctor::disk_free_bytes(&control.folder).map(|free| free.saturating_sub(size_bytes as u64));
    if left.is_some_and(|left| left < UPLOADS_LEAVE_BYTES) {
        return Err(no(
            Code::Full,
            "this node's disk is nearly full: deploy through another node, or ask its operator to free space",
        ));
    }
    Ok(())
}
