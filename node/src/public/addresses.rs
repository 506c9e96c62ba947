//! Where clients reach an app's routes and public TCP ports, or why they cannot.

use std::collections::BTreeSet;

use bocage_formats::fill;
use bocage_protocol::{
    app::{
        certificates::{Certificates, Source},
        ports::Ports,
        subdomains,
    },
    birth::host_of,
    cell::Description,
    id::CellId,
    network::{Network, Route, TcpPort},
};
use futures::future::join_all;

use super::{
    Public,
    survey::{ASKED_MAX, Call, Report},
    tcp::Entrance,
};
use crate::{settings::wall, workloads::container::pod::Pod};

pub use bocage_api::addresses::Address;

impl Public {
    /// The routes, and then the TCP ports.
    pub(crate) async fn addresses(&self, app: &Description) -> Vec<Address> {
        let network = Network::of(&app.env);
        let route = self.host.apps.node.table().of_cell(app.cell).cloned().filter(|_| !network.tcp.is_empty());
        let edges = if let Some(route) = route { self.edges_of(&route).await } else { Vec::new() };
        let mut all: Vec<_> = network.routes.iter().map(|it| self.of_route(app, it)).collect();
        all.extend(network.tcp.iter().map(|it| self.of_port(app, &network, it, &edges)));
        let closed = if all.is_empty() { BTreeSet::new() } else { self.closed(app).await };
        for (position, address) in all.iter_mut().enumerate() {
            if app.policy.scale.max == 0 || app.removed.is_some() {
                address.problem = Some("the app is stopped".into());
            } else if closed.contains(&position) {
                let fix = "check that the service listens on that port at 0.0.0.0";
                address.problem = Some(format!("{} accepts no connections: {fix}", address.to));
            }
        }
        all
    }

    fn of_route(&self, app: &Description, route: &Route) -> Address {
        let host = self.qualified(app, route.host.as_deref());
        let is_trusted = certified(app, &host).is_some_and(|it| it != Source::Local);
        let is_taken = self.host.apps.node.table().route(&host).is_some_and(|it| it.cell != app.cell);
        fill!(Address {
            scheme: if is_trusted { "https" } else { "http" }.into(),
            path: Some(route.path.clone()),
            to: route.to.to_string(),
            problem: is_taken.then(|| format!("another app has this hostname: see `bocage domains check {}`", app.app)),
            host,
        })
    }

    fn of_port(&self, app: &Description, network: &Network, tcp: &TcpPort, edges: &[Report]) -> Address {
        let host = self.qualified(app, subdomains::label_of(network, tcp).as_deref());
        let entrance = Entrance::of(tcp, &Ports::of(app));
        let ports: BTreeSet<_> = edges.iter().map(|it| it.port_of(entrance?)).collect();
        let open = ports.last().copied().flatten();
        let (scheme, port) = match entrance {
            Some(Entrance::Tls) => ("tls", open),
            Some(Entrance::Postgres) => ("postgres", open),
            Some(Entrance::Own(port)) => ("tcp", Some(port)),
            None => ("tcp", None),
        };
        let problems = [
            (entrance.is_none(), "no port is allotted yet: if that lasts, ask the app's hosters to extend tcp.allot"),
            (open.is_none(), "none of the app's nodes takes it from the internet: ask their hosters, or change `home`"),
            (ports.len() > 1, "only some of the app's edges use this port: ask their hosters to compare [tcp]"),
            (
                scheme != "tcp" && certified(app, &host).is_none(),
                "it has no certificate yet: see `bocage domains list`",
            ),
        ];
        fill!(Address {
            scheme: scheme.into(),
            host,
            port,
            path: None,
            to: tcp.to.to_string(),
            allow: tcp.allow.iter().map(ToString::to_string).collect(),
            problem: problems.into_iter().find_map(|(applies, text)| applies.then(|| text.into())),
        })
    }

    fn qualified(&self, app: &Description, host: Option<&str>) -> String {
        let own = host_of(&app.app, app.tenant, &self.setup.zone.name);
        match host {
            Some(domain) if domain.contains('.') => domain.into(),
            Some(label) => format!("{label}.{own}"),
            None => own,
        }
    }

    async fn closed(&self, app: &Description) -> BTreeSet<usize> {
        let nodes: Vec<_> = app.leases.iter().filter(|it| it.retired.is_none()).map(|it| it.node).collect();
        let (me, cell) = (self.host.apps.me, app.cell);
        let ask = |node| async move {
            if node == me { self.closed_here(cell).await } else { self.call(node, &Call::Closed(cell)).await }
        };
        join_all(nodes.into_iter().take(ASKED_MAX).map(ask)).await.into_iter().flatten().flatten().collect()
    }

    /// Positions in [`Self::addresses`], since any member of the mesh may ask and services' names are private.
    pub(super) async fn closed_here(&self, cell: CellId) -> Option<Vec<usize>> {
        let app = self.host.apps.get(cell).await?;
        let instance = app.leases.iter().rfind(|it| it.node == self.host.apps.me)?.instance;
        // An instance that is restarting is not waited for.
        let pod = futures::FutureExt::now_or_never(self.tcp.instances.get()?.find::<Pod>(instance))??;
        let (Network { routes, tcp, .. }, closed) = (Network::of(&app.env), pod.exposure.closed());
        let endpoints = routes.iter().map(|it| &it.to).chain(tcp.iter().map(|it| &it.to));
        Some(endpoints.enumerate().filter(|(_, to)| closed.contains(to)).map(|(position, _)| position).collect())
    }
}

fn certified(app: &Description, host: &str) -> Option<Source> {
    Certificates::of(app).find(host).filter(|it| wall() < it.not_after).map(|it| it.source)
}
