//! The operator's routes for customers, and the peers' route for the apps that they bill.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::Request,
    middleware::{self, Next},
    response::Response,
};
use bocage_protocol::{id::NodeId, refusal::Code};

use super::routes::{Known, No, Said, Shared, no};
use crate::{
    apps::Host,
    customers::{CustomerService, reports},
};

/// Absent where a program serves the API without a daemon.
pub(super) type Service = Option<Extension<Arc<CustomerService>>>;

pub(super) fn routes() -> Router<Shared> {
    bocage_customers::api::for_operator().route_layer(middleware::from_fn(admit))
}

async fn admit(service: Service, known: Known, mut request: Request, next: Next) -> Result<Response, No> {
    if !known.0.is_operator() {
        let detail = "only this node's operator can manage its customers: pass --dir or --operator-key";
        return Err(no(Code::Unauthorised, detail));
    }
    let service = service.ok_or_else(|| no(Code::Unsupported, "this node keeps no customers"))?;
    request.extensions_mut().insert(service.customers.clone());
    Ok(next.run(request).await)
}

/// They are for the operator only, because they can name customers.
pub(super) async fn problems(service: Service, known: Known) -> Vec<(String, &'static str)> {
    match service.filter(|_| known.0.is_operator()) {
        Some(service) => service.problems().await,
        None => Vec::new(),
    }
}

/// The transport has authenticated the peer.
pub(super) async fn for_peer(
    host: Extension<Arc<Host>>,
    peer: Extension<NodeId>,
    body: Bytes,
) -> Said<reports::Reports> {
    let question = serde_json::from_slice(&body).map_err(|error| no(Code::Invalid, error.to_string()))?;
    Ok(Json(reports::answer(&host, *peer, question).await))
}
