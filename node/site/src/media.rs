//! What a file's name tells: its media type, whether it compresses, and how long it may be cached.

use bocage_blob::Tree;
use http::HeaderValue;

use crate::fingerprint::is_fingerprinted;

/// Every use revalidates, so a release or a rollback takes effect at once.
pub(crate) const REVALIDATE: HeaderValue = HeaderValue::from_static("no-cache");
const IMMUTABLE: HeaderValue = HeaderValue::from_static("public, max-age=31536000, immutable");
/// Files of a directory that are examined to tell whether a bundler wrote it.
const NEIGHBOURS_MAX: usize = 64;

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

/// In lower case.
pub(crate) fn extension(path: &str) -> Option<String> {
    file_name(path).rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase())
}

pub(crate) fn media_type(path: &str) -> Option<&'static str> {
    let Some(extension) = extension(path) else { return without_extension(path) };
    // These are missing or outdated in `mime_guess`.
    Some(match extension.as_str() {
        "cjs" | "mjs" => "text/javascript",
        "m3u8" => "application/vnd.apple.mpegurl",
        "m4a" => "audio/mp4",
        "map" => "application/json",
        "otf" => "font/otf",
        "ts" => "video/mp2t",
        "woff" => "font/woff",
        "xml" => "application/xml",
        other => mime_guess::from_ext(other).first_raw()?,
    })
}

fn without_extension(path: &str) -> Option<&'static str> {
    match path.strip_prefix(".well-known/") {
        Some("apple-app-site-association" | "matrix/client" | "matrix/server" | "openid-configuration") => {
            Some("application/json")
        }
        Some("webfinger") => Some("application/jrd+json"),
        Some(name) => (!name.starts_with("openpgpkey/")).then_some("text/plain"),
        None => matches!(file_name(path), "CNAME" | "COPYING" | "LICENSE" | "README").then_some("text/plain"),
    }
}

/// JSON has no charset parameter, and XML declares its own encoding.
pub(crate) fn content_type(path: &str) -> HeaderValue {
    match media_type(path).unwrap_or("application/octet-stream") {
        text if text.starts_with("text/") => format!("{text}; charset=utf-8").try_into().expect("types are ASCII"),
        other => HeaderValue::from_static(other),
    }
}

pub(crate) fn compresses(path: &str) -> bool {
    media_type(path).is_some_and(|kind| {
        kind.starts_with("text/")
            || kind.ends_with("json")
            || kind.ends_with("xml")
            || matches!(kind, "application/wasm" | "font/otf" | "font/ttf" | "image/bmp" | "image/x-icon")
    })
}

pub(crate) fn cache_control(tree: &Tree, path: &str) -> HeaderValue {
    let directory = &path[..path.len() - file_name(path).len()];
    let files = &tree.files()[tree.files().partition_point(|file| *file.path < *directory)..];
    let neighbours = files.iter().map(|file| &*file.path).take_while(|it| it.starts_with(directory));
    if is_fingerprinted(path, neighbours.take(NEIGHBOURS_MAX)) { IMMUTABLE } else { REVALIDATE }
}
