//! Serves the sign-up page and the provisioning API at the edge, and only over HTTPS.

use std::time::Duration;

use axum::{
    Router,
    response::{IntoResponse as _, Redirect},
};
use bocage_edge::Body;
use bocage_tls::Identity;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode, header, uri::Scheme};
use http_body_util::BodyExt as _;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;

use crate::{public::own_certificate::Certificate, settings::Hosting};

/// The time to read and answer a request.
const ANSWER_MAX: Duration = Duration::from_mins(1);

pub(super) struct Portal {
    pub(super) address: Address,
    pub(super) certificate: Certificate,
    pub(super) router: Router,
}

pub(super) struct Address {
    pub(super) hostname: String,
    /// For links, which must not depend on a request's headers.
    pub(super) origin: String,
    /// Otherwise a reverse proxy does, or the hostname is local.
    pub(super) terminates_tls: bool,
}

impl Address {
    pub(super) fn of(settings: &Hosting, http_port: u16) -> Result<Option<Self>, String> {
        let Hosting { customers, public, acme, edge, .. } = settings;
        let Some(hostname) = &customers.hostname else { return Ok(None) };
        let hostname = bocage_dns::hostname(hostname).map_err(|error| format!("customers.hostname: {error}"))?;
        let is_local = hostname.ends_with(".localhost");
        let is_certified =
            customers.certificate.is_some() || public.local_ca.is_some() || (acme.is_some() && !is_local);
        let port = public.https.filter(|_| is_certified).map(|it| public.https_port.unwrap_or(it.port()));
        let origin = match port {
            None if is_local => format!("http://{hostname}:{http_port}"),
            None if edge.trusted_proxies.is_empty() => {
                return Err(
                    "customers.hostname needs HTTPS\nSet public.https with [acme] or customers.certificate, or \
                            list your reverse proxy in edge.trusted_proxies."
                        .into(),
                );
            }
            None | Some(443) => format!("https://{hostname}"),
            Some(port) => format!("https://{hostname}:{port}"),
        };
        Ok(Some(Self { hostname, origin, terminates_tls: port.is_some() }))
    }
}

impl Portal {
    async fn respond(&self, request: axum::extract::Request) -> axum::response::Response {
        let (origin, path) = (&self.address.origin, request.uri().path());
        if let Some(token) = path.strip_prefix("/.well-known/acme-challenge/") {
            return self.certificate.challenge(token).ok_or(StatusCode::NOT_FOUND).into_response();
        }
        if request.uri().scheme() == Some(&Scheme::HTTPS) || origin.starts_with("http:") {
            let answer = TowerToHyperService::new(self.router.clone()).call(request);
            let answer = tokio::time::timeout(ANSWER_MAX, answer).await;
            answer.map_err(|_| StatusCode::GATEWAY_TIMEOUT).into_response()
        } else if request.method().is_safe() && !request.headers().contains_key(header::AUTHORIZATION) {
            Redirect::permanent(&format!("{origin}{path}")).into_response()
        } else {
            // A redirect would hide that the client sends its token unencrypted.
            (StatusCode::FORBIDDEN, format!("Use {origin}\n")).into_response()
        }
    }
}

impl bocage_edge::Portal for Portal {
    fn hostname(&self) -> &str {
        &self.address.hostname
    }

    fn identity(&self) -> Option<Identity> {
        self.certificate.identity()
    }

    fn answer(&self, request: Request<Body>) -> BoxFuture<'_, Response<Body>> {
        let request = request.map(axum::body::Body::new);
        Box::pin(async move { self.respond(request).await.map(into_edge_body) })
    }
}

fn into_edge_body(body: axum::body::Body) -> Body {
    Body::new(body.map_err(axum::Error::into_inner))
}
