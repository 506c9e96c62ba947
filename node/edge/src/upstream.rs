//! A reverse proxy to one container's port.

use std::{
    io,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use bocage_node_core::runtime::{Activity, RunError};
use bocage_protocol::{
    placement::HttpPolicy,
    refusal::{Code, Refusal},
};
use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header, uri::Scheme};
use hyper_util::{
    client::legacy::{
        Client, Error,
        connect::{Connected, Connection},
    },
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use tokio::{
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore},
};

use crate::{
    PeerStream,
    body::{self, Body, Keeping},
    compress::{Accepted, Compressor},
    keepalive::{Connect, Connections, Failure, POOLED_MAX},
    problem, websocket,
};

/// Requests and WebSockets in flight to one container. Further ones get 503.
const REQUESTS_MAX: u32 = 2_048;

pub struct Upstream {
    http1: Connections,
    http2: Client<Connector, Body>,
    always_http2: bool,
    compressor: Compressor,
    room: Arc<Semaphore>,
    is_draining: AtomicBool,
}

#[derive(Clone)]
struct Connector(Connect);

impl Connection for Box<dyn PeerStream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn PeerStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        (self.0)().map_ok(TokioIo::new).boxed()
    }
}

impl Upstream {
    /// gRPC is sent as cleartext HTTP/2, and with `always_http2` so is everything but WebSockets.
    pub fn new(
        connect: impl Fn() -> BoxFuture<'static, io::Result<TcpStream>> + Send + Sync + 'static,
        always_http2: bool,
    ) -> Self {
        let connect = move || connect().and_then(|stream| async { stream.set_nodelay(true).map(|()| stream) }).boxed();
        Self::over(connect, always_http2, true)
    }

    /// The same over any stream. Unless `is_pooled`, each request opens one, so `connect` can spread them over instances.
    pub fn over<S: PeerStream + 'static>(
        connect: impl Fn() -> BoxFuture<'static, io::Result<S>> + Send + Sync + 'static,
        always_http2: bool,
        is_pooled: bool,
    ) -> Self {
        let connect: Connect =
            Arc::new(move || connect().map_ok(|stream| Box::new(stream) as Box<dyn PeerStream>).boxed());
        Self::with_connect(connect, always_http2, is_pooled)
    }

    fn with_connect(connect: Connect, always_http2: bool, is_pooled: bool) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(POOLED_MAX);
        if !is_pooled {
            builder.pool_max_idle_per_host(0);
        }
        let http2 = builder.http2_only(true).build(Connector(connect.clone()));
        Self {
            http1: Connections::new(connect, is_pooled),
            http2,
            always_http2,
            compressor: Compressor::new(),
            room: Arc::new(Semaphore::new(REQUESTS_MAX as usize)),
            is_draining: false.into(),
        }
    }

    /// Shares the limits of another port of the same instance.
    pub fn share_limits(&mut self, other: &Self) {
        (self.room, self.compressor) = (other.room.clone(), other.compressor.clone());
    }

    /// Counts as a request in flight until it is dropped.
    #[must_use]
    pub fn occupy(&self) -> Option<OwnedSemaphorePermit> {
        self.room.clone().try_acquire_owned().ok()
    }

    /// Whether a request is in flight.
    #[doc(hidden)]
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.room.available_permits() < REQUESTS_MAX as usize
    }

    /// Refuses new requests, and waits for those in flight.
    pub async fn drain(&self, within: Duration) {
        self.is_draining.store(true, Relaxed);
        let _all = tokio::time::timeout(within, self.room.acquire_many(REQUESTS_MAX)).await;
    }

    pub async fn serve(&self, request: Request<Body>) -> Result<Response<Body>, RunError> {
        self.serving(request).await
    }

    /// The same as a boxed future, which is compiled in this crate.
    #[inline(never)]
    pub fn serving(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response<Body>, RunError>> {
        Box::pin(self.exchange(request))
    }

    async fn exchange(&self, mut request: Request<Body>) -> Result<Response<Body>, RunError> {
        if self.is_draining.load(Relaxed) {
            return Err(RunError::NotRunning);
        }
        let busy = |_| RunError::Busy { max: REQUESTS_MAX as usize, what: "requests to one container" };
        let in_flight = Arc::clone(&self.room).try_acquire_owned().map_err(busy)?;
        let activity =
            request.extensions_mut().remove().unwrap_or_else(|| Activity::new(HttpPolicy::default().idle_timeout));
        let offer = websocket::take_offer(&mut request);
        let kind = request.headers().get(header::CONTENT_TYPE).map_or(&[][..], HeaderValue::as_bytes);
        let is_grpc = kind.starts_with(b"application/grpc") && !kind.starts_with(b"application/grpc-web");
        let accepted = Accepted::of(&request);
        *request.version_mut() = Version::default();
        let sent = if offer.is_none() && (is_grpc || self.always_http2) {
            let response = self.http2.request(for_http2(request)?);
            let failure = |error: Error| if error.is_connect() { Failure::Connect } else { Failure::Exchange };
            activity.bound(response.map_err(failure)).await
        } else {
            activity.bound(pin!(self.http1.send(for_http1(request)))).await
        };
        let mut response = match sent.ok_or(RunError::Deadline)? {
            Ok(response) => response.map(body::boxed),
            Err(Failure::Connect) => return Err(RunError::NotRunning),
            Err(Failure::Exchange) => {
                let detail = "the app closed the connection or did not send a valid HTTP response; see its log";
                return Ok(problem(&Refusal::indefinite(Code::InstanceFailed, detail)));
            }
        };
        *response.version_mut() = Version::default();
        if let Some(from_client) = offer.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
            response = websocket::accept(response, from_client, activity.clone());
        } else if !is_grpc {
            response = self.compressor.apply(&accepted, response);
        }
        Ok(response.map(|body| body::relay(Body::new(Keeping::new(body, in_flight)), activity)))
    }
}

fn for_http1(mut request: Request<Body>) -> Request<Body> {
    let uri = std::mem::take(request.uri_mut()).into_parts();
    if let Some(host) = uri.authority.filter(|_| !request.headers().contains_key(header::HOST))
        && let Ok(host) = HeaderValue::from_str(host.as_str())
    {
        request.headers_mut().insert(header::HOST, host);
    }
    *request.uri_mut() = uri.path_and_query.map(Uri::from).unwrap_or_default();
    request
}

fn for_http2(mut request: Request<Body>) -> Result<Request<Body>, RunError> {
    request.headers_mut().remove(header::HOST);
    request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
    let mut uri = std::mem::take(request.uri_mut()).into_parts();
    uri.scheme = Some(Scheme::HTTP);
    *request.uri_mut() = Uri::from_parts(uri).map_err(|error| RunError::Malformed(error.to_string()))?;
    Ok(request)
}
