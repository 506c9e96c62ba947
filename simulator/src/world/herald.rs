//! A warm start. That a thousand nodes find each other and hear of everybody takes longer to compute than a quarter of an hour of quiet, and it
//! grows with the square of the nodes. A mesh that stood long before has done it: so until this one stands, a herald goes round and tells
//! each node what the others said. Links, neighbours, observers and apps come about as ever.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    command::Command,
    frame::Frame,
    io::Input,
    membership::{Message, Parcel},
    node::Node,
    record::{Kind, Scope, Shared},
    resources::Jurisdiction,
    wire::WIRE_NEWEST,
};

use super::{Beat, Event, MILLI, SECOND, WORLD, Waiting, World, watch::ASK_MAX};
use crate::{
    host::{Daemon, Stepped},
    memo::Carried,
    trace::FrameMark,
};

/// All nodes have started by then.
const STARTED: u64 = 100 * MILLI;

/// The herald first goes round then: sooner than a node that knows nobody would speak for its jurisdiction.
const FIRST: u64 = 200 * MILLI;

/// And again after as long as it has taken so far, and no longer than this.
const AGAIN_MAX: u64 = SECOND;

/// Fewer records of a kind are heard sooner than they are taken over.
const TAKEN_OVER_FROM: usize = 12;

impl World {
    /// All nodes start at once, and a herald sets out. How far apart they start.
    pub(super) fn set_out(&mut self) -> u64 {
        self.queue.push(FIRST, WORLD, Event::Beat(Beat::Herald));
        STARTED / self.scenario.nodes().max(1)
    }

    /// Whether a node that starts now offers nothing before the herald came.
    pub(super) fn is_told_to_offer(&self) -> bool {
        self.herald.is_some() && self.at < FIRST
    }

    /// What the nodes of a jurisdiction are told of this.
    pub(super) fn heralded(&mut self, law: Jurisdiction, said: &[Shared], comes_again: bool) -> (Input, FrameMark) {
        let frame = Frame::Gossip(Message::Found(heard_in(law, said)));
        let mark = FrameMark::of(WIRE_NEWEST, &frame);
        let frame = self.memo.check(frame, &mut Carried::default()).expect("nodes sign what they say");
        let there = self.scenario.population.iter().filter(|group| group.jurisdiction == law);
        let among = comes_again.then(|| there.map(|group| group.operators * group.nodes).sum());
        (Input::Herald { frame, among }, mark)
    }

    /// Tells all nodes what was said since the last time. The next time after the mesh stands is the last.
    pub(super) fn go_round(&mut self) {
        let Some(mut said) = self.herald.take() else { return };
        // As nodes keep them: each is then put beside the last.
        said.sort_by_key(|record| (record.body.kind, record.body.subject));
        if self.stood.is_none() {
            self.herald = Some(Vec::new());
            self.queue.push(self.at + self.at.min(AGAIN_MAX), WORLD, Event::Beat(Beat::Herald));
            if said.is_empty() {
                return;
            }
        }
        let nodes = self.running();
        let laws: BTreeSet<_> = nodes.iter().map(|node| self.network.place(*node).jurisdiction).collect();
        // In this order, or the certificate would be missing that an offer needs.
        for kind in Node::TAKEN_OVER {
            let alike: Vec<_> = said.extract_if(.., |it| it.body.kind == kind).collect();
            for law in &laws {
                let fellows = nodes.iter().copied().filter(|node| self.network.place(*node).jurisdiction == *law);
                self.tell_alike(&fellows.collect::<Vec<_>>(), *law, kind, &alike);
            }
        }
        let comes_again = self.herald.is_some();
        let told: BTreeMap<_, _> = laws.into_iter().map(|law| (law, self.heralded(law, &said, comes_again))).collect();
        let offer = |this: &mut Self, node| {
            // Who offers before it knows among how many does so anew in a minute.
            if this.at == FIRST {
                this.ask(node, Waiting::Offered, None, Command::Offer(Some(this.terms(node))), ASK_MAX);
            }
        };
        self.give_each(&nodes, |this, node| told[&this.network.place(node).jurisdiction].clone(), offer);
    }

    /// Every node would take in the presence and offer of every fellow, and the binding of every app. So where these are many the first of a
    /// jurisdiction does, and the others take over what it knows.
    fn tell_alike(&mut self, nodes: &[u32], law: Jurisdiction, kind: Kind, said: &[Shared]) {
        let heard = heard_in(law, said).len();
        let Some((first, others)) = nodes.split_first().filter(|_| heard > 0) else { return };
        let (input, mark) = self.heralded(law, said, true);
        if heard < TAKEN_OVER_FROM {
            return self.give_each(nodes, |_, _| (input.clone(), mark), |_, _| {});
        }
        self.give_frame(*first, input.clone(), mark);
        let fellow = self.host(*first).daemon.take();
        for node in others.iter().copied() {
            if !fellow.as_deref().is_some_and(|fellow| self.takes_over(node, kind, fellow)) {
                self.give_frame(node, input.clone(), mark);
            }
        }
        self.host(*first).daemon = fellow;
    }

    /// Whether a node knows the records of a kind now that a fellow knows. One that is recorded hears them, or its tape would not play.
    fn takes_over(&mut self, node: u32, kind: Kind, fellow: &dyn Daemon) -> bool {
        let is_taped = self.taped.as_ref().is_some_and(|(taped, _)| *taped == node);
        let host = &mut self.hosts[node as usize];
        let Some(daemon) = host.daemon.as_mut().filter(|_| !is_taped) else { return false };
        if !daemon.take_over(host.clock.now(self.at), kind, fellow) {
            return false;
        }
        let mut outputs = self.scratch.pop().unwrap_or_default();
        outputs.extend(std::iter::from_fn(|| daemon.poll_output()));
        let stepped = Stepped { outputs, deadline: daemon.poll_timeout() };
        self.tally.count("taken_over_from_a_fellow");
        self.stepped(node, Ok(stepped), &[]);
        self.drain_inbox();
        true
    }
}

/// What of this is for the nodes of a jurisdiction.
pub(crate) fn heard_in(law: Jurisdiction, said: &[Shared]) -> Vec<Parcel> {
    let is_heard = |record: &&Shared| match record.body.scope {
        Scope::Mesh => true,
        Scope::Jurisdiction(there) => there == law,
        Scope::Subscribers => false,
    };
    said.iter().filter(is_heard).map(|record| Parcel(record.clone())).collect()
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{
        config::Config,
        io::Output,
        machine::{Deadline, Machine},
        random::Seed,
        store::Boot,
        time::Now,
    };

    use super::*;
    use crate::{Options, Scenario, host::open};

    /// A node that takes nothing over.
    struct Listener(Node);

    impl Daemon for Listener {
        fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
            Self(Node::open(config, seed, boot, now))
        }
    }

    impl Machine for Listener {
        type Input = Input;
        type Output = Output;

        fn handle_input(&mut self, now: Now, input: Input) {
            self.0.handle_input(now, input);
        }

        fn handle_timeout(&mut self, now: Now) {
            self.0.handle_timeout(now);
        }

        fn poll_output(&mut self) -> Option<Output> {
            self.0.poll_output()
        }

        fn poll_timeout(&self) -> Option<Deadline> {
            self.0.poll_timeout()
        }
    }

    const MESH: &str = r#"
name = "heralded"
start = "warm"
duration_s = 10
population = [{ jurisdiction = "FR", operators = 75, nodes = 2 }, { jurisdiction = "DE", operators = 150 }]
app = [{ name = "guestbook", count = 40, home = ["FR", "DE"] }]
workload = { clients = 1, think_ms = 20_000 }
# They take other numbers of steps, and would be asked after other ones.
check = { stated = false }
"#;

    fn run<D: Daemon>() -> crate::Report {
        let mut world =
            World::new(open::<D>, &Scenario::parse(MESH).expect("it is a scenario"), 1, &Options::default());
        assert!(world.run_before(&mut crate::spectator::Nobody));
        world.report(1, std::time::Duration::ZERO).0
    }

    #[test]
    #[cfg_attr(debug_assertions, ignore = "long: run with --release")]
    fn nodes_that_take_over_what_a_fellow_knows_go_on_as_if_they_had_heard_it() {
        let (heard, mut taken) = (run::<Listener>(), run::<Node>());
        let times = taken.counts.remove("taken_over_from_a_fellow");
        assert!(times >= Some(3 * 298), "presences, offers and bindings by all but two: {times:?}");
        assert_eq!(taken.violations, []);
        assert_eq!((taken.traffic, taken.measures, taken.counts), (heard.traffic, heard.measures, heard.counts));
    }
}
