//! TLS between the CLI and one of an app's nodes, inside the stream that other nodes relay.
//!
//! The request that a relay sees yields only a handshake and a [`Greeting`]. The requests within are signed anew.
//! `docs/design/hostnames.md` explains how the CLI judges the node.

use std::io;

use axum::{
    extract::{FromRequestParts as _, Request, State},
    middleware::Next,
    response::Response,
};
use bocage_protocol::{
    cell::{BindingProof, Description, state::RULES_OF_INTEGRITY},
    codec,
    id::{CellId, NodeId, TenantId},
    refusal::Code,
};
use bocage_tls::Identity;
use minicbor::{Decode, Encode};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client::TlsStream};

use super::{
    Control, HEADERS_MAX, Services,
    routes::{self, No, Shared, hosted, no},
    tunnel::{self, App, Upgrade},
};

/// Of a node's `connect` route, which older nodes relay too. An older destination rejects it for lack of a port.
pub const QUERY: &str = "tls=true";
/// In the signed query of a request that the CLI sends unprotected, because it was told that the node is too old.
pub const DOWNGRADED: &str = "downgraded=true";
/// A greeting, with room for the longest chain of vouchers and the most instances.
const GREETING_BYTES_MAX: u32 = 256 << 10;
const SERVER_NAME: &str = "node.invalid";

/// What a node sends first.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[non_exhaustive]
pub struct Greeting {
    #[n(0)]
    proof: Option<BindingProof>,
    /// The app's nodes that have no proof of their own, such as lease holders without a replica.
    #[n(1)]
    pub unendorsed: Vec<NodeId>,
    /// All of the app's voters accept such connections.
    #[n(2)]
    pub is_universal: bool,
}

impl Greeting {
    #[must_use]
    pub fn of(app: &Description, me: NodeId) -> Self {
        let proof = |node| app.authority.as_ref()?.proof_for(node);
        let nodes = app.members.iter().map(|it| it.node).chain(app.leases.iter().map(|it| it.node));
        let unendorsed = nodes.filter(|node| proof(*node).is_none()).collect();
        Self { proof: proof(me), unendorsed, is_universal: app.rules >= RULES_OF_INTEGRITY }
    }

    /// The app's name, if signatures lead from the tenant to `node`. Believe the other fields only then.
    #[must_use]
    pub fn endorsed_app(&self, tenant: TenantId, cell: CellId, node: NodeId) -> Option<String> {
        let proof = self.proof.as_ref()?;
        Some(proof.claim.open().ok()?.app).filter(|app| proof.endorses(tenant, app, cell, node))
    }
}

/// The client's side. It succeeds only if the other end has the key of `node`.
pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    node: NodeId,
) -> io::Result<(TlsStream<S>, Greeting)> {
    let mut config = bocage_tls::pinned_client(node.0);
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let name = SERVER_NAME.try_into().map_err(io::Error::other)?;
    let mut stream = TlsConnector::from(std::sync::Arc::new(config)).connect(name, stream).await?;
    let mut greeting = vec![0; stream.read_u32().await?.min(GREETING_BYTES_MAX) as usize];
    stream.read_exact(&mut greeting).await?;
    Ok((stream, codec::decode("greeting", &greeting).map_err(io::Error::other)?))
}

/// The node's side, with its secret key.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    secret: [u8; 32],
    greeting: &Greeting,
) -> io::Result<tokio_rustls::server::TlsStream<S>> {
    let identity = Identity::from_ed25519(&secret, SERVER_NAME).map_err(io::Error::other)?;
    let mut stream = TlsAcceptor::from(identity.server_config()).accept(stream).await?;
    let greeting = codec::encode(greeting);
    let length = u32::try_from(greeting.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &greeting].concat()).await?;
    stream.flush().await.map(|()| stream)
}

/// Middleware, at the node that the path names.
pub(super) async fn intercept(
    State(control): State<Shared>,
    app: App,
    request: Request,
    next: Next,
) -> Result<Response, No> {
    let is_meant = request.uri().query() == Some(QUERY) && request.uri().path().ends_with("/connect");
    let Some(services) = request.extensions().get::<Services>().filter(|_| is_meant).cloned() else {
        return Ok(next.run(request).await);
    };
    let upgrade = Upgrade::from_request_parts(&mut request.into_parts().0, &()).await?;
    Ok(upgrade.accept(|stream| async move {
        let (secret, greeting) = (services.public.host.apps.keys.secret(), Greeting::of(&app, control.me));
        if let Ok(Ok(stream)) = timeout(HEADERS_MAX, Box::pin(accept(stream, secret, &greeting))).await {
            tunnel::answer(services.attach(routes::sealed_router(control)), stream);
        }
    }))
}

/// A relay that feigns an older node gets a signed request in the clear. This makes that request worthless.
pub(super) async fn refuse_downgrade(control: &Control, path: &str) -> Result<(), No> {
    let Some((route, _)) = path.split_once('?').filter(|(_, query)| query.split('&').any(|it| it == DOWNGRADED)) else {
        return Ok(());
    };
    let (Some(cell), named) = destination(route) else { return Ok(()) };
    let Some(app) = hosted(control, cell).await?.filter(|_| named.is_none_or(|it| it == control.me)) else {
        return Ok(());
    };
    let is_endorsed = |node| app.authority.as_ref().is_some_and(|it| it.vouchers.contains_key(&node));
    if is_endorsed(control.me) || (app.rules >= RULES_OF_INTEGRITY && app.voters().any(is_endorsed)) {
        let detail = "the app's node supports end-to-end encryption, but the request came without it, so a relay may be \
                      interfering: try again, or choose another node with --node";
        return Err(no(Code::Unauthorised, detail));
    }
    Ok(())
}

/// The app and the node that a path names.
#[must_use]
pub fn destination(route: &str) -> (Option<CellId>, Option<NodeId>) {
    let mut parts = route.strip_prefix("/v1/cells/").unwrap_or_default().split('/');
    let (cell, is_on_node) = (parts.next().and_then(|it| it.parse().ok()), parts.next() == Some("nodes"));
    (cell, parts.next().filter(|_| is_on_node).and_then(|it| it.parse().ok()))
}
