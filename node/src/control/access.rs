//! The tenants' public endpoint, and what invited tenants may ask.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Bytes,
    extract::State,
    http::{HeaderName, StatusCode, request::Parts},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use bocage_edge::Unnamed;
use bocage_protocol::{
    cell::{TenantAction, TenantCommand, Token},
    codec,
    identity::Signed,
    refusal::Code,
};
use bocage_tls::Identity;

use tokio_rustls::TlsAcceptor;
use utoipa::OpenApi;

use super::{
    CONNECTIONS_MAX, Control, HEADERS_MAX,
    auth::{Announced, Caller, Via},
    hoster::{self, Managed},
    routes::{self, Known, No, Shared, decode, no},
    tokens,
};
use crate::{
    public::{Public, invites::from_text},
    sources::Places,
    time,
};

pub use bocage_api::access::{PASS, STALE_CHALLENGE, TRY_ELSEWHERE};

/// Connections to the public endpoint from one network.
const PUBLIC_CONNECTIONS_PER_SOURCE_MAX: usize = 64;
/// The only body that a tenant without a pass can send.
const LOGIN_BYTES_MAX: usize = 64 << 10;
const LOGIN: &str = "/v1/login";

pub(super) type Served = Extension<Arc<Public>>;

#[derive(OpenApi)]
#[openapi(paths(challenge, login, endpoints))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route(LOGIN, post(login)).route("/v1/endpoints", get(endpoints))
}

/// Serves the API under the node's own key. Metrics and health checks stay on the control port.
pub(crate) fn endpoint(control: Shared, services: &super::Services) -> Unnamed {
    let identity = Identity::from_ed25519(&services.public.host.apps.keys.secret(), "node.invalid");
    let acceptor = TlsAcceptor::from(identity.expect("any seed is an Ed25519 key").server_config());
    let router = routes::guarded(&control, Via::Endpoint).route("/v1/challenge", get(challenge));
    let router = services.attach(router.with_state(control));
    let places = Places::new(CONNECTIONS_MAX * 4, PUBLIC_CONNECTIONS_PER_SOURCE_MAX);
    Box::new(move |stream, client| {
        let (place, handshake, router) = (places.take(client), acceptor.accept(stream), router.clone());
        Box::pin(async move {
            let Some(_place) = place else { return };
            if let Ok(Ok(stream)) = tokio::time::timeout(HEADERS_MAX, handshake).await {
                super::connection(stream, router).await;
            }
        })
    })
}

/// Decides on a signed request before its body is read. Also returns the token that signed it.
#[allow(clippy::result_large_err, reason = "the response is sent at once")]
pub(super) async fn admit(control: &Control, via: Via, parts: &Parts) -> Result<(Announced, Option<Token>), Response> {
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let checked = control.door.check_via(via, control.me, parts, time::trusted(), &control.node.keyring());
    let (announced, delegation) = checked.map_err(|refusal| match refusal.code {
        Code::Fenced => (STALE_CHALLENGE, No(refusal)).into_response(),
        _ if time::is_outvoted() => refuse_for_clock(control, via),
        _ => No(refusal).into_response(),
    })?;
    let Caller::Tenant(tenant) = announced.caller else { return Ok((announced, None)) };
    if let Some(public) = parts.extensions.get::<Arc<Public>>()
        && (via == Via::Endpoint || (via == Via::Port && public.setup.invited_only))
    {
        let text = |name| parts.headers.get::<HeaderName>(name)?.to_str().ok();
        let length = text(http::header::CONTENT_LENGTH).and_then(|length| length.parse::<usize>().ok());
        if path != LOGIN || length.is_none_or(|length| length > LOGIN_BYTES_MAX) {
            let pass = text(PASS).and_then(|pass| from_text("", pass));
            public.check_pass(pass, tenant, adds_work(parts)).await.map_err(|refusal| No(refusal).into_response())?;
        }
    }
    if let Some(delegation) = &delegation {
        tokens::check(control, tenant, delegation, parts.method.as_str(), path).await.map_err(No::into_response)?;
    }
    Ok((announced, delegation))
}

/// The caller's clock is not to blame.
fn refuse_for_clock(control: &Control, via: Via) -> Response {
    let status = if via == Via::Endpoint { TRY_ELSEWHERE } else { StatusCode::FORBIDDEN };
    let detail = format!(
        "the clock of node {} is wrong, so it cannot check signed requests: ask its hoster to correct that, or connect \
         to another of the app's nodes with --node",
        control.me.short()
    );
    (status, no(Code::Unauthorised, detail)).into_response()
}

/// Turns away a blocked tenant's new code. Reading, exporting and deleting stay possible.
pub(super) fn refuse_blocked(via: Via, caller: Caller, parts: &Parts, body: &[u8]) -> Option<Response> {
    let Caller::Tenant(tenant) = caller else { return None };
    let reason = parts.extensions.get::<Arc<Public>>()?.host.denylist.borrow().tenants.get(&tenant)?.clone();
    let adds = adds_work(parts) || (parts.uri.path().ends_with("/commands") && is_deploy(body).unwrap_or(false));
    let status = if via == Via::Endpoint { TRY_ELSEWHERE } else { StatusCode::FORBIDDEN };
    let blocked = no(Code::Unauthorised, format!("this node's hoster has blocked you: {reason}"));
    (adds && !parts.method.is_safe()).then(|| (status, blocked).into_response())
}

/// As far as the request's head shows.
fn adds_work(parts: &Parts) -> bool {
    let prefixes = [LOGIN, "/v1/apps", "/v1/plan", "/v1/content/", "/v1/trees"];
    !parts.method.is_safe() && prefixes.iter().any(|prefix| parts.uri.path().starts_with(prefix))
}

fn is_deploy(body: &[u8]) -> Result<bool, No> {
    let action = decode::<Signed<TenantCommand>>("tenant command", body)?.open().map(|command| command.action);
    Ok(matches!(action, Ok(TenantAction::Release(_) | TenantAction::Rollback { .. })))
}

/// Get the 16 bytes that requests to this public endpoint must sign. They change when the node restarts.
#[utoipa::path(get, path = "/v1/challenge",
    responses((status = 200, body = Vec<u8>), (status = 503, body = Vec<u8>, description = "Prefer another endpoint")))]
async fn challenge(hoster: Option<Managed>, control: State<Shared>) -> (StatusCode, Vec<u8>) {
    (hoster::ready(hoster, control.clone()).await.0, control.door.challenge().to_vec())
}

/// Exchange an invite's `Pass` for the caller's own `Access`, both in CBOR.
#[utoipa::path(post, path = "/v1/login", request_body = Vec<u8>, responses((status = 200, body = Vec<u8>)))]
async fn login(public: Served, known: Known, body: Bytes) -> Result<Bytes, No> {
    let Caller::Tenant(tenant) = known.0 else { return Err(no(Code::Unauthorised, "only a tenant can log in")) };
    Ok(codec::encode(&public.redeem(decode("invite", &body)?, tenant).await?).0)
}

/// List the public endpoints that this node reaches, in CBOR.
#[utoipa::path(get, path = "/v1/endpoints", responses((status = 200, body = Vec<u8>)))]
async fn endpoints(public: Served) -> Bytes {
    codec::encode(&public.endpoints().await).0
}
