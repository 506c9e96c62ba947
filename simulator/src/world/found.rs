//! How a world begins: its nodes start, find each other, and its tenants deploy. When all apps are founded the mesh
//! stands, and faults and clients begin.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bocage_protocol::{
    cell::{Description, Release},
    codec::Blob,
    command::Reply,
    id::{CellId, ContentHash, NodeId},
    refusal::Refusal,
};
use bytes::Bytes;

use super::{Beat, Event, MILLI, SECOND, WORLD, Waiting, World, clients::Client, recovering::Recoveries, sizes::End};
use crate::{
    check::{
        converge::Converge,
        cut_contract::{Contract, CutContract},
        exactly_once::ExactlyOnce,
    },
    host::{Component, State},
    population::acquaintances,
    report::Property,
    scenario::{self, Residence},
    tenant::{Tenant, operation},
    waits::Waits,
};

/// Nodes start one after the other, so far apart.
const START_APART: u64 = 10 * MILLI;

/// The first deploy comes so long after the last node's start.
const SETTLE: u64 = 8 * SECOND;

/// And so much later where absent founders have admitted all: each member knows only his own admission, until gossip carries them.
const ADMISSIONS_KNOWN_AFTER: u64 = 50 * SECOND;

/// Deploys come one after the other, so far apart; closer where there are so many that it would take longer than [`DEPLOYS_MAX`].
const DEPLOY_APART: u64 = 40 * MILLI;

/// The last deploy comes so long after the first.
const DEPLOYS_MAX: u64 = 20 * SECOND;

/// The tenant of an optional app gives up after this many refusals.
const REFUSALS_MAX: u32 = 3;

/// A mesh that does not stand by then never will.
const STANDS_WITHIN: u64 = 180 * SECOND;

/// A deploy takes no longer.
pub(super) const DEPLOY_MAX: Duration = Duration::from_secs(20);

/// A tenant sets its app's first secret so long after the deploy.
const SECRET_AFTER: u64 = 3 * SECOND;

/// An app of this world.
#[derive(Debug)]
pub(super) struct App {
    pub(super) name: String,
    spec: scenario::App,
    /// Where its tenant wanted it at first, and by each move since.
    pub(super) residences: Vec<Residence>,
    /// How often its tenant has wished it otherwise.
    pub(super) wishes: u32,
    /// It has a job and a webhook.
    pub(super) is_controlled: bool,
    pub(super) end: End,
    pub(super) tenant: Tenant,
    pub(super) component: Component,
    pub(super) cell: Option<CellId>,
    pub(super) host: String,
    asked: u32,
    refusals: u32,
    began: u64,
    pub(super) recoveries: Recoveries,
    /// What each node with a replica said last, and when.
    pub(super) described: BTreeMap<u32, (u64, Arc<Description>)>,
    /// When it first acknowledged a write: before, it may have had no leader yet, and nobody knows of it.
    pub(super) serves_since: Option<u64>,
    pub(super) waits: Waits,
    /// The edges that once found no way to it while all was well.
    pub(super) unlucky: BTreeSet<u32>,
    /// What the last reading of everything has found so far.
    pub(super) counter: Option<i64>,
    pub(super) keys_found: BTreeSet<String>,
    pub(super) read_whole: bool,
}

impl World {
    /// Settles everybody and has them start.
    pub(super) fn found(&mut self) {
        let places = self.population.seating.places.clone();
        let apart = if self.herald.is_some() { self.set_out() } else { START_APART };
        let mut last = 0;
        for (number, place) in (0u64..).zip(places) {
            let node = self.settle(place);
            last = number * apart;
            self.queue.push(last, node, Event::Start);
        }
        let specs = self.scenario.app.clone();
        for spec in specs {
            self.add_apps(&spec);
        }
        let begin = last + SETTLE + if self.scenario.absent_founders > 0 { ADMISSIONS_KNOWN_AFTER } else { 0 };
        self.plan_cap(begin - SETTLE / 2);
        let apart = DEPLOY_APART.min(DEPLOYS_MAX / (self.apps.len() as u64).max(1));
        for app in 0..u32::try_from(self.apps.len()).expect("apps are fewer than numbers") {
            let at = begin + u64::from(app) * apart;
            self.queue.push(at, WORLD, Event::Beat(Beat::Deploy { app }));
        }
        if self.apps.is_empty() {
            self.queue.push(begin, WORLD, Event::Beat(Beat::Stands));
        }
        self.queue.push(STANDS_WITHIN, WORLD, Event::Beat(Beat::Stands));
    }

    /// Each has a component of its own. They lie in one piece of memory, each a byte further than the last.
    fn add_apps(&mut self, spec: &scenario::App) {
        let names: Vec<String> = spec.names().collect();
        let Some(first) = names.first() else { return };
        let mut bytes = vec![0; spec.component_bytes + names.len() - 1];
        self.seed.split_for("component", first.as_bytes()).rng().fill(&mut bytes);
        let bytes = Bytes::from(bytes);
        for (at, name) in names.into_iter().enumerate() {
            self.add_app(name, spec, Blob(bytes.slice(at..at + spec.component_bytes)));
        }
    }

    fn add_app(&mut self, name: String, spec: &scenario::App, bytes: Blob) {
        let component = Arc::new((ContentHash::of(&bytes), bytes));
        let tenant = self.population.tenant(&name);
        self.apps.push(App {
            name,
            spec: spec.clone(),
            residences: vec![spec.residence()],
            wishes: 0,
            is_controlled: false,
            end: End::Not,
            tenant,
            component,
            cell: None,
            host: String::new(),
            asked: 0,
            refusals: 0,
            began: 0,
            described: BTreeMap::new(),
            recoveries: Recoveries::default(),
            serves_since: None,
            waits: Waits::default(),
            unlucky: BTreeSet::new(),
            counter: None,
            keys_found: BTreeSet::new(),
            read_whole: false,
        });
        self.checks.exactly_once.push(ExactlyOnce::default());
        self.checks.cut_contract.push(CutContract::default());
        self.checks.converge.push(Converge::default());
    }

    /// Whom a node dials first: while the mesh is founded its first nodes, later some that run; none behind a NAT, if there are others.
    pub(super) fn bootstrap(&mut self, node: u32) -> Vec<(u32, NodeId)> {
        let chosen: Vec<u32> = if self.herald.is_some() && self.stood.is_none() {
            acquaintances(&mut self.streams.runtime, node)
        } else if let Some(witness) = self.witness_of(node) {
            vec![witness]
        } else if (node as usize) < self.population.seating.places.len() {
            let public = (0..).zip(&self.population.seating.places).filter(|(_, place)| !place.at_home);
            public.map(|(number, _)| number).take(3).filter(|number| *number != node).collect()
        } else {
            let mut there = self.members();
            // None runs that can be dialled: they will.
            if there.iter().all(|number| self.network.place(*number).at_home) {
                there = (0..node).filter(|number| self.hosts[*number as usize].state != State::Gone).collect();
            }
            self.streams.runtime.shuffle(&mut there);
            there.sort_by_key(|number| self.network.place(*number).at_home);
            there.into_iter().take(3).collect()
        };
        chosen.into_iter().map(|number| (number, self.hosts[number as usize].id)).collect()
    }

    /// A tenant deploys at some node, another one each time it is refused.
    pub(super) fn deploy(&mut self, app: u32) {
        let running = self.members();
        let at = self.at;
        let this = &mut self.apps[app as usize];
        if this.cell.is_some() || self.stood.is_some() {
            return;
        }
        let sponsor = (app as usize).wrapping_mul(7).wrapping_add(this.asked as usize);
        let Some(sponsor) = running.get(sponsor % running.len().max(1)).copied() else { return };
        if this.asked == 0 {
            this.began = at;
        }
        self.have_founded(app, sponsor, Waiting::Deploy { app });
    }

    /// A tenant asks a node for a new cell.
    pub(super) fn have_founded(&mut self, app: u32, sponsor: u32, waiting: Waiting) {
        let this = &mut self.apps[app as usize];
        this.asked += 1;
        let wall = self.hosts[sponsor as usize].clock.now(self.at).wall;
        let op = operation(&format!("deploy {} {}", this.name, this.asked));
        let command = this.tenant.founds(op, wall, this.release(this.residence()));
        let (hash, bytes) = &*this.component;
        self.hosts[sponsor as usize].content.insert(*hash, bytes.clone());
        self.ask(sponsor, waiting, Some(op), command, DEPLOY_MAX);
    }

    pub(super) fn deployed(&mut self, app: u32, result: Result<Reply, Refusal>) {
        let at = self.at;
        match result {
            Ok(Reply::Deployed { cell, genesis, host }) => {
                let this = &mut self.apps[app as usize];
                if this.cell.is_some() {
                    return;
                }
                this.cell = Some(cell);
                self.by_cell.insert(cell, app);
                self.turns.founded(cell, &genesis);
                this.host = host;
                self.tally.deploys.add(at - this.began);
                if self.apps[app as usize].volume().is_some() {
                    self.running().into_iter().for_each(|node| self.reconcile(node, cell));
                }
                self.add_clients(app);
                self.share_later(app);
                self.secret_later(app, SECRET_AFTER);
            }
            Ok(other) => self.violated(Property::Founding, None, format!("a deploy was answered by {other:?}")),
            Err(refusal) => {
                self.tally.count("deploys_refused");
                self.tally.remark("deploy refused", &refusal.detail);
                self.tally.refusal = Some(refusal.detail);
                let this = &mut self.apps[app as usize];
                this.refusals += 1;
                if this.is_left_out() {
                    self.checks.convergence.spare(&this.name);
                } else {
                    self.queue.push(at + 2 * SECOND, WORLD, Event::Beat(Beat::Deploy { app }));
                }
            }
        }
        if self.apps.iter().all(|app| app.cell.is_some() || app.is_left_out()) {
            self.stands();
        }
    }

    /// Faults and clients begin. Called once all apps are founded, and when the time for that is over.
    pub(super) fn stands(&mut self) {
        if self.stood.is_some() {
            return;
        }
        self.stood = Some(self.at);
        let missing: Vec<&str> = self
            .apps
            .iter()
            .filter(|app| app.cell.is_none() && !app.is_left_out())
            .map(|app| app.name.as_str())
            .collect();
        if !missing.is_empty() {
            let some = missing.iter().take(5).copied().collect::<Vec<_>>().join(", ");
            let why = self.tally.refusal.clone().unwrap_or_else(|| "no node answered".into());
            let what = format!("{} apps were not deployed: {some} …; the last refusal: {why}", missing.len());
            self.violated(Property::Founding, None, what);
        }
        let at = self.at;
        self.observer.iter_mut().for_each(|observer| observer.begin(at));
        self.plan_faults();
        self.plan_watch();
        self.plan_probe();
        self.plan_load();
        self.plan_volumes();
    }

    fn add_clients(&mut self, app: u32) {
        // The probe brings its own.
        if self.probe.is_some() {
            return;
        }
        let workload = &self.scenario.workload;
        let roaming = workload.countries.is_empty().then_some(None);
        let homes = workload.countries.iter().copied().map(Some).chain(roaming);
        let homes: Vec<_> = homes.flat_map(|home| std::iter::repeat_n(home, workload.clients as usize)).collect();
        for (number, home) in (0..).zip(homes) {
            let client = u32::try_from(self.clients.len()).expect("clients are fewer than numbers");
            self.clients.push(Client::new(app, number, home));
            if let Some(country) = home {
                self.enter_country(client, country);
            }
            let after = self.streams.clients.below(self.scenario.workload.think_ms * MILLI + 1);
            self.client_later(client, after);
        }
    }
}

impl App {
    /// What was heard of its cell last, and when.
    pub(super) fn newest(&self) -> Option<&(u64, Arc<Description>)> {
        self.described.values().max_by_key(|(_, description)| description.position())
    }

    /// Whether the mesh was allowed to refuse it, and has.
    pub(super) fn is_left_out(&self) -> bool {
        self.cell.is_none() && self.refusals >= REFUSALS_MAX && self.volume().is_some_and(|volume| volume.optional)
    }

    /// Where its tenant wants it now.
    pub(super) fn residence(&self) -> &Residence {
        self.residences.last().expect("it has one from its first release on")
    }

    /// At least and at most so many instances its tenant wants now.
    pub(super) const fn instances(&self) -> [u32; 2] {
        [self.spec.min, self.spec.max]
    }

    pub(super) const fn scale(&mut self, [min, max]: [u32; 2]) {
        (self.spec.min, self.spec.max) = (min, max);
    }

    /// Whether its tenant wants it to answer anybody.
    pub(super) fn is_wanted(&self) -> bool {
        self.spec.max > 0 && self.end == End::Not
    }

    pub(super) const fn parks(&self) -> bool {
        self.spec.min == 0 && self.spec.max > 0
    }

    pub(super) fn load(&self) -> Option<&scenario::Load> {
        self.spec.load.as_ref().filter(|load| !load.rates.is_empty())
    }

    pub(super) fn volume(&self) -> Option<&scenario::Volume> {
        self.spec.volume()
    }

    pub(super) fn target_concurrency(&self) -> u32 {
        self.spec.target_concurrency.unwrap_or(bocage_protocol::placement::Policy::default().scale.target_concurrency)
    }

    /// Whether it has a converging store.
    pub(super) const fn shares(&self) -> bool {
        self.spec.converging
    }

    /// Whether its tenant sets secrets.
    pub(super) const fn has_secrets(&self) -> bool {
        self.spec.secrets
    }

    /// What it promises to who reads away.
    pub(super) const fn contract(&self) -> Contract {
        let spec = &self.spec;
        Contract {
            max_staleness: Duration::from_secs(spec.max_staleness_s),
            away: spec.cut_away,
            stale_for_max: Duration::from_secs(spec.stale_for_max_s),
        }
    }

    pub(super) fn release(&self, residence: &Residence) -> Release {
        let mut release = self.spec.moved(residence).release(&self.name, self.component.0);
        if self.is_controlled {
            super::control::equip(&mut release.policy);
        }
        release
    }
}
