//! Nodes are asked how the properties stand that their own code states: now and then after a step, and all of them once the faults are
//! over. Asking changes nothing.
use super::{SECOND, World};
use crate::{
    check::stated::{Testimony, WAITS_MAX},
    report::Property,
    scenario::Scenario,
};

/// One step in so many is followed by the question, at least: it takes about as long as a step of a small mesh.
const STEPS_APART_MIN: u64 = 16;

/// When a node is asked next.
#[derive(Debug)]
pub(super) struct Hearings {
    /// In steps of any node. The more there is of a mesh, the longer an answer takes.
    apart: u64,
    left: u64,
}

impl Hearings {
    pub(super) fn of(scenario: &Scenario) -> Self {
        let apps: u64 = scenario.app.iter().map(|app| u64::from(app.count)).sum();
        let apart = STEPS_APART_MIN + scenario.nodes() + apps;
        Self { apart, left: apart }
    }
}

impl World {
    /// A node has taken a step.
    pub(super) fn hear_now_and_then(&mut self, node: u32) {
        self.hearings.left -= 1;
        if self.hearings.left == 0 {
            self.hearings.left = self.hearings.apart;
            self.hear(node, Testimony::default());
        }
    }

    /// Asks all honest nodes what waits there.
    pub(super) fn hear_all(&mut self) {
        let heard: Vec<_> = self.honest().into_iter().map(|node| (node, self.hear(node, Testimony::whole()))).collect();
        self.checks.awaited.asked(self.at, heard);
    }

    /// The run is over.
    pub(super) fn end_hearings(&mut self) {
        self.hear_all();
        if self.scenario.check.stated && self.scenario.settle_s * SECOND < WAITS_MAX {
            self.tally
                .remark_as_it_is("not checked: whether something waits for ever; that takes settle_s = 60".to_owned());
        }
        for (node, what) in self.checks.awaited.ended(self.at) {
            self.violated(Property::Eventually, Some(node), what);
        }
    }

    fn hear(&mut self, node: u32, mut testimony: Testimony) -> Testimony {
        if let Some(daemon) = self.hosts[node as usize].daemon.as_ref().filter(|_| self.scenario.check.stated) {
            daemon.testify(&mut testimony);
        }
        testimony.seen.iter().for_each(|rare| self.tally.count(rare.name()));
        for what in testimony.broken.drain(..) {
            self.violated(Property::Always, Some(node), what);
        }
        testimony
    }
}
