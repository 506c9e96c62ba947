//! What the observer is told, and what the world counts on the way whether somebody observes it or not.
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use bocage_protocol::{
    cell::CellGenesis,
    id::{CellId, NodeId, ReplicaId},
    membership::Liveness,
    notice::Notice,
    resources::Jurisdiction,
};

use super::{MILLI, World, offers::WELL_AFTER};
use crate::{
    check::offers::Spread,
    detection::{Detected, Living},
    measure::{Measures, ms, ratio},
    observe::{Observer, Shares},
    results::Row,
    spectator::Spectator,
};

/// Leaders and replicas that were seen so far.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The newest leader of each cell.
    led: BTreeMap<CellId, Led>,
    replicas: BTreeSet<(CellId, ReplicaId)>,
}

/// Who leads a cell.
#[derive(Clone, Copy, Debug)]
pub(super) struct Led {
    term: u64,
    pub(super) leader: NodeId,
    /// When somebody first noticed.
    pub(super) since: u64,
}

impl Turns {
    /// A cell was founded with these replicas: they mend nothing, however late they open.
    pub(super) fn founded(&mut self, cell: CellId, genesis: &CellGenesis) {
        self.replicas.extend(genesis.voters.iter().map(|founder| (cell, ReplicaId(founder.number))));
    }

    /// Of each cell that ever had one.
    pub(super) fn leaders(&self) -> impl Iterator<Item = NodeId> {
        self.led.values().map(|led| led.leader)
    }

    pub(super) fn of(&self, cell: CellId) -> Option<Led> {
        self.led.get(&cell).copied()
    }
}

impl World {
    /// What an observer has written down; empty without one.
    pub(crate) fn take_rows(&mut self) -> (Vec<Row>, u64) {
        let operator = |node| self.population.seating.operator_name(self.network.place(node)).to_owned();
        self.observer.take().map(|observer| observer.into_rows(operator)).unwrap_or_default()
    }

    /// Intervals that ended before `at`.
    pub(super) fn observe_until(&mut self, at: u64) {
        while let Some(ended) = self.observer.as_ref().map(|observer| observer.next()).filter(|next| *next <= at) {
            self.count_pulses(ended);
            let living = self.living();
            let (mut shares, holdings, cost) = (self.shares(), self.holdings(), self.cost_cents_per_hour());
            shares.push(("leaders", "operator", holdings.iter().map(|it| (it.operator.clone(), it.leaders)).collect()));
            let Some(observer) = &mut self.observer else { return };
            observer.placed(ended, holdings, cost);
            observer.interval(&living, &shares);
        }
    }

    /// The moments before `at` at which somebody looks; false once nobody does any more.
    pub(super) fn look_until(&self, at: u64, look_at: &mut u64, spectator: &mut dyn Spectator) -> bool {
        while *look_at <= at {
            let moment = *look_at;
            if !spectator.stays(Duration::from_nanos(moment)) {
                return false;
            }
            spectator.look(&|| self.scene(moment));
            let every = u64::try_from(spectator.every().as_nanos()).unwrap_or(u64::MAX).max(MILLI);
            *look_at = look_at.saturating_add(every);
        }
        true
    }

    fn living(&self) -> BTreeMap<Jurisdiction, Vec<u32>> {
        let mut living: BTreeMap<Jurisdiction, Vec<u32>> =
            self.population.seating.places.iter().map(|place| (place.jurisdiction, Vec::new())).collect();
        for node in self.running() {
            living.entry(self.network.place(node).jurisdiction).or_default().push(node);
        }
        living
    }

    /// Who has how many of the nodes that run, of the votes and of the leases of all apps that have not ended, as far as these were described.
    fn shares(&self) -> Vec<(&'static str, &'static str, Shares)> {
        let mut held: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
        held.insert("nodes", self.running());
        for app in &self.apps {
            let newest = app.newest().filter(|(_, description)| description.removed.is_none());
            let Some((_, description)) = newest else { continue };
            let voters = description.voters().filter_map(|node| self.numbers.get(&node).copied());
            held.entry("votes").or_default().extend(voters);
            let leases = description.leases.iter().filter_map(|lease| self.numbers.get(&lease.node).copied());
            held.entry("leases").or_default().extend(leases);
        }
        let mut all = Vec::new();
        for (kind, nodes) in held {
            let (mut operators, mut laws) = (Shares::new(), Shares::new());
            for node in nodes {
                let place = self.network.place(node);
                *operators.entry(self.population.seating.operator_name(place).to_owned()).or_default() += 1;
                *laws.entry(place.jurisdiction.to_string()).or_default() += 1;
            }
            all.push((kind, "operator", operators));
            all.push((kind, "jurisdiction", laws));
        }
        all
    }

    /// From when the mesh stood until all healed, as far as either has come.
    pub(super) fn time_of_faults(&self) -> Range<u64> {
        self.stood.unwrap_or(self.at)..self.healed.unwrap_or(self.at)
    }

    /// What clients made of their apps.
    pub(super) fn measure_waits(&self, measures: &mut Measures) {
        let waits = || self.apps.iter().map(|app| &app.waits);
        measures.note("silent_app_max_ms", waits().filter_map(|waits| waits.silent_max(self.at)).max().map(ms));
        let measured = self.time_of_faults();
        let late_ms: u64 = waits().map(|waits| waits.late(&measured) / MILLI).sum();
        let all_ms = (measured.end - measured.start) / MILLI * self.clients.len() as u64;
        measures.note("availability_percent", ratio(late_ms, all_ms).map(|late| 100.0 * (1.0 - late)));
    }

    /// A client's attempt failed.
    pub(super) fn observe_failure(&mut self, edge: u32, tried_at: u64) {
        let law = self.network.place(edge).jurisdiction;
        if let Some(observer) = &mut self.observer {
            observer.failed(self.at, law, tried_at);
        }
    }

    /// A node noticed something.
    pub(super) fn observe_notice(&mut self, by: u32, notice: &Notice) {
        let at = self.at;
        match notice {
            Notice::Leader { cell, leader: Some(leader), term } => {
                let led = Led { term: *term, leader: *leader, since: at };
                let newest = self.turns.led.entry(*cell).or_insert(led);
                let changed = newest.term < *term;
                if changed {
                    *newest = led;
                }
                if changed && self.stood.is_some() {
                    self.tally.count("leaders_changed");
                    let app = self.by_cell.get(cell).map(|app| self.apps[*app as usize].name.as_str());
                    let leader = self.numbers.get(leader).copied();
                    self.observer.iter_mut().for_each(|observer| observer.leader_changed(at, app, leader));
                }
            }
            Notice::CellOpened { cell, replica } => {
                let is_new = self.turns.replicas.insert((*cell, *replica));
                let law = self.network.place(by).jurisdiction;
                if is_new && self.stood.is_some() {
                    self.tally.count("replicas_repaired");
                    let app = self.by_cell.get(cell).map(|app| self.apps[*app as usize].name.as_str());
                    self.observer.iter_mut().for_each(|observer| observer.repaired(at, app, by, law));
                }
            }
            Notice::Verdict { about, state } => {
                if *state != Liveness::Alive {
                    self.tally.count("nodes_called_down");
                }
                let Some(about) = self.numbers.get(about).copied() else { return };
                match state {
                    Liveness::Down if self.stood.is_some() => self.called_down(by, about),
                    Liveness::Alive => {
                        let awake = [by, about].map(|node| self.hosts[node as usize].stalled_until);
                        self.detection.forgave(at, by, about, awake[0].max(awake[1]));
                    }
                    Liveness::Down | Liveness::UnreachableFrom(_) => {}
                }
            }
            _ => {}
        }
    }

    /// A node counts another as down: a dead one, or it is mistaken.
    fn called_down(&mut self, by: u32, about: u32) {
        let at = self.at;
        let law = self.network.place(about).jurisdiction;
        self.detection.counts_as_down(by, about);
        if let Some(died) = self.detection.died_at(about) {
            let was_there = |node: u32| self.hosts[node as usize].clock.started() <= died;
            let is_fellow = |node: u32| self.network.place(node).jurisdiction == law;
            // Of other jurisdictions only those who ask are told, and who stands still hears nothing.
            let concerns = || {
                let is_told = |node: u32| is_fellow(node) && self.hosts[node as usize].stalled_until <= at;
                self.up.iter().filter(|node| was_there(**node) && is_told(**node)).copied().collect()
            };
            if was_there(by)
                && let Some(Detected { took, first }) = self.detection.noticed(at, by, about, is_fellow(by), concerns)
                && let Some(observer) = &mut self.observer
            {
                observer.detected(at, about, law, took, first);
            }
            return;
        }
        let stalled_until = self.hosts[about as usize].stalled_until;
        let how = match () {
            () if self.is_well(about, WELL_AFTER) => Living::Well,
            () if stalled_until > 0 && stalled_until + WELL_AFTER > at => Living::Stalled,
            () if self.runs(about) => Living::Disturbed,
            () => return,
        };
        self.detection.mistaken(by, about, how);
        self.observer.iter_mut().for_each(|observer| observer.falsely_down(at, about, law, how));
    }

    /// The run is over.
    pub(super) fn observe_end(&mut self) {
        let Some(mut observer) = self.observer.take() else { return };
        let at = self.at;
        if let Some((converged, healed)) = self.checks.convergence.converged_at().zip(self.healed) {
            observer.sample(converged, "converge_ms", converged - healed);
        }
        for Spread { by, at, took } in self.offer_spreads() {
            observer.sample_of(at + took, "offer_known_ms", took, by, self.network.place(by).jurisdiction);
        }
        for (fault, touched) in self.touched_by_each() {
            if let Some(began) = fault.began {
                observer.fault(&fault.due, began, fault.healed, touched);
            }
        }
        for availability in self.availability() {
            observer.app_availability(self.time_of_faults().end, availability);
        }
        let laws: Vec<Jurisdiction> =
            (0u32..).zip(&self.hosts).map(|(it, _)| self.network.place(it).jurisdiction).collect();
        observer.end(at, &laws);
        self.observer = Some(observer);
    }

    pub(super) fn observer(seed: u64, every_ms: u64) -> Box<Observer> {
        Box::new(Observer::new(seed, every_ms * MILLI))
    }
}
