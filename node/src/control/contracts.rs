//! The routes for invites, orders about tenants and hostname lookups, and the checks on what a tenant adds.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
    routing::{delete, get, post},
};
use bocage_protocol::{
    cell::{
        Release,
        billing::{Clauses, Mandate},
        rollout::Intent,
    },
    codec,
    id::{CellId, ContentHash, NodeId, TenantId},
    refusal::Code,
};
use serde::Deserialize;
use utoipa::OpenApi;

use super::{
    access::{PASS, Served},
    billing::json,
    routes::{Known, No, Said, Shared, decode, describe, must_be_tenant, no},
};
use crate::{
    billing::Suspended,
    contracts::{Contract, Contracts, Holder, IssuedInvite, Order, Whois},
    public::invites::from_text,
};

/// Absent where a program serves the API without a daemon.
pub(super) type Register = Option<Extension<Arc<Contracts>>>;

#[derive(OpenApi)]
#[openapi(paths(invite, list_invites, withdraw_invite, withdraw_pass, list_contracts, order, suspend, whois, holders))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/invites", post(invite).get(list_invites))
        .route("/v1/invites/{id}", delete(withdraw_invite))
        .route("/v1/withdrawals", post(withdraw_pass))
        .route("/v1/contracts", get(list_contracts))
        .route("/v1/contracts/{tenant}", post(order))
        .route("/v1/suspensions/{tenant}", post(suspend))
        .route("/v1/whois/{host}", get(whois))
}

fn open(register: Register) -> Result<Arc<Contracts>, No> {
    register.map(|it| it.0).ok_or_else(|| no(Code::Unsupported, "this node keeps no contracts"))
}

fn for_operator(register: Register, known: Known) -> Result<Arc<Contracts>, No> {
    if !known.0.is_operator() {
        return Err(no(
            Code::Unauthorised,
            "only this node's operator can manage tenants: pass --dir or --operator-key",
        ));
    }
    open(register)
}

#[derive(Deserialize)]
struct NewInvite {
    seconds: u64,
    #[serde(default)]
    trial: bool,
}

/// Invite a tenant. For the node's operator. The response is the CBOR of an `Access`.
#[utoipa::path(post, path = "/v1/invites", params(("seconds" = u64, Query), ("trial" = Option<bool>, Query)),
    responses((status = 200, body = Vec<u8>)))]
async fn invite(register: Register, known: Known, Query(new): Query<NewInvite>) -> Result<Bytes, No> {
    let contracts = for_operator(register, known)?;
    let folder = contracts.public.host.folder.clone();
    let settings = bocage_task::blocking(move || crate::settings::Hosting::read(&folder)).await;
    let quota = settings.map_err(|error| no(Code::Invalid, error.to_string()))?.customers.trial();
    let (lifetime, trial) = (Duration::from_secs(new.seconds), new.trial.then_some(quota));
    Ok(codec::encode(&contracts.invite(lifetime, trial).await?.1).0)
}

/// List the invites that this node has issued. For its operator.
#[utoipa::path(get, path = "/v1/invites", responses((status = 200, body = Vec<IssuedInvite>)))]
async fn list_invites(register: Register, known: Known) -> Said<Vec<IssuedInvite>> {
    Ok(Json(for_operator(register, known)?.invites().await?))
}

/// Withdraw an unused invite. For the node's operator.
#[utoipa::path(delete, path = "/v1/invites/{id}", params(("id" = String, Path)), responses((status = 204)))]
async fn withdraw_invite(register: Register, known: Known, Path(id): Path<ContentHash>) -> Result<StatusCode, No> {
    for_operator(register, known)?.withdraw(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Withdraw an unused invite by the CBOR of its `Pass`. For the node's operator.
#[utoipa::path(post, path = "/v1/withdrawals", request_body = Vec<u8>, responses((status = 204)))]
async fn withdraw_pass(register: Register, public: Served, known: Known, body: Bytes) -> Result<StatusCode, No> {
    for_operator(register, known)?;
    public.withdraw(&decode("invite", &body)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the tenants that this node has invited or given an order about. For its operator.
#[utoipa::path(get, path = "/v1/contracts", responses((status = 200, body = Vec<Contract>)))]
async fn list_contracts(register: Register, known: Known) -> Said<Vec<Contract>> {
    Ok(Json(for_operator(register, known)?.views().await?))
}

/// Suspend, resume, terminate, hold or release a tenant, or end its trial. For the node's operator.
#[utoipa::path(post, path = "/v1/contracts/{tenant}", params(("tenant" = String, Path)), request_body = Order,
    responses((status = 200, body = Suspended)))]
async fn order(register: Register, known: Known, Path(tenant): Path<TenantId>, body: Bytes) -> Said<Suspended> {
    Ok(Json(for_operator(register, known)?.order_for_apps(tenant, json(&body)?).await?))
}

/// Give a tenant notice of suspension, with a JSON string as the reason, or resume it with `null`. For the operator.
#[utoipa::path(post, path = "/v1/suspensions/{tenant}", params(("tenant" = String, Path)), request_body = Option<String>,
    responses((status = 200, body = Suspended)))]
async fn suspend(register: Register, known: Known, Path(tenant): Path<TenantId>, body: Bytes) -> Said<Suspended> {
    let (contracts, reason) = (for_operator(register, known)?, json::<Option<String>>(&body)?);
    Ok(Json(contracts.order_for_apps(tenant, reason.map_or(Order::Resume, |reason| Order::Suspend { reason })).await?))
}

#[derive(Deserialize)]
struct Lookup {
    #[serde(default)]
    brief: bool,
}

/// Find who answers for a hostname, or with `brief` only its app. For the node's operator.
#[utoipa::path(get, path = "/v1/whois/{host}", params(("host" = String, Path), ("brief" = Option<bool>, Query)),
    responses((status = 200, body = Whois)))]
async fn whois(
    register: Register,
    known: Known,
    Path(host): Path<String>,
    Query(lookup): Query<Lookup>,
) -> Said<Whois> {
    Ok(Json(for_operator(register, known)?.whois(&host, lookup.brief).await?))
}

/// List the operators that may hold an app's data.
#[utoipa::path(get, path = "/v1/cells/{cell}/operators", params(("cell" = String, Path)),
    responses((status = 200, body = Vec<Holder>)))]
pub(super) async fn holders(
    register: Register,
    State(control): State<Shared>,
    known: Known,
    Path(cell): Path<CellId>,
) -> Said<Vec<Holder>> {
    Ok(Json(open(register)?.holders(&describe(&control, known, cell).await?).await?))
}

pub(super) async fn from_peer(
    register: Register,
    Extension(peer): Extension<NodeId>,
    body: Bytes,
) -> Result<Bytes, No> {
    Ok(open(register)?.answer(peer, decode("call", &body)?).await?)
}

/// Checks a new app against the contract that the request's pass names.
pub(super) async fn check_new_app(
    register: Register,
    known: Known,
    headers: &HeaderMap,
    tenant: TenantId,
    release: &Release,
    intent: Intent,
) -> Result<(), No> {
    if let Some((contracts, pass)) = register.zip(headers.get(PASS).and_then(|it| from_text("", it.to_str().ok()?)))
        && let Some(invitation) = contracts.public.invitation_in(&pass)
    {
        // Otherwise a second key would escape the contract.
        must_be_tenant(known, tenant)?;
        if Clauses::of(&invitation).trial.is_some() && !intent.needs_hoster {
            return Err(no(Code::Unauthorised, "an invite with a trial needs a newer CLI: upgrade bocage"));
        }
        contracts.admit(&invitation, tenant, &release.app, &release.policy).await?;
    }
    Ok(())
}

/// Keeps an existing app from being moved into a trial that it exceeds. A new app's first terms always pass.
pub(super) async fn check_terms(register: Register, cell: CellId, mandate: &Mandate) -> Result<(), No> {
    if let Some((contracts, sponsorship)) = register.as_ref().zip(mandate.sponsorship())
        && crate::billing::Invites::disowns(&*contracts.0, &sponsorship, mandate.tenant.genesis.tenant()).await
    {
        let detail = "the billing hoster's invite was withdrawn, has expired or is another tenant's: ask for a new \
                      one, then run bocage login INVITE";
        return Err(no(Code::Unauthorised, detail));
    }
    let sponsorship = mandate.terms.open().ok().filter(|it| it.serial > 1).and_then(|it| it.sponsorship);
    if let Some((contracts, sponsorship)) = register.zip(sponsorship.filter(|it| it.clauses().trial.is_some()))
        && let Some(app) = contracts.public.host.apps.current(cell).await
    {
        contracts.admit(&sponsorship.invitation, app.tenant, &app.app, &app.policy).await?;
    }
    Ok(())
}
