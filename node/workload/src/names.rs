//! Normalises names as people type them in manifests and compose files.

use std::net::{IpAddr, SocketAddr};

/// An entry of [`crate::App::outbound`], from a host, a host and port, or an HTTP origin.
#[must_use]
pub fn outbound_host(text: &str) -> Option<String> {
    let text = text.trim().trim_end_matches('/').to_lowercase();
    let host = match text.split_once("://") {
        Some(("http" | "https", host)) if host.contains(':') && !host.ends_with(']') => host.into(),
        Some(("https", host)) => format!("{host}:443"),
        Some(("http", host)) => format!("{host}:80"),
        _ => text,
    };
    let (name, port) = host.split_once(':').unwrap_or((&host, "1"));
    let is_name = name.trim_start_matches("*.").split('.').all(crate::is_name) && port.parse::<u16>().is_ok();
    (is_name || host.parse::<SocketAddr>().is_ok() || host.parse::<IpAddr>().is_ok()).then_some(host)
}

/// The DNS label closest to a project's name. It may be empty.
#[must_use]
pub fn app_name(name: &str) -> String {
    let label = name.to_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    let label = label.trim_start_matches('-');
    label[..label.len().min(63)].trim_end_matches('-').into()
}
