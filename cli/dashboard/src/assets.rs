//! The embedded pages.

use std::{borrow::Cow, env, fs, path::Path};

use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};

macro_rules! embed {
    ($($name:literal),*) => {
        &[$(($name, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/", $name)))),*]
    };
}

static ASSETS: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

pub(crate) fn serve(name: &str) -> Response {
    let Some(&(name, embedded)) = ASSETS.iter().find(|asset| asset.0 == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("json") => "application/json",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    ([(header::CONTENT_TYPE, content_type)], edited(name).map_or(Cow::Borrowed(embedded), Cow::Owned)).into_response()
}

/// Lets a development build show changed pages without a rebuild.
fn edited(name: &str) -> Option<Vec<u8>> {
    let dir = env::var_os("BOCAGE_DASHBOARD_ASSETS").filter(|_| cfg!(debug_assertions))?;
    fs::read(Path::new(&dir).join(name)).ok()
}
