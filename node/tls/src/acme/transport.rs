//! The HTTP client under instant-acme. It bounds each exchange, and turns error responses into [`AcmeError`]s while
//! their status and `Retry-After` header are still known.

use std::pin::Pin;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::response::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use instant_acme::{AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient, Problem};
use serde::de::DeserializeOwned;

use super::{Acme, AcmeError, Kind};
use crate::webpki_client;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(45);
/// The largest responses, chains and orders for 100 names, are under 64 KiB.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The longest rate-limit window at Let's Encrypt.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(7 * 24);
/// The longest pause between polls that a CA can ask for.
const POLL_SECONDS_MAX: u64 = 30;

#[derive(Clone)]
pub(super) struct Transport(reqwest::Client);

impl Transport {
    pub(super) fn new(acme: &Acme) -> Result<Self, AcmeError> {
        if !is_https(&acme.directory) {
            return Err(AcmeError::rejected(format!("the ACME directory {:?} is not an https:// URL", acme.directory))
                .fix(&format!("For Let's Encrypt, use {}", Acme::LETS_ENCRYPT)));
        }
        let tls = webpki_client(acme.root_pem.as_deref())
            .map_err(|error| AcmeError::rejected(format!("the ACME root certificate is unusable: {error}")))?;
        reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .https_only(true)
            .connect_timeout(CONNECT_TIME_MAX)
            .timeout(REQUEST_TIME_MAX)
            .build()
            .map(Self)
            .map_err(|error| AcmeError::rejected(format!("cannot create an HTTP client: {error}")))
    }

    pub(super) fn builder(&self) -> AccountBuilder {
        instant_acme::Account::builder_with_http(Box::new(self.clone()))
    }

    /// Fetches a public resource, and its `Retry-After`.
    pub(super) async fn get<T: DeserializeOwned>(&self, url: &str) -> Result<(T, Option<Duration>), AcmeError> {
        let (mut parts, body) = checked(url, self.0.get(url)).await?;
        let wait = take_retry_after(&mut parts.headers);
        let unexpected = |error| AcmeError::rejected(format!("unexpected response from {url}: {error}"));
        Ok((serde_json::from_slice(&body).map_err(unexpected)?, wait))
    }

    pub(super) async fn nonce(&self, url: &str) -> Result<String, AcmeError> {
        let headers = checked(url, self.0.head(url)).await?.0.headers;
        let nonce = headers.get("replay-nonce").and_then(|it| it.to_str().ok()).map(Into::into);
        nonce.ok_or_else(|| AcmeError::new(Kind::Transient, format!("the CA sent no nonce at {url}")))
    }

    pub(super) async fn post(&self, url: &str, jws: String) -> Result<(), AcmeError> {
        checked(url, self.0.post(url).header(CONTENT_TYPE, "application/jose+json").body(jws)).await.map(drop)
    }

    async fn exchange(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, AcmeError> {
        let (head, body) = request.into_parts();
        let Ok(body) = body.collect().await;
        let url = head.uri.to_string();
        let request = self.0.request(head.method.clone(), &url).headers(head.headers).body(body.to_bytes());
        let (mut parts, body) = send(&url, request).await?;
        let wait = take_retry_after(&mut parts.headers);
        if !parts.status.is_success() {
            let error = error_response(&url, parts.status, &body).wait(wait);
            // instant-acme retries these itself, with the nonce in this response.
            if error.kind != Kind::BadNonce {
                return Err(error);
            }
        }
        // The directory is the only resource that instant-acme fetches by GET.
        if head.method == Method::GET && !is_directory(&body) {
            return Err(AcmeError::rejected(format!("{url} is not an ACME directory")).fix("Check the CA's URL."));
        }
        if let Some(wait) = wait {
            parts.headers.insert(RETRY_AFTER, wait.as_secs().clamp(1, POLL_SECONDS_MAX).into());
        }
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let exchange = self.clone().exchange(request);
        Box::pin(async { exchange.await.map_err(|error| Error::Other(Box::new(error))) })
    }
}

/// For the requests that do not come from instant-acme.
async fn checked(url: &str, request: reqwest::RequestBuilder) -> Result<(Parts, Bytes), AcmeError> {
    let (mut parts, body) =
        send(url, request.header(USER_AGENT, concat!("bocage/", env!("CARGO_PKG_VERSION")))).await?;
    if !parts.status.is_success() {
        return Err(error_response(url, parts.status, &body).wait(take_retry_after(&mut parts.headers)));
    }
    Ok((parts, body))
}

async fn send(url: &str, request: reqwest::RequestBuilder) -> Result<(Parts, Bytes), AcmeError> {
    let response = request.send().await.map_err(|error| failed_exchange(url, &error))?;
    let (parts, body) = Response::<reqwest::Body>::from(response).into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    Ok((parts, body.map_err(|error| failed_exchange(url, &*error))?.to_bytes()))
}

/// instant-acme panics on a malformed directory or nonce URL, so both are checked before it sees them.
fn is_https(url: &str) -> bool {
    url.parse::<Uri>().is_ok_and(|uri| uri.scheme_str() == Some("https"))
}

fn is_directory(body: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(body).is_ok_and(|json| json["newNonce"].as_str().is_some_and(is_https))
}

fn take_retry_after(headers: &mut HeaderMap) -> Option<Duration> {
    let value = headers.remove(RETRY_AFTER)?;
    let text = value.to_str().ok()?.trim();
    let wait = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok()?,
    };
    Some(wait.min(RETRY_AFTER_MAX))
}

fn error_response(url: &str, status: StatusCode, body: &[u8]) -> AcmeError {
    let mut error = match serde_json::from_slice::<Problem>(body) {
        Ok(problem) if problem.r#type.is_some() => AcmeError::problem(&problem),
        _ => AcmeError::rejected(format!("the CA answered {status} at {url}")),
    };
    if status.is_server_error() {
        error.kind = Kind::Transient;
    }
    error
}

fn failed_exchange(url: &str, mut cause: &(dyn std::error::Error + 'static)) -> AcmeError {
    while let Some(source) = cause.source() {
        cause = source;
    }
    if cause.is::<LengthLimitError>() {
        return AcmeError::rejected(format!("the response from {url} exceeds {RESPONSE_BYTES_MAX} bytes"));
    }
    AcmeError::new(Kind::Transient, format!("cannot reach the CA at {url}: {cause}"))
}
