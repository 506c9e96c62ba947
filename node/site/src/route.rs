//! Maps a decoded request path to a file of the tree.

use bocage_blob::Tree;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::layout::{INDEX, WELL_KNOWN, is_hidden};
use crate::media;

/// Includes backslashes and tabs, with which browsers could read a `Location` as another host.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

pub(crate) enum Route {
    /// A position in the tree.
    File(usize),
    Redirect(HeaderValue),
    NotFound,
}

pub(crate) fn route(tree: &Tree, spa: bool, path: &str, request: &Parts) -> Route {
    if is_hidden(path) {
        return Route::NotFound;
    }
    let page = |stem: &str| tree.position(&[stem, ".html"].concat());
    let index = |directory: &str| tree.position(&[directory, "/", INDEX].concat());
    // Relative links in a page work only if its URL ends with a slash exactly when it is a directory's index.
    let found = if path.is_empty() {
        tree.position(INDEX).map(Route::File)
    } else if let Some(stem) = path.strip_suffix('/') {
        index(stem).map(Route::File).or_else(|| page(stem).and_then(|_| redirect(stem, "", request)))
    } else {
        let file = tree.position(path).or_else(|| page(path));
        file.map(Route::File).or_else(|| index(path).and_then(|_| redirect(path, "/", request)))
    };
    match found {
        None if spa && is_app_route(path, &request.headers) => {
            tree.position(INDEX).map_or(Route::NotFound, Route::File)
        }
        found => found.unwrap_or(Route::NotFound),
    }
}

/// `path` is part of a path in the tree, so it does not start with a slash and the target stays on this host.
fn redirect(path: &str, suffix: &str, request: &Parts) -> Option<Route> {
    let (separator, query) = request.uri.query().map_or(("", ""), |query| ("?", query));
    format!("/{}{suffix}{separator}{query}", utf8_percent_encode(path, ESCAPED)).try_into().ok().map(Route::Redirect)
}

/// A missing script or image must be a 404 and not HTML. Routes such as `/users/jane.doe` contain dots too.
fn is_app_route(path: &str, headers: &HeaderMap) -> bool {
    if path.split('/').any(|name| name == WELL_KNOWN) {
        return false;
    }
    let Some(extension) = media::extension(path) else { return true };
    // Besides `html`, these are far more common as top-level domains than as file types.
    let is_asset = media::media_type(path).is_some() && !matches!(&*extension, "html" | "com" | "me" | "org" | "pl");
    let mut accept = headers.get_all(header::ACCEPT).iter().flat_map(HeaderValue::to_str);
    !is_asset && accept.any(|line| line.contains("text/html"))
}
