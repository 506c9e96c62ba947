//! The other end of a forward: a peer's edge hands over a request for an instance on this node. It is never passed on,
//! unless it is for the node's cache.
use std::{convert::Infallible, sync::Arc, time::Duration};

use bocage_node_core::{
    idle::Requests,
    leaving::Leaving,
    runtime::{RunError, Runtime},
    sources::Places,
};
use bocage_protocol::{
    id::NodeId,
    placement::HttpPolicy,
    refusal::{Code, Refusal},
};
use futures::{StreamExt as _, future::OptionFuture};
use http::{HeaderMap, HeaderValue, Request, Response, uri::Scheme};
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};

use crate::{
    CONNECTIONS_MAX, CONNECTIONS_PER_SOURCE_MAX, Entry, PARSED_FIELDS_MAX, PeerStream, Peers, admission,
    batched::Batched,
    body::{Body, boxed, for_method},
    cache::CACHED,
    frontend, full, headers, local, pool,
    problem::problem,
    tls,
    woken::Woken,
};

/// A peer that does not finish its headers so long is closed on.
const HEADERS_MAX: Duration = Duration::from_secs(5);
/// Between the node's shutdown and the GOAWAY on a peer's connection.
const CLOSE_AFTER: Duration = Duration::from_millis(100);

/// Where peers' edges hand requests over.
pub struct Porch {
    me: headers::NodeName,
    runtime: Arc<dyn Runtime>,
    leaving: Leaving,
    entry: Option<Arc<Entry>>,
    /// For forwarded TLS connections.
    places: Arc<Places>,
}

impl Porch {
    /// A porch on node `me`.
    #[must_use]
    pub fn new(me: NodeId, runtime: Arc<impl Runtime>, leaving: Leaving) -> Self {
        Self {
            me: me.into(),
            runtime,
            leaving,
            entry: None,
            places: Places::new(CONNECTIONS_MAX, CONNECTIONS_PER_SOURCE_MAX),
        }
    }

    /// Also takes peers' TLS connections and calls, for this entry and its frontend.
    #[must_use]
    pub fn with_entry(self, entry: Arc<Entry>) -> Self {
        Self { entry: Some(entry), ..self }
    }

    /// Takes streams in until the transport stops. Their number is bounded by the transport, per peer.
    pub async fn serve(self: Arc<Self>, mesh: impl Peers) {
        let mut incoming = mesh.accept();
        while let Some(stream) = incoming.next().await {
            Arc::clone(&self).spawn(stream);
        }
    }

    /// Not inlined, so that the exchange is compiled in this crate.
    #[inline(never)]
    fn spawn(self: Arc<Self>, stream: Box<dyn PeerStream>) {
        self.leaving.under_way.clone().spawn(self.exchange(stream));
    }

    async fn exchange(self: Arc<Self>, stream: Box<dyn PeerStream>) {
        let mut leaving = self.leaving.clone();
        let requests = Requests::default();
        let ceased = requests.cease(HEADERS_MAX);
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            requests.note();
            let (porch, method) = (Arc::clone(&self), request.method().clone());
            // Boxed, because hyper moves it several times on the way into a task.
            Box::pin(async move { Ok::<_, Infallible>(for_method(&method, porch.answer(request).await)) })
        });
        let server = server();
        let mut connection = std::pin::pin!(server.serve_connection(TokioIo::new(Batched::new(stream)), service));
        let closing = async {
            leaving.closing().await;
            // A request that is already on its way gets a definite refusal, not a closed stream.
            tokio::time::sleep(CLOSE_AFTER).await;
        };
        let ending = std::pin::pin!(async {
            tokio::select! {
                any = ceased => any,
                () = closing => true,
            }
        });
        tokio::select! {
            biased;
            is_graceful = Woken::new(ending) => if !is_graceful { return },
            _ = connection.as_mut() => return,
        }
        connection.as_mut().graceful_shutdown();
        if let Err(error) = connection.await {
            tracing::trace!(%error, "a peer's connection failed");
        }
    }

    async fn service(&self, name: &HeaderValue, headers: &HeaderMap, body: Body) -> Option<Body> {
        let entry = self.entry.as_ref()?;
        match name.as_bytes() {
            b"tls" => tls::accept_forwarded(headers, body, entry, &self.leaving, |client| self.places.take(client)),
            b"call" => {
                let call = tokio::time::timeout(HEADERS_MAX, frontend::read(body)).await.ok()??;
                entry.frontend.as_ref()?.answer(call).await.map(full)
            }
            _ => None,
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        // An older edge passes on a visitor's headers, but always names an instance.
        if let Some(name) =
            parts.headers.get(frontend::SERVICE).filter(|_| !parts.headers.contains_key(headers::INSTANCE))
        {
            let declined = || problem(&Refusal::definite(Code::NotFound, "this node does not serve that"));
            return Box::pin(self.service(name, &parts.headers, boxed(body)))
                .await
                .map_or_else(declined, Response::new);
        }
        let Some((instance, idle)) = headers::addressed(&mut parts.headers) else {
            return problem(&Refusal::definite(Code::Invalid, "a forwarded request must specify its instance"));
        };
        let secure = parts.headers.get(headers::FORWARDED_PROTO).is_some_and(|proto| proto == "https");
        let scheme = if secure { Scheme::HTTPS } else { Scheme::HTTP };
        if let Err(rejected) =
            admission::authority(&parts).and_then(|host| admission::make_absolute(&mut parts, scheme, host))
        {
            return rejected.response();
        }
        // A node that stops begins nothing: another instance is asked, or this one after its restart.
        let served = if self.leaving.is_closing() {
            Err(RunError::NotRunning)
        } else if instance.number == CACHED {
            let answering = self.entry.as_ref().map(|entry| Box::pin(entry.answer_diverted(instance.cell, parts)));
            OptionFuture::from(answering).await.flatten().ok_or(RunError::NotRunning)
        } else {
            let trace = headers::trace(&mut parts.headers);
            let request = Request::from_parts(
                parts,
                if hyper::body::Body::is_end_stream(&body) { Body::default() } else { boxed(body) },
            );
            local::serve(&self.me, &*self.runtime, instance, request, trace, idle.min(HttpPolicy::IDLE_TIMEOUT_MAX))
                .await
        };
        served.unwrap_or_else(|error| {
            let Some(mut response) = local::declined(&error) else { return local::failure(&error) };
            response.headers_mut().insert(headers::REFUSED, HeaderValue::from_static("untouched"));

            response
        })
    }
}

fn server() -> auto::Builder<TokioExecutor> {
    let mut server = auto::Builder::new(TokioExecutor::new());
    server
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_MAX)
        .max_headers(PARSED_FIELDS_MAX)
        .keep_alive(false);
    server
        .http2()
        .max_concurrent_streams(pool::STREAMS_MAX)
        .initial_stream_window_size(pool::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(pool::CONNECTION_WINDOW_BYTES)
        .max_header_list_size(pool::HEAD_BYTES_MAX)
        // Many clients share the connection, so their hang-ups must not close it.
        .max_pending_accept_reset_streams(pool::STREAMS_MAX as usize)
        .max_local_error_reset_streams(None);
    server
}
