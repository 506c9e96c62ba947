//! Serves the connections that a container makes to its own app. Any other target would bypass its outbound policy.

use std::{
    convert::Infallible,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use bocage_node_core::leaving::Leaving;
use bocage_protocol::{
    id::{CellId, TenantId},
    refusal::{Code, Refusal},
    route::AppRoute,
};
use http::{Request, Response, StatusCode};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::timeout};

use crate::{Body, Entry, HEADERS_MAX, PeerClient, TlsEdge, problem::with_status};

/// Apps trust loopback and private addresses, which would help a forged request.
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
/// The first byte of a TLS connection.
const HANDSHAKE: u8 = 0x16;

/// The app that a connection is confined to.
#[derive(Clone)]
pub struct Hairpin {
    cell: CellId,
    hostnames: Arc<[String]>,
    owner: Option<(TenantId, String)>,
}

impl Hairpin {
    #[must_use]
    pub fn new(cell: CellId, hostnames: &[String]) -> Self {
        Self { cell, hostnames: hostnames.into(), owner: None }
    }

    /// Also admits the tenant's app whose URL this one uses.
    #[must_use]
    pub fn with_owner(self, owner: Option<(TenantId, String)>) -> Self {
        Self { owner, ..self }
    }

    /// Serves one connection, with HTTP or HTTPS.
    pub async fn serve(self, socket: TcpStream, entry: Arc<Entry>, peers: PeerClient, mut leaving: Leaving) {
        let mut first = [0];
        let Ok(Ok(1)) = timeout(HEADERS_MAX, socket.peek(&mut first)).await else { return };
        if first == [HANDSHAKE] {
            let Ok(Ok((Some(host), stream))) = timeout(HEADERS_MAX, bocage_tls::read_hello(socket)).await else {
                return;
            };
            let Some(route) = self.route(&entry, &host).await else { return bocage_tls::refuse(stream).await };
            let edge = TlsEdge { entry, peers, unnamed: Box::new(|_, _| Box::pin(async {})), leaving };
            return edge.serve_route(stream, &route, &host, CLIENT).await;
        }
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(self.clone());
            let entry = entry.clone();
            async move { Ok::<_, Infallible>(entry.answer(request, CLIENT).await) }
        });
        let server = crate::server();
        tokio::select! {
            _ = server.serve_connection_with_upgrades(TokioIo::new(socket), service) => {}
            () = leaving.closing() => {}
        }
    }

    /// A release can name a domain that another app has.
    async fn route(&self, entry: &Entry, host: &str) -> Option<Arc<AppRoute>> {
        let is_owner =
            |route: &AppRoute| self.owner.as_ref().is_some_and(|it| (it.0, &it.1) == (route.tenant, &route.app));
        entry
            .find(self.hostnames.iter().find(|it| *it == host)?)
            .await
            .filter(|route| route.cell == self.cell || is_owner(route))
    }

    pub(super) async fn refuse(&self, entry: &Entry, host: &str, is_s3: bool) -> Option<Response<Body>> {
        let refusal = Refusal::definite(Code::Invalid, "this connection reaches only the app that opened it");
        (is_s3 || self.route(entry, host).await.is_none())
            .then(|| with_status(StatusCode::MISDIRECTED_REQUEST, &refusal))
    }
}
