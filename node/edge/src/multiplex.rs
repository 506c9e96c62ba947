//! The client's side of an HTTP/2 exchange with a peer, in the request's own task.
//!
//! hyper's client would pass each request through two more tasks.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream, client::SendRequest};
use http::{HeaderValue, Method, Request, Response, header};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt as _;

use crate::{
    Body,
    body::{BoxError, Polled},
    pool::SendError,
};

/// Resolves with the response's head. Dropping it before then resets the stream.
pub(super) async fn send(mut sender: SendRequest<Bytes>, request: Request<Body>) -> Result<Response<Body>, SendError> {
    let (mut head, body) = request.into_parts();
    let expects_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    if let Some(bytes) = body.size_hint().exact().filter(|bytes| *bytes > 0 || expects_body) {
        head.headers.entry(header::CONTENT_LENGTH).or_insert_with(|| bytes.into());
    }
    let is_empty = body.is_end_stream();
    let (mut response, stream) = sender
        .send_request(Request::from_parts(head, ()), is_empty)
        .map_err(|error| SendError { cause: error.into(), untouched: true })?;
    let response = if is_empty {
        response.await
    } else {
        let mut upload = Box::pin(upload(body, stream));
        tokio::select! {
            biased;
            _ = &mut upload => response.await,
            response = &mut response => response.inspect(|_| drop(tokio::spawn(upload))),
        }
    };
    let failure = |error| SendError { untouched: is_unprocessed(&error), cause: error.into() };
    let (head, stream) = response.map_err(failure)?.into_parts();
    let length = |value: &HeaderValue| value.to_str().ok()?.parse().ok();
    let left = head.headers.get(header::CONTENT_LENGTH).and_then(length).or(stream.is_end_stream().then_some(0));
    Ok(Response::from_parts(head, Body::new(Download { stream, left })))
}

/// RFC 9113, 8.7.
fn is_unprocessed(error: &h2::Error) -> bool {
    let reason = if error.is_go_away() { Reason::NO_ERROR } else { Reason::REFUSED_STREAM };
    error.is_remote() && error.reason() == Some(reason)
}

/// `None` if the body or the stream failed, which the response shows too.
async fn upload(mut body: Body, mut stream: SendStream<Bytes>) -> Option<()> {
    loop {
        let frame = tokio::select! {
            biased;
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return None,
            frame = body.frame() => frame,
        };
        match frame.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => {
                // At most one frame waits beyond the peer's window.
                stream.reserve_capacity(1);
                while !data.is_empty() && stream.capacity() == 0 {
                    poll_fn(|cx| stream.poll_capacity(cx)).await?.ok()?;
                }
                let is_last = body.is_end_stream();
                stream.send_data(data, is_last).ok()?;
                if is_last {
                    return Some(());
                }
            }
            Some(Ok(Err(trailers))) => return stream.send_trailers(trailers.into_trailers().ok()?).ok(),
            Some(Err(_)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return None;
            }
            None => return stream.send_data(Bytes::new(), true).ok(),
        }
    }
}

struct Download {
    stream: RecvStream,
    /// Bytes, if the peer has announced them.
    left: Option<u64>,
}

impl http_body::Body for Download {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        let frame = match ready!(self.stream.poll_data(cx)) {
            Some(data) => data.and_then(|data| {
                self.left = self.left.map(|left| left.saturating_sub(data.len() as u64));
                self.stream.flow_control().release_capacity(data.len()).map(|()| Some(Frame::data(data)))
            }),
            None => ready!(self.stream.poll_trailers(cx)).map(|trailers| trailers.map(Frame::trailers)),
        };
        Poll::Ready(match frame {
            // The peer has responded in full, and does not want the rest of the upload (RFC 9113, 8.1).
            Err(error) if error.is_reset() && error.reason() == Some(Reason::NO_ERROR) => None,
            frame => frame.map_err(Into::into).transpose(),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}
