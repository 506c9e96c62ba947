//! Requests to a peer's control API.

use axum::{body::Body, extract::Request, response::Response};
use bocage_node_core::runtime::BoxError;
use bocage_protocol::id::NodeId;
use hyper_util::rt::TokioIo;

use super::{Mesh, Purpose};

impl Mesh {
    pub(crate) async fn request(&self, peer: NodeId, mut request: Request) -> Result<Response, BoxError> {
        let stream = self.open(peer, Purpose::Control).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        *request.version_mut() = http::Version::HTTP_11;
        Ok(sender.send_request(request).await?.map(Body::new))
    }
}
