//! What edges may route: the instances of each app, the nearest first, as this node's links are now.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::{Output, Router, Update};
use crate::{
    id::{CellId, InstanceId, NodeId},
    route::{AppRoute, RouteDelta, Target},
    ties::Change,
};

/// Links to the instances of one app that an edge wants; more instances get their requests from other edges.
const LINKS_PER_APP_MAX: usize = 8;
/// Of a link that was not measured yet.
const ASSUMED: Duration = Duration::from_secs(1);

impl Router {
    /// Brings the edge's table up to date, if anything that it shows has changed.
    pub(super) fn serve(&mut self, cell: CellId) {
        let Some(update) = self.apps.get(&cell).and_then(|known| self.update(known)) else { return };
        self.want_instances(cell, Some(&update));
        if update.removed {
            self.withdraw(cell);
            return self.answer_waiting(&update.hosts);
        }
        if self.is_unborn(&update) {
            return self.withdraw(cell);
        }
        let Some(known) = self.apps.get(&cell) else { return };
        let mut hosts = self.names.hosts(&known.app, known.tenant, &update.hosts);
        hosts.retain(|host| {
            let holder = self.bindings.of_host(&self.names.owning(host));
            holder.is_none_or(|holder| (holder.cell, holder.tenant) == (cell, known.tenant))
        });
        let targets = self.nearest_first(update.instances.iter().copied());
        let (tenant, app, is_stopped) = (known.tenant, known.app.clone(), update.stopped == Some(true));
        let (http, remote) = (update.http.unwrap_or_default(), update.remote.clone().unwrap_or_default());
        let voters = self.listed_voters(&update).to_vec();
        self.put(AppRoute { cell, tenant, app, hosts: hosts.clone(), targets, is_stopped, http, remote, voters });
        self.answer_waiting(&hosts);
    }

    fn listed_voters<'a>(&self, update: &'a Update) -> &'a [NodeId] {
        // Any edge sends requests for an app's cached pages to one of its voters.
        let has_cache = update.http.is_some_and(|http| http.cache_generation.is_some());
        if self.is_public == Some(true) || has_cache {
            &update.voters[..update.voters.len().min(LINKS_PER_APP_MAX)]
        } else {
            &[]
        }
    }

    fn withdraw(&mut self, cell: CellId) {
        if self.apps.get_mut(&cell).and_then(|known| known.served.take()).is_some() {
            self.outbox.push(Output::Serve(RouteDelta::Remove(cell)));
        }
    }

    /// A link changed, and nothing of the cell: what it said need not be read again.
    pub(super) fn order_anew(&mut self, cell: CellId) {
        let Some(route) = self.apps.get(&cell).and_then(|known| known.served.clone()) else { return };
        let instances = route.targets.iter().map(|target| (target.instance, target.generation, target.node));
        let targets = self.nearest_first(instances);
        self.put(AppRoute { targets, ..AppRoute::clone(&route) });
    }

    fn nearest_first(&self, instances: impl Iterator<Item = (InstanceId, u64, NodeId)>) -> Vec<Target> {
        let target = |(instance, generation, node)| {
            let local = node == self.me;
            let link = self.peers.get(&node);
            let up = if local { self.serving.contains(&instance) } else { link.is_some() };
            let assumed = if local { Duration::ZERO } else { ASSUMED };
            Target { instance, generation, node, local, up, round_trip: link.copied().flatten().unwrap_or(assumed) }
        };
        let mut targets: Vec<Target> = instances.map(target).collect();
        targets.sort_by_key(|target| (!target.local, target.round_trip, target.instance));
        targets
    }

    fn put(&mut self, route: AppRoute) {
        let Some(known) = self.apps.get_mut(&route.cell) else { return };
        if known.served.as_deref() != Some(&route) {
            let route = Arc::new(route);
            known.served = Some(Arc::clone(&route));
            self.outbox.push(Output::Serve(RouteDelta::Put(route)));
        }
    }

    /// An edge reaches instances only over links: it wants some to each app's, other edges to others.
    pub(super) fn want_instances(&mut self, cell: CellId, update: Option<&Update>) {
        let update = update.filter(|update| !update.removed);
        let nodes = update.into_iter().flat_map(|update| &update.instances).map(|(_, _, node)| *node);
        let mut nodes: BTreeSet<NodeId> = nodes.filter(|node| *node != self.me).collect();
        if nodes.len() > LINKS_PER_APP_MAX {
            let by_distance: BTreeMap<NodeId, NodeId> =
                nodes.iter().map(|node| (node.distance(self.me), *node)).collect();
            nodes = by_distance.into_values().take(LINKS_PER_APP_MAX).collect();
        }
        nodes.extend(update.into_iter().flat_map(|it| self.listed_voters(it)).filter(|node| **node != self.me));
        for Change { node: peer, needed: wanted, sole } in self.ties.keep(cell, &nodes) {
            if wanted {
                self.say_where(cell, peer);
            }
            if wanted || sole {
                self.outbox.push(Output::Want { peer, wanted });
            }
        }
    }
}
