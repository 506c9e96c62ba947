//! HTTP exchanges over a unix socket, TCP or TLS. HTTP/1.1 throughout, because some requests become byte streams.

use std::{env, error::Error, fs, io, iter, time::Duration};

use bytes::Bytes;
use http::{Method, Response, header};
use http_body_util::BodyExt as _;
use reqwest::{Client, ClientBuilder, redirect};
use tokio::time::timeout;

use crate::target::Target;

/// A node that takes longer to take the connection is not there.
pub(crate) const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Below the time after which a node closes an idle connection.
const POOLED_MAX: Duration = Duration::from_secs(5);

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Broken {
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
pub(crate) struct Asked<'a> {
    pub(crate) method: Method,
    /// Path and query, as signed.
    pub(crate) path: &'a str,
    /// Of the Host header; `None`: the target's.
    pub(crate) host: Option<&'a str>,
    pub(crate) headers: Vec<(header::HeaderName, header::HeaderValue)>,
    pub(crate) body: Bytes,
}

impl<'a> Asked<'a> {
    pub(crate) fn get(path: &'a str) -> Self {
        Self { method: Method::GET, path, host: None, headers: Vec::new(), body: Bytes::new() }
    }
}

/// The way to one node.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    client: Client,
    origin: String,
}

impl Channel {
    /// Trusts only `key` if there is one, and otherwise the public roots and `$SSL_CERT_FILE`.
    pub(crate) fn tls(address: &str, key: Option<[u8; 32]>) -> Result<Self, Broken> {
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
        Self::new(Client::builder().tls_backend_preconfigured(tls), format!("https://{address}"))
    }

    fn plain(builder: ClientBuilder, address: &str) -> Result<Self, Broken> {
        // reqwest requires a TLS configuration even where it uses none.
        Self::new(builder.tls_backend_preconfigured(bocage_tls::pinned_client([0; 32])), format!("http://{address}"))
    }

    fn new(builder: ClientBuilder, origin: String) -> Result<Self, Broken> {
        let builder = builder.http1_only().no_proxy().redirect(redirect::Policy::none());
        // A byte stream may rest behind a full window for as long as its reader likes.
        let builder = builder.tcp_user_timeout(None).connect_timeout(CONNECT_MAX).pool_idle_timeout(POOLED_MAX);
        Ok(Self { client: builder.build()?, origin })
    }

    pub(crate) async fn send(&self, asked: Asked<'_>) -> Result<reqwest::Response, Broken> {
        let mut request = self.client.request(asked.method, format!("{}{}", self.origin, asked.path));
        if let Some(host) = asked.host {
            request = request.header(header::HOST, host);
        }
        Ok(request.headers(asked.headers.into_iter().collect()).body(asked.body).send().await?)
    }
}

/// Asks, and reads the whole answer.
pub(crate) async fn exchange(target: &Target, asked: Asked<'_>, within: Duration) -> Result<Response<Bytes>, Broken> {
    whole(open(target, asked), within).await
}

pub(crate) async fn whole(
    response: impl Future<Output = Result<reqwest::Response, Broken>>,
    within: Duration,
) -> Result<Response<Bytes>, Broken> {
    let answer = async {
        let (parts, body) = Response::from(response.await?).into_parts();
        Ok(Response::from_parts(parts, body.collect().await?.to_bytes()))
    };
    timeout(within, Box::pin(answer)).await.unwrap_or(Err(Broken::Late(within)))
}

/// Asks; the answer's body is still to be read.
pub(crate) async fn open(target: &Target, asked: Asked<'_>) -> Result<reqwest::Response, Broken> {
    match target {
        Target::Unix(path) => {
            let absent = |error: io::Error| Broken::Connect(error.to_string());
            let (fitting, _folder) = bocage_node::control::fitting(path).map_err(absent)?;
            Channel::plain(Client::builder().unix_socket(fitting), "localhost")?.send(asked).await
        }
        Target::Tcp(address) => Channel::plain(Client::builder(), address)?.send(asked).await,
        Target::Https(remote) => remote.session().await?.channel.send(asked).await,
    }
}
