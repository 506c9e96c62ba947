//! What the edge asks the daemon about certificates, and the channel on which daemons ask each other.

use bocage_protocol::{
    id::{CellId, NodeId},
    route::AppRoute,
};
use bocage_tls::Identity;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderName, Request, Response, StatusCode, header, request::Parts};
use http_body_util::{BodyExt as _, Limited};

use crate::{Body, Peers, body::boxed, full, pool::Pool};

/// From edge to edge: the request is for the node, not for an instance. Older nodes answer 400.
pub(super) const SERVICE: HeaderName = HeaderName::from_static("x-bocage-service");
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The request or response of one call between daemons.
const CALL_BYTES_MAX: usize = 64 << 10;

/// The daemon's certificates and its knowledge of other nodes'.
pub trait Frontend: Send + Sync {
    /// The certificate to terminate TLS with, if this node has its key.
    fn identity(&self, cell: CellId, host: &str) -> Option<Identity>;

    /// The response to a pending HTTP-01 challenge.
    fn challenge<'a>(&'a self, route: &'a AppRoute, token: &'a str) -> BoxFuture<'a, Option<String>>;

    /// The HTTPS port that plain requests are redirected to, if they are.
    fn redirect<'a>(&'a self, route: &'a AppRoute, host: &'a str) -> BoxFuture<'a, Option<u16>>;

    /// Answers a peer's [`PeerClient::call`].
    fn answer(&self, call: Bytes) -> BoxFuture<'_, Option<Bytes>>;
}

/// Requests to other nodes' edges that are not for an instance.
pub struct PeerClient {
    pub(super) peers: Box<dyn Peers>,
    pool: Pool,
}

impl PeerClient {
    pub fn new(peers: impl Peers) -> Self {
        Self { peers: Box::new(peers), pool: Pool::default() }
    }

    /// `None` if the peer is unreachable, too old or declines. The caller sets the time limit.
    pub async fn call(&self, peer: NodeId, call: Bytes) -> Option<Bytes> {
        read(self.send(peer, Request::builder().header(SERVICE, "call"), full(call)).await?).await
    }

    /// A POST. Returns the body of a successful response.
    pub async fn send(&self, peer: NodeId, head: http::request::Builder, body: Body) -> Option<Body> {
        let request = head.method("POST").uri("http://peer/").body(body).ok()?;
        let response = self.pool.sender(&*self.peers, peer).await.ok()?.send(request).await.ok()?;
        response.status().is_success().then(|| response.into_body())
    }
}

pub(super) async fn read(body: Body) -> Option<Bytes> {
    let mut bytes = Vec::new();
    let mut body = boxed(Limited::new(body, CALL_BYTES_MAX));
    while let Some(frame) = body.frame().await {
        bytes.extend(frame.ok()?.into_data().ok()?);
    }
    Some(bytes.into())
}

/// The edge's own response to a plain HTTP request, if it has one.
pub(super) async fn intercept(
    frontend: &dyn Frontend,
    route: &AppRoute,
    host: &str,
    parts: &Parts,
) -> Option<Response<Body>> {
    if let Some(token) = parts.uri.path().strip_prefix(CHALLENGE_PATH) {
        // An unknown token goes to the app, which may run an ACME client of its own.
        return frontend.challenge(route, token).await.map(|response| Response::new(full(response)));
    }
    let target = parts.uri.path_and_query().filter(|target| target.path().starts_with('/'))?;
    let location = match frontend.redirect(route, host).await? {
        443 => format!("https://{host}{target}"),
        port => format!("https://{host}:{port}{target}"),
    };
    Response::builder().status(StatusCode::PERMANENT_REDIRECT).header(header::LOCATION, location).body(full("")).ok()
}
