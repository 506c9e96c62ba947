//! Steps of nodes done before their turn, on another core, while the events before them happen.
//!
//! Whatever a node does reaches no other site before a frame's delay is over. So if the next events on the calendar are other sites', what
//! these do does not depend on it, and may be worked out at the same time:
//!
//! ```text
//!   calendar      frame to a    frame to b    a's disk    b wakes    a client…
//!   this core     a steps, acts ············· b acts ···· a acts ··· …
//!   another core  b steps ·······················································
//! ```
//!
//! Only the step is done early. What the node wants is done in its turn, so the run is the same, draw by draw, as on one core. Should a
//! node be reached before its turn all the same, the run is [misjudged](World::is_misjudged), and done again on one core.
use bocage_protocol::io::Input;
use rustc_hash::FxHashMap;

use super::{Cores, Event, Options, World};
use crate::{
    cores,
    helper::{Asked, Done, Helper, Work},
    memo::Carried,
    network::end,
    scenario::Scenario,
    tape::Step,
    trace::{FrameMark, Way},
    world::drive::Taken,
};

/// So many of the next events are looked at.
const LOOKED_AT: usize = 128;

/// They are looked at again when one in so many of them has happened, while the other core still has work.
const LOOKED_AT_EVERY: usize = 3;

/// Where each of many nodes is given a frame, so many step ahead of their turn.
const GIVEN_AHEAD: usize = 8;

/// Whom an event concerns. What comes of it at a node reaches others by frames only, or by clients as late as these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Concerns {
    Nobody,
    Node(u32),
    Anybody,
}

/// A set of numbers of nodes or sites. Numbers that are 4,096 apart are taken for one another, which only leaves a step to its turn.
struct Marks([u64; 64]);

impl Marks {
    const NONE: Self = Self([0; 64]);

    const fn set(&mut self, number: u32) {
        self.0[number as usize / 64 % 64] |= 1 << (number % 64);
    }

    const fn has(&self, number: u32) -> bool {
        self.0[number as usize / 64 % 64] & (1 << (number % 64)) != 0
    }
}

/// A step that waits for its turn.
struct Early {
    at: u64,
    asked: Asked,
    taken: Taken,
    /// What the frame brought, if it was one.
    carried: Option<Carried>,
}

/// Steps under way and done.
pub(super) struct Steps {
    cores: Cores,
    helper: Option<Helper>,
    /// By node.
    early: FxHashMap<u32, Early>,
    /// Nothing gets from one site to another sooner, in nanoseconds.
    sites_apart: u64,
    /// So many events happen before the calendar is looked at again.
    looks_in: usize,
    /// How many there were.
    count: u64,
    misjudged: bool,
}

impl Steps {
    pub(super) fn new(options: &Options, scenario: &Scenario, sites_apart: u64) -> Self {
        // Who looks into nodes, or changes what they do, does so in their turn.
        let looks = options.recorded || options.probed || options.tape.is_some() || options.diary.is_some();
        let plain = !looks && options.bug.is_none() && scenario.liar.is_empty() && !scenario.has_volumes();
        let cores = if plain { options.cores } else { Cores::One };
        Self { cores, helper: None, early: FxHashMap::default(), sites_apart, looks_in: 0, count: 0, misjudged: false }
    }

    fn has_a_core(&self) -> bool {
        match self.cores {
            Cores::Free => cores::is_one_free(),
            Cores::One => false,
            Cores::Two => true,
        }
    }
}

impl World {
    /// Whether a node was reached before a turn that it had taken early: the run is worth nothing, and ends.
    pub(crate) const fn is_misjudged(&self) -> bool {
        self.steps.misjudged
    }

    pub(super) fn misjudge(&mut self) {
        self.steps.misjudged = true;
        self.over = true;
    }

    /// Begins steps that are due soon, before something happens at a node.
    pub(super) fn look_ahead(&mut self, node: u32, event: &Event) {
        if let Some(later) = self.steps.looks_in.checked_sub(1) {
            self.steps.looks_in = later;
            return;
        }
        // While the mesh is read in the end the world itself speaks to whomever it likes.
        let steady = !self.tally.clients_stopped && self.slow_nodes == 0 && self.relayed.is_empty();
        if steady && self.steps.has_a_core() {
            self.steps.looks_in = self.begin_steps(self.concerns(node, event)) / LOOKED_AT_EVERY;
        }
    }

    /// Goes through the next events, behind one that happens now; says through how many.
    fn begin_steps(&mut self, now: Concerns) -> usize {
        let (mut nodes, mut sites) = (Marks::NONE, Marks::NONE);
        let horizon = self.at + self.steps.sites_apart.min(self.least_pause_of_clients());
        let mut before = now;
        self.queue.foresee(LOOKED_AT);
        for ahead in 0..LOOKED_AT {
            match before {
                Concerns::Anybody => return ahead,
                Concerns::Nobody => {}
                Concerns::Node(node) => {
                    nodes.set(node);
                    sites.set(self.network.place(node).site);
                }
            }
            let next = self.queue.upcoming(ahead).filter(|(at, ..)| *at < horizon);
            let Some((at, node, event)) = next else { return ahead };
            before = self.concerns(node, event);
            let may = || {
                !sites.has(self.network.place(node).site)
                    && !self.steps.early.contains_key(&node)
                    && self.hosts[node as usize].stalled_until <= at
            };
            match *event {
                // Its sender may hang up meanwhile, and dial anew.
                Event::Frame { from, epoch, slot } if !nodes.has(from) && may() => {
                    self.frame_early(at, node, (from, epoch, slot));
                }
                Event::Wake { life } if may() => self.wake_early(at, node, life),
                _ => {}
            }
        }
        LOOKED_AT
    }

    /// Whom an event will concern that is on the calendar for a node.
    fn concerns(&self, node: u32, event: &Event) -> Concerns {
        match *event {
            Event::Frame { .. }
            | Event::AtLine { .. }
            | Event::AtCpu { .. }
            | Event::Block { .. }
            | Event::Wake { .. }
            | Event::StoreWake { .. }
            | Event::Look { .. }
            | Event::LinkUp { .. }
            | Event::LinkLost { .. }
            | Event::Later { .. } => Concerns::Node(node),
            Event::Client { client, ticket, step } => self.client_concerns(node, client, ticket, step),
            _ => Concerns::Anybody,
        }
    }

    /// Gives each of these nodes a frame of the world's own, and does something after each that reaches no other node at once.
    pub(super) fn give_each(
        &mut self,
        nodes: &[u32],
        mut frame: impl FnMut(&mut Self, u32) -> (Input, FrameMark),
        mut then: impl FnMut(&mut Self, u32),
    ) {
        let helped = self.steps.early.is_empty() && self.steps.has_a_core();
        let mut ahead = nodes.iter().copied();
        for node in nodes.iter().copied() {
            if helped {
                for node in ahead.by_ref().take(GIVEN_AHEAD - self.steps.early.len()) {
                    let (input, mark) = frame(self, node);
                    self.step_early(self.at, node, Step::Input(input), Some(mark), None);
                }
                self.take_turn(node, Way::Input);
            } else {
                let (input, mark) = frame(self, node);
                self.give_frame(node, input, mark);
            }
            then(self, node);
        }
    }

    /// Whether a frame of this link is heard at its end.
    pub(super) fn is_open(&mut self, node: u32, from: u32, epoch: u32) -> bool {
        let link = *self.network.link(node, from);
        let open = link.epoch == epoch && link.up[end(node, from)] && self.network.reaches(from, node);
        open && self.runs(node) && !self.deaf(node)
    }

    fn frame_early(&mut self, at: u64, node: u32, (from, epoch, slot): (u32, u32, u32)) {
        // Who was silent is heard first.
        if !self.is_open(node, from, epoch) || self.is_silent_to(node, from) {
            return;
        }
        let (frame, mark) = self.frames.take(slot);
        let mut carried = Carried::default();
        let Ok(frame) = self.memo.check(frame, &mut carried) else { return self.misjudge() };
        let from = self.hosts[from as usize].id;
        let step = Step::Input(Input::Received { from, frame });
        self.step_early(at, node, step, Some(mark), Some(carried));
    }

    fn wake_early(&mut self, at: u64, node: u32, life: u32) {
        let host = &self.hosts[node as usize];
        let deadline = host.daemon.as_ref().filter(|_| host.life == life && host.armed == at);
        let deadline = deadline.and_then(|daemon| daemon.poll_timeout());
        if deadline.is_some_and(|deadline| host.clock.world_time(deadline.at) <= at) {
            self.step_early(at, node, Step::Timeout, None, None);
        }
    }

    /// `mark` is that of the frame in the step, and `carried` what that brought.
    fn step_early(&mut self, at: u64, node: u32, step: Step<Input>, mark: Option<FrameMark>, carried: Option<Carried>) {
        let taken = Taken::of(&step, mark);
        let host = &mut self.hosts[node as usize];
        let now = host.clock.now(at);
        let daemon = host.daemon.take().expect("it runs, and steps nowhere else");
        let outputs = self.scratch.pop().unwrap_or_default();
        let helper = self.steps.helper.get_or_insert_with(|| Helper::begin(self.scenario.nodes()));
        let asked = helper.ask(Work { daemon, now, step, outputs });
        self.steps.early.insert(node, Early { at, asked, taken, carried });
        self.steps.count += 1;
    }

    /// Ends the step that a node took early, if this is its turn; what a frame brought is counted.
    pub(super) fn take_turn(&mut self, node: u32, way: Way) -> bool {
        let Some(early) = self.steps.early.remove(&node) else { return false };
        if (early.at, early.taken.way) != (self.at, way) {
            self.misjudge();
            return true;
        }
        let helper = self.steps.helper.as_ref().expect("somebody stepped early");
        let Done { daemon, stepped, marks } = helper.wait_for(early.asked);
        self.host(node).daemon = Some(daemon);
        if let Some(carried) = &early.carried {
            self.tally.count("frames_received");
            self.carried_to(node, carried);
        }
        self.takes(node, &early.taken);
        self.stepped(node, stepped, &marks);
        self.drain_inbox();
        true
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::node::Node;

    use super::*;

    /// Two sites, so that some nodes are near each other, and a node that dies.
    const MESH: &str = r#"
name = "early"
duration_s = 20
[[population]]
jurisdiction = "FR"
operators = 3
nodes = 2
[[population]]
jurisdiction = "DE"
operators = 2
[[app]]
name = "guestbook"
count = 5
[workload]
clients = 2
think_ms = 100
offer_changes_per_minute = 120
[[fault]]
at_s = 3
for_s = 5
what = "crash"
who = { any = 1 }
"#;

    #[test]
    #[cfg_attr(debug_assertions, ignore = "long: run with --release")]
    fn a_run_on_two_cores_is_the_run_on_one() {
        for start in ["cold", "warm"] {
            is_one_run(&Scenario::parse(&format!("start = \"{start}\"{MESH}")).expect("it is a scenario"), 5_000);
        }
    }

    /// Then their requests are the matter of one node, and others step early past them.
    #[test]
    #[cfg_attr(debug_assertions, ignore = "long: run with --release")]
    fn it_is_the_same_run_where_clients_keep_their_edges() {
        let mut scenario = Scenario::parse(MESH).expect("it is a scenario");
        scenario.workload.keeps_edge = true;
        is_one_run(&scenario, 5_000);
    }

    #[test]
    #[cfg_attr(debug_assertions, ignore = "long: run with --release")]
    fn it_is_the_same_run_between_cities_with_a_cut_and_losses() {
        let cities = MESH.replace("nodes = 2", "nodes = 2\nsites = 2\ncities = [\"Paris\", \"Marseille\"]");
        let cities = cities.replace("\"DE\"", "\"DE\"\ncity = \"Berlin\"\naccess = \"dsl\"");
        let faults = "[[fault]]\nat_s = 9\nfor_s = 4\nwhat = \"cut\"\nwho = { city = \"Berlin\" }\n\
            [[fault]]\nat_s = 14\nfor_s = 4\nwhat = \"loss\"\nper_mille = 50\n";
        is_one_run(&Scenario::parse(&format!("{cities}{faults}")).expect("it is a scenario"), 1_000);
    }

    fn is_one_run(scenario: &Scenario, early_min: u64) {
        let run = |cores| {
            let mut world =
                World::new(crate::host::open::<Node>, scenario, 1, &Options { cores, ..Options::default() });
            assert!(world.run_before(&mut crate::spectator::Nobody));
            assert!(!world.is_misjudged());
            assert_eq!(world.violations(), []);
            (world.steps.count, world.trace_hash(), world.measures(), world.counts())
        };
        let (alone, together) = (run(Cores::One), run(Cores::Two));
        assert_eq!(alone.0, 0);
        assert!(together.0 > early_min, "only {} steps were taken early", together.0);
        assert_eq!((alone.1, alone.2, alone.3), (together.1, together.2, together.3));
    }
}
