//! HTTP exchanges over a unix socket, TCP or TLS. HTTP/1.1 throughout, because some requests become byte streams.

use std::{env, error::Error, fs, iter, net::SocketAddr, path::Path, time::Duration};

use bytes::Bytes;
use http::{Method, Response, header};
use http_body_util::BodyExt as _;
use reqwest::{Client, ClientBuilder, redirect};
use tokio::time::timeout;

/// A node that takes longer to take the connection is not there.
pub const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Below the time after which a node closes an idle connection.
const POOLED_MAX: Duration = Duration::from_secs(5);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum Broken {
    /// Nothing was asked.
    #[error("{0}")]
    Connect(String),
    /// It was asked, and the connection broke.
    #[error("connection lost: {0}")]
    Lost(String),
    /// It was asked, and there was no answer in time.
    #[error("no response within {0:?}")]
    Late(Duration),
}

impl From<reqwest::Error> for Broken {
    fn from(error: reqwest::Error) -> Self {
        let cause = iter::successors(error.source(), |cause| (*cause).source()).last().unwrap_or(&error).to_string();
        if error.is_connect() || error.is_builder() { Self::Connect(cause) } else { Self::Lost(cause) }
    }
}

/// What to ask.
pub struct Asked<'a> {
    pub method: Method,
    /// Path and query, as signed.
    pub path: &'a str,
    /// Of the Host header; `None`: the target's.
    pub host: Option<&'a str>,
    pub headers: Vec<(header::HeaderName, header::HeaderValue)>,
    pub body: Bytes,
}

impl<'a> Asked<'a> {
    pub fn get(path: &'a str) -> Self {
        Self { method: Method::GET, path, host: None, headers: Vec::new(), body: Bytes::new() }
    }
}

/// The way to one node.
#[derive(Clone, Debug)]
pub struct Channel {
    client: Client,
    origin: String,
}

impl Channel {
    /// Trusts only `key` if there is one, and otherwise the public roots and `$SSL_CERT_FILE`.
    pub fn tls(address: &str, key: Option<[u8; 32]>) -> Result<Self, Broken> {
        let unusable = |error: &dyn Error| Broken::Connect(format!("cannot use SSL_CERT_FILE: {error}"));
        let mut tls = if let Some(key) = key {
            bocage_tls::pinned_client(key)
        } else {
            let roots = env::var_os("SSL_CERT_FILE").map(fs::read).transpose().map_err(|error| unusable(&error))?;
            bocage_tls::webpki_client(roots.as_deref()).map_err(|error| unusable(&error))?
        };
        // On a node's HTTPS port, a server name selects an app, and its absence the tenants' endpoint.
        tls.enable_sni = key.is_none();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let builder = Client::builder().tls_backend_preconfigured(tls);
        // Any other address goes through `HTTPS_PROXY`, unless `NO_PROXY` lists it.
        Self::new(if is_loopback(address) { builder.no_proxy() } else { builder }, format!("https://{address}"))
    }

    pub fn tcp(address: &str) -> Result<Self, Broken> {
        Self::plain(Client::builder(), address)
    }

    #[cfg(unix)]
    pub async fn send_to_socket(path: &Path, asked: Asked<'_>) -> Result<reqwest::Response, Broken> {
        let (fitting, _directory) =
            bocage_api::directory::fitting(path).map_err(|error| Broken::Connect(error.to_string()))?;
        Self::plain(Client::builder().unix_socket(fitting), "localhost")?.send(asked).await
    }

    #[cfg(not(unix))]
    pub async fn send_to_socket(_: &Path, _: Asked<'_>) -> Result<reqwest::Response, Broken> {
        Err(Broken::Connect("a node's socket works only on its own machine".into()))
    }

    fn plain(builder: ClientBuilder, address: &str) -> Result<Self, Broken> {
        // reqwest requires a TLS configuration even where it uses none.
        let builder = builder.tls_backend_preconfigured(bocage_tls::pinned_client([0; 32]));
        Self::new(builder.no_proxy(), format!("http://{address}"))
    }

    fn new(builder: ClientBuilder, origin: String) -> Result<Self, Broken> {
        let builder = builder.http1_only().redirect(redirect::Policy::none());
        // A byte stream may rest behind a full window for as long as its reader likes.
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        let builder = builder.connect_timeout(CONNECT_MAX).pool_idle_timeout(POOLED_MAX);
        Ok(Self { client: builder.build()?, origin })
    }

    pub async fn send(&self, asked: Asked<'_>) -> Result<reqwest::Response, Broken> {
        let mut request = self.client.request(asked.method, format!("{}{}", self.origin, asked.path));
        if let Some(host) = asked.host {
            request = request.header(header::HOST, host);
        }
        Ok(request.headers(asked.headers.into_iter().collect()).body(asked.body).send().await?)
    }
}

pub async fn whole(
    response: impl Future<Output = Result<reqwest::Response, Broken>>,
    within: Duration,
) -> Result<Response<Bytes>, Broken> {
    let answer = async {
        let (parts, body) = Response::from(response.await?).into_parts();
        Ok(Response::from_parts(parts, body.collect().await?.to_bytes()))
    };
    timeout(within, Box::pin(answer)).await.unwrap_or(Err(Broken::Late(within)))
}

/// Whether a failure to reach this address may be a proxy's.
pub(crate) fn may_use_proxy(address: &str) -> bool {
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    !is_loopback(address) && ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"].into_iter().any(is_set)
}

/// A proxy would take such an address for its own.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host == "localhost"
        || host.ends_with(".localhost")
        || address.parse().is_ok_and(|it: SocketAddr| it.ip().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_reached_without_the_proxy() {
        assert!(["127.0.0.1:443", "[::1]:443", "localhost:1", "a.localhost:1"].into_iter().all(is_loopback));
        assert!(!["203.0.113.1:443", "localhost.example:443", "notlocalhost:1"].into_iter().any(is_loopback));
    }
}
