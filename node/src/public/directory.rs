//! The addresses that DNS gives for the mesh's zone.

use std::{net::IpAddr, time::Duration};

use bocage_dns::{BoxFuture, Directory, Lookup};
use bocage_protocol::{command::Command, id::NodeId, placement::Policy, refusal::Code, route::AppRoute};

use super::{
    Public,
    survey::{HEALTH_AGE_MAX, Report},
    tcp::Entrance,
};
use crate::{handle::Ask, workloads::bucket::node_of_endpoint};

/// The wait for an unknown hostname's route. Resolvers soon give up, and their retry finds it.
const RESOLVE_MAX: Duration = Duration::from_millis(700);
/// Edges in one answer.
const EDGES_MAX: usize = 5;
/// Addresses of one edge in an answer.
const EDGE_ADDRESSES_MAX: usize = 4;

impl Directory for Public {
    fn lookup(&self, name: &str, _: IpAddr) -> BoxFuture<'_, Lookup> {
        let name = name.to_owned();
        Box::pin(async move {
            if let Some(node) = node_of_endpoint(&name, &self.setup.zone.name) {
                return self.addresses_of_node(node).await;
            }
            match name.strip_suffix(&self.setup.zone.name).map(|labels| labels.matches('.').count()) {
                // The apex and tenants' labels are the parents of apps' names.
                Some(0 | 1) => Lookup::Addresses(Vec::new()),
                Some(2 | 3) => self.addresses_near(&name).await,
                _ => Lookup::Missing,
            }
        })
    }
}

impl Public {
    /// A remote cache near this nameserver comes first, unless it is cut off from a home that this node reaches.
    async fn addresses_near(&self, host: &str) -> Lookup {
        let caches = self.caches_of(host);
        if !caches.connected.is_empty() {
            return Lookup::Addresses(caches.connected);
        }
        let table = self.host.apps.node.table();
        let reaches_home = || table.route(host).is_some_and(|route| route.targets.iter().any(|target| target.up));
        if !caches.cut_off.is_empty() && !reaches_home() {
            return Lookup::Addresses(caches.cut_off);
        }
        match self.addresses_of(host).await {
            Lookup::Unavailable if !caches.cut_off.is_empty() => Lookup::Addresses(caches.cut_off),
            found => found,
        }
    }

    pub(crate) async fn addresses_of(&self, host: &str) -> Lookup {
        let node = &self.host.apps.node;
        if node.table().route(host).is_none()
            && let Err(refusal) = node.ask(Ask::within(RESOLVE_MAX), Command::Resolve { host: host.into() }).await
        {
            return if refusal.code == Code::NotFound { Lookup::Missing } else { Lookup::Unavailable };
        }
        let Some(route) = node.table().route(host).cloned() else { return Lookup::Missing };
        // A denial of the name would be cached, and so override the other nameservers.
        if self.host.denylist.borrow().covers(&route) {
            return Lookup::Unavailable;
        }
        let addresses = addresses(&self.edges_of(&route).await);
        if addresses.is_empty() { Lookup::Unavailable } else { Lookup::Addresses(addresses) }
    }

    async fn addresses_of_node(&self, node: NodeId) -> Lookup {
        let is_up = || node == self.host.apps.me || self.host.mesh.is_up(node);
        // Anyone can ask for made-up names, so only one at a time is dialled.
        if !is_up()
            && let Ok(_turn) = self.dialling.try_lock()
        {
            self.host.link_to(node).await;
        }
        let reports = if is_up() { self.survey_node(node).await } else { [].into() };
        let addresses = addresses(&best(reports.iter().map(|(_, report)| report), &[]));
        if addresses.is_empty() { Lookup::Unavailable } else { Lookup::Addresses(addresses) }
    }

    /// The app's own public nodes. Without any, edges in its home forward to it and never get its key.
    pub(super) async fn edges_of(&self, route: &AppRoute) -> Vec<Report> {
        let reports = self.survey_app(route, HEALTH_AGE_MAX).await;
        let wanted = reports.iter().find_map(|(_, report)| report.wanted.as_deref()).unwrap_or_default();
        let own = best(reports.iter().map(|(_, report)| report), wanted);
        let Some((_, report)) = reports.first().filter(|_| own.is_empty()) else { return own };
        let policy = Policy { home: report.home.clone(), away: report.away.clone(), ..Policy::default() };
        let (neighbours, places) = self.survey_neighbours().await;
        let at_home = neighbours.iter().filter(|(node, _)| places.get(node).is_some_and(|it| policy.is_home(*it)));
        // The app's own nodes have answered for themselves.
        best(at_home.filter(|(node, _)| reports.iter().all(|it| it.0 != *node)).map(|(_, report)| report), wanted)
    }
}

/// Prefers edges that reach an instance, then those with the app's TCP ports, and then those with HTTPS.
fn best<'a>(reports: impl Iterator<Item = &'a Report> + Clone, wanted: &[Entrance]) -> Vec<Report> {
    let public = reports.filter(|report| !report.addresses.is_empty());
    let lacking = |report: &Report| wanted.iter().filter(|it| report.port_of(**it).is_none()).count();
    let defects = |report: &Report| (report.is_cut_off, lacking(report), report.endpoints.is_empty());
    let fewest = public.clone().map(defects).min();
    public.filter(|report| Some(defects(report)) == fewest).take(EDGES_MAX).cloned().collect()
}

fn addresses(edges: &[Report]) -> Vec<IpAddr> {
    edges.iter().flat_map(|report| report.addresses.iter().take(EDGE_ADDRESSES_MAX)).copied().collect()
}
