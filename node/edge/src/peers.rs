//! What the edge needs from the transport.
use std::io;

use bocage_protocol::id::NodeId;
use futures::{future::BoxFuture, stream::BoxStream};
use tokio::io::{AsyncRead, AsyncWrite};

/// Authenticated streams to and from other nodes' edges.
pub trait Peers: Send + Sync + 'static {
    /// Opens a stream, which fails when the link to the peer goes down.
    fn connect(&self, peer: NodeId) -> BoxFuture<'_, io::Result<Box<dyn PeerStream>>>;

    /// The streams that peers open. Only the first call yields any.
    fn accept(&self) -> BoxStream<'static, Box<dyn PeerStream>>;

    /// Whether a new stream to the peer would go through a relay.
    fn is_relayed(&self, peer: NodeId) -> bool;

    /// Whether a new stream to the peer would use a direct TCP connection instead of QUIC.
    fn is_over_tcp(&self, _peer: NodeId) -> bool {
        false
    }

    /// Whether the link to the peer is up.
    fn is_linked(&self, _peer: NodeId) -> bool {
        false
    }

    /// Probes the link often while the guard lives, so that a dead peer is detected quickly.
    fn probe(&self, peer: NodeId) -> Box<dyn Send>;
}

/// A byte stream between two nodes.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for T {}
