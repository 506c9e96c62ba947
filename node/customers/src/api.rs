//! The JSON routes. A billing system reaches the provisioning routes with its token, and the operator reaches all of
//! them through the control API. Handlers take an `Arc<Customers>` from the request's extensions.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::{Body, Bytes},
    extract::{Path, Query, Request},
    http::{StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
    routing::{delete, get, post},
};
use bocage_billing::{Report, text::plain};
use bocage_protocol::{
    cell::billing::Month,
    quantity,
    refusal::{Code, Refusal},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use utoipa::OpenApi;

use crate::{CustomerView, Customers};

/// Customers in one response.
const PAGE_MAX: usize = 200;
/// The reason for a suspension or a rejection.
const REASON_BYTES_MAX: usize = 500;

pub(crate) type Shared = Extension<Arc<Customers>>;
type Reply<T> = Result<Json<T>, Problem>;

#[derive(OpenApi)]
#[openapi(paths(
    list_customers,
    show_customer,
    put_customer,
    change_customer,
    customer_usage,
    forget_customer,
    create_provisioning_token,
    revoke_provisioning_token,
    test_mail
))]
#[non_exhaustive]
pub struct Api;

pub(crate) fn provisioning<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/v1/customers", get(list_customers))
        .route("/v1/customers/{id}", get(show_customer).put(put_customer))
        .route("/v1/customers/{id}/usage", get(customer_usage))
        .route("/v1/customers/{id}/{action}", post(change_customer))
}

/// The caller must admit only the node's operator.
pub fn for_operator<S: Clone + Send + Sync + 'static>() -> Router<S> {
    provisioning()
        .route("/v1/customers/{id}", delete(forget_customer))
        .route("/v1/provisioning-token", post(create_provisioning_token).delete(revoke_provisioning_token))
        .route("/v1/test-mail", post(test_mail))
}

pub(crate) async fn authenticate(customers: Shared, request: Request, next: Next) -> Response {
    let given = request.headers().get(header::AUTHORIZATION).and_then(|it| it.to_str().ok()?.split_once(' '));
    let token = given.filter(|it| it.0.eq_ignore_ascii_case("bearer")).unwrap_or_default().1;
    if customers.credential.accepts(token.trim()).await {
        return next.run(request).await;
    }
    let detail = "send the token from `bocage customers token create` as Authorization: Bearer TOKEN";
    let body = json!({ "status": 401, "title": "Unauthorized", "code": Code::Unauthorised, "detail": detail });
    let headers = [(header::WWW_AUTHENTICATE, "Bearer"), (header::CONTENT_TYPE, "application/problem+json")];
    (StatusCode::UNAUTHORIZED, headers, body.to_string()).into_response()
}

struct Problem(Refusal);

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        Self(refusal)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        bocage_edge::problem(&self.0).map(Body::new)
    }
}

fn invalid(why: impl std::fmt::Display) -> Problem {
    Problem(Refusal::definite(Code::Invalid, why.to_string()))
}

/// An empty body stands for an empty object.
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii_end();
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body })
        .map_err(|error| invalid(format!("the body is not the expected JSON in UTF-8: {error}")))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct After {
    #[serde(default)]
    after: String,
}

/// List customers in the order of their ids. Repeat it with the last id until the list is empty.
#[utoipa::path(get, path = "/v1/customers", params(("after" = Option<String>, Query)),
    responses((status = 200, body = Vec<Object>)))]
async fn list_customers(customers: Shared, Query(After { after }): Query<After>) -> Reply<Vec<CustomerView>> {
    let (mut ids, mut page) = (customers.register.select(|_| true), Vec::new());
    ids.retain(|id| *id > after);
    ids.truncate(PAGE_MAX);
    for id in ids {
        if let Some(customer) = customers.register.read(&id).await? {
            page.push(customers.view(customer).await?);
        }
    }
    Ok(Json(page))
}

/// Get a customer.
#[utoipa::path(get, path = "/v1/customers/{id}", params(("id" = String, Path)),
    responses((status = 200, body = Object)))]
async fn show_customer(customers: Shared, Path(id): Path<String>) -> Reply<CustomerView> {
    let (_, customer) = customers.load(&id).await?;
    Ok(Json(customers.view(customer).await?))
}

/// Create and invite a customer under an id of your choice, or change the given details.
#[utoipa::path(put, path = "/v1/customers/{id}", params(("id" = String, Path)), request_body = Object,
    responses((status = 200, body = Object), (status = 201, body = Object)))]
async fn put_customer(customers: Shared, Path(id): Path<String>, body: Bytes) -> Result<Response, Problem> {
    let (is_new, customer) = customers.put(&id, parse(&body)?).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(customer)).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Why {
    reason: Option<String>,
}

/// Apply `approve`, `reject`, `end-trial`, `suspend`, `resume` or `terminate`. The body may give a `reason`.
#[utoipa::path(post, path = "/v1/customers/{id}/{action}", params(("id" = String, Path), ("action" = String, Path)),
    request_body = Object, responses((status = 200, body = Object)))]
async fn change_customer(customers: Shared, Path(path): Path<(String, String)>, body: Bytes) -> Reply<CustomerView> {
    let (id, action) = (path.0, serde_json::from_value(path.1.into()).map_err(invalid)?);
    let reason = parse::<Why>(&body)?.reason.as_deref().map(plain).filter(|it| !it.is_empty());
    if reason.as_ref().is_some_and(|it| it.len() > REASON_BYTES_MAX) {
        return Err(invalid(format!("the reason is limited to {REASON_BYTES_MAX} bytes")));
    }
    Ok(Json(customers.act(&id, action, reason).await?))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Period {
    month: Option<String>,
    currency: Option<String>,
}

/// Get what a customer owes for a month such as 2027-01, by default the current one.
#[utoipa::path(get, path = "/v1/customers/{id}/usage",
    params(("id" = String, Path), ("month" = Option<String>, Query), ("currency" = Option<String>, Query)),
    responses((status = 200, body = Object)))]
async fn customer_usage(customers: Shared, Path(id): Path<String>, Query(period): Query<Period>) -> Reply<Value> {
    let month = period.month.map_or(Ok(Month::of(customers.provider.now())), |it| it.parse()).map_err(invalid)?;
    let (_, customer) = customers.load(&id).await?;
    let currency = period.currency.as_deref().map(quantity::currency).transpose().map_err(invalid)?;
    let report = match customer.tenant {
        Some(tenant) => customers.provider.usage(tenant, month, currency).await?,
        None => Report::default(),
    };
    let mut usage = json!(report);
    (usage["month"], usage["margin_micros"]) = (month.to_string().into(), report.margin_micros().into());
    Ok(Json(usage))
}

/// Erase a customer's record, and withdraw an unused invite. The tenant's apps and invoices remain.
#[utoipa::path(delete, path = "/v1/customers/{id}", params(("id" = String, Path)), responses((status = 204)))]
async fn forget_customer(customers: Shared, Path(id): Path<String>) -> Result<StatusCode, Problem> {
    customers.forget(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create the provisioning API's token, replacing any earlier one.
#[utoipa::path(post, path = "/v1/provisioning-token", responses((status = 200, body = Object)))]
async fn create_provisioning_token(customers: Shared) -> Reply<Value> {
    let origin = customers.provider.config().await?.origin;
    if origin.is_empty() {
        return Err(invalid("the API is not served: set customers.hostname in bocage.toml, and restart the node"));
    }
    Ok(Json(json!({ "token": customers.credential.create().await?, "url": format!("{origin}/v1/customers") })))
}

/// Revoke the provisioning API's token.
#[utoipa::path(delete, path = "/v1/provisioning-token", responses((status = 204)))]
async fn revoke_provisioning_token(customers: Shared) -> Result<StatusCode, Problem> {
    customers.credential.revoke().await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Send a test mail to the address in the body, a JSON string, and wait for the relay to accept it.
#[utoipa::path(post, path = "/v1/test-mail", request_body = String, responses((status = 204)))]
async fn test_mail(customers: Shared, body: Bytes) -> Result<StatusCode, Problem> {
    customers.send_test(&parse::<String>(&body)?).await?;
    Ok(StatusCode::NO_CONTENT)
}
