//! `[events]`.

use bocage_base::outbound::{Destination, DestinationError};
use serde::Deserialize;
use toml::Spanned;

use super::{Check, ManifestError, document::Document};

/// The length of a webhook's URL.
pub const WEBHOOK_BYTES_MAX: usize = 2_048;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    webhook: Option<Spanned<String>>,
}

/// Checks a webhook's URL against the outbound address policy, and returns it in normal form.
pub fn webhook_url(text: &str) -> Result<String, DestinationError> {
    let wrong = |what: &str, help| Err(DestinationError { what: format!("the webhook's URL {what}"), help });
    let text = text.trim().split('#').next().unwrap_or_default();
    let Some((scheme, rest)) = text.split_once("://") else {
        return wrong("has no scheme", "write it in full, such as \"https://hooks.example.org/bocage\"");
    };
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    if authority.contains(['@', '*']) {
        return wrong("has a username or a wildcard", "name one host, and put any token in the path or query");
    }
    if !path.bytes().all(|it| it.is_ascii_graphic() && !b"\"<>`".contains(&it)) {
        return wrong("has an invalid character", "percent-encode spaces and special characters");
    }
    let origin = format!("{scheme}://{authority}").to_ascii_lowercase();
    let origin = if is_loopback(&origin) { origin } else { origin.parse::<Destination>()?.to_string() };
    let url = format!("{origin}/{}", path.strip_prefix('/').unwrap_or(path));
    if url.len() > WEBHOOK_BYTES_MAX {
        return wrong(&format!("is longer than {WEBHOOK_BYTES_MAX} bytes"), "use a shorter one");
    }
    Ok(url)
}

/// A receiver on the node's own machine, at a port that needs no privileges. The demo allows these.
fn is_loopback(url: &str) -> bool {
    let rest = ["http://localhost:", "http://127.0.0.1:", "http://[::1]:"].iter().find_map(|it| url.strip_prefix(it));
    rest.and_then(|rest| rest.split('/').next()?.parse::<u16>().ok()).is_some_and(|port| port >= 1_024)
}

impl Check<'_> {
    pub(super) fn webhook_warning(&self, document: &Document) -> Option<ManifestError> {
        let url = document.events.as_ref()?.webhook.as_ref()?;
        let message = "only the demo delivers webhooks to loopback";
        is_loopback(&webhook_url(url.get_ref()).ok()?)
            .then(|| self.wrong(url.span(), message, "elsewhere, use a public URL"))
    }

    pub(super) fn webhook(&self, document: &Document) -> Result<Option<String>, ManifestError> {
        let Some(url) = document.events.as_ref().and_then(|it| it.webhook.as_ref()) else { return Ok(None) };
        webhook_url(url.get_ref()).map(Some).map_err(|error| self.wrong(url.span(), error.what, error.help))
    }
}

#[cfg(test)]
mod tests {
    use crate::manifest::Manifest;

    #[test]
    fn a_webhook_is_one_public_url() {
        let parse = |url: &str| {
            let text = format!("app = 'a'\n[site]\npath = '.'\n[events]\nwebhook = '{url}'");
            Manifest::parse(&text).map(|it| it.policy.webhook.unwrap())
        };
        assert_eq!(parse(" HTTPS://Hooks.Example.org:443/T/a@b#c").unwrap(), "https://hooks.example.org/T/a@b");
        assert_eq!(parse("http://example.org:8080?k=v").unwrap(), "http://example.org:8080/?k=v");
        assert_eq!(parse("http://LocalHost:9000").unwrap(), "http://localhost:9000/");
        for rest in [
            "localhost:25",
            "",
            "localhost",
            "127.0.0.1/",
            "[::1]/",
            "10.0.0.1",
            "*.example.org",
            "a@example.org",
            "example.org:25",
            "example.org/a b",
        ] {
            assert!(parse(&format!("http://{rest}")).is_err(), "{rest}");
        }
        assert!(parse("example.org").is_err() && parse(&format!("http://example.org/{}", "a".repeat(2_048))).is_err());
    }
}
