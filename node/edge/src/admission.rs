//! Validates a client's request and puts it in one form, whatever its HTTP version and wherever it will run.
use std::{borrow::Cow, net::IpAddr, sync::OnceLock};

use bocage_protocol::refusal::{Code, Refusal};
use http::{
    HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, Version, header,
    request::Parts,
    uri::{Authority, PathAndQuery, Scheme},
};

use crate::{
    Body, headers,
    problem::with_status,
    proxy::{self, Client, TrustedProxy},
    tls::Secured,
};

/// The request target, header names and header values together. Past it the response is 431.
const HEADER_BYTES_MAX: usize = 64 << 10;
/// Header fields of one request, with all cookies counted as one. Past it the response is 431.
const FIELDS_MAX: usize = 256;
/// The longest `Idempotency-Key`.
const KEY_BYTES_MAX: usize = 255;

/// A request that reaches no app.
#[derive(Debug)]
pub(super) struct Rejected(StatusCode, String);

impl Rejected {
    fn bad(detail: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, detail.into())
    }

    pub(super) fn response(self) -> Response<Body> {
        with_status(self.0, &Refusal::definite(Code::Invalid, self.1))
    }
}

/// What the requests of one connection have in common, so that it is parsed and formatted once.
pub(super) struct Visitor {
    peer: Client,
    first_host: OnceLock<Host>,
}

#[derive(Clone)]
pub(super) struct Host {
    authority: Authority,
    text: HeaderValue,
    /// To route by: lower case, without port or final dot.
    pub(super) name: String,
}

impl Visitor {
    pub(super) fn new(peer: IpAddr) -> Self {
        Self { peer: peer.into(), first_host: OnceLock::new() }
    }

    fn host(&self, parts: &Parts) -> Result<Cow<'_, Host>, Rejected> {
        let lines = parts.headers.get_all(header::HOST).into_iter().map(HeaderValue::as_bytes);
        let named = lines.chain(parts.uri.authority().map(|it| it.as_str().as_bytes()));
        if let Some(host) = self.first_host.get().filter(|host| named.eq([host.text.as_bytes()])) {
            return Ok(Cow::Borrowed(host));
        }
        let authority = authority(parts)?;
        let text = authority.as_str().try_into().map_err(|_| Rejected::bad("the request's hostname is invalid"))?;
        let host = Host { name: authority.host().trim_end_matches('.').to_ascii_lowercase(), authority, text };
        self.first_host.get_or_init(|| host.clone());
        Ok(Cow::Owned(host))
    }
}

/// Also returns the client's address behind any trusted proxies.
pub(super) fn admit<'a>(
    parts: &mut Parts,
    visitor: &'a Visitor,
    trusted: &[TrustedProxy],
) -> Result<(Cow<'a, Host>, IpAddr), Rejected> {
    if parts.method == Method::CONNECT {
        return Err(Rejected(StatusCode::NOT_IMPLEMENTED, "CONNECT is not supported".into()));
    }
    if headers::list(&parts.headers, header::TRANSFER_ENCODING).any(|coding| !coding.eq_ignore_ascii_case("chunked")) {
        return Err(Rejected(StatusCode::NOT_IMPLEMENTED, "the only supported transfer coding is chunked".into()));
    }
    let host = visitor.host(parts)?;
    join_cookies(&mut parts.headers);
    check_sizes(parts)?;
    headers::sanitise(&mut parts.headers);
    // The edge itself sends 100 Continue, when the body is first read.
    parts.headers.remove(header::EXPECT);
    // Later hops use another version, and compression must know of this one.
    if parts.version == Version::HTTP_10 {
        parts.headers.append(header::VIA, HeaderValue::from_static("1.0 bocage"));
    }
    let (client, mut scheme) = proxy::identify(&mut parts.headers, &visitor.peer, &host.text, trusted);
    if parts.extensions.get::<Secured>().is_some() {
        scheme = Scheme::HTTPS;
        parts.headers.insert(headers::FORWARDED_PROTO, HeaderValue::from_static("https"));
    }
    make_absolute(parts, scheme, host.authority.clone())?;
    Ok((host, client))
}

/// The request target's authority outranks `Host` (RFC 9112, 3.2).
pub(super) fn authority(parts: &Parts) -> Result<Authority, Rejected> {
    let mut lines = parts.headers.get_all(header::HOST).iter();
    let named = lines.next().map(|host| Authority::try_from(host.as_bytes())).transpose();
    let (Ok(named), None) = (named, lines.next()) else {
        return Err(Rejected::bad("the request needs one valid Host header"));
    };
    let target = parts.uri.authority().cloned();
    if parts.version == Version::HTTP_2 && target.is_some() && named.is_some() && target != named {
        return Err(Rejected::bad("the Host header differs from :authority"));
    }
    let authority = target.or(named).ok_or_else(|| Rejected::bad("the request has no hostname"))?;
    let port = authority.as_str().strip_prefix(authority.host()).filter(|rest| !rest.contains('@'));
    let valid = port.is_some_and(|port| port.len() <= 1 || authority.port().is_some())
        && (1..=254).contains(&authority.host().len());
    valid.then_some(authority).ok_or_else(|| Rejected::bad("the request's hostname or port is invalid"))
}

/// Runtimes take the scheme and authority from the URI.
pub(super) fn make_absolute(parts: &mut Parts, scheme: Scheme, authority: Authority) -> Result<(), Rejected> {
    if parts.headers.get(header::HOST).is_none_or(|host| host != authority.as_str())
        && let Ok(host) = HeaderValue::from_str(authority.as_str())
    {
        parts.headers.insert(header::HOST, host);
    }
    let mut uri = std::mem::take(&mut parts.uri).into_parts();
    (uri.scheme, uri.authority) = (Some(scheme), Some(authority));
    uri.path_and_query.get_or_insert_with(|| PathAndQuery::from_static("/"));
    parts.uri =
        Uri::from_parts(uri).map_err(|error| Rejected::bad(format!("the request target is invalid: {error}")))?;
    Ok(())
}

/// RFC 9113, 8.2.3.
fn join_cookies(headers: &mut HeaderMap) {
    let cookies: Vec<&[u8]> = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, joined);
    }
}

fn check_sizes(parts: &Parts) -> Result<(), Rejected> {
    // Without `Host`, which only HTTP/1.1 has.
    let fields = || parts.headers.iter().filter(|(name, _)| *name != header::HOST);
    let target = parts.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let bytes: usize = fields().map(|(name, value)| name.as_str().len() + value.len()).sum();
    if (parts.headers.len() > FIELDS_MAX && fields().count() > FIELDS_MAX) || target + bytes > HEADER_BYTES_MAX {
        let detail =
            format!("a request is limited to {FIELDS_MAX} headers and {HEADER_BYTES_MAX} bytes of URL and headers");
        return Err(Rejected(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, detail));
    }
    let mut keys = parts.headers.get_all(headers::IDEMPOTENCY_KEY).iter();
    if keys.next().is_some_and(|key| !(1..=KEY_BYTES_MAX).contains(&key.len())) || keys.next().is_some() {
        return Err(Rejected::bad(format!("an Idempotency-Key must be 1 to {KEY_BYTES_MAX} bytes, in one header")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As a connection's first request, which must give the same as after a request for `a`.
    fn admitted(fields: &[(&str, &str)]) -> Option<(String, HeaderMap)> {
        let ask = |visitor: &Visitor, fields: &[(&str, &str)]| {
            let request =
                fields.iter().fold(http::Request::get("/path"), |request, (name, value)| request.header(*name, *value));
            let (mut parts, ()) = request.body(()).unwrap().into_parts();
            Some((admit(&mut parts, visitor, &[]).ok()?.0.name.clone(), parts.headers))
        };
        let [fresh, used] = [(); 2].map(|()| Visitor::new([127, 0, 0, 1].into()));
        ask(&used, &[("host", "a")]).unwrap();
        let first = ask(&fresh, fields);
        assert_eq!(ask(&used, fields), first);
        first
    }

    #[test]
    fn a_host_is_compared_without_case_port_and_final_dot() {
        assert_eq!(admitted(&[("host", "Guestbook.Example.ORG:8080")]).unwrap().0, "guestbook.example.org");
        assert_eq!(admitted(&[("host", "example.org.")]).unwrap().0, "example.org");
    }

    #[test]
    fn a_missing_invalid_or_repeated_host_is_rejected() {
        for host in ["", "a b", "user@a", "a@a", "a:port", "a:99999", "a/b"] {
            assert_eq!(admitted(&[("host", host)]), None, "{host}");
        }
        assert_eq!(admitted(&[]), None);
        assert_eq!(admitted(&[("host", "a"), ("host", "b")]), None);
    }

    #[test]
    fn a_client_cannot_forge_what_edges_say_to_each_other() {
        let (_, headers) = admitted(&[
            ("host", "a"),
            ("x-bocage-instance", "c/3"),
            ("x-forwarded-for", "203.0.113.9"),
            ("connection", "X-Hop, x-forwarded-for"),
            ("x-hop", "1"),
        ])
        .unwrap();
        assert!(!headers.contains_key("x-bocage-instance") && !headers.contains_key("x-hop"), "{headers:?}");
        assert_eq!(headers["x-forwarded-for"], "127.0.0.1");
    }
}
