//! The routes for bills, earnings, invoices and billing terms.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{Path, State},
    http::{Request, StatusCode, request::Parts},
    routing::{get, post},
};
use bocage_billing::{Balance, Invoice, InvoiceRequest};
use bocage_protocol::{
    cell::{
        billing::{Action, Terms},
        state::RULES_OF_USAGE,
    },
    codec,
    id::{CellId, NodeId},
    refusal::Code,
};
use utoipa::OpenApi;

use super::{
    auth::AUTHORIZATION,
    routes::{Known, No, Said, Shared, decode, describe, must_be_tenant, no},
};
use crate::billing::{Billing, Query};

/// Absent where a program serves the API without a daemon.
type Books = Option<Extension<Arc<Billing>>>;

#[derive(OpenApi)]
#[openapi(paths(bill, terms, agree, earnings, issue_invoice, invoice, balances, credit, credit_note, pay))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/v1/bill", post(bill))
        .route("/v1/cells/{cell}/mandate", post(agree))
        .route("/v1/earnings", post(earnings))
        .route("/v1/invoices", post(issue_invoice).get(balances))
        .route("/v1/invoices/{number}", get(invoice))
        .route("/v1/invoices/{number}/credit-notes", post(credit))
        .route("/v1/invoices/{number}/payments", post(pay))
        .route("/v1/credit-notes/{number}", get(credit_note))
}

fn open(books: Books) -> Result<Arc<Billing>, No> {
    books.map(|it| it.0).ok_or_else(|| no(Code::Unsupported, "this node keeps no statements"))
}

fn for_operator(books: Books, known: Known) -> Result<Arc<Billing>, No> {
    if !known.0.is_operator() {
        return Err(no(
            Code::Unauthorised,
            "only this node's operator can manage its billing: pass --dir or --operator-key",
        ));
    }
    open(books)
}

pub(super) fn json<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, No> {
    serde_json::from_slice(body).map_err(|error| no(Code::Invalid, error.to_string()))
}

/// Get a tenant's signed statements and estimates. The body is the CBOR of a `Query`, and the response of a `Page`.
#[utoipa::path(post, path = "/v1/bill", request_body = Vec<u8>, responses((status = 200, body = Vec<u8>)))]
pub(super) async fn bill(books: Books, known: Known, parts: Parts, body: Bytes) -> Result<Bytes, No> {
    let (books, query) = (open(books)?, decode::<Query>("query", &body)?);
    let tenant = query.tenant.ok_or_else(|| no(Code::Invalid, "the query names no tenant"))?;
    must_be_tenant(known, tenant)?;
    if parts.extensions.get::<NodeId>().is_some() {
        return Ok(codec::encode(&books.local(&query, None).await?).0);
    }
    let mut signed = Request::post("/v1/bill").body(body).expect("the path is valid");
    signed.headers_mut().extend(parts.headers.get(AUTHORIZATION).map(|it| (AUTHORIZATION, it.clone())));
    Ok(codec::encode(&books.bill(tenant, &query, &signed).await?).0)
}

/// Get the CBOR of an app's signed `Terms`, if any, and of the next ones for its tenant to amend and sign.
#[utoipa::path(get, path = "/v1/cells/{cell}/terms", params(("cell" = String, Path)), responses((status = 200, body = Vec<u8>)))]
pub(super) async fn terms(State(control): State<Shared>, known: Known, Path(cell): Path<CellId>) -> Result<Bytes, No> {
    let app = describe(&control, known, cell).await?;
    if app.rules < RULES_OF_USAGE {
        return Err(no(
            Code::Unsupported,
            "some of the app's voters are too old for billing: ask their hosters to upgrade",
        ));
    }
    let current = app.account().and_then(|it| it.mandate.as_ref()?.terms.open().ok());
    let mut next =
        current.clone().unwrap_or(Terms { cell, serial: 0, voters: Vec::new(), budget: None, sponsorship: None });
    next.voters = app.members.iter().filter(|it| it.votes).map(|it| it.operator).collect();
    Ok(codec::encode(&(current, next)).0)
}

/// Set an app's budget and billing hoster. The body is the CBOR of the tenant's `Mandate`.
#[utoipa::path(post, path = "/v1/cells/{cell}/mandate", params(("cell" = String, Path)), request_body = Vec<u8>, responses((status = 204)))]
async fn agree(
    books: Books,
    register: super::contracts::Register,
    Path(cell): Path<CellId>,
    body: Bytes,
) -> Result<StatusCode, No> {
    let mandate = decode("mandate", &body)?;
    super::contracts::check_terms(register, cell, &mandate).await?;
    open(books)?.relay(cell, Action::Agree(mandate)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the statements and estimates in which this node's operator is a party, encoded as for `/v1/bill`.
#[utoipa::path(post, path = "/v1/earnings", request_body = Vec<u8>, responses((status = 200, body = Vec<u8>)))]
async fn earnings(books: Books, known: Known, body: Bytes) -> Result<Bytes, No> {
    Ok(codec::encode(&for_operator(books, known)?.earnings(&decode("query", &body)?).await?).0)
}

/// Invoice a tenant's or a hoster's open statements. For the operator. The body is the JSON of an `InvoiceRequest`.
#[utoipa::path(post, path = "/v1/invoices", request_body = Object, responses((status = 200, body = Object)))]
async fn issue_invoice(
    books: Books,
    service: super::customers::Service,
    register: super::contracts::Register,
    known: Known,
    body: Bytes,
) -> Said<Invoice> {
    let books = for_operator(books, known)?;
    let mut request: InvoiceRequest = json(&body)?;
    if let Some(service) = service.filter(|_| request.hoster.is_none()) {
        request.customer = service.customers.buyer(request.order.tenant).await?;
    }
    if let Some(contracts) = register.filter(|_| !request.order.draft) {
        contracts.check_numbering().await?;
    }
    Ok(Json(books.issue(request).await?))
}

/// Get an issued invoice. For the node's operator.
#[utoipa::path(get, path = "/v1/invoices/{number}", params(("number" = String, Path)), responses((status = 200, body = Object)))]
async fn invoice(books: Books, known: Known, Path(number): Path<String>) -> Said<Invoice> {
    Ok(Json(for_operator(books, known)?.invoice(number).await?))
}

/// List the issued invoices, with what is credited, paid and open. For the node's operator.
#[utoipa::path(get, path = "/v1/invoices", responses((status = 200, body = Vec<Object>)))]
async fn balances(books: Books, known: Known) -> Said<Vec<Balance>> {
    Ok(Json(for_operator(books, known)?.balances().await?))
}

/// Cancel or reduce an invoice. For the node's operator. The body is the JSON of a `CreditOrder`.
#[utoipa::path(post, path = "/v1/invoices/{number}/credit-notes", params(("number" = String, Path)),
    request_body = Object, responses((status = 200, body = Object)))]
async fn credit(books: Books, known: Known, Path(number): Path<String>, body: Bytes) -> Said<Invoice> {
    Ok(Json(for_operator(books, known)?.credit(number, json(&body)?).await?))
}

/// Get an issued credit note. For the node's operator.
#[utoipa::path(get, path = "/v1/credit-notes/{number}", params(("number" = String, Path)),
    responses((status = 200, body = Object)))]
async fn credit_note(books: Books, known: Known, Path(number): Path<String>) -> Said<Invoice> {
    Ok(Json(for_operator(books, known)?.credit_note(number).await?))
}

/// Record a payment or a refund. For the node's operator. The body is the JSON of a `PaymentOrder`.
#[utoipa::path(post, path = "/v1/invoices/{number}/payments", params(("number" = String, Path)),
    request_body = Object, responses((status = 200, body = Object)))]
async fn pay(books: Books, known: Known, Path(number): Path<String>, body: Bytes) -> Said<Balance> {
    Ok(Json(for_operator(books, known)?.pay(number, json(&body)?).await?))
}

/// The transport has authenticated the peer.
pub(super) async fn from_peer(books: Books, Extension(peer): Extension<NodeId>, body: Bytes) -> Result<Bytes, No> {
    Ok(codec::encode(&open(books)?.answer(peer, decode("call", &body)?).await?).0)
}
