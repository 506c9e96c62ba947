//! A crowd that is told something. Of each node only its membership runs, and says nothing of itself: what is left is the overlay and the
//! broadcast that ship.
use std::time::Duration;

use bocage_protocol::{
    codec::Blob,
    membership::Draft,
    random::Rng,
    record::{Kind, Scope, Subject},
};

use super::{
    Crowd, Findings, GATHERED_MAX, LOOK_EVERY, Programme,
    member::Member,
    sector::{Death, Event, Heard},
};
use crate::{
    measure::{Samples, ratio},
    queue::Queue,
    report::Property,
    scenario::{Broadcast, Scenario},
    world::SECOND,
};

#[derive(Clone, Copy, Debug)]
enum Step {
    Look,
    GoDark,
    Say { broadcast: u32 },
}

/// See the module.
pub(super) struct Broadcasts {
    settings: Broadcast,
    /// From the first broadcast to the last, and from there to the end.
    lasts: u64,
    settles: u64,
    must_reach_all: bool,
    steps: Queue<Step>,
    rng: Rng,
}

impl Broadcasts {
    pub(super) fn begin(crowd: &mut Crowd, scenario: &Scenario, settings: Broadcast, rng: Rng) -> Self {
        let mut steps = Queue::default();
        steps.push(crowd.gather(0, settings.gather_s * SECOND), 0, Step::Look);
        let (lasts, settles) = (scenario.duration_s * SECOND, scenario.settle_s * SECOND);
        Self { settings, lasts, settles, must_reach_all: scenario.check.convergence, steps, rng }
    }

    /// Nodes lose their power all at once.
    fn go_dark(&mut self, crowd: &mut Crowd) {
        for node in (0..crowd.first).filter(|_| self.rng.chance(self.settings.dark_per_mille)) {
            crowd.stop(node, Death::Silent);
        }
    }

    /// Once all have neighbours the broadcasts begin; the run is over once their time is, and all have them all.
    fn look(&mut self, crowd: &mut Crowd) {
        let count = self.settings.count;
        if crowd.stood.is_none() && (crowd.members().all(Member::has_a_neighbour) || crowd.at >= GATHERED_MAX) {
            crowd.stand();
            for broadcast in 0..count {
                let at = crowd.at + self.lasts / u64::from(count) * u64::from(broadcast);
                if broadcast == count / 2 {
                    self.steps.push(at, 0, Step::GoDark);
                }
                self.steps.push(at, 0, Step::Say { broadcast });
            }
        }
        let said = &crowd.roster.said;
        let last = said.values().map(|(_, at)| *at).max().unwrap_or(crowd.at);
        let heard_all = |member: &Member| member.heard.count_ones() == count;
        let is_time = crowd.stood.is_some_and(|stood| crowd.at >= stood + self.lasts);
        let is_done = is_time
            && said.len() == count as usize
            && (crowd.members().all(heard_all) || crowd.at > last + self.settles);
        if !is_done && crowd.members().next().is_some() {
            self.steps.push(crowd.at + LOOK_EVERY, 0, Step::Look);
        }
    }

    /// A random node tells all others something.
    fn say(&mut self, crowd: &mut Crowd, broadcast: u32) {
        let Some(node) = crowd.roster.any_that_runs(&mut self.rng) else { return };
        let mut content = vec![0; self.settings.size_bytes];
        self.rng.fill(&mut content);
        let subject = Subject::of(&broadcast.to_be_bytes());
        crowd.roster.said.insert(subject, (broadcast, crowd.at));
        let draft = Draft {
            kind: Kind::BINDING,
            scope: Scope::Mesh,
            subject,
            line: 0,
            generation: 0,
            lifetime: Duration::from_hours(1),
            content: Blob::from(content),
        };
        crowd.befall(crowd.at, node, Event::Say(Box::new(draft)));
    }
}

impl Programme for Broadcasts {
    fn next_at(&mut self) -> Option<u64> {
        self.steps.next_at()
    }

    fn step(&mut self, crowd: &mut Crowd) {
        match self.steps.pop().expect("it was planned").2 {
            Step::Look => self.look(crowd),
            Step::GoDark => self.go_dark(crowd),
            Step::Say { broadcast } => self.say(crowd, broadcast),
        }
    }

    fn findings(&mut self, crowd: &mut Crowd) -> Findings {
        let (mut found, mut delays) = (Findings::default(), Samples::default());
        for Heard { at, by, after } in crowd.sectors.iter().flat_map(|sector| &sector.tally.heard) {
            delays.add(*after);
            if let Some(observer) = &mut crowd.observer {
                observer.sample_of(*at, "broadcast_ms", *after, *by, crowd.roster.law(*by));
            }
        }
        let copies = crowd.tallies().map(|tally| tally.copies).sum();
        found.measures.note("broadcast_p50_ms", delays.percentile_ms(500));
        found.measures.note("broadcast_p99_ms", delays.percentile_ms(990));
        found.measures.note("broadcast_max_ms", delays.percentile_ms(1_000));
        found.measures.note("payload_redundancy", ratio(copies, delays.len() as u64));
        let left = crowd.members().count();
        for (broadcast, at) in crowd.roster.said.values() {
            let reached = crowd.members().filter(|member| member.heard & (1 << broadcast) != 0).count();
            if reached < left && self.must_reach_all {
                let what = format!("the broadcast reached {reached} of {left} nodes");
                found.violated(Property::Convergence, *at, None, what);
            }
        }
        found.counts.insert("nodes_gone_dark", u64::from(crowd.first) - left as u64);
        found.counts.insert("broadcasts", crowd.roster.said.len() as u64);
        found
    }
}
