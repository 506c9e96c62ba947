//! Sends `object_store`'s requests with the caller's client. Timeouts limit silence, so that slow links work.
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::stream;
use http_body_util::BodyExt;
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};
use tokio::{sync::Notify, time::timeout};

use super::{RESPONSE_BYTES_MAX, clock::ServiceClock, failure::Failure};

/// For connecting, and for the answer to a small request.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(13);
/// Within a transfer. It covers draining the socket's buffer.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_mins(1);
const PIECE_BYTES: usize = 64 << 10;

#[derive(Debug, Clone)]
pub(super) struct Transport {
    client: reqwest::Client,
    clock: Arc<ServiceClock>,
    saw_delete_marker: Arc<AtomicBool>,
}

impl Transport {
    pub(super) fn new(client: reqwest::Client, clock: Arc<ServiceClock>) -> Self {
        Self { client, clock, saw_delete_marker: Arc::default() }
    }

    /// Only a bucket with versions makes delete markers.
    pub(super) fn has_seen_delete_marker(&self) -> bool {
        self.saw_delete_marker.load(Relaxed)
    }

    async fn send(&self, request: HttpRequest) -> Result<reqwest::Response, Failure> {
        let (head, body) = request.into_parts();
        let mut body = body.collect().await.map_err(|_| Failure::Malformed)?.to_bytes();
        let mut request = self.client.request(head.method, head.uri.to_string()).headers(head.headers);
        let progress = Arc::new(Notify::new());
        if body.len() > PIECE_BYTES {
            let progress = progress.clone();
            request = request.body(reqwest::Body::wrap_stream(stream::iter(std::iter::from_fn(move || {
                progress.notify_one();
                (!body.is_empty()).then(|| Ok::<_, Infallible>(body.split_to(body.len().min(PIECE_BYTES))))
            }))));
        } else if !body.is_empty() {
            request = request.body(body);
        }
        let silence = async {
            let mut limit = ANSWER_TIMEOUT;
            while timeout(limit, progress.notified()).await.is_ok() {
                limit = STALL_TIMEOUT;
            }
            Failure::silent(limit)
        };
        tokio::select! {
            biased;
            response = request.send() => Ok(response?),
            failure = silence => Err(failure),
        }
    }

    pub(super) async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let mut response = self.send(request).await?;
        self.clock.observe(response.headers());
        if response.headers().get("x-amz-delete-marker").is_some_and(|value| value == "true") {
            self.saw_delete_marker.store(true, Relaxed);
        }
        let announced = response.content_length().and_then(|length| usize::try_from(length).ok());
        let mut body = Vec::with_capacity(announced.unwrap_or(0).min(RESPONSE_BYTES_MAX));
        let stalled = |_| Failure::silent(STALL_TIMEOUT);
        while let Some(piece) = timeout(STALL_TIMEOUT, response.chunk()).await.map_err(stalled)?? {
            if body.len() + piece.len() > RESPONSE_BYTES_MAX {
                return Err(Failure::Malformed);
            }
            body.extend_from_slice(&piece);
        }
        if !response.status().is_success() {
            return Err(Failure::rejected(&response, &String::from_utf8_lossy(&body)));
        }
        Ok(http::Response::from(response).map(|_| body.into()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.exchange(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
