//! Steps of nodes done before their turn, on another core, while the events before them happen.
//!
//! Whatever a node does reaches no other before a frame's delay is over. So if the next events on the calendar are other nodes', what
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
use std::collections::VecDeque;

use bocage_protocol::io::Input;

use super::{Cores, Event, Options, World};
use crate::{
    cores,
    helper::{Done, Helper, STEPS_MAX, Work},
    host::Daemon,
    memo::Carried,
    network::end,
    scenario::Scenario,
    tape::Step,
    trace::{FrameMark, Way},
    world::drive::Taken,
};

/// So many of the next events are looked at.
const LOOKED_AT: usize = 12;

/// A step that waits for its turn.
struct Early {
    at: u64,
    node: u32,
    taken: Taken,
    /// What the frame brought, if it was one.
    carried: Option<Carried>,
}

/// Steps under way and done, in the order of the calendar.
pub(super) struct Steps<D> {
    cores: Cores,
    helper: Option<Helper<D>>,
    early: VecDeque<Early>,
    /// How many there were.
    count: u64,
    misjudged: bool,
}

impl<D: Daemon> Steps<D> {
    pub(super) fn new(options: &Options, scenario: &Scenario) -> Self {
        // Who looks into nodes, or changes what they do, does so in their turn.
        let plain = !options.recorded && options.bug.is_none() && options.tape.is_none() && scenario.liar.is_empty();
        let cores = if plain { options.cores } else { Cores::One };
        Self { cores, helper: None, early: VecDeque::new(), count: 0, misjudged: false }
    }

    /// Whether the step that is the `nth` of those taken early is this node's at this time.
    fn is_nth(&self, nth: usize, at: u64, node: u32) -> bool {
        self.early.get(nth).is_some_and(|it| (it.at, it.node) == (at, node))
    }

    fn has_a_core(&self) -> bool {
        match self.cores {
            Cores::Free => cores::is_one_free(),
            Cores::One => false,
            Cores::Two => true,
        }
    }
}

impl<D: Daemon> World<D> {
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
        // While the mesh is read in the end the world itself speaks to whomever it likes.
        let steady = !self.tally.clients_stopped && self.slow_nodes == 0;
        let apart = steady && self.relayed.is_empty() && event.is_of_one_node();
        if !apart || self.steps.early.len() == STEPS_MAX || !self.steps.has_a_core() {
            return;
        }
        self.queue.foresee(LOOKED_AT);
        let mut before = [node; LOOKED_AT + 1];
        // This may be the turn of one, too.
        let mut early = usize::from(self.steps.is_nth(0, self.at, node));
        for ahead in 0..LOOKED_AT {
            let Some((at, node, event)) = self.queue.upcoming(ahead) else { return };
            if !event.is_of_one_node() {
                return;
            }
            let happens_before = &before[..=ahead];
            let is_early = self.steps.is_nth(early, at, node);
            // None goes before those that are under way: they come back in their order.
            let is_last = early == self.steps.early.len();
            let may = !is_early && is_last && !happens_before.contains(&node) && {
                let reached = |other: &u32| self.at + self.network.delay(*other, node) <= at;
                !happens_before.iter().any(reached) && self.hosts[node as usize].stalled_until <= at
            };
            let begun = match *event {
                Event::Frame { from, epoch, slot } if may && !happens_before.contains(&from) => {
                    self.frame_early(at, node, (from, epoch, slot))
                }
                Event::Wake { life } if may => self.wake_early(at, node, life),
                _ => is_early,
            };
            early += usize::from(begun);
            if early == STEPS_MAX {
                return;
            }
            before[ahead + 1] = node;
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
                for node in ahead.by_ref().take(STEPS_MAX - self.steps.early.len()) {
                    let (input, mark) = frame(self, node);
                    let step = Step::Input(input);
                    self.step_early(
                        Early { at: self.at, node, taken: Taken::of(&step, Some(mark)), carried: None },
                        step,
                    );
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

    fn frame_early(&mut self, at: u64, node: u32, (from, epoch, slot): (u32, u32, u32)) -> bool {
        // Who was silent is heard first.
        if !self.is_open(node, from, epoch) || self.is_silent_to(node, from) {
            return false;
        }
        let (frame, mark) = self.frames.take(slot);
        let mut carried = Carried::default();
        let Ok(frame) = self.memo.check(frame, &mut carried) else {
            self.misjudge();
            return false;
        };
        let from = self.hosts[from as usize].id;
        let step = Step::Input(Input::Received { from, frame });
        let taken = Taken::of(&step, Some(mark));
        self.step_early(Early { at, node, taken, carried: Some(carried) }, step);
        true
    }

    fn wake_early(&mut self, at: u64, node: u32, life: u32) -> bool {
        let host = &self.hosts[node as usize];
        let deadline = host.daemon.as_ref().filter(|_| host.life == life && host.armed == at);
        let deadline = deadline.and_then(|daemon| daemon.poll_timeout());
        let due = deadline.is_some_and(|deadline| host.clock.world_time(deadline.at) <= at);
        if due {
            let taken = Taken::of(&Step::Timeout, None);
            self.step_early(Early { at, node, taken, carried: None }, Step::Timeout);
        }
        due
    }

    fn step_early(&mut self, early: Early, step: Step<Input>) {
        let host = &mut self.hosts[early.node as usize];
        let now = host.clock.now(early.at);
        let daemon = host.daemon.take().expect("it runs, and steps nowhere else");
        let outputs = self.scratch.pop().unwrap_or_default();
        let helper = self.steps.helper.get_or_insert_with(|| Helper::begin(self.scenario.nodes()));
        helper.ask(Work { node: early.node, daemon, now, step, outputs });
        self.steps.early.push_back(early);
        self.steps.count += 1;
    }

    /// Ends the step that a node took early, if this is its turn; what a frame brought is counted.
    pub(super) fn take_turn(&mut self, node: u32, way: Way) -> bool {
        let Some(early) = self.steps.early.pop_front_if(|it| (it.at, it.node) == (self.at, node)) else { return false };
        if early.taken.way != way {
            self.misjudge();
            return true;
        }
        let helper = self.steps.helper.as_mut().expect("somebody stepped early");
        let Done { daemon, stepped, marks, .. } = helper.wait_for(node);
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

impl Event {
    /// Whether it is one node's matter: what comes of it reaches others by frames only, or by clients as late as these.
    const fn is_of_one_node(&self) -> bool {
        matches!(
            self,
            Self::Frame { .. }
                | Self::AtLine { .. }
                | Self::AtCpu { .. }
                | Self::Block { .. }
                | Self::Wake { .. }
                | Self::StoreWake { .. }
                | Self::Look { .. }
                | Self::LinkUp { .. }
                | Self::LinkLost { .. }
                | Self::Later { .. }
        )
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
    fn a_run_on_two_cores_is_the_run_on_one() {
        for start in ["cold", "warm"] {
            is_one_run(&Scenario::parse(&format!("start = \"{start}\"{MESH}")).expect("it is a scenario"));
        }
    }

    fn is_one_run(scenario: &Scenario) {
        let run = |cores| {
            let mut world = World::<Node>::new(scenario, 1, &Options { cores, ..Options::default() });
            world.run();
            assert!(!world.is_misjudged());
            assert_eq!(world.violations(), []);
            (world.steps.count, world.trace_hash(), world.measures(), world.counts())
        };
        let (alone, together) = (run(Cores::One), run(Cores::Two));
        assert_eq!(alone.0, 0);
        assert!(together.0 > 5_000, "only {} steps were taken early", together.0);
        assert_eq!((alone.1, alone.2, alone.3), (together.1, together.2, together.3));
    }
}
