//! Why something happened. Each event was put on the calendar while one other happened, and that is its cause: the step that sent the
//! frame, set the deadline or asked the disk. So from any event one chain leads back, and of thousands of frames it has those few that
//! the event waited for.
use std::collections::VecDeque;

use serde::Serialize;

use super::{Beat, Event, WORLD, World, clients::ClientStep};
use crate::{measure::ms, traffic};

/// So many events are remembered, the last ones. A chain ends where they do.
const EVENTS_MAX: usize = 1_000_000;

/// A link of a chain of causes.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Cause {
    /// When, from the first node's start.
    pub at_s: f64,
    /// At which node, by number; none for what the world or a client does by itself.
    pub node: Option<u32>,
    /// What happened.
    pub what: String,
}

/// What happened, and whose doing it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gist {
    Frame {
        kind: &'static str,
        from: u32,
    },
    Link {
        what: &'static str,
        peer: u32,
    },
    Client {
        client: u32,
        step: ClientStep,
    },
    Other(&'static str),
    /// The world looks at all nodes: what it finds then was so before.
    Look,
}

#[derive(Clone, Copy, Debug)]
struct Happened {
    /// On the calendar.
    number: u64,
    /// Whatever it caused has a higher number than this.
    added_before: u64,
    at: u64,
    node: u32,
    gist: Gist,
}

/// What happened, in order.
#[derive(Debug, Default)]
pub(super) struct Causes {
    events: VecDeque<Happened>,
    /// The chain of the first violation, for a run may go on for long after it.
    of_violation: Option<Vec<Happened>>,
}

impl Causes {
    fn add(&mut self, happened: Happened) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(happened);
    }

    /// The event that happens now has shown a violation, at this node if at any.
    pub(super) fn violated(&mut self, node: Option<u32>) {
        if self.of_violation.is_none() {
            let now = self.events.back().filter(|now| now.gist != Gist::Look);
            self.of_violation = Some(self.chain(now.or_else(|| self.last_frame_at(node?))));
        }
    }

    fn last_frame_at(&self, node: u32) -> Option<&Happened> {
        self.events.iter().rfind(|it| it.node == node && matches!(it.gist, Gist::Frame { .. }))
    }

    fn cause(&self, of: &Happened) -> Option<&Happened> {
        let later = self.events.partition_point(|event| event.added_before < of.number);
        self.events.get(later.checked_sub(1)?)
    }

    /// The last first. Of the same again and again, such as a timer that sets itself, only the last is told.
    fn chain(&self, last: Option<&Happened>) -> Vec<Happened> {
        let mut chain: Vec<Happened> = std::iter::successors(last, |event| self.cause(event)).copied().collect();
        chain.dedup_by_key(|event| (event.node, event.gist));
        chain
    }
}

impl Happened {
    fn shown(&self) -> Cause {
        let what = match self.gist {
            Gist::Frame { kind, from } => format!("{kind} comes from node {from}"),
            Gist::Link { what, peer } => format!("{what} node {peer}"),
            Gist::Client { client, step } => format!("client {client}: {}", in_words(step)),
            Gist::Other(what) => what.to_owned(),
            Gist::Look => "the world's clockwork".to_owned(),
        };
        Cause { at_s: ms(self.at) / 1_000.0, node: (self.node != WORLD).then_some(self.node), what }
    }
}

const fn in_words(step: ClientStep) -> &'static str {
    match step {
        ClientStep::Begin => "makes an attempt",
        ClientStep::Decide => "its edge decides",
        ClientStep::Arrive => "its request comes to an instance",
        ClientStep::NotThere => "its edge hears that the instance is not there",
        ClientStep::Answered => "the answer comes to its edge",
        ClientStep::Lost => "its edge has no answer",
        ClientStep::Broken => "its edge is gone",
        ClientStep::GiveUp => "its patience is over",
    }
}

impl World {
    /// An event was taken from the calendar.
    pub(super) fn remember(&mut self, node: u32, event: &Event) {
        if self.causes.is_some() {
            let (number, added_before) = self.queue.numbers();
            let happened = Happened { number, added_before, at: self.at, node, gist: self.gist(event) };
            self.causes.iter_mut().for_each(|causes| causes.add(happened));
        }
    }

    fn gist(&self, event: &Event) -> Gist {
        let name = |fault: u32| self.faults[fault as usize].due.spec.what.name();
        match *event {
            Event::Frame { from, slot, .. } | Event::AtLine { from, slot, .. } | Event::AtCpu { from, slot, .. } => {
                Gist::Frame { kind: traffic::kind(&self.frames.see(slot).0), from }
            }
            Event::LinkUp { peer, .. } => Gist::Link { what: "has a link to", peer },
            Event::LinkLost { peer, .. } => Gist::Link { what: "loses its link to", peer },
            Event::Client { client, step, .. } => Gist::Client { client, step },
            Event::Start => Gist::Other("its process starts"),
            Event::Exit { .. } => Gist::Other("its process ends"),
            Event::Block { .. } => Gist::Other("its disk is done"),
            Event::Wake { .. } => Gist::Other("a deadline"),
            Event::StoreWake { .. } => Gist::Other("a deadline of its store"),
            Event::Later { .. } => Gist::Other("its driver answers"),
            Event::Control(_) => Gist::Other("an app controller takes a step"),
            Event::Look { .. } => Gist::Other("its driver looks who lives"),
            Event::Transferred { .. } | Event::FlowEnds { .. } => Gist::Other("a transfer ends"),
            Event::Instance(_) => Gist::Other("an instance starts or stops"),
            Event::Fault { fault } | Event::Flap { fault, .. } => Gist::Other(name(fault)),
            Event::BatteryEmpty { .. } => Gist::Other("a battery is empty"),
            Event::Heal { .. } | Event::LetGo { .. } => Gist::Other("a fault is over"),
            Event::Beat(Beat::Share { .. }) => Gist::Other("a guest writes to a converging store"),
            Event::Beat(
                Beat::Deploy { .. }
                | Beat::Wish(_)
                | Beat::Redeploy(_)
                | Beat::Launch { .. }
                | Beat::Secret { .. }
                | Beat::Survey { .. },
            ) => Gist::Other("a tenant acts"),
            Event::Beat(Beat::Offer | Beat::Undrain { .. }) => Gist::Other("an operator acts"),
            Event::Beat(Beat::Lies) => Gist::Other("liars act"),
            Event::Beat(_) => Gist::Look,
        }
    }

    /// The last causes of the first violation, oldest first. Where there is none, or nothing led to it: those of the last frame that
    /// came to a node.
    pub(crate) fn causes(&self, node: Option<u32>, count: usize) -> Vec<Cause> {
        let Some(causes) = &self.causes else { return Vec::new() };
        let of_node = || causes.chain(node.and_then(|node| causes.last_frame_at(node)));
        let chain = causes.of_violation.clone().filter(|chain| !chain.is_empty()).unwrap_or_else(of_node);
        chain.iter().take(count).rev().map(Happened::shown).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_has_what_put_each_event_on_the_calendar_and_nothing_that_merely_came_before() {
        let mut causes = Causes::default();
        // Numbers 1 and 2 were there at first; 1 adds 3 and 4, 2 adds nothing, 4 adds 5, 3 adds 6.
        for (number, added_before, what) in [(1, 2, "a"), (2, 4, "b"), (4, 4, "c"), (3, 5, "d"), (5, 6, "e")] {
            causes.add(Happened { number, added_before, at: 0, node: 0, gist: Gist::Other(what) });
        }
        causes.violated(None);
        let chain: Vec<Gist> = causes.of_violation.iter().flatten().map(|event| event.gist).collect();
        assert_eq!(chain, ["e", "c", "a"].map(Gist::Other));
    }
}
