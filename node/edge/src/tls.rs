//! The HTTPS listener. A node with the app's key terminates TLS. Any other forwards the ciphertext to one that has
//! it, as the two bodies of an HTTP/2 exchange.

use std::{net::IpAddr, sync::Arc, time::Duration};

use bocage_node_core::{leaving::Leaving, runtime::Activity, sources::Place};
use bocage_protocol::{id::CellId, placement::HttpPolicy, route::AppRoute};
use bocage_tls::Identity;
use futures::future::BoxFuture;
use http::{HeaderMap, Request};
use tokio::{
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use crate::{Body, Entry, HEADERS_MAX, PeerClient, PeerStream, body, frontend::SERVICE, websocket};

const CELL: &str = "x-bocage-cell";
const NAME: &str = "x-bocage-server-name";
const CLIENT: &str = "x-bocage-client";
/// The wait for one node to accept a forwarded connection.
const FORWARD_MAX: Duration = Duration::from_secs(2);
/// Instances' nodes that a connection is offered to, before the voters.
const FORWARD_INSTANCES_MAX: usize = 3;
/// This edge cannot see whether a forwarded connection is idle, so at shutdown it closes them all after this.
const FORWARD_LINGER: Duration = Duration::from_secs(2);
const PIPE_BYTES: usize = 32 << 10;

/// A request extension: the request came over TLS, under this app's certificate.
#[derive(Clone, Copy)]
pub(super) struct Secured(pub(super) CellId);

/// Takes the connections without a server name, from their first byte.
pub type Unnamed = Box<dyn Fn(Box<dyn PeerStream>, IpAddr) -> BoxFuture<'static, ()> + Send + Sync>;

/// Serves HTTPS.
pub struct TlsEdge {
    pub entry: Arc<Entry>,
    /// Not shared with other users, whose requests would wait behind long-lived connections.
    pub peers: PeerClient,
    pub unnamed: Unnamed,
    pub leaving: Leaving,
}

impl TlsEdge {
    /// As [`crate::serve`].
    pub async fn serve(self, listener: TcpListener, kept: bool) {
        let edge = Arc::new(self);
        crate::accept(listener, kept, &edge.leaving, |socket, client| edge.clone().connection(socket, client)).await;
    }

    async fn connection(self: Arc<Self>, socket: TcpStream, client: IpAddr) {
        let Ok(Ok((name, stream))) = timeout(HEADERS_MAX, bocage_tls::read_hello(socket)).await else { return };
        let Some(host) = name else { return drop(tokio::spawn((self.unnamed)(Box::new(stream), client))) };
        if let Some(portal) = self.entry.portal_at(&host) {
            let Some(identity) = portal.identity() else { return bocage_tls::refuse(stream).await };
            // No app has this id, so the connection carries no app's requests.
            return terminate(stream, identity, CellId::default(), client, self.entry.clone(), self.leaving.clone())
                .await;
        }
        let Some(route) = self.entry.find(&host).await else { return bocage_tls::refuse(stream).await };
        self.serve_route(stream, &route, &host, client).await;
    }

    pub(super) async fn serve_route(
        &self,
        stream: impl PeerStream + 'static,
        route: &AppRoute,
        host: &str,
        client: IpAddr,
    ) {
        match self.entry.frontend.as_ref().and_then(|frontend| frontend.identity(route.cell, host)) {
            Some(identity) => {
                terminate(stream, identity, route.cell, client, self.entry.clone(), self.leaving.clone()).await;
            }
            None if self.entry.denylist.borrow().covers(route) => bocage_tls::refuse(stream).await,
            None => self.forward(stream, route, host, client).await,
        }
    }

    async fn forward(&self, stream: impl PeerStream, route: &AppRoute, host: &str, client: IpAddr) {
        let instances = route.targets.iter().filter(|target| target.up).take(FORWARD_INSTANCES_MAX);
        let mut nodes: Vec<_> = instances.map(|target| target.node).collect();
        nodes.extend(route.voters.iter().filter(|voter| !nodes.contains(voter)).collect::<Vec<_>>());
        for node in nodes.into_iter().filter(|node| *node != self.entry.me) {
            let _probing = self.peers.peers.probe(node);
            let activity = Activity::new(HttpPolicy::IDLE_TIMEOUT_MAX);
            let (to_peer, body) = body::channel(2);
            let head = Request::builder().header(SERVICE, "tls").header(NAME, host);
            let head = head.header(CELL, route.cell.to_string()).header(CLIENT, client.to_string());
            if let Ok(Some(from_peer)) = timeout(FORWARD_MAX, self.peers.send(node, head, activity.watch(body))).await {
                let from_peer = self.entry.guard(from_peer, Arc::new(route.clone()));
                let closing = async {
                    self.leaving.clone().closing().await;
                    sleep(FORWARD_LINGER).await;
                };
                tokio::select! {
                    _ = activity.bound(websocket::copy(stream, activity.watch(from_peer), to_peer)) => return,
                    () = closing => return,
                }
            }
        }
        bocage_tls::refuse(stream).await;
    }
}

/// Terminates a connection that a peer forwards, and returns the bytes for the client. It is never forwarded again.
pub(super) fn accept_forwarded(
    headers: &HeaderMap,
    from_client: Body,
    entry: &Arc<Entry>,
    leaving: &Leaving,
    admit: impl FnOnce(IpAddr) -> Option<Place>,
) -> Option<Body> {
    let text = |name| headers.get(name)?.to_str().ok();
    let (cell, client) = (text(CELL)?.parse().ok()?, text(CLIENT)?.parse().ok()?);
    let identity = entry.frontend.as_ref()?.identity(cell, text(NAME)?).filter(|_| !leaving.is_parting())?;
    let place = admit(client).filter(|_| !entry.denylist.borrow().cells.contains(&cell))?;
    let (inner, outer) = tokio::io::duplex(PIPE_BYTES);
    leaving.under_way.spawn(terminate(inner, identity, cell, client, entry.clone(), leaving.clone()));
    let activity = Activity::new(HttpPolicy::IDLE_TIMEOUT_MAX);
    let (to_client, body) = body::channel(2);
    let body = activity.watch(body);
    tokio::spawn(async move {
        activity.bound(websocket::copy(outer, activity.watch(from_client), to_client)).await;
        drop(place);
    });
    Some(body)
}

async fn terminate(
    stream: impl PeerStream + 'static,
    identity: Identity,
    cell: CellId,
    client: IpAddr,
    entry: Arc<Entry>,
    leaving: Leaving,
) {
    if let Ok(Ok(stream)) = timeout(HEADERS_MAX, TlsAcceptor::from(identity.server_config()).accept(stream)).await {
        Box::pin(crate::connection(stream, client, Some(Secured(cell)), entry, leaving)).await;
    }
}
