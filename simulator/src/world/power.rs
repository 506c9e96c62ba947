//! What keeps machines down: processes that die, batteries, sites that burn, and light that comes back to one site after the other.
use bocage_protocol::random::Seed;

use super::{Event, SECOND, WORLD, World};
use crate::host::State;

impl World {
    /// The grid is gone: each of these goes on until its battery is empty.
    pub(super) fn run_on_battery(&mut self, fault: u32, nodes: &[u32], [least, most]: [u64; 2], stream: Seed) {
        for node in nodes {
            let mut rng = stream.split_for("battery", &node.to_be_bytes()).rng();
            let lasts = least * SECOND + rng.below((most - least) * SECOND + 1);
            // Not the node's event, which a stall would put off.
            self.queue.push(self.at + lasts, WORLD, Event::BatteryEmpty { fault, node: *node });
        }
    }

    pub(super) fn battery_empty(&mut self, fault: u32, node: u32) {
        let node = self.in_place_of(node);
        if self.faults[fault as usize].is_active() && self.hosts[node as usize].state != State::Gone {
            self.faults[fault as usize].touched += 1;
            self.keep_down(fault, node, true);
        }
    }

    /// A node, or whoever has taken its place since.
    pub(super) fn in_place_of(&self, node: u32) -> u32 {
        std::iter::successors(Some(node), |node| self.hosts[*node as usize].heir).last().unwrap_or(node)
    }

    /// These burn; gives back the others of their operators in their cities, which lose their power.
    pub(super) fn burn(&mut self, fault: u32, nodes: &[u32]) -> Vec<u32> {
        let burning: Vec<_> = nodes.iter().map(|node| *self.network.place(*node)).collect();
        let campus = self.all_nodes().filter(|number| {
            let place = self.network.place(*number);
            let stands = self.hosts[*number as usize].state != State::Gone && !nodes.contains(number);
            stands && burning.iter().any(|burnt| burnt.shares_a_campus(place))
        });
        let campus: Vec<u32> = campus.collect();
        for node in nodes {
            self.leave(*node);
        }
        for node in &campus {
            self.keep_down(fault, *node, true);
        }
        campus
    }

    /// A node's process dies, if it has one. `silently`: its machine with it.
    pub(super) fn end_process(&mut self, node: u32, silently: bool) {
        if matches!(self.hosts[node as usize].state, State::Booting | State::Up) {
            self.die(node, silently);
        }
    }

    /// The same, and none starts until the fault lets it.
    pub(super) fn keep_down(&mut self, fault: u32, node: u32, silently: bool) {
        self.end_process(node, silently);
        self.host(node).kept_down.push(fault);
    }

    /// A fault that has healed lets go of one site after the other, within its `back_s`, and of all nodes of a site at once.
    pub(super) fn let_go_by_sites(&mut self, fault: u32, nodes: &[u32]) {
        let due = &self.faults[fault as usize].due;
        for node in nodes {
            let site = self.network.place(*node).site;
            let after = due.stream.split_for("back", &site.to_be_bytes()).rng().below(due.spec.back_s * SECOND + 1);
            self.queue.push(self.at + after, *node, Event::LetGo { fault });
        }
    }

    /// It starts, unless another fault keeps it down.
    pub(super) fn let_go(&mut self, fault: u32, node: u32) {
        let node = self.in_place_of(node);
        let by = &mut self.host(node).kept_down;
        if let Some(place) = by.iter().position(|other| *other == fault) {
            by.swap_remove(place);
            self.start(node);
        }
    }
}
