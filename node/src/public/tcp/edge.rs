//! Accepts clients, and finds out which app each one wants.

use std::sync::Arc;

use bocage_edge::{PeerStream, tcp::negotiate_postgres};
use bocage_protocol::id::CellId;
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};

use super::{Entrance, listeners::Owner};
use crate::{
    network::{
        Connections, Socket,
        public::{HANDSHAKE_MAX, Visit},
    },
    public::Public,
    sources::Places,
};

/// Clients of the shared TCP ports whose app is not known yet. Further ones are closed.
const HANDSHAKES_MAX: usize = 2_048;
/// Of these, from one network.
const HANDSHAKES_PER_SOURCE_MAX: usize = 128;
/// Public TCP connections from one network to all apps together.
const CONNECTIONS_PER_SOURCE_MAX: usize = 1_024;

pub(super) struct TcpEdge {
    public: Arc<Public>,
    connections: Arc<Connections>,
    handshakes: Arc<Places>,
    /// The carrier limits the total, and does so fairly between apps.
    sources: Arc<Places>,
}

impl TcpEdge {
    pub(super) fn new(public: Arc<Public>, connections: Arc<Connections>) -> Arc<Self> {
        let handshakes = Places::new(HANDSHAKES_MAX, HANDSHAKES_PER_SOURCE_MAX);
        Arc::new(Self { public, connections, handshakes, sources: Places::new(usize::MAX, CONNECTIONS_PER_SOURCE_MAX) })
    }

    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener, owner: Owner) {
        loop {
            let ((socket, _, place), edge) = (self.sources.accept(&listener).await, self.clone());
            tokio::spawn(async move {
                edge.connection(socket, owner).await;
                drop(place);
            });
        }
    }

    async fn connection(&self, socket: TcpStream, (entrance, app): Owner) -> Option<()> {
        let (client, edge) = (socket.peer_addr().ok()?, socket.local_addr().ok()?);
        let stream: Box<dyn PeerStream> = Box::new(Socket::from(socket));
        let (stream, cell, host) = if let Some(cell) = app {
            (stream, cell, self.public.held(cell)?.hostname.clone())
        } else {
            let _place = self.handshakes.take(client.ip())?;
            timeout(HANDSHAKE_MAX, Box::pin(self.by_server_name(stream, entrance))).await.ok()??
        };
        self.connections.carry_public(stream, cell, Visit { entrance, host, client, edge }).await;
        Some(())
    }

    async fn by_server_name(
        &self,
        mut stream: Box<dyn PeerStream>,
        entrance: Entrance,
    ) -> Option<(Box<dyn PeerStream>, CellId, String)> {
        if entrance == Entrance::Postgres {
            stream = Box::new(negotiate_postgres(stream).await.ok()?);
        }
        let (name, stream) = bocage_tls::read_hello(stream).await.ok()?;
        if let Some(host) = name
            && let Some(route) = self.connections.find(&host).await
        {
            return Some((Box::new(stream), route.cell, host));
        }
        bocage_tls::refuse(stream).await;
        None
    }
}
