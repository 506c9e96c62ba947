//! Maps a decoded request path to a file of the tree, under the site's rules.

use bocage_blob::Tree;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::layout::{INDEX, RULE_FILES, WELL_KNOWN, is_hidden};
use crate::media;
use crate::rules::{Action, Rules};

/// Includes backslashes and tabs, with which browsers could read a `Location` as another host.
pub(crate) const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

pub(crate) enum Route {
    /// A position in the tree.
    File(usize),
    /// A file under another path than its own.
    Rewrite(StatusCode, usize),
    Redirect(StatusCode, HeaderValue),
    Status(StatusCode),
    NotFound,
}

pub(crate) fn route(tree: &Tree, spa: bool, rules: &Rules, path: &str, request: &Parts) -> Route {
    let (found, name) = (find(tree, path), |file: usize| &tree.files()[file].path);
    let rule = rules.first(path, request).filter(|(rule, _)| rule.is_forced || found.is_none());
    let route = match (rule.or_else(|| rules.denial(name(found?.0), request)), found) {
        (Some((rule, Action::Redirect(to))), _) => Route::Redirect(rule.status, to),
        (Some((_, Action::Reject(status))), _) => Route::Status(status),
        (Some((rule, Action::Rewrite(to))), _) => {
            let is_denied = |file| rule.has_placeholders() && rules.denial(name(file), request).is_some();
            match find(tree, &to) {
                Some((file, _)) if !is_denied(file) => Route::Rewrite(rule.status, file),
                _ if matches!(rule.status, StatusCode::OK | StatusCode::NOT_FOUND) => Route::NotFound,
                _ => Route::Status(rule.status),
            }
        }
        (None, Some((file, true))) => Route::File(file),
        (None, Some((_, false))) => toggle_slash(path, request),
        (None, None) if spa && !is_private(path) && is_app_route(path, &request.headers) => {
            tree.position(INDEX).map_or(Route::NotFound, Route::File)
        }
        (None, None) => Route::NotFound,
    };
    let is_locked = matches!(route, Route::File(file) | Route::Rewrite(_, file) if rules.locks(name(file), request));
    if is_locked || rules.locks(path, request) { Route::Status(StatusCode::FORBIDDEN) } else { route }
}

fn is_private(path: &str) -> bool {
    is_hidden(path) || RULE_FILES.contains(&path)
}

/// The file, and whether `path` ends as it should. Relative links in a page work only if its URL ends with a slash
/// exactly when it is a directory's index.
fn find(tree: &Tree, path: &str) -> Option<(usize, bool)> {
    let page = |stem: &str| tree.position(&[stem, ".html"].concat());
    let index = |directory: &str| tree.position(&[directory, "/", INDEX].concat());
    if is_private(path) {
        None
    } else if path.is_empty() {
        Some((tree.position(INDEX)?, true))
    } else if let Some(stem) = path.strip_suffix('/') {
        index(stem).map(|file| (file, true)).or_else(|| Some((page(stem)?, false)))
    } else {
        tree.position(path).or_else(|| page(path)).map(|file| (file, true)).or_else(|| Some((index(path)?, false)))
    }
}

/// `path` is part of a path in the tree, so it does not start with a slash and the target stays on this host.
fn toggle_slash(path: &str, request: &Parts) -> Route {
    let (path, suffix) = path.strip_suffix('/').map_or((path, "/"), |stem| (stem, ""));
    let (separator, query) = request.uri.query().map_or(("", ""), |query| ("?", query));
    let to = format!("/{}{suffix}{separator}{query}", utf8_percent_encode(path, ESCAPED));
    to.try_into().map_or(Route::NotFound, |to| Route::Redirect(StatusCode::MOVED_PERMANENTLY, to))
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
