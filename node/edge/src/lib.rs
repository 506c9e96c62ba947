//! Where requests enter: HTTP/1.1 and HTTP/2, routed by Host, to an instance here or over the mesh to the nearest one.
//!
//! ```text
//!   client ─→ listener ─→ Entry ─decide→ here: runtime
//!                           │    └─────→ there: stream to the peer ─→ its Porch ─→ its runtime
//!                           └─ resolve, hold, refuse: as `route::decide` says
//! ```
//!
//! The edge executes what `bocage_protocol::route` decides; a retry, a wait, a refusal is never its own idea.
//! Before a request first waits, it is offered to a `standby`. An app's `cache` comes before all of that.
mod tls;
mod hairpin;
mod entry;
mod frontend;
mod storage;
mod portal;
mod admission;
mod denylist;
mod upload;
mod proxy;
mod limiter;
mod load;
mod standby;
mod sticky;
mod cache;
mod visits;
mod forward;
mod pool;
mod multiplex;
mod batched;
mod spool;
mod peers;
mod porch;
mod local;
pub mod routes;
pub mod tcp;
mod upstream;
mod keepalive;
mod woken;
mod timer;
mod compress;
mod websocket;
mod idempotency;
mod headers;
mod body;
mod problem;
mod error_page;
mod metrics;

use std::{net::IpAddr, sync::Arc, time::Duration};

use bocage_node_core::{idle::Requests, leaving::Leaving, sources::Places};
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Version, header};
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use tokio::net::{TcpListener, TcpStream};

use self::woken::Woken;

pub use body::{Body, full, keeping};
pub use denylist::Denylist;
pub use entry::Entry;
pub use frontend::{Frontend, PeerClient};
pub use hairpin::Hairpin;
pub use idempotency::Idempotent;
pub use limiter::Limiter;
pub use peers::{PeerStream, Peers};
pub use porch::Porch;
pub use portal::Portal;
pub use problem::{BodyInterrupted, problem};
pub use proxy::TrustedProxy;
pub use standby::STANDBY;
pub use storage::{Directed, Storage};
pub use tls::{TlsEdge, Unnamed};
pub use upstream::Upstream;
pub use websocket::{is_websocket, map_incoming};

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::cache::{Accounts, AppCache, Caches, Counts, Plan as CachePlan, Saved, fuzz as fuzz_cache_fields};
    pub use crate::sticky::{Visit, Wish, fuzz as fuzz_sticky_cookie};
    pub use crate::visits::{header_bytes, visit_of, write_visit};
}

/// Connections of clients at once; a further one is closed.
const CONNECTIONS_MAX: usize = 4_096;
/// Of these, from one network (see [`bocage_node_core::sources`]); a further one is closed. Most of them, for a proxy that stands in
/// front of an edge is one network too.
const CONNECTIONS_PER_SOURCE_MAX: usize = 3_072;
/// A client that does not finish its headers so long is closed on.
const HEADERS_MAX: Duration = Duration::from_secs(10);
/// What the HTTP parsers accept. They count differently, so they get room and `admission` applies the real limit.
const PARSED_BYTES_MAX: u32 = 128 << 10;
/// Header lines that the HTTP/1.1 parser accepts, before cookies are joined.
const PARSED_FIELDS_MAX: usize = 1_024;
/// Unread bytes of one HTTP/2 upload. The connection's window covers all its streams, so none can stall another.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// Requests of one HTTP/2 connection at once.
const STREAMS_MAX: u32 = 128;

/// Serves clients until the node leaves. A listener that is `kept` for the next process takes no client from the moment on at
/// which clients are asked to go: the next process finds them waiting.
pub async fn serve(listener: TcpListener, kept: bool, entry: Arc<Entry>, leaving: Leaving) {
    serving(listener, kept, entry, leaving).await;
}

/// The body of an `async fn` is compiled in the crate that polls it, with that crate's optimisation. A boxed one is
/// compiled here.
#[inline(never)]
fn serving(listener: TcpListener, kept: bool, entry: Arc<Entry>, leaving: Leaving) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let handle = |socket, client| connection(socket, client, None, entry.clone(), leaving.clone());
        accept(listener, kept, &leaving, handle).await;
    })
}

async fn accept<F>(listener: TcpListener, kept: bool, leaving: &Leaving, handle: impl Fn(TcpStream, IpAddr) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let (mut parting, mut closing) = (leaving.clone(), leaving.clone());
    let places = Places::new(CONNECTIONS_MAX, CONNECTIONS_PER_SOURCE_MAX);
    loop {
        let (socket, client, place) = tokio::select! {
            accepted = places.accept(&listener) => accepted,
            () = parting.parting(), if kept => return,
            () = closing.closing() => return,
        };
        let served = handle(socket, client);
        leaving.under_way.spawn(async move {
            served.await;
            drop(place);
        });
    }
}

async fn connection(
    socket: impl PeerStream + 'static,
    client: IpAddr,
    secured: Option<tls::Secured>,
    entry: Arc<Entry>,
    mut ends: Leaving,
) {
    // Shared within the connection, so that requests on other cores do not contend for the counts.
    let shared = Arc::new((entry, ends.clone(), admission::Visitor::new(client)));
    let requests = Requests::default();
    let ceased = requests.cease(HEADERS_MAX);
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        if let Some(secured) = secured {
            request.extensions_mut().insert(secured);
        }
        requests.note();
        let shared = Arc::clone(&shared);
        // Boxed, because hyper moves it several times.
        Box::pin(async move {
            let ((entry, parts, visitor), version) = (&*shared, request.version());
            let mut answer = entry.answer_visitor(request, visitor).await;
            if parts.is_parting() && version <= Version::HTTP_11 {
                answer.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, std::convert::Infallible>(answer)
        })
    });
    let server = server();
    let mut connection = std::pin::pin!(server.serve_connection_with_upgrades(TokioIo::new(socket), service));
    let ending = std::pin::pin!(async {
        tokio::select! {
            any = ceased => any,
            () = ends.closing() => true,
        }
    });
    let served = tokio::select! {
        biased;
        is_graceful = Woken::new(ending) => {
            connection.as_mut().graceful_shutdown();
            if is_graceful { connection.await } else { Ok(()) }
        }
        served = connection.as_mut() => served,
    };
    if let Err(error) = served {
        tracing::trace!(%error, %client, "a client's connection ended");
    }
}

/// How HTTP is spoken with anybody outside. Each connection needs its own, because of the timer.
fn server() -> auto::Builder<TokioExecutor> {
    let mut server = auto::Builder::new(TokioExecutor::new());
    server
        .http1()
        .timer(timer::Reused::new())
        .header_read_timeout(HEADERS_MAX)
        .max_buf_size(PARSED_BYTES_MAX as usize)
        .max_headers(PARSED_FIELDS_MAX)
        .http2()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES * STREAMS_MAX)
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(PARSED_BYTES_MAX)
        .keep_alive_interval(Duration::from_secs(30));
    server
}
