//! A client's request body.
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::Version;
use http_body::{Body, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use crate::body::{BoxError, Polled};

/// The rest of a body that the app did not read is discarded for this long. Closing at once would make a client that
/// is still sending lose the response (RFC 9112, 9.6).
const LINGER_MAX: Duration = Duration::from_secs(30);

pub(super) struct Upload {
    /// `None` after its end.
    body: Option<Incoming>,
    version: Version,
}

impl Upload {
    pub(super) fn new(body: Incoming, version: Version) -> Self {
        Self { body: Some(body), version }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        if let Some(frame) = ready!(Pin::new(body).poll_frame(cx)) {
            return Poll::Ready(Some(frame.map_err(Into::into)));
        }
        // hyper reports a reset with NO_ERROR as a normal end.
        let was_reset = self.version == Version::HTTP_2 && !self.is_end_stream();
        self.body = None;
        Poll::Ready(was_reset.then(|| Err("the client reset its upload".into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(mut body) = self.body.take_if(|body| !body.is_end_stream())
            && let Ok(executor) = tokio::runtime::Handle::try_current()
        {
            let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
            executor.spawn(async { tokio::time::timeout(LINGER_MAX, discard).await });
        }
    }
}

#[cfg(test)]
mod tests {
    use http::{Request, Response};
    use hyper::{server::conn::http2, service::service_fn};
    use hyper_util::rt::{TokioExecutor, TokioIo};

    use super::*;

    #[tokio::test]
    async fn an_upload_that_is_reset_without_an_error_code_is_incomplete() {
        let (client, server) = tokio::io::duplex(4_096);
        let (tell, mut uploads) = tokio::sync::mpsc::unbounded_channel();
        let service = service_fn(move |request: Request<Incoming>| {
            assert!(tell.send(Upload::new(request.into_body(), Version::HTTP_2)).is_ok());
            std::future::pending::<Result<Response<String>, hyper::Error>>()
        });
        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(server), service));
        let (mut client, connection) = h2::client::handshake(client).await.unwrap();
        tokio::spawn(connection);
        for is_complete in [true, false] {
            let (_response, mut body) =
                client.send_request(Request::post("http://app/").body(()).unwrap(), false).unwrap();
            body.send_data(Bytes::from("hello"), is_complete).unwrap();
            let upload = uploads.recv().await.unwrap();
            if !is_complete {
                body.send_reset(h2::Reason::NO_ERROR);
            }
            assert_eq!(upload.collect().await.is_ok(), is_complete);
        }
    }
}
