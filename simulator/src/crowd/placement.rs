//! A crowd that gossips and places. Its nodes say where they are and what they offer, watch each other, and sum up their jurisdictions;
//! some die, others come, and all along tenants ask nodes anywhere where an app would go.
//!
//! Nobody who is well may be called down, and in the end each node knows exactly who runs in its jurisdiction, and a gate of every other.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    capacity::Market,
    id::{ContentHash, NodeId, RequestId},
    random::Rng,
    resources::Jurisdiction,
};
use rayon::prelude::*;

use super::{
    Crowd, Findings, GATHERED_MAX, LOOK_EVERY, Programme,
    fate::{Change, Fate},
    sector::{Event, News},
    warm,
};
use crate::{
    detection::{Detected, Detection, Living},
    measure::{Samples, ms, ratio},
    queue::Queue,
    report::Property,
    scenario::{Scenario, Start},
    timeline,
    world::{SECOND, WELL_AFTER},
};

/// Nodes begin to dial one after the other, the last one after so long.
const GATHER: u64 = 5 * SECOND;

/// The mesh stands no sooner after that: whoever awaited callers in vain has looked for neighbours by then.
const CALMS: u64 = 15 * SECOND;

/// A plan is made or refused within this.
const PLANNED: u64 = 5 * SECOND;

#[derive(Clone, Copy, Debug)]
enum Step {
    Look,
    Change(u32, Change),
    /// For one of the apps of this table of the scenario.
    Plan(usize),
}

/// See the module.
pub(super) struct Placements<'a> {
    scenario: &'a Scenario,
    fate: Fate,
    steps: Queue<Step>,
    rng: Rng,
    /// Who runs in each jurisdiction.
    running: BTreeMap<Jurisdiction, BTreeSet<NodeId>>,
    /// When each node last started or stopped.
    changed: Vec<u64>,
    /// Nothing changes after it.
    healed: u64,
    detection: Detection,
    /// When each plan was asked for.
    asked: Vec<u64>,
    plans: Samples,
    /// Plans that name only nodes that run.
    sound: u64,
    /// Whom plans named.
    hosts: BTreeSet<NodeId>,
    found: Findings,
}

impl<'a> Placements<'a> {
    pub(super) fn begin(crowd: &mut Crowd, scenario: &'a Scenario, fate: Fate, rng: Rng) -> Self {
        let is_warm = scenario.start == Start::Warm;
        let mut steps = Queue::default();
        steps.push(crowd.gather(if is_warm { warm::TAKES } else { 0 }, GATHER) + CALMS, 0, Step::Look);
        if is_warm {
            warm::members(&crowd.roster, crowd.first).for_each(|member| crowd.seat(member));
        }
        let mut running = BTreeMap::<_, BTreeSet<_>>::new();
        for node in 0..crowd.first {
            running.entry(crowd.roster.law(node)).or_default().insert(crowd.roster.id(node));
        }
        Self {
            scenario,
            changed: vec![0; fate.places.len()],
            fate,
            steps,
            rng,
            running,
            healed: 0,
            detection: Detection::default(),
            asked: Vec::new(),
            plans: Samples::default(),
            sound: 0,
            hosts: BTreeSet::new(),
            found: Findings::default(),
        }
    }

    /// Whether all know what they should: at first the mesh stands then, and in the end the run is over.
    fn look(&mut self, crowd: &mut Crowd) {
        let markets: Vec<_> =
            crowd.members().filter_map(|it| Some((it.number, it.machines.market.as_deref()?))).collect();
        let lacks = |(node, market): &(u32, &Market)| Some((*node, self.lacks(crowd.roster.law(*node), market)?));
        let (property, until) = match crowd.stood {
            None => (Property::Founding, GATHERED_MAX),
            Some(_) => (Property::Convergence, self.healed + self.scenario.settle_s * SECOND),
        };
        match markets.par_iter().find_map_first(lacks) {
            None if crowd.stood.is_none() => self.stand(crowd),
            None => {
                let took = crowd.at - self.healed;
                self.found.measures.note("converged_after_ms", Some(ms(took)));
                crowd.observer.iter_mut().for_each(|observer| observer.sample(crowd.at, "converge_ms", took));
            }
            Some(_) if crowd.at < until => self.steps.push(crowd.at + LOOK_EVERY, 0, Step::Look),
            Some(_) if crowd.stood.is_some() && !self.scenario.check.convergence => {}
            Some(_) => {
                for (node, what) in markets.par_iter().filter_map(lacks).collect::<Vec<_>>() {
                    self.found.violated(property, crowd.at, Some(node), what);
                }
            }
        }
    }

    /// The first thing that a node does not know and should.
    fn lacks(&self, law: Jurisdiction, market: &Market) -> Option<String> {
        let (inventory, fellows) = (market.inventory(), &self.running[&law]);
        let known = || inventory.present().filter(|(_, place, _)| place.jurisdiction == law).map(|(node, ..)| node);
        if !known().eq(fellows.iter().copied()) {
            let (there, gone): (Vec<_>, Vec<_>) = known().partition(|node| fellows.contains(node));
            let (missed, gone) = (fellows.len() - there.len(), gone.len());
            return Some(format!("in {law} it misses {missed} nodes that run, and counts on {gone} that do not"));
        }
        let gates: BTreeMap<_, _> = market.gates().into_iter().collect();
        let has_a_gate = |(law, there): &(&Jurisdiction, &BTreeSet<NodeId>)| {
            gates.get(law).is_some_and(|gates| gates.iter().any(|(gate, _)| there.contains(gate)))
        };
        self.running
            .iter()
            .find(|it| !it.1.is_empty() && !has_a_gate(it))
            .map(|(law, _)| format!("it knows no gate of {law} that runs"))
    }

    /// Puts faults and plans on the calendar.
    fn stand(&mut self, crowd: &mut Crowd) {
        crowd.stand();
        let lasts = self.scenario.duration_s * SECOND;
        self.healed = crowd.at + lasts;
        for (after, node, change) in &self.fate.changes {
            self.healed = self.healed.max(crowd.at + after);
            self.steps.push(crowd.at + after, 0, Step::Change(*node, *change));
        }
        for (table, app) in self.scenario.app.iter().enumerate() {
            for _ in 0..app.count {
                self.steps.push(crowd.at + self.rng.below(lasts.saturating_sub(PLANNED) + 1), 0, Step::Plan(table));
            }
        }
        self.steps.push(self.healed.max(crowd.at + PLANNED) + LOOK_EVERY, 0, Step::Look);
    }

    fn change(&mut self, crowd: &mut Crowd, node: u32, change: Change) {
        self.changed[node as usize] = crowd.at;
        let (id, law) = (crowd.roster.id(node), crowd.roster.law(node));
        let fellows = self.running.entry(law).or_default();
        match change {
            Change::Stop(death) => {
                fellows.remove(&id);
                self.detection.died(crowd.at, node);
                self.found.count("deaths");
                crowd.observer.iter_mut().for_each(|observer| observer.died(crowd.at, node, law));
                crowd.stop(node, death);
            }
            Change::Start => {
                fellows.insert(id);
                self.detection.started(crowd.at, node);
                crowd.start(crowd.at, node);
            }
        }
    }

    fn plan(&mut self, crowd: &mut Crowd, table: usize) {
        let Some(node) = crowd.roster.any_that_runs(&mut self.rng) else { return };
        let app = &self.scenario.app[table];
        let policy = Box::new(app.release(&app.name, ContentHash::default()).policy);
        let number = u32::try_from(self.asked.len()).expect("apps are fewer than numbers");
        crowd.befall(crowd.at, node, Event::Plan(number, policy));
        self.asked.push(crowd.at);
    }

    /// What nodes came to since the last step. Nobody has started or stopped meanwhile.
    fn hear(&mut self, crowd: &mut Crowd) {
        for (at, by, news) in crowd.news() {
            match news {
                News::CalledDown(about) => self.called_down(crowd, at, by, about),
                News::Planned(RequestId(number), hosts) => {
                    let took = at - self.asked[usize::try_from(number).expect("it was a place in the list")];
                    self.plans.add(took);
                    let law = crowd.roster.law(by);
                    crowd.observer.iter_mut().for_each(|observer| observer.sample_of(at, "plan_ms", took, by, law));
                    let runs =
                        |host: &NodeId| crowd.roster.number(*host).is_some_and(|it| crowd.roster.seat(it).runs());
                    self.sound += u64::from(hosts.iter().all(runs));
                    self.hosts.extend(hosts);
                }
            }
        }
    }

    fn called_down(&mut self, crowd: &mut Crowd, at: u64, by: u32, about: u32) {
        let [by_since, about_since] = [by, about].map(|node| self.changed[node as usize]);
        let law = crowd.roster.law(about);
        if self.detection.died_at(about).is_some() {
            if by_since <= about_since && crowd.roster.law(by) == law {
                let fellows = self.running[&law].iter().filter_map(|node| crowd.roster.number(*node));
                let were_there = fellows.filter(|node| self.changed[*node as usize] <= about_since);
                let detected = self.detection.noticed(at, by, about, true, || were_there.collect());
                if let Some((observer, Detected { took, first })) = crowd.observer.as_mut().zip(detected) {
                    observer.detected(at, about, law, took, first);
                }
            }
        } else if crowd.stood.is_some() {
            let how = if by_since.max(about_since) + WELL_AFTER <= at { Living::Well } else { Living::Disturbed };
            self.detection.mistaken(by, about, how);
            crowd.observer.iter_mut().for_each(|observer| observer.falsely_down(at, about, law, how));
            if how == Living::Well && self.scenario.check.eviction {
                let what = format!("it counts node {about} as down, which is well");
                self.found.violated(Property::Eviction, at, Some(by), what);
            }
        }
    }
}

impl Programme for Placements<'_> {
    fn next_at(&mut self) -> Option<u64> {
        let stops = self.scenario.stop.at_first_violation && !self.found.violations.is_empty();
        self.steps.next_at().filter(|_| !stops)
    }

    fn step(&mut self, crowd: &mut Crowd) {
        self.hear(crowd);
        while let Some(observer) = crowd.observer.as_mut().filter(|observer| observer.next() <= crowd.at) {
            observer.census(self.running.iter().map(|(law, there)| (*law, there.len())));
        }
        match self.steps.pop().expect("it was planned").2 {
            Step::Look => self.look(crowd),
            Step::Change(node, change) => self.change(crowd, node, change),
            Step::Plan(table) => self.plan(crowd, table),
        }
    }

    fn findings(&mut self, crowd: &mut Crowd) -> Findings {
        let mut found = std::mem::take(&mut self.found);
        let asked = self.asked.len() as u64;
        self.detection.measures(crowd.at, &mut found.measures);
        found.measures.note("plan_p50_ms", self.plans.percentile_ms(500));
        found.measures.note("plan_p99_ms", self.plans.percentile_ms(990));
        found.measures.note("plans_sound", ratio(self.sound, asked));
        found.counts.extend(self.detection.counts());
        found.counts.extend([("plans", asked), ("plans_unsound", asked - self.sound)]);
        found.counts.insert("nodes_in_plans", self.hosts.len() as u64);
        for what in timeline::idle(&self.fate.lines, self.scenario) {
            found.violated(Property::Fault, crowd.at, None, what);
        }
        found.faults = std::mem::take(&mut self.fate.lines);
        if let Some((observer, stood)) = crowd.observer.as_mut().zip(crowd.stood) {
            for (due, heals, touched) in &self.fate.befell {
                observer.fault(due, stood + due.after, Some(stood + heals), *touched);
            }
        }
        found
    }
}
