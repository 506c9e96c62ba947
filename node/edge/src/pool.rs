//! One HTTP/2 connection to each peer's edge, on one stream of the mesh.
//!
//! HTTP/2 gives every request its own flow-control window and always drains the stream below it. A slow client or guest
//! therefore leaves no unread bytes in the link's window, which Raft and the liveness probes share.
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use bocage_protocol::id::NodeId;
use bytes::Bytes;
use h2::client::SendRequest;
use http::{Request, Response, uri::PathAndQuery};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use crate::{
    Body, PARSED_FIELDS_MAX, Peers,
    batched::Batched,
    body::{BoxError, boxed},
    multiplex,
};

/// Requests in flight from one edge to one peer; further ones wait.
pub(super) const STREAMS_MAX: u32 = 4_095;
/// Unread bytes of one forwarded body.
pub(super) const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// Covers all streams, so that none can stall another.
pub(super) const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX * STREAM_WINDOW_BYTES;
/// Above any head that an edge admits or a guest can produce.
pub(super) const HEAD_BYTES_MAX: u32 = 256 << 10;
/// A peer that did not speak HTTP/2 is probed again after this: it may have been upgraded.
const PROBE_AGAIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Pool(Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<Slot>>>>);

#[derive(Default)]
enum Slot {
    #[default]
    Empty,
    Http2 {
        sender: SendRequest<Bytes>,
        path: Path,
    },
    Http1 {
        until: Instant,
    },
}

/// A stream stays on the path that it was opened on, so a new path needs a new connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Path {
    Quic,
    Tcp,
    Relayed,
}

impl Path {
    fn to(peers: &dyn Peers, peer: NodeId) -> Self {
        if peers.is_relayed(peer) {
            Self::Relayed
        } else if peers.is_over_tcp(peer) {
            Self::Tcp
        } else {
            Self::Quic
        }
    }
}

/// Sends one request.
pub(super) enum Sender {
    Http2(SendRequest<Bytes>),
    /// To a node of release 0.1.0: one stream per request.
    Http1(http1::SendRequest<Body>),
}

pub(super) struct SendError {
    pub(super) cause: BoxError,
    /// The peer certainly did not process the request.
    pub(super) untouched: bool,
}

impl Pool {
    /// What [`Self::sender`] would return, if that is an open HTTP/2 connection.
    pub(super) fn connected(&self, peers: &dyn Peers, peer: NodeId) -> Option<Sender> {
        let current = Path::to(peers, peer);
        let slots = bocage_task::lock(&self.0);
        let mut slot = slots.get(&peer)?.try_lock().ok()?;
        match (slot.is_usable(), &*slot) {
            (true, Slot::Http2 { sender, path }) if *path == current => Some(Sender::Http2(sender.clone())),
            _ => None,
        }
    }

    pub(super) async fn sender(&self, peers: &dyn Peers, peer: NodeId) -> Result<Sender, BoxError> {
        let mut slot = self.slot(peer).lock_owned().await;
        let current = Path::to(peers, peer);
        if !slot.is_usable() || matches!(*slot, Slot::Http2 { path, .. } if path != current) {
            let stream = peers.connect(peer).await?;
            *slot = match Box::pin(probe(stream)).await {
                Ok(sender) => Slot::Http2 { sender, path: current },
                Err(_) => Slot::Http1 { until: Instant::now() + PROBE_AGAIN },
            };
        }
        if let Slot::Http2 { sender, .. } = &*slot {
            return Ok(Sender::Http2(sender.clone()));
        }
        drop(slot);
        let stream = TokioIo::new(peers.connect(peer).await?);
        let (sender, connection) = http1::Builder::new().max_headers(PARSED_FIELDS_MAX).handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Sender::Http1(sender))
    }

    fn slot(&self, peer: NodeId) -> Arc<tokio::sync::Mutex<Slot>> {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !slots.contains_key(&peer) {
            slots.retain(|_, slot| {
                Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|mut slot| slot.is_usable())
            });
        }
        Arc::clone(slots.entry(peer).or_default())
    }
}

impl Slot {
    fn is_usable(&mut self) -> bool {
        match self {
            Self::Empty => false,
            // It fails from a GOAWAY on. It is never pending, because only its clones send.
            Self::Http2 { sender, .. } => {
                matches!(sender.poll_ready(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(())))
            }
            Self::Http1 { until } => Instant::now() < *until,
        }
    }
}

/// Sends a request that names no instance. Any response shows that the peer speaks HTTP/2.
async fn probe(stream: Box<dyn crate::PeerStream>) -> Result<SendRequest<Bytes>, BoxError> {
    let (sender, connection) = h2::client::Builder::new()
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_send_buffer_size(2 * STREAM_WINDOW_BYTES as usize)
        .max_concurrent_reset_streams(STREAMS_MAX as usize)
        .max_local_error_reset_streams(None)
        .enable_push(false)
        .handshake(Batched::new(stream))
        .await?;
    tokio::spawn(connection);
    let request = Request::options("http://peer/").body(Body::default())?;
    multiplex::send(sender.clone(), request).await.map_err(|error| error.cause)?;
    Ok(sender)
}

impl Sender {
    pub(super) async fn send(self, request: Request<Body>) -> Result<Response<Body>, SendError> {
        match self {
            Self::Http2(sender) => multiplex::send(sender, request).await,
            Self::Http1(sender) => Box::pin(send_http1(sender, request)).await,
        }
    }
}

async fn send_http1(
    mut sender: http1::SendRequest<Body>,
    mut request: Request<Body>,
) -> Result<Response<Body>, SendError> {
    *request.uri_mut() = request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/")).into();
    match sender.try_send_request(request).await {
        Ok(response) => Ok(response.map(boxed)),
        Err(mut error) => {
            Err(SendError { untouched: error.take_message().is_some(), cause: error.into_error().into() })
        }
    }
}
