//! Requests for one particular node of an app, which may upgrade to a byte stream.
//!
//! The signed path names the node, so a node that relays the request cannot use it elsewhere.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{FromRequestParts, Path, Request, State},
    http::{StatusCode, header, request::Parts},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use bocage_protocol::{
    cell::{Answer, Description, Query},
    id::{CellId, NodeId},
    refusal::Code,
};
use bocage_task::bridge::Reader;
use futures::{FutureExt as _, channel::oneshot, future::OptionFuture};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use serde::{Deserialize, Serialize};
use tokio::io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio_util::io::StreamReader;

use super::{
    HEADER_BYTES_MAX, HEADERS_MAX, Local,
    routes::{Known, No, Shared, describe, hosted, must_be_tenant, no},
    validity::Validity,
};
use crate::{
    history,
    runtime::BoxError,
    transport::{Mesh, Purpose, with_credit},
};

pub use bocage_api::sealed::PROTOCOL;

const BUFFER_BYTES: usize = 256 << 10;

#[derive(Deserialize)]
pub(super) struct Destination {
    cell: CellId,
    node: NodeId,
}

/// The caller's app, as [`to_node`] passes it to a handler.
pub(super) type App = axum::Extension<Arc<Description>>;

/// Middleware: checks that the app is the caller's, and relays the request unless it is for this node.
pub(super) async fn to_node(
    local: Option<Local>,
    State(control): State<Shared>,
    known: Known,
    Path(Destination { cell, node }): Path<Destination>,
    mut request: Request,
    next: Next,
) -> Result<Response, No> {
    let app = match hosted(&control, cell).await?.filter(|app| app.is_hosted_by(node)) {
        Some(app) => app,
        // Any voter's description will do, so that a copy can be exported without a quorum.
        None => match history::read(&control.node, cell, Query::Describe).await {
            Ok(Answer::Description(app)) if app.is_hosted_by(node) => app.into(),
            _ => Arc::new(describe(&control, known, cell).await?),
        },
    };
    must_be_tenant(known, app.tenant)?;
    if !app.is_hosted_by(node) {
        return Err(no(Code::NotFound, format!("node {} no longer hosts {}: try again", node.short(), app.app)));
    }
    if node == control.me {
        request.extensions_mut().insert(app);
        return Ok(next.run(request).await);
    }
    if let Some(local) =
        local.filter(|_| app.leader.is_none_or(|leader| leader != control.me && !control.mesh.is_up(leader)))
    {
        local.host.link_to(node).await;
    }
    // The leader has a link to each of the app's nodes.
    let hop = app.leader.filter(|leader| *leader != control.me && !control.mesh.is_up(node)).unwrap_or(node);
    relay(&control.mesh, hop, request)
        .await
        .map_err(|error| no(Code::Unreachable, format!("cannot reach node {}: {error}", node.short())))
}

async fn relay(mesh: &Mesh, peer: NodeId, mut request: Request) -> Result<Response, BoxError> {
    let stream = with_credit(mesh.open(peer, Purpose::Tunnel).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    let client = Upgrade(hyper::upgrade::on(&mut request), None);
    *request.version_mut() = http::Version::HTTP_11;
    let response = sender.send_request(request).await?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return Ok(client.pipe(TokioIo::new(hyper::upgrade::on(response).await?)));
    }
    Ok(response.map(Body::new))
}

/// Answers the requests that peers relay.
pub(super) async fn serve(router: Router, mesh: &Mesh) {
    let Some(mut incoming) = mesh.acceptor(Purpose::Tunnel) else { return };
    while let Some((peer, stream)) = incoming.recv().await {
        answer(router.clone().layer(axum::Extension(peer)), with_credit(stream));
    }
}

/// Serves one connection in the background.
pub(super) fn answer(router: Router, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    let mut server = hyper::server::conn::http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEADERS_MAX).max_buf_size(HEADER_BYTES_MAX as usize);
    tokio::spawn(server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)).with_upgrades());
}

/// A request's wish to become a byte stream.
pub(super) struct Upgrade(OnUpgrade, Option<Validity>);

impl<S: Send + Sync> FromRequestParts<S> for Upgrade {
    type Rejection = No;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, No> {
        let missing = || no(Code::Invalid, format!("this request needs HTTP/1.1 and `Upgrade: {PROTOCOL}`"));
        Ok(Self(parts.extensions.remove().ok_or_else(missing)?, parts.extensions.remove()))
    }
}

impl Upgrade {
    pub(super) fn accept<F: Future + Send>(
        self,
        session: impl FnOnce(TokioIo<Upgraded>) -> F + Send + 'static,
    ) -> Response {
        tokio::spawn(async move {
            let Ok(client) = self.0.await else { return };
            tokio::select! {
                () = session(TokioIo::new(client)).map(drop) => {}
                Some(()) = OptionFuture::from(self.1.map(Validity::ended)) => {}
            }
        });
        (StatusCode::SWITCHING_PROTOCOLS, [(header::CONNECTION, "upgrade"), (header::UPGRADE, PROTOCOL)])
            .into_response()
    }

    /// The client sends a stream and half-closes, and one line of JSON answers with the result of `work`. That is
    /// cancelled if the client hangs up.
    pub(super) fn receive<T: Serialize + Send, F: Future<Output = Result<T, BoxError>> + Send>(
        self,
        work: impl FnOnce(Reader) -> F + Send + 'static,
    ) -> Response {
        self.accept(|stream| async move {
            let ((mut input, mut answer), (mut near, far)) = (io::split(stream), io::duplex(BUFFER_BYTES));
            // A stream that a relay cuts short must not look complete.
            let (ended, end) = oneshot::channel();
            let end = end.map(|it| it.unwrap_or_else(|_| Err(io::Error::other("the upload was interrupted"))));
            let far = far.chain(StreamReader::new(end.into_stream()));
            // Closing with unread input would reset the connection and lose the answer.
            let read = async move {
                let copied = io::copy_buf(&mut BufReader::with_capacity(BUFFER_BYTES, &mut input), &mut near).await;
                let _ = ended.send(copied.map(|_| Bytes::new()));
                drop(near);
                io::copy(&mut input, &mut io::sink()).await
            };
            let respond = async {
                // After the half-close, only a failing write shows that the client has gone. JSON ignores the spaces.
                let hang_up = async {
                    while answer.write_all(b" ").await.is_ok() && answer.flush().await.is_ok() {
                        tokio::time::sleep(Duration::from_millis(500)).await;
                    }
                };
                let result = tokio::select! {
                    result = work(Box::pin(far)) => result.map_err(|error| error.to_string()),
                    () = hang_up => return Err(io::ErrorKind::BrokenPipe.into()),
                };
                answer.write_all((serde_json::to_string(&result)? + "\n").as_bytes()).await?;
                answer.shutdown().await
            };
            tokio::try_join!(read, respond)
        })
    }

    pub(super) fn pipe(self, other: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Response {
        self.pipe_keeping(other, ())
    }

    /// Drops `kept` when the session ends.
    pub(super) fn pipe_keeping(
        self,
        mut other: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        kept: impl Send + 'static,
    ) -> Response {
        self.accept(|mut client| async move {
            let _kept = kept;
            copy_bidirectional(&mut client, &mut other).await
        })
    }
}
