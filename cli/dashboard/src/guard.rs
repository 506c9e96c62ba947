//! Keeps out other users of the machine (token), DNS rebinding (Host) and other pages in the browser (Origin).
//!
//! The token is the first segment of every path. A cookie would also be sent to every other port of this host.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use axum::{
    extract::{Request, State},
    middleware::Next,
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderValue, StatusCode, header, uri::Authority};
use subtle::ConstantTimeEq as _;

/// The time for a browser to start and use the launch link.
const TICKET_AGE_MAX: Duration = Duration::from_mins(2);

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
    trusted-types 'none'";

const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) struct Guard {
    pub(crate) address: SocketAddr,
    pub(crate) token: String,
    pub(crate) ticket: String,
    is_ticket_used: AtomicBool,
    started: Instant,
}

impl Guard {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, token: random(), ticket: random(), is_ticket_used: false.into(), started: Instant::now() }
    }

    /// The response to a request that must not reach a route.
    fn intercept(&self, request: &Request) -> Option<Response> {
        let forbidden = |why: &'static str| Some((StatusCode::FORBIDDEN, why).into_response());
        let host = request.headers().get(header::HOST).and_then(|it| it.to_str().ok());
        let Some(host) = host.filter(|host| is_loopback(host)) else {
            return forbidden("The dashboard answers only on localhost.\n");
        };
        let origin = request.headers().get(header::ORIGIN);
        if !origin.map_or(request.method().is_safe(), |origin| *origin == format!("http://{host}")) {
            return forbidden("The dashboard answers only its own pages.\n");
        }
        let mut segments = request.uri().path().split('/').skip(1);
        let first = segments.next().unwrap_or_default();
        let is = |secret: &str| bool::from(first.as_bytes().ct_eq(secret.as_bytes()));
        let home = || Redirect::to(&format!("/{}/", self.token)).into_response();
        if is(&self.token) {
            return segments.next().is_none().then(home);
        }
        if is(&self.ticket)
            && self.started.elapsed() < TICKET_AGE_MAX
            && !self.is_ticket_used.swap(true, Ordering::Relaxed)
        {
            return Some(home());
        }
        forbidden("This link is incomplete or has expired. Open the link that `bocage dashboard` prints.\n")
    }
}

pub(crate) async fn check(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let mut response = match guard.intercept(&request) {
        Some(response) => response,
        None => next.run(request).await,
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Any port is accepted, because an SSH tunnel can change it.
fn is_loopback(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
    })
}

pub(crate) fn random() -> String {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system provides randomness");
    data_encoding::HEXLOWER.encode(&bytes)
}
