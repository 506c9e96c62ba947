//! The transport as the edge uses it.
use std::io;

use bocage_edge::{PeerStream, Peers};
use bocage_protocol::{id::NodeId, io::Over};
use futures::{
    StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};

use super::{Mesh, Purpose};

impl Peers for Mesh {
    fn connect(&self, peer: NodeId) -> BoxFuture<'_, io::Result<Box<dyn PeerStream>>> {
        Box::pin(async move { Ok(Box::new(self.open(peer, Purpose::Http).await.map_err(io::Error::other)?) as _) })
    }

    fn accept(&self) -> BoxStream<'static, Box<dyn PeerStream>> {
        let Some(mut incoming) = self.acceptor(Purpose::Http) else { return stream::empty().boxed() };
        stream::poll_fn(move |cx| incoming.poll_recv(cx)).map(|(_, stream)| Box::new(stream) as _).boxed()
    }

    fn is_relayed(&self, peer: NodeId) -> bool {
        self.over(peer).is_some_and(Over::is_relayed)
    }

    fn is_over_tcp(&self, peer: NodeId) -> bool {
        self.over(peer) == Some(Over::Tcp)
    }

    fn is_linked(&self, peer: NodeId) -> bool {
        self.is_up(peer)
    }

    fn probe(&self, peer: NodeId) -> Box<dyn Send> {
        Box::new(self.watch(peer))
    }
}
