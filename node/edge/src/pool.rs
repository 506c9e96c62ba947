//! One HTTP/2 connection to each peer's edge, on one stream of the mesh.
//!
//! HTTP/2 gives every request its own flow-control window and always drains the stream below it. A slow client or guest
//! therefore leaves no unread bytes in the link's window, which Raft and the liveness probes share.
use std::{
    collections::BTreeMap,
    error::Error as _,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use bocage_protocol::id::NodeId;
use http::{Request, Response, uri::PathAndQuery};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};

use crate::{Body, PARSED_FIELDS_MAX, Peers, batched::Batched, body::BoxError, full};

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
        sender: http2::SendRequest<Body>,
        relayed: bool,
    },
    Http1 {
        until: Instant,
    },
}

/// Sends one request.
pub(super) enum Sender {
    Http2(http2::SendRequest<Body>),
    /// To a node of release 0.1.0: one stream per request.
    Http1(http1::SendRequest<Body>),
}

pub(super) struct SendError {
    pub(super) cause: hyper::Error,
    /// The peer certainly did not process the request.
    pub(super) untouched: bool,
}

impl Pool {
    pub(super) async fn sender(&self, peers: &dyn Peers, peer: NodeId) -> Result<Sender, BoxError> {
        let mut slot = self.slot(peer).lock_owned().await;
        let is_relayed = peers.is_relayed(peer);
        // A stream stays on the path that it was opened on, so a new path needs a new connection.
        if !slot.is_usable() || matches!(*slot, Slot::Http2 { relayed, .. } if relayed != is_relayed) {
            let stream = peers.connect(peer).await?;
            *slot = match Box::pin(probe(stream)).await {
                Ok(sender) => Slot::Http2 { sender, relayed: is_relayed },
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
            slots.retain(|_, slot| Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|slot| slot.is_usable()));
        }
        Arc::clone(slots.entry(peer).or_default())
    }
}

impl Slot {
    fn is_usable(&self) -> bool {
        match self {
            Self::Empty => false,
            Self::Http2 { sender, .. } => !sender.is_closed(),
            Self::Http1 { until } => Instant::now() < *until,
        }
    }
}

/// Sends a request that names no instance. Any response shows that the peer speaks HTTP/2.
async fn probe(stream: Box<dyn crate::PeerStream>) -> Result<http2::SendRequest<Body>, BoxError> {
    let (mut sender, connection) = http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEAD_BYTES_MAX)
        .max_concurrent_reset_streams(STREAMS_MAX as usize)
        .max_local_error_reset_streams(None)
        .handshake(TokioIo::new(Batched::new(stream)))
        .await?;
    tokio::spawn(connection);
    sender.send_request(Request::options("http://peer/").body(full(""))?).await?;
    Ok(sender)
}

impl Sender {
    pub(super) async fn send(self, mut request: Request<Body>) -> Result<Response<Incoming>, SendError> {
        let sent = match self {
            Self::Http2(mut sender) => sender.try_send_request(request).await,
            Self::Http1(mut sender) => {
                *request.uri_mut() =
                    request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/")).into();
                sender.try_send_request(request).await
            }
        };
        sent.map_err(|mut error| {
            let unsent = error.take_message().is_some();
            let cause = error.into_error();
            SendError {
                untouched: unsent
                    || cause.source().and_then(|source| source.downcast_ref()).is_some_and(is_unprocessed),
                cause,
            }
        })
    }
}

/// RFC 9113, 8.7.
fn is_unprocessed(error: &h2::Error) -> bool {
    let reason = if error.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
    error.is_remote() && error.reason() == Some(reason)
}
