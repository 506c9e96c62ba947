//! An app's own URL. It follows from the cell's state and the release, so that all nodes arrive at the same one.

use bocage_protocol::{
    app::certificates::{Certificates, Source},
    birth::host_of,
    cell::Description,
    id::ContentHash,
    network::Network,
};
use bocage_workload::{Edge, UrlOwner};
use serde::{Deserialize, Serialize};

#[derive(Clone)]
pub(crate) struct Origins {
    pub(crate) zone: String,
    /// This node's.
    pub(crate) edge: Edge,
    pub(crate) has_acme: bool,
}

/// What a pod's label keeps to notice a change of its URL.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) edge: Option<Edge>,
    pub(super) hash: ContentHash,
}

impl Origins {
    /// The release's first domain, or else the oldest added one that has a certificate, or else the app's hostname.
    pub(super) fn url(&self, app: &Description, edge: Option<&Edge>) -> String {
        if let Some(owner) = edge.and_then(|it| it.owner.as_ref()) {
            return self.url_of(&self.hostname_of(owner, app), owner.is_certified, edge);
        }
        let certificates = Certificates::of(app);
        let is_certified = |name: &str| certificates.find(name).is_some_and(|it| it.source != Source::Local);
        let added = |name: &str| app.authority.as_ref()?.domains.get(name).copied();
        let domains = self.custom_domains(app).filter(|it| added(it).is_none() || is_certified(it));
        // A domain that a route takes as a whole is a service's, and not the app's.
        let routes = Network::of(&app.env).routes;
        let domains =
            domains.filter(|name| !routes.iter().any(|it| it.path.is_empty() && it.host.as_ref() == Some(name)));
        let host = domains.min_by_key(|it| added(it)).cloned().unwrap_or_else(|| self.hostname(app));
        self.url_of(&host, is_certified(&host), edge)
    }

    /// Many apps store their URL at their first start, so a certificate that is yet to be ordered counts.
    fn url_of(&self, host: &str, is_certified: bool, edge: Option<&Edge>) -> String {
        let edge = edge.filter(|it| it.mesh == self.edge.mesh).unwrap_or(&self.edge);
        let is_secure = is_certified || (self.has_acme && !host.ends_with(".localhost"));
        match if is_secure { ("https", edge.https_port.unwrap_or(443)) } else { ("http", edge.http_port) } {
            (scheme @ "https", 443) | (scheme @ "http", 80) => format!("{scheme}://{host}"),
            (scheme, port) => format!("{scheme}://{host}:{port}"),
        }
    }

    pub(super) fn stamp(&self, app: &Description, edge: Option<&Edge>) -> Stamp {
        Stamp { hash: ContentHash::of(self.url(app, edge).as_bytes()), edge: edge.cloned() }
    }

    pub(super) fn hostname(&self, app: &Description) -> String {
        host_of(&app.app, app.tenant, &self.zone)
    }

    fn hostname_of(&self, owner: &UrlOwner, app: &Description) -> String {
        owner.domain.clone().unwrap_or_else(|| host_of(&owner.app, app.tenant, &self.zone))
    }

    pub(super) fn custom_domains<'a>(&self, app: &'a Description) -> impl Iterator<Item = &'a String> {
        app.domains.iter().filter(|it| !self.is_in_zone(it))
    }

    pub(super) fn is_in_zone(&self, host: &str) -> bool {
        host.strip_suffix(&self.zone).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_releases_ports_apply_in_its_own_mesh() {
        let edge = |mesh: &str, http_port, https_port| {
            let mut edge = Edge::default();
            (edge.mesh, edge.http_port, edge.https_port) = (mesh.into(), http_port, https_port);
            edge
        };
        for (host, has_acme, is_certified, mesh, expected) in [
            ("a.test", false, false, "ours", "http://a.test:81"),
            ("a.test", false, false, "other", "http://a.test"),
            ("a.test", false, true, "ours", "https://a.test:444"),
            ("a.test", true, false, "other", "https://a.test"),
            ("a.localhost", true, false, "ours", "http://a.localhost:81"),
        ] {
            let origins = Origins { zone: "test".into(), edge: edge("ours", 80, None), has_acme };
            assert_eq!(origins.url_of(host, is_certified, Some(&edge(mesh, 81, Some(444)))), expected);
        }
    }
}
