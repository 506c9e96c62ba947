//! Inside the mesh a WebSocket is an ordinary exchange whose two bodies carry its bytes, so it is routed, retried and
//! flow-controlled like any other. Only the client's edge and the container's node see an HTTP upgrade.

use std::sync::{Arc, Mutex};

use bocage_node_core::runtime::Activity;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version, header, request::Parts,
};
use http_body::Frame;
use http_body_util::BodyExt as _;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::mpsc,
};

use crate::{
    PeerStream,
    body::{self, Body, BoxError, Polled, full},
    headers,
};

/// Between edges: the request asks for a WebSocket, or the response accepts.
const MARK: HeaderName = HeaderName::from_static("x-bocage-upgrade");
const PROTOCOL: HeaderValue = HeaderValue::from_static("websocket");

/// A request extension with the client's bytes. Runtimes that ignore it see a plain GET.
#[derive(Clone)]
struct Offered(Arc<Mutex<Option<Body>>>);

/// A response extension: the body is the app's bytes.
#[derive(Clone)]
struct Accepted;

/// At the client's edge, before hop-by-hop headers are removed.
pub(super) fn requested(parts: &mut Parts) -> Option<OnUpgrade> {
    let upgrade = parts.extensions.remove()?;
    let lists = |name, token| headers::list(&parts.headers, name).any(|it| it.eq_ignore_ascii_case(token));
    let asks = parts.method == Method::GET
        && parts.version == Version::HTTP_11
        && lists(header::UPGRADE, "websocket")
        && lists(header::CONNECTION, "upgrade");
    asks.then_some(upgrade)
}

/// Marks one attempt's request, and returns what feeds its body.
pub(super) fn offer(request: &mut Request<Body>) -> mpsc::Sender<Polled> {
    let (sender, body) = body::channel(2);
    request.headers_mut().insert(MARK, PROTOCOL);
    *request.body_mut() = body;
    sender
}

/// Switches the client's connection if the app accepted.
pub(super) fn switch(
    mut response: Response<Body>,
    client: OnUpgrade,
    to_app: mpsc::Sender<Polled>,
    activity: Activity,
) -> Response<Body> {
    if response.headers_mut().remove(MARK).is_none() {
        // An interrupted request body would reset the stream that carries the response.
        let _ = to_app.try_send(None);
        return response;
    }
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    set_upgrade(response.headers_mut());
    response.map(|from_app| {
        splice(client, from_app, to_app, activity);
        full("")
    })
}

/// At the instance's node: hides the offer from runtimes that have no use for it.
pub(super) fn unmark(mut request: Request<Body>) -> Request<Body> {
    if request.headers_mut().remove(MARK).is_some() {
        let from_client = std::mem::replace(request.body_mut(), full(""));
        request.extensions_mut().insert(Offered(Arc::new(Mutex::new(Some(from_client)))));
    }
    request
}

/// For a runtime: wraps the bytes that the client sends, whether as a body or over a WebSocket.
pub fn map_incoming(request: Request<Body>, wrap: impl FnOnce(Body) -> Body) -> Request<Body> {
    let Some(Offered(offered)) = request.extensions().get().cloned() else { return request.map(wrap) };
    let mut from_client = bocage_task::lock(&offered);
    *from_client = from_client.take().map(wrap);
    request
}

/// Whether a runtime's response accepts a WebSocket, so that the client gets status 101.
#[must_use]
pub fn is_websocket(response: &Response<Body>) -> bool {
    response.extensions().get::<Accepted>().is_some()
}

/// After the app's own headers are sanitised.
pub(super) fn mark(response: &mut Response<Body>) {
    if is_websocket(response) {
        response.headers_mut().insert(MARK, PROTOCOL);
    }
}

/// Turns an offer into an upgrade request, and returns the client's bytes.
pub(super) fn take_offer(request: &mut Request<Body>) -> Option<Body> {
    let from_client = request.extensions_mut().remove::<Offered>()?.0.lock().ok()?.take()?;
    set_upgrade(request.headers_mut());
    Some(from_client)
}

/// Turns the app's 101 into a streaming response.
pub(super) fn accept(mut response: Response<Body>, from_client: Body, activity: Activity) -> Response<Body> {
    let (to_client, body) = body::channel(2);
    splice(hyper::upgrade::on(&mut response), from_client, to_client, activity);
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().remove(header::CONTENT_LENGTH);
    response.extensions_mut().insert(Accepted);
    response.map(|_| body)
}

fn set_upgrade(headers: &mut HeaderMap) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, PROTOCOL);
}

fn splice(connection: OnUpgrade, incoming: Body, outgoing: mpsc::Sender<Polled>, activity: Activity) {
    let incoming = activity.watch(incoming);
    let copy = async move { copy(TokioIo::new(connection.await?), incoming, outgoing).await };
    tokio::spawn(async move { activity.bound(copy).await });
}

/// Joins a byte stream to a pair of bodies, until both directions have ended.
pub(super) async fn copy(
    stream: impl PeerStream,
    mut incoming: Body,
    outgoing: mpsc::Sender<Polled>,
) -> Result<(), BoxError> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let write = async {
        while let Some(frame) = incoming.frame().await {
            let bytes = frame?.into_data().unwrap_or_default();
            // The other end may have closed with its last bytes still unread, so reading goes on.
            if writer.write_all(&bytes).await.is_err() || writer.flush().await.is_err() {
                return Ok(());
            }
        }
        Ok::<_, BoxError>(writer.shutdown().await?)
    };
    let read = async {
        loop {
            let mut bytes = Vec::with_capacity(16 << 10);
            let is_end = reader.read_buf(&mut bytes).await? == 0;
            if outgoing.send((!is_end).then(|| Ok(Frame::data(bytes.into())))).await.is_err() || is_end {
                return Ok(());
            }
        }
    };
    tokio::try_join!(write, read).map(drop)
}
