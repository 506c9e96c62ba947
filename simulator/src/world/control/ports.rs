//! Apps that keep asking for public TCP ports and dropping them. Ranges and quarantines are small, so ports are reused.

use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    app::ports::{Facts, Ledger, RANGE, Request},
    cell::Description,
    id::CellId,
};

use super::{Ended, Handle, Step, World};
use crate::{Property, check::ports::Owners, world::WORLD};

const PORTS_PER_NODE: u16 = 4;
const TICK: Duration = Duration::from_secs(1);
/// The mean time between an app's changes.
const TICKS_PER_CHANGE: u64 = 6;

#[derive(Default)]
pub(super) struct Allotments {
    /// By node. They survive a crash, as on the daemon's disk.
    pub(super) ledgers: BTreeMap<u32, Ledger>,
    wanted: BTreeMap<CellId, u64>,
    last_given_to: BTreeMap<u16, CellId>,
    check: Owners,
}

impl Allotments {
    fn targets(&self, cell: CellId) -> impl Iterator<Item = String> {
        (0..self.wanted.get(&cell).copied().unwrap_or(0)).map(|it| format!("port {it}"))
    }

    pub(super) fn lacking(&self, app: &Description) -> Option<String> {
        let target = Facts::new(self.targets(app.cell), TICK).unallotted(app)?;
        Some(format!("{} has no public port for its {target}", app.app))
    }
}

impl World {
    pub(crate) fn add_ports(&mut self) {
        self.control().ports = Some(Allotments::default());
        self.control_later(WORLD, TICK, Step::Ports);
    }

    /// Once the faults are over, each app wants one port.
    pub(super) fn change_ports(&mut self) {
        for app in self.apps.iter().filter_map(|app| Some(app.newest()?.1.clone())).collect::<Vec<_>>() {
            let (is_healed, rng) = (self.healed.is_some(), &mut self.control().rng);
            let count = if is_healed { Some(1) } else { (rng.below(TICKS_PER_CHANGE) == 0).then(|| rng.below(3)) };
            let has_changed = count.is_some_and(|it| self.allotments().wanted.insert(app.cell, it) != count);
            let leader = app.leader.and_then(|it| self.numbers.get(&it).copied());
            for node in self.members() {
                if !self.runs(node) {
                    continue;
                }
                self.check_ports(node, &app);
                let host = &self.hosts[node as usize];
                let read = leader.filter(|it| *it == node || host.peers.contains(it)).map(|_| &*app);
                let now = host.clock.now(self.at).wall;
                self.allotments().ledgers.entry(node).or_default().review(app.cell, read, now, TICK);
                if has_changed {
                    self.reconcile(node, app.cell);
                }
            }
        }
        self.control_later(WORLD, TICK, Step::Ports);
    }

    /// Returns what the app asks for.
    pub(super) fn check_ports(&mut self, node: u32, app: &Description) -> Facts {
        let Some(ports) = &mut self.control().ports else { return Facts::new([], TICK) };
        let (found, facts) = (ports.check.observe(app), Facts::new(ports.targets(app.cell), TICK));
        self.note(Property::Always, Some(node), found);
        facts
    }

    pub(super) fn allot(&mut self, handle: Handle, request: &Request) {
        let (node, cell, _) = handle.key;
        let first = RANGE.clone().step_by(PORTS_PER_NODE.into()).nth(node as usize);
        let ledger = self.allotments().ledgers.entry(node).or_default();
        let ports = first.map(|it| ledger.allot(it..=it + (PORTS_PER_NODE - 1), request, |_| true)).unwrap_or_default();
        for port in &ports {
            if self.allotments().last_given_to.insert(*port, cell).is_some_and(|before| before != cell) {
                self.tally.count("ports_reused");
            }
        }
        self.start_task(handle, "port_requests", Ended::Allotment(ports));
    }

    fn allotments(&mut self) -> &mut Allotments {
        self.control().ports.as_mut().expect("only a run with ports has their events")
    }
}
