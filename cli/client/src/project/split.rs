//! Cuts a compose project into the releases of several apps, and connects them.
//!
//! The main app keeps the volumes, hostnames, routes and public ports, so none of those moves when a service does.

use std::{collections::BTreeMap, path::PathBuf};

use bocage_api::rollout::Contents;
use bocage_blob::Owner;
use bocage_protocol::{
    capacity::Capabilities,
    internal::cache::Settings as CacheSettings,
    manifest::Manifest,
    network::{Caller, Endpoint, Link, Network, Route},
    placement::{Policy, Scale, Volume},
};
use bocage_workload::{App, Condition, Ingress, MountSource, Options, Service, UrlOwner};

use super::{Package, containers};
use crate::failure::Failure;

/// A project whose services ask for replicas.
#[derive(Clone)]
pub struct Split {
    pub whole: Piece,
    /// The main app, and then the tiers in the order in which they start.
    pub parts: Vec<Part>,
    /// The custom domain in the main app's URL, and whether it has a certificate.
    pub domain: Option<(String, bool)>,
    /// The main app's release holds its tiers' files. Nodes before 0.4.0 would restart it for a change of those.
    pub(crate) holds_tiers: bool,
    /// By their paths in a release.
    pub(super) files: BTreeMap<String, PathBuf>,
}

#[derive(Clone)]
pub struct Part {
    pub app: String,
    pub services: Vec<String>,
    pub scale: Scale,
    pub(super) cooldown_ms: Option<u64>,
    /// Its minimum is only a wish, which a small mesh need not meet.
    pub may_shrink: bool,
}

/// One app's release, before its files are packed.
#[derive(Clone)]
pub struct Piece {
    pub manifest: Manifest,
    pub app: App,
    pub(super) options: Options,
}

impl Part {
    pub fn has(&self, service: &String) -> bool {
        self.services.contains(service)
    }
}

impl Piece {
    pub(crate) const fn options(&self) -> &Options {
        &self.options
    }

    /// Its services, with only the values and templates that those use.
    pub(crate) fn used_by_services(&self) -> Contents {
        let (mut app, mut options, mut contents) = (self.app.clone(), self.options.clone(), Contents::default());
        drop_unused_values(&mut app, &mut options);
        (contents.containers, contents.options) = (Some(app), Some(options));
        contents
    }

    pub(crate) fn without_unused_seeds(mut self) -> Self {
        let sources: Vec<_> = self.app.services.iter().flat_map(|it| &it.mounts).map(|it| &it.source).collect();
        let is_mounted = |name: &String| sources.contains(&&MountSource::Volume(name.clone()));
        self.options.seeds.retain(|name, _| is_mounted(name));
        self.options.no_copy.retain(is_mounted);
        self
    }
}

impl Split {
    pub fn piece(&self, part: &Part) -> Piece {
        let mut piece = self.whole.clone();
        if self.parts.len() > 1 {
            self.keep_services(part, &mut piece);
            self.network(part).store(&mut piece.manifest.env);
        }
        if part.app != self.main().app {
            self.make_tier(&mut piece);
        }
        let Piece { manifest, app, options } = &mut piece;
        manifest.app.clone_from(&part.app);
        (manifest.policy.scale, manifest.policy.cooldown_ms) = (part.scale, part.cooldown_ms);
        manifest.policy.instance = containers::resources(app, options);
        super::network::reserve(manifest);
        piece
    }

    /// The main app while it still runs the services of these tiers, and already admits them.
    ///
    /// `reduce` may leave out services.
    pub fn bridge(&self, tiers: &[&Part], reduce: impl Fn(&Self) -> Option<Piece>) -> Piece {
        let mut merged = self.clone();
        merged.parts.retain(|part| tiers.iter().all(|it| it.app != part.app));
        merged.parts[0].services.extend(tiers.iter().flat_map(|it| it.services.clone()));
        let mut piece = reduce(&merged).unwrap_or_else(|| merged.piece(merged.main()));
        let mut network = Network::of(&piece.manifest.env);
        network.allow_from.extend(self.network(self.main()).allow_from);
        network.store(&mut piece.manifest.env);
        piece
    }

    /// All services, each as its own app describes it.
    pub fn services_into(&self, contents: &mut Contents) {
        let (mut app, mut options) =
            (App { services: Vec::new(), ..self.whole.app.clone() }, self.whole.options.clone());
        for piece in self.parts.iter().map(|it| self.piece(it)) {
            app.services.extend(piece.app.services);
            options.services.extend(piece.options.services);
        }
        (contents.containers, contents.options) = (Some(app), Some(options));
    }

    pub fn pack(&self, piece: Piece, owner: Owner) -> Result<Package, Failure> {
        let holds_tiers = self.holds_tiers && piece.manifest.app == self.main().app;
        let tiers: Vec<_> = self.tiers().iter().filter(|_| holds_tiers).map(|part| self.piece(part)).collect();
        containers::pack_with_tiers(piece, &tiers, &self.files, owner)
    }

    pub fn main(&self) -> &Part {
        &self.parts[0]
    }

    pub fn tiers(&self) -> &[Part] {
        &self.parts[1..]
    }

    pub fn services(&self, part: &Part) -> impl Iterator<Item = &Service> {
        self.whole.app.services.iter().filter(|it| part.has(&it.name))
    }

    fn keep_services(&self, part: &Part, Piece { manifest, app, options }: &mut Piece) {
        let public = app.ingress.as_ref().map(|it| &it.service);
        manifest.policy.cron.retain(|job| job.service.as_ref().or(public).is_some_and(|it| part.has(it)));
        app.ingress.take_if(|it| !part.has(&it.service));
        app.release_command.take_if(|it| !part.has(&it.service));
        app.services.retain(|it| part.has(&it.name));
        options.services.retain(|name, _| part.has(name));
        let exposed = if part.app == self.main().app { Vec::new() } else { self.exposed() };
        for service in &mut app.services {
            service.depends_on.retain(|it| part.has(&it.service));
            let own = options.services.entry(service.name.clone()).or_default();
            own.awaited = self.awaited(part, service);
            for (_, port) in exposed.iter().filter(|it| it.0 == service.name) {
                own.awaited.get_or_insert(Condition::Started);
                own.ports.insert(*port);
            }
        }
        drop_unused_values(app, options);
        if !options.needs_url() {
            options.edge = None;
        }
    }

    /// The most that a service of another app waits for.
    fn awaited(&self, part: &Part, service: &Service) -> Option<Condition> {
        let others = self.whole.app.services.iter().filter(|it| !part.has(&it.name));
        let conditions: Vec<_> = others
            .flat_map(|it| &it.depends_on)
            .filter(|it| it.service == service.name)
            .map(|it| it.condition)
            .collect();
        [Condition::Completed, Condition::Healthy, Condition::Started].into_iter().find(|it| conditions.contains(it))
    }

    fn make_tier(&self, Piece { manifest, options, .. }: &mut Piece) {
        manifest.domains.clear();
        drop_volumes(&mut manifest.policy);
        CacheSettings::remove(&mut manifest.env, &mut manifest.policy);
        options.seeds.clear();
        options.no_copy.clear();
        if let Some(edge) = &mut options.edge {
            let mut owner = UrlOwner::default();
            owner.app.clone_from(&self.main().app);
            if let Some((domain, is_certified)) = self.domain.clone() {
                (owner.domain, owner.is_certified) = (Some(domain), is_certified);
            }
            edge.owner = Some(owner);
        }
    }

    fn network(&self, part: &Part) -> Network {
        let (mut network, main) = (self.public_network(), self.main());
        network.allow_from.retain(|it| it.service.as_ref().is_none_or(|it| part.has(it)));
        if part.app != main.app {
            (network.routes, network.tcp) = (self.routes_of_tier(part), Vec::new());
            network.near.get_or_insert_with(|| main.app.clone());
        }
        for other in self.parts.iter().filter(|it| it.app != part.app) {
            for (service, port) in self.reach(other, part) {
                network.allow_from.push(Caller::new(other.app.clone(), Some(service.name.clone()), port));
            }
            for (service, _) in self.reach(part, other) {
                let link = Link::new(other.app.clone(), service.name.clone());
                for alias in &service.aliases {
                    network.links.entry(alias.to_ascii_lowercase()).or_insert_with(|| link.clone());
                }
                network.links.insert(service.name.to_ascii_lowercase(), link);
            }
        }
        for own in self.services(part) {
            network.links.remove(&own.name.to_ascii_lowercase());
        }
        network
    }

    /// The services of `to` that `from` may connect to, on any port or on one.
    fn reach(&self, from: &Part, to: &Part) -> Vec<(&Service, Option<u16>)> {
        let routed = self.routes_of_tier(from).into_iter().filter_map(|it| Some((it.to.service?, it.to.port)));
        let exposed = if from.app == self.main().app { self.exposed() } else { routed.collect() };
        let mut reached = Vec::new();
        for service in self.services(to) {
            if self.services(from).any(|it| networks(it).any(|name| networks(service).any(|it| it == name))) {
                reached.push((service, None));
            } else {
                reached.extend(exposed.iter().filter(|it| it.0 == service.name).map(|it| (service, Some(it.1))));
            }
        }
        reached
    }

    /// The public tier has a hostname too, which must not be a way around a route that guards some paths.
    fn routes_of_tier(&self, part: &Part) -> Vec<Route> {
        let is_public = self.whole.app.ingress.as_ref().is_some_and(|it| part.has(&it.service));
        Network::of(&self.whole.manifest.env).routes.into_iter().filter(|it| is_public && it.host.is_none()).collect()
    }

    /// The file's settings, with a route in place of a public port that has left the main app.
    fn public_network(&self) -> Network {
        let mut network = Network::of(&self.whole.manifest.env);
        if let Some(Ingress { service, port, http2 }) = self.whole.app.ingress.clone()
            && !self.main().has(&service)
            && !network.routes.iter().any(|it| it.host.is_none() && it.path.is_empty())
        {
            let mut route = Route::default();
            (route.to, route.http2) = (Endpoint::new(Some(service), port), http2);
            network.routes.push(route);
        }
        network
    }

    /// The services and ports to which the main app passes traffic.
    fn exposed(&self) -> Vec<(String, u16)> {
        let Network { routes, tcp, .. } = self.public_network();
        let endpoints = routes.into_iter().map(|it| it.to).chain(tcp.into_iter().map(|it| it.to));
        endpoints.filter_map(|it| Some((it.service?, it.port))).collect()
    }
}

fn drop_unused_values(app: &mut App, options: &mut Options) {
    let mounts: Vec<_> = app.services.iter().flat_map(|it| &it.mounts).map(|it| it.source.clone()).collect();
    options.templates.retain(|name, _| mounts.contains(&MountSource::Secret(name.clone())));
    let texts: Vec<_> = app.texts_mut().chain(options.templates.values_mut()).collect();
    options.values.retain(|value| texts.iter().any(|it| it.contains(&value.placeholder())));
}

fn networks(service: &Service) -> impl Iterator<Item = &str> {
    service.networks.iter().map(String::as_str).chain(service.networks.is_empty().then_some("default"))
}

fn drop_volumes(policy: &mut Policy) {
    // This also takes back the room that each replica reserves.
    for volume in policy.volumes.clone() {
        policy.set_volume(Volume { size_bytes: 0, ..volume });
    }
    policy.volumes.clear();
    policy.needs = policy.needs.map(|it| it.without(Capabilities::VOLUME | Capabilities::PUBLIC_TCP));
}

/// Its images are not pulled.
#[cfg(test)]
pub(crate) fn of_compose(text: &str) -> Split {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("compose.yaml"), text).unwrap();
    let what = super::What { path: folder.path().into(), image: None, port: None, move_domains: false };
    what.read(None).unwrap().split().unwrap().unwrap()
}

#[cfg(test)]
mod tests {
    use bocage_workload::Value;

    use super::*;

    const SHOP: &str = "name: shop
services:
  db: {image: a, volumes: ['data:/d'], networks: {back: {aliases: [PG]}}, environment: [P]}
  api: {image: a, scale: 2, networks: [back, front], environment: [P], depends_on: {db: {condition: service_healthy}}}
  web: {image: a, scale: 3, networks: [front], ports: [80], environment: [U=$BOCAGE_URL], depends_on: [api]}
volumes: {data: {}}
networks: {back: {}, front: {}}
x-bocage:
  secrets: {P: generate}
  domains: [shop.example]
  tcp: ['api:22']
  routes: [{path: /api, to: 'api:90'}]
  allow_from: [{app: admin, to: db}]
  release_command: {service: api, command: migrate}
  cron: [{name: a, schedule: '0 0 * * *', path: /a}, {name: b, schedule: '0 0 * * *', service: db, command: b}]";

    fn split() -> Split {
        let mut split = of_compose(SHOP);
        split.parts.iter_mut().skip(1).for_each(|it| it.app = it.services[0].clone());
        split
    }

    fn each(show: impl Fn(Piece, Network) -> Vec<String>) -> Vec<String> {
        let split = split();
        let pieces = split.parts.iter().map(|it| split.piece(it));
        pieces.map(|it| show(it.clone(), Network::of(&it.manifest.env)).join(", ")).collect()
    }

    #[test]
    fn only_services_on_a_common_network_are_connected() {
        assert_eq!(each(|_, it| it.links.into_keys().collect()), ["api, web", "db, pg, web", "api"]);
        assert_eq!(
            each(|_, it| it.allow_from.iter().map(ToString::to_string).collect()),
            ["admin to db, api to db", "shop to api, web to api", "shop to web:80, api to web"]
        );
    }

    #[test]
    fn each_setting_goes_to_its_part() {
        let routes = each(|_, it| it.routes.iter().map(|it| it.to.to_string()).collect());
        assert_eq!(routes, ["api:90, web:80", "", "api:90"]);
        assert_eq!(each(|_, it| it.tcp.iter().map(|it| it.to.to_string()).collect()), ["api:22", "", ""]);
        assert_eq!(each(|_, it| Vec::from_iter(it.near)), ["", "shop", "shop"]);
        assert_eq!(each(|it, _| it.manifest.domains), ["shop.example", "", ""]);
        assert_eq!(each(|it, _| it.manifest.policy.cron.into_iter().map(|it| it.name).collect()), ["b", "", "a"]);
        assert_eq!(each(|it, _| it.app.release_command.map(|it| it.command).unwrap_or_default()), ["", "migrate", ""]);
        assert_eq!(
            each(|it, _| it.options.values.iter().map(Value::placeholder).collect()),
            ["{{bocage.secret.P}}", "{{bocage.secret.P}}", "{{bocage.url}}"]
        );
        let split = split();
        let [main, api] = [0, 1].map(|it| split.piece(&split.parts[it]));
        assert_eq!(main.options.service("db").awaited, Some(Condition::Healthy));
        let policy = api.manifest.policy;
        assert_eq!((policy.scale.max, policy.has_volumes(), policy.replica), (2, false, Policy::default().replica));
    }

    #[test]
    fn the_first_bridge_runs_the_same_containers_as_the_whole() {
        let split = split();
        let bridge = split.bridge(&Vec::from_iter(split.tiers()), |_| None);
        assert_eq!((bridge.app, bridge.options), (split.whole.app, split.whole.options));
        assert!(Network::of(&bridge.manifest.env).allow_from.iter().any(|it| it.app == "api"));
    }
}
