//! The client's side of TLS to one of an app's nodes, inside the stream that other nodes relay.

use std::io;

use bocage_protocol::{
    cell::{BindingProof, Description, state::RULES_OF_INTEGRITY},
    codec,
    id::{CellId, NodeId, TenantId},
};
use minicbor::{Decode, Encode};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};

/// The value of the `Upgrade` header.
pub const PROTOCOL: &str = "bocage-stream";

/// Of a node's `connect` route, which older nodes relay too. An older destination rejects it for lack of a port.
pub const QUERY: &str = "tls=true";

/// In the signed query of a request that the CLI sends unprotected, because it was told that the node is too old.
pub const DOWNGRADED: &str = "downgraded=true";

/// A greeting, with room for the longest chain of vouchers and the most instances.
const GREETING_BYTES_MAX: u32 = 256 << 10;

pub const SERVER_NAME: &str = "node.invalid";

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

/// The app and the node that a path names.
#[must_use]
pub fn destination(route: &str) -> (Option<CellId>, Option<NodeId>) {
    let mut parts = route.strip_prefix("/v1/cells/").unwrap_or_default().split('/');
    let (cell, is_on_node) = (parts.next().and_then(|it| it.parse().ok()), parts.next() == Some("nodes"));
    (cell, parts.next().filter(|_| is_on_node).and_then(|it| it.parse().ok()))
}
