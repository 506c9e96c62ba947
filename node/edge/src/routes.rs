//! Chooses among an app's routes, by hostname and then by whole segments of the normalised path.

use std::borrow::Cow;

use bocage_protocol::{
    app::subdomains,
    network::Route,
    refusal::{Code, Refusal},
};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use percent_encoding::percent_decode_str;

use crate::Body;

/// On a request for a stripped prefix itself: the same target with a final slash.
#[derive(Clone)]
struct WithSlash(HeaderValue);

/// Returns the most specific route that matches, and gives the request the path that its service should see.
pub fn apply<'a, B>(routes: &'a [Route], zone: &str, request: &mut Request<B>) -> Result<Option<&'a Route>, Refusal> {
    if routes.is_empty() {
        return Ok(None);
    }
    let uri = request.uri().clone();
    let host = uri.host().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
    let host = subdomains::split(&host, zone).map_or(&host[..], |(label, _)| label);
    let segments = without_dots(uri.path());
    let for_host = routes.iter().filter(|it| it.host.as_ref().is_none_or(|name| name == host));
    let matches = for_host.filter_map(|it| Some((it, below(&it.path, &segments)?)));
    let Some((route, rest)) = matches.max_by_key(|(it, _)| (it.host.is_some(), it.path.len())) else { return Ok(None) };
    if route.path.is_empty() {
        return Ok(Some(route));
    }
    if rest.iter().any(|it| hides_dots(it)) {
        return Err(Refusal::definite(Code::Invalid, "the path has an ambiguous \"..\" segment"));
    }
    let invalid = || Refusal::definite(Code::Invalid, "the app's route does not give a valid path");
    let mut target = route.path.clone();
    if route.strip_prefix {
        request.headers_mut().insert("x-forwarded-prefix", HeaderValue::from_str(&target).map_err(|_| invalid())?);
        if rest.is_empty() {
            let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
            let location = HeaderValue::try_from(format!("{target}/{query}")).map_err(|_| invalid())?;
            request.extensions_mut().insert(WithSlash(location));
        }
        target = if rest.is_empty() { "/" } else { "" }.into();
    }
    target.extend(rest.iter().flat_map(|it| ["/", it]).chain(uri.query().into_iter().flat_map(|it| ["?", it])));
    let mut parts = uri.into_parts();
    parts.path_and_query = Some(target.try_into().map_err(|_| invalid())?);
    *request.uri_mut() = Uri::from_parts(parts).map_err(|_| invalid())?;
    Ok(Some(route))
}

/// After [`apply`]: sends a reader from a stripped prefix such as `/docs` to `/docs/`, where relative links work. The
/// service cannot do that, because it sees `/` for both.
#[doc(hidden)]
#[inline]
pub fn redirect<B>(route: &Route, request: &Request<B>) -> Option<Response<Body>> {
    if !route.strip_prefix {
        return None;
    }
    let WithSlash(location) = request.extensions().get()?;
    // WebSocket clients follow no redirects, and other methods' responses are not pages.
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    if !is_read || request.headers().contains_key(header::SEC_WEBSOCKET_VERSION) {
        return None;
    }
    let mut response = Response::new(Body::default());
    // Browsers would remember a permanent one after the route has changed.
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(header::LOCATION, location.clone());
    Some(response)
}

/// RFC 3986, 5.2.4. Empty segments and escapes are kept, because they matter to some apps.
fn without_dots(path: &str) -> Vec<&str> {
    let (mut kept, mut ends_in_dots) = (Vec::new(), false);
    for segment in path.split('/').skip(1) {
        let decoded = decode(segment);
        ends_in_dots = matches!(&*decoded, b"." | b"..");
        match &*decoded {
            b"." => {}
            b".." => _ = kept.pop(),
            _ => kept.push(segment),
        }
    }
    kept.extend(ends_in_dots.then_some(""));
    kept
}

/// The segments that follow `prefix`.
fn below<'a>(prefix: &str, segments: &'a [&'a str]) -> Option<&'a [&'a str]> {
    let mut rest = segments.iter();
    let is_next = |wanted: &str| rest.find(|it| !it.is_empty()).is_some_and(|it| decode(it) == wanted.as_bytes());
    prefix.split('/').skip(1).all(is_next).then_some(rest.as_slice())
}

/// Some servers read `..%2f`, `..\` or `..;` as a parent directory, which would lead outside the route's prefix.
fn hides_dots(segment: &str) -> bool {
    decode(segment).split(|it| b"/\\".contains(it)).any(|it| it == b".." || it.starts_with(b"..;"))
}

fn decode(segment: &str) -> Cow<'_, [u8]> {
    percent_decode_str(segment).into()
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{manifest::Manifest, network::Network};

    use super::*;

    #[test]
    fn the_most_specific_route_gets_the_normalised_path() {
        let text = "app = 'a'\ncontainer.image = 'a'\nroutes = [
            { path = '/api/v2', to = 2, strip_prefix = true }, { path = '/api', to = 1 },
            { host = 'admin', to = 3 }, { host = 'example.org', path = '/shop', to = 4 }]";
        let routes = Network::of(&Manifest::parse(text).unwrap().env).routes;
        for (url, expected) in [
            ("a.t.zone/api", "1 /api"),
            ("a.t.zone/apiary", "0 /apiary"),
            ("a.t.zone/API", "0 /API"),
            ("a.t.zone/api%2fx", "0 /api%2fx"),
            ("a.t.zone//%61pi/a%2Fb//c?d=/../", "1 /api/a%2Fb//c?d=/../"),
            ("a.t.zone/../private/%2e%2E/api/x/..", "1 /api/"),
            ("a.t.zone/api/../x", "0 /api/../x"),
            ("a.t.zone/api/..%2fprivate", "rejected"),
            ("a.t.zone/api/..;/private", "rejected"),
            ("a.t.zone/api/main..topic", "1 /api/main..topic"),
            ("a.t.zone/api/v2?q", "2 /?q"),
            ("a.t.zone/api//v2/./x/", "2 /x/"),
            ("Admin.a.t.zone.:8080/api/v2", "3 /api/v2"),
            ("admin.t.zone/", "0 /"),
            ("admin.example.org/shop", "0 /shop"),
            ("example.org/shop/", "4 /shop/"),
            ("example.org/api", "1 /api"),
        ] {
            let mut request = Request::get(format!("http://{url}")).body(()).unwrap();
            let seen = apply(&routes, "zone", &mut request).map_or("rejected".into(), |route| {
                format!("{} {}", route.map_or(0, |it| it.to.port), request.uri().path_and_query().unwrap())
            });
            assert_eq!(seen, expected, "{url}");
            assert_eq!(request.headers().contains_key("x-forwarded-prefix"), expected.starts_with('2'));
        }
    }

    #[test]
    fn a_read_of_a_stripped_prefix_is_redirected_to_its_final_slash() {
        let text = "app = 'a'\ncontainer.image = 'a'\nroutes = [
            { path = '/docs', to = 1, strip_prefix = true }, { path = '/api', to = 2 }]";
        let routes = Network::of(&Manifest::parse(text).unwrap().env).routes;
        let get = |path| Request::get(format!("http://a.t.zone{path}"));
        for (request, expected) in [
            (get("/docs"), Some("/docs/")),
            (get("/docs?a=/b").method("HEAD"), Some("/docs/?a=/b")),
            (get("//%64ocs"), Some("/docs/")),
            (get("/docs/"), None),
            (get("/docs/page"), None),
            (get("/api"), None),
            (get("/docs").method("POST"), None),
            (get("/docs").header("sec-websocket-version", "13"), None),
        ] {
            let mut request = request.body(()).unwrap();
            let shown = format!("{request:?}");
            let route = apply(&routes, "zone", &mut request).unwrap().unwrap();
            let response = redirect(route, &request);
            assert_eq!(response.as_ref().map(|it| it.headers()["location"].to_str().unwrap()), expected, "{shown}");
        }
    }
}
