//! Serves a connection as HTTP, for components and sites, which have no ports.

use std::{convert::Infallible, sync::Arc, time::Instant};

use bocage_edge::{PeerStream, full};
use bocage_protocol::{
    id::{InstanceId, TraceId},
    placement::HttpPolicy,
};
use http::{Request, Response, Uri, header};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};

use crate::{
    instances::Instances,
    runtime::{Body, RequestContext, RunError, Runtime as _},
};

pub(super) const PORT: u16 = 80;

pub(super) fn serve(instances: Arc<Instances>, instance: InstanceId) -> Box<dyn PeerStream> {
    let (outer, inner) = tokio::io::duplex(64 << 10);
    let service = service_fn(move |request| {
        let instances = instances.clone();
        async move {
            Ok::<_, Infallible>(answer(&instances, instance, request).await.unwrap_or_else(|error| {
                let mut response = Response::new(full("the app did not answer; see its log\n"));
                *response.status_mut() = error.status();
                response
            }))
        }
    });
    tokio::spawn(
        http1::Builder::new().timer(TokioTimer::new()).half_close(true).serve_connection(TokioIo::new(inner), service),
    );
    Box::new(outer)
}

async fn answer(
    instances: &Instances,
    instance: InstanceId,
    mut request: Request<Incoming>,
) -> Result<Response<Body>, RunError> {
    let host = request.headers().get(header::HOST).map_or(&b"internal"[..], http::HeaderValue::as_bytes);
    let path = request.uri().path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    let uri = Uri::builder().scheme("http").authority(host).path_and_query(path).build();
    *request.uri_mut() = uri.map_err(|error| RunError::Malformed(error.to_string()))?;
    let deadline = Instant::now() + HttpPolicy::default().idle_timeout;
    let context = RequestContext { session: None, trace: TraceId::default(), deadline };
    instances.serve(instance, request.map(|body| Body::new(body.map_err(Into::into))), context).await
}
