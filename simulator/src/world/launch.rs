//! New tenants come while other things happen, each with a script that deploys until it works. Wherever a founding is broken off, in the end each
//! app is served by the cell that its tenant was told of, at every edge, and nobody keeps anything for a cell that never began. These apps have
//! no clients, and no other fault befalls them.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bocage_protocol::{
    cell::{Description, Outcome, State, TenantAction},
    codec::Blob,
    command::{Command, Reply},
    id::{CellId, ContentHash},
    refusal::Refusal,
};

use super::{
    Beat, Event, SECOND, WORLD, Waiting, World,
    found::DEPLOY_MAX,
    watch::{ASK_MAX, EXPLAINED_MAX},
};
use crate::{report::Property, scenario, tenant::operation};

/// The tenants of one fault come within so long.
const WITHIN: u64 = SECOND;
/// A script that failed begins again after this.
const AGAIN: u64 = 2 * SECOND;

/// A new tenant and his app.
#[derive(Debug, Default)]
pub(super) struct Launch {
    name: String,
    /// The node that he asks, for as long as it runs.
    node: u32,
    /// The cell that he brings a release to, or has.
    cell: Option<CellId>,
    /// What his app answers for, once a node has said it.
    host: Option<String>,
    is_done: bool,
    refusal: Option<String>,
    /// The newest that was heard of that cell, and who holds a part of it in the end.
    pub(super) newest: Option<Arc<Description>>,
    holders: BTreeSet<u32>,
}

impl World {
    /// So many tenants come, one after the other, each to the next of these nodes; how many do.
    pub(super) fn launch_all(&mut self, tenants: u64, nodes: &[u32]) -> u64 {
        for (number, node) in (0..tenants).zip(nodes.iter().copied().cycle()) {
            let launch = self.launches.len();
            let name = format!("launched-{}", launch + 1);
            self.launches.push(Launch { name, node, ..Launch::default() });
            self.launch_later(launch, number * WITHIN / tenants);
        }
        if nodes.is_empty() { 0 } else { tenants }
    }

    fn launch_later(&mut self, launch: usize, after: u64) {
        self.queue.push(self.at + after, WORLD, Event::Beat(Beat::Launch { launch }));
    }

    /// A script begins: it asks whether the app is there.
    pub(super) fn launch(&mut self, launch: usize) {
        let honest = self.honest();
        let this = &mut self.launches[launch];
        let next = honest.iter().find(|node| **node >= this.node).or(honest.first());
        let Some(node) = next.copied() else { return self.launch_later(launch, AGAIN) };
        this.node = node;
        let tenant = self.population.tenant(&this.name).id;
        let command = Command::Apps { tenant, app: Some(this.name.clone()) };
        self.ask_in_time(node, Waiting::Launched { launch }, None, command, ASK_MAX);
    }

    /// It brings a release to the cell that it was told of, or has one founded.
    fn bring(&mut self, launch: usize) {
        let Launch { ref name, node, cell, .. } = self.launches[launch];
        let tenant = self.population.tenant(name);
        let mut spec = scenario::App::named(name, self.scenario.app.first().map_or(3, |app| app.voters));
        spec.component_bytes = name.len();
        let (hash, bytes) = (ContentHash::of(name.as_bytes()), Blob::from(name.as_bytes()));
        let (op, release) = (operation(&format!("launch {name} {}", self.at)), spec.release(name, hash));
        let command = match cell {
            Some(cell) => tenant.tells(cell, op, self.wall(), TenantAction::Release(Box::new(release))),
            None => tenant.founds(op, self.wall(), release),
        };
        self.host(node).content.insert(hash, bytes);
        self.ask_in_time(node, Waiting::Launched { launch }, Some(op), command, DEPLOY_MAX);
    }

    pub(super) fn launched(&mut self, launch: usize, result: Result<Reply, Refusal>) {
        let this = &mut self.launches[launch];
        let why = match result {
            Ok(Reply::Apps(apps)) => {
                this.cell = apps.first().map(|app| app.cell);
                this.host = apps.first().and_then(|app| app.hosts.first().cloned());
                return self.bring(launch);
            }
            Ok(Reply::Deployed { cell, genesis, host }) => {
                (this.cell, this.host, this.is_done) = (Some(cell), Some(host), true);
                this.newest = State::found(&genesis).ok().map(|state| Arc::new(state.description()));
                self.turns.founded(cell, &genesis);
                return self.tally.count("apps_launched");
            }
            Ok(Reply::Applied(applied)) if matches!(applied.outcome, Outcome::Released(_)) => {
                this.is_done = true;
                return self.tally.count("apps_launched");
            }
            Ok(other) => format!("{other:?}"),
            Err(refusal) => refusal.detail,
        };
        self.tally.remark("launch refused", &why);
        this.refusal = Some(why);
        self.launch_later(launch, AGAIN);
    }

    /// Shortly before the end somebody asks each edge for each of these apps, and each node for what it holds.
    pub(super) fn visit_launched(&mut self) {
        let hosts: Vec<String> = self.launches.iter().filter_map(|launch| launch.host.clone()).collect();
        for node in self.honest() {
            for host in &hosts {
                self.ask(node, Waiting::Visited, None, Command::Resolve { host: host.clone() }, ASK_MAX);
            }
            self.ask(node, Waiting::Visited, None, Command::Cells(None), ASK_MAX);
        }
    }

    /// Whether a cell may still begin, nobody can know while one of its founders is gone.
    pub(super) fn visited(&mut self, node: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Cells(held)) = result else { return };
        let by_cell: BTreeMap<CellId, _> = held.iter().map(|description| (description.cell, description)).collect();
        for this in &mut self.launches {
            let Some(description) = this.cell.and_then(|cell| by_cell.get(&cell).copied()) else { continue };
            this.holders.insert(node);
            this.newest = this.newest.iter().chain([description]).max_by_key(|it| it.position()).cloned();
        }
        let honest = self.honest();
        let answers = |founder| self.numbers.get(&founder).is_some_and(|founder| honest.contains(founder));
        let is_left_over = |it: &&Description| self.turns.of(it.cell).is_none() && it.voters().all(answers);
        let left_over: Vec<String> =
            held.iter().map(|it| &**it).filter(is_left_over).map(|it| it.app.clone()).collect();
        for app in left_over {
            self.violated(
                Property::Founding,
                Some(node),
                format!("it holds a part of a cell of {app} that never began"),
            );
        }
    }

    /// The run is over.
    pub(super) fn end_launches(&mut self) {
        let honest = self.honest();
        let (lost, kept): (Vec<_>, Vec<_>) =
            self.launches.iter().partition(|launch| self.has_lost_its_majority(launch));
        let wrong = |launch: &Launch| Some(format!("app {}: {}", launch.name, self.unserved(launch, &honest)?));
        let wrong: Vec<String> = kept.into_iter().filter_map(wrong).take(EXPLAINED_MAX).collect();
        (0..lost.len()).for_each(|_| self.tally.count("launched_apps_lost"));
        for what in wrong {
            self.violated(Property::Founding, None, what);
        }
    }

    /// A cell whose founding reached only a majority has no disk to spare until it has mended that.
    fn has_lost_its_majority(&self, launch: &Launch) -> bool {
        let voters = launch.newest.iter().flat_map(|newest| newest.voters());
        let (hold, lack): (Vec<u32>, Vec<u32>) =
            voters.filter_map(|voter| self.numbers.get(&voter)).partition(|voter| launch.holders.contains(voter));
        let has_lost_its_disk = |node: &u32| self.is_out(*node) || self.hosts[*node as usize].has_lost_a_disk;
        hold.len() <= lack.len() && lack.iter().any(has_lost_its_disk)
    }

    fn unserved(&self, launch: &Launch, edges: &[u32]) -> Option<String> {
        let Some(host) = launch.host.as_ref().filter(|_| launch.is_done) else {
            let why = launch.refusal.as_deref().unwrap_or("no node answered");
            return Some(format!("it was not deployed by way of node {}: {why}", launch.node));
        };
        edges.iter().find_map(|edge| match self.hosts[*edge as usize].table.route(host) {
            Some(route) if Some(route.cell) != launch.cell => {
                Some(format!("node {edge} serves it from another cell than its tenant was told of"))
            }
            Some(route) if route.targets.iter().any(|target| target.up) => None,
            _ => Some(format!("node {edge} has no instance to serve it by")),
        })
    }
}
