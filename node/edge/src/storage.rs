//! S3 requests are routed by their access key, so that any edge's address is an endpoint.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, Version, header};
use http_body::Body as _;
use http_body_util::BodyExt as _;

use super::problem::body_interrupted;
use crate::Body;

/// The daemon's knowledge of buckets.
pub trait Storage: Send + Sync {
    /// Whether the request's head names an access key of this mesh.
    fn recognises(&self, request: &Request<Body>) -> bool;

    /// Called for recognised requests, and for those whose hostname has no route yet.
    fn direct<'a>(&'a self, host: &'a str, request: Request<Body>) -> BoxFuture<'a, Directed>;

    /// Rewrites the edge's own errors to a recognised request. They have their `Refusal` as an extension.
    fn translate(&self, response: Response<Body>) -> Response<Body>;
}

pub enum Directed {
    /// To the app with this hostname, or else as usual.
    Route(Option<String>, Request<Body>),
    Answered(Response<Body>),
}

/// Answers a recognised request as S3 clients expect.
pub(super) async fn answer<F: Future<Output = Response<Body>>>(
    storage: &dyn Storage,
    request: Request<Body>,
    route: impl FnOnce(Request<Body>) -> F,
) -> Response<Body> {
    let expects = request.version() == Version::HTTP_11 && request.headers().contains_key(header::EXPECT);
    let (is_empty, is_cut) = (request.body().is_end_stream(), Arc::new(AtomicBool::new(false)));
    let mut response = route(request.map(|body| noting_failure(body, is_cut.clone()))).await;
    // Forwarding would report the client's own failure as the gateway's.
    if is_cut.load(Ordering::SeqCst) && response.status().is_server_error() {
        response = body_interrupted();
    }
    let mut response = storage.translate(response);
    // Some clients sign a response's headers and send them back, and the edge would remove this one.
    response.headers_mut().remove(crate::headers::NODE);
    if response.status() == http::StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().entry(header::RETRY_AFTER).or_insert(HeaderValue::from_static("1"));
    }
    // After a response without `100 Continue`, botocore misreads the next one on the connection.
    if expects && (is_empty || !response.status().is_success()) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

fn noting_failure(body: Body, has_failed: Arc<AtomicBool>) -> Body {
    Body::new(body.map_err(move |error| {
        has_failed.store(true, Ordering::SeqCst);
        error
    }))
}
