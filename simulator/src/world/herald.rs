//! A warm start. That a thousand nodes find each other and hear of everybody takes longer to compute than a quarter of an hour of quiet, and it
//! grows with the square of the nodes. A mesh that stood long before has done it: so until this one stands, a herald goes round and tells
//! each node what the others said. Links, neighbours, observers and apps come about as ever.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    command::Command,
    frame::Frame,
    io::Input,
    membership::{Message, Parcel},
    record::{Kind, Scope, Shared},
    resources::Jurisdiction,
    wire::WIRE_NEWEST,
};

use super::{
    Beat, Event, MILLI, SECOND, WORLD, World,
    watch::{ASK_MAX, Waiting},
};
use crate::{
    host::{Daemon, Stepped},
    memo::Carried,
    population::terms,
    trace::FrameMark,
};

/// All nodes have started by then.
const STARTED: u64 = 100 * MILLI;

/// The herald first goes round then: sooner than a node that knows nobody would speak for its jurisdiction.
const FIRST: u64 = 200 * MILLI;

/// And again after as long as it has taken so far, and no longer than this.
const AGAIN_MAX: u64 = SECOND;

impl<D: Daemon> World<D> {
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
        let (bindings, said): (Vec<_>, Vec<_>) = said.into_iter().partition(|it| it.body.kind == Kind::BINDING);
        for law in laws.iter().filter(|_| !bindings.is_empty()) {
            let fellows = nodes.iter().copied().filter(|node| self.network.place(*node).jurisdiction == *law);
            self.tell_bindings(&fellows.collect::<Vec<_>>(), *law, &bindings);
        }
        let comes_again = self.herald.is_some();
        let told: BTreeMap<_, _> = laws.into_iter().map(|law| (law, self.heralded(law, &said, comes_again))).collect();
        let offer = |this: &mut Self, node| {
            // Who offers before it knows among how many does so anew in a minute.
            if this.at == FIRST {
                this.ask(node, Waiting::Offered, None, Command::Offer(Some(terms())), ASK_MAX);
            }
        };
        self.give_each(&nodes, |this, node| told[&this.network.place(node).jurisdiction].clone(), offer);
    }

    /// Every node would take in the binding of every app. So the first of a jurisdiction does, and the others take over what it knows.
    fn tell_bindings(&mut self, nodes: &[u32], law: Jurisdiction, bindings: &[Shared]) {
        let Some((first, others)) = nodes.split_first() else { return };
        let (input, mark) = self.heralded(law, bindings, true);
        self.give_frame(*first, input.clone(), mark);
        let fellow = self.host(*first).daemon.take();
        for node in others.iter().copied() {
            if !fellow.as_deref().is_some_and(|fellow| self.takes_over(node, fellow)) {
                self.give_frame(node, input.clone(), mark);
            }
        }
        self.host(*first).daemon = fellow;
    }

    /// Whether a node knows the bindings now that a fellow knows. One that is recorded hears them, or its tape would not play.
    fn takes_over(&mut self, node: u32, fellow: &D) -> bool {
        let is_taped = self.taped.as_ref().is_some_and(|(taped, _)| *taped == node);
        let host = &mut self.hosts[node as usize];
        let Some(daemon) = host.daemon.as_mut().filter(|_| !is_taped) else { return false };
        if !daemon.know_bindings_as(host.clock.now(self.at), fellow) {
            return false;
        }
        let mut outputs = self.scratch.pop().unwrap_or_default();
        outputs.extend(std::iter::from_fn(|| daemon.poll_output()));
        let stepped = Stepped { outputs, deadline: daemon.poll_timeout() };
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
