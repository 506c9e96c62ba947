//! Hashes a keyed request's body and records its response, while both stream.
use std::time::Duration;

use bocage_node_core::runtime::Activity;
use bocage_protocol::id::ContentHash;
use futures::future::{BoxFuture, ready};
use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::record::{Record, Recorded, Slot};
use crate::body::{self, Body, Polled};

/// A larger response body is not recorded. A repeat then gets 409 and does not run.
const RECORDED_BYTES_MAX: usize = 256 << 10;
/// A response that is not complete this long after its head counts as a stream, and is not held back.
const HOLD_MAX: Duration = Duration::from_millis(100);
/// A complete response is held back this long for its record to commit.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);
const HELD_FRAMES: usize = 16;

/// The request body's hash, or `None` if the body was interrupted.
pub(super) type Hashing = BoxFuture<'static, Option<ContentHash>>;

/// Reads `body` to its end, even if the guest does not.
pub(super) fn hash_upload(body: &mut Body, known: Option<ContentHash>, activity: Activity) -> Hashing {
    if known.is_some() {
        return Box::pin(ready(known));
    }
    let (sender, copy) = body::channel(2);
    let upload = std::mem::replace(body, copy);
    let task = tokio::spawn(async move { activity.bound(hash(upload, Some(sender))).await? });
    Box::pin(async { task.await.ok()? })
}

pub(super) async fn hash(mut body: Body, copy: Option<mpsc::Sender<Polled>>) -> Option<ContentHash> {
    let mut hasher = blake3::Hasher::new();
    loop {
        let frame = body.frame().await.transpose().ok()?;
        let is_end = frame.is_none();
        if let Some(data) = frame.as_ref().and_then(|frame| frame.data_ref()) {
            hasher.update(data);
        }
        if let Some(copy) = &copy {
            let _guest_has_gone = copy.send(frame.map(Ok)).await;
        }
        if is_end {
            return Some(ContentHash(hasher.finalize().into()));
        }
    }
}

/// Returns the same response, normally after its record has committed.
pub(super) async fn record(
    slot: Slot,
    version: u64,
    hashing: Hashing,
    response: Response<Body>,
    activity: Activity,
) -> Response<Body> {
    let (head, original) = response.into_parts();
    let status = head.status;
    let headers = head.headers.iter().map(|(name, value)| (name.to_string(), value.as_bytes().into())).collect();
    let (client, body) = body::channel(HELD_FRAMES);
    let (complete, completed) = oneshot::channel();
    let recording = tokio::spawn(async move {
        // An interrupted response leaves the claim: its outcome is unknown.
        let Some(bytes) = activity.bound(copy(original, client)).await.flatten() else { return };
        let _ = complete.send(());
        let body_hash = hashing.await;
        let should_retry = matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS)
            || (body_hash.is_none() && status.as_u16() >= 400);
        if body_hash.is_none() && !should_retry {
            // The app accepted part of an upload. Its response does not answer a repeat with the whole body.
            return;
        }
        let body = (bytes.len() <= RECORDED_BYTES_MAX).then(|| bytes.into());
        let reply = Some(Recorded { status: status.as_u16(), headers, body });
        slot.finish(version, (!should_retry).then_some(Record { body_hash, reply })).await;
    });
    if timeout(HOLD_MAX, completed).await.is_ok() {
        let _ = timeout(COMMIT_WAIT_MAX, recording).await;
    }
    Response::from_parts(head, body)
}

/// Passes the body to the client, and returns its bytes up to just past [`RECORDED_BYTES_MAX`].
async fn copy(mut body: Body, client: mpsc::Sender<Polled>) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await.transpose().ok()? {
        let is_too_large = bytes.len() > RECORDED_BYTES_MAX;
        if let Some(data) = frame.data_ref().filter(|_| !is_too_large) {
            bytes.extend_from_slice(data);
        }
        if client.send(Some(Ok(frame))).await.is_err() && is_too_large {
            break;
        }
    }
    let _client_has_gone = client.send(None).await;
    Some(bytes)
}
