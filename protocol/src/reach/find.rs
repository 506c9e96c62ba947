//! Where is somebody of whom nobody here knows an address that works? Asks those linked nodes whose ids are closest to his
//! by exclusive or, then those whom they name, ever closer: [Kademlia]'s lookup, over the address book that is there anyway.
//! But all nodes of a jurisdiction know where each of them is: so those of his come first, and then one of each other. Where his
//! jurisdiction is known nobody else is dialled for his sake: when it is cut off, all who miss somebody there would dial a dozen strangers.
//!
//! It finds addresses and nothing else. It runs in the machine and not in libp2p's `kad`, for that dials whom it likes and
//! fills tables by itself, and what it decides no simulation would test. Answers are hints, like every word of others.
//!
//! [Kademlia]: https://pdos.csail.mit.edu/~petar/papers/maymounkov-kademlia-lncs.pdf
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use minicbor::{Decode, Encode};

use crate::{id::NodeId, machine::Deadline, membership::Address, resources::Jurisdiction, time::Instant};

/// Nodes that are looked for at once; one more waits for its next failed dial or, if no address of his is known, for his turn.
const FINDS_MAX: usize = 8;
/// Nodes that are asked at once for one.
pub(super) const ASKING_MAX: usize = 3;
/// Nodes that are asked in all for one; then it is given up.
const ASKED_MAX: usize = 16;
/// Who is known by an address and a jurisdiction is far more often dead or cut off than elsewhere, and all who need him look for him at
/// once. So at first only so many are asked, and twice as many each time.
const ASKED_FIRST: usize = ASKING_MAX;
/// Nodes in one answer; a longer one is not read.
pub(super) const PLACES_MAX: usize = 8;
/// Addresses of each in an answer; a longer one is not read.
pub(super) const PLACE_ADDRESSES_MAX: usize = 4;
/// Bytes of an address in an answer; with a longer one it is not read.
const ADDRESS_BYTES_MAX: usize = 256;
/// Who does not answer within this is passed over.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Somebody who was looked for in vain is not looked for again before; doubled each time up to [`REST_MAX`], for the dead stay
/// wanted for a while.
const REST: Duration = Duration::from_secs(30);
/// Somebody who is wanted is looked for at least so often.
const REST_MAX: Duration = Duration::from_mins(8);

/// A frame about where nodes are.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Message {
    /// Whom do you know that is close to this one?
    #[n(0)]
    Find(#[n(0)] NodeId),
    /// The answer: this one alone if it said itself where it is; else the closest.
    #[n(1)]
    Found {
        /// Who is looked for.
        #[n(0)]
        target: NodeId,
        /// Unsigned: hints whom to dial, no more.
        #[n(1)]
        places: Vec<Place>,
    },
    /// Whether the sender needs this link. Until it says otherwise it does; two that do not hang up.
    #[n(2)]
    Needed(#[n(0)] bool),
    /// Are you there? Only to who said in its Hello that it lets cells sleep, like the next.
    #[n(3)]
    Probe,
    /// The answer.
    #[n(4)]
    Alive,
}

/// Somebody, and where he is said to be.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Place {
    /// Who.
    #[n(0)]
    pub node: NodeId,
    /// Where, best first.
    #[n(1)]
    pub addresses: Vec<Address>,
}

impl Message {
    /// Whether every list in it is within its bound. A correct sender keeps them.
    pub(super) fn is_within_bounds(&self) -> bool {
        let fits = |place: &Place| {
            place.addresses.len() <= PLACE_ADDRESSES_MAX
                && place.addresses.iter().all(|address| address.len() <= ADDRESS_BYTES_MAX)
        };
        match self {
            Self::Find(_) | Self::Needed(_) | Self::Probe | Self::Alive => true,
            Self::Found { places, .. } => places.len() <= PLACES_MAX && places.iter().all(fits),
        }
    }
}

/// How likely somebody knows where another is, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hope {
    /// Both stand in one jurisdiction.
    Compatriot,
    /// Perhaps they do: it is the closest that is known of its own.
    Envoy,
    Other,
}

#[derive(Debug, Default)]
struct Find {
    /// Who may be asked, by hope and distance.
    candidates: BTreeMap<(Hope, NodeId), NodeId>,
    asked: BTreeSet<NodeId>,
    asked_max: usize,
    awaited: BTreeMap<NodeId, Instant>,
}

/// Who is looked for.
#[derive(Debug, Default)]
pub(super) struct Finds {
    under_way: BTreeMap<NodeId, Find>,
    resting: BTreeMap<NodeId, Rest>,
}

/// Somebody was looked for in vain.
#[derive(Clone, Copy, Debug)]
struct Rest {
    until: Instant,
    times: u32,
}

impl Finds {
    /// Whether somebody may be looked for from now on: nobody does so already, nor did a moment ago.
    pub(super) fn may_begin(&mut self, target: NodeId, now: Instant) -> bool {
        if self.under_way.len() >= FINDS_MAX || self.under_way.contains_key(&target) {
            return false;
        }
        self.resting.retain(|_, rest| now < rest.until + REST_MAX);
        !self.rests(target, now)
    }

    /// When somebody may be looked for, as far as can be said now; `None`: he is already.
    pub(super) fn turn_of(&self, target: NodeId) -> Option<Instant> {
        let rested = self.resting.get(&target).map_or(Instant::START, |rest| rest.until);
        // Just after another search may have ended.
        let room = self.next_due().filter(|_| self.under_way.len() >= FINDS_MAX);
        let room = room.map_or(Instant::START, |due| due.at + Duration::from_millis(1));
        (!self.is_under_way(target)).then_some(rested.max(room))
    }

    /// Whether somebody was looked for in vain a moment ago.
    pub(super) fn rests(&self, target: NodeId, now: Instant) -> bool {
        self.resting.get(&target).is_some_and(|rest| now < rest.until)
    }

    /// Begins to look for somebody, who stands under this law if that is known, from those who might know, each with its own.
    /// `placed`: some address of his is known.
    pub(super) fn begin(
        &mut self,
        target: NodeId,
        law: Option<Jurisdiction>,
        placed: bool,
        known: Vec<(NodeId, Jurisdiction)>,
    ) {
        let others = known.into_iter().filter(|(node, _)| *node != target);
        let mut others: Vec<_> = others.map(|(node, its)| (node.distance(target), node, its)).collect();
        others.sort_unstable();
        let mut met = BTreeSet::new();
        let mut hope = |its: Jurisdiction| match its {
            its if Some(its) == law => Hope::Compatriot,
            its if met.insert(its) => Hope::Envoy,
            _ => Hope::Other,
        };
        let times = self.resting.get(&target).map_or(0, |rest| rest.times);
        let few = (placed && law.is_some()).then_some(ASKED_FIRST << times.min(8));
        let find = self.under_way.entry(target).or_default();
        find.asked_max = few.map_or(ASKED_MAX, |few| few.min(ASKED_MAX));
        find.candidates = others.into_iter().map(|(distance, node, its)| ((hope(its), distance), node)).collect();
        while find.candidates.len() > ASKED_MAX {
            find.candidates.pop_last();
        }
    }

    /// Whom to ask now. Who is awaited but has no link yet is asked again when it has: see [`Self::awaits`].
    pub(super) fn next(&mut self, target: NodeId, now: Instant) -> Vec<NodeId> {
        let Some(find) = self.under_way.get_mut(&target) else { return Vec::new() };
        find.awaited.retain(|_, until| now < *until);
        let mut ask = Vec::new();
        while find.awaited.len() < ASKING_MAX && find.asked.len() < find.asked_max {
            let Some((_, node)) = find.candidates.pop_first() else { break };
            find.asked.insert(node);
            find.awaited.insert(node, now + ANSWER_MAX);
            ask.push(node);
        }
        if find.awaited.is_empty() {
            self.end(target, now);
        }
        ask
    }

    /// For whom this node is awaited.
    pub(super) fn awaits(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.under_way.iter().filter(move |(_, find)| find.awaited.contains_key(&node)).map(|(target, _)| *target)
    }

    /// Somebody answered; false: it was not asked. Those it names are asked next if they are close. Who names the target keeps his
    /// turn until it is over: a link takes several round trips, in each of which as many others would be asked for nothing.
    pub(super) fn answered(&mut self, from: NodeId, target: NodeId, named: &[NodeId]) -> bool {
        let Some(find) = self.under_way.get_mut(&target).filter(|find| find.awaited.contains_key(&from)) else {
            return false;
        };
        if !named.contains(&target) {
            find.awaited.remove(&from);
        }
        let reached = from.distance(target);
        let closer = |node: &NodeId| *node != target && !find.asked.contains(node) && node.distance(target) < reached;
        let fresh: Vec<NodeId> = named.iter().copied().filter(closer).collect();
        find.candidates.extend(fresh.into_iter().map(|node| ((Hope::Other, node.distance(target)), node)));
        while find.candidates.len() > ASKED_MAX {
            find.candidates.pop_last();
        }
        true
    }

    /// It is as if he had never been looked for: there is a link to him, say.
    pub(super) fn forget(&mut self, target: NodeId) {
        self.under_way.remove(&target);
        self.resting.remove(&target);
    }

    /// Nobody knows.
    fn end(&mut self, target: NodeId, now: Instant) {
        if self.under_way.remove(&target).is_some() {
            let times = self.resting.get(&target).map_or(0, |rest| rest.times);
            let wait = super::doubled(REST, times, REST_MAX);
            self.resting.insert(target, Rest { until: now + wait, times: times + 1 });
        }
    }

    /// Whether somebody is looked for now.
    pub(super) fn is_under_way(&self, target: NodeId) -> bool {
        self.under_way.contains_key(&target)
    }

    /// Who is looked for now.
    pub(super) fn targets(&self) -> Vec<NodeId> {
        self.under_way.keys().copied().collect()
    }

    /// When somebody will have been silent for too long.
    pub(super) fn next_due(&self) -> Option<Deadline> {
        let at = self.under_way.values().flat_map(|find| find.awaited.values()).min()?;
        Some(Deadline { at: *at, reason: "find" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::fixture::law;

    fn node(number: u8) -> NodeId {
        NodeId([number; 32])
    }

    fn later(seconds: u64) -> Instant {
        Instant::START + Duration::from_secs(seconds)
    }

    fn in_france(nodes: &[u8]) -> Vec<(NodeId, Jurisdiction)> {
        nodes.iter().map(|number| (node(*number), law("FR"))).collect()
    }

    #[test]
    fn the_closest_are_asked_first_and_then_whom_they_name() {
        let mut finds = Finds::default();
        let target = node(0b1000);
        assert!(finds.may_begin(target, Instant::START));
        finds.begin(target, None, false, in_france(&[1, 2, 4, 9, 10]));
        assert_eq!(finds.next(target, Instant::START), [9, 10, 1].map(node), "1, 2 and 9 away");
        assert!(finds.answered(node(10), target, &[node(9), node(11), node(0b1100)]));
        assert_eq!(finds.next(target, Instant::START), [node(2)], "9 was asked, 11 and 12 are no closer than 10");
        assert!(!finds.answered(node(3), target, &[node(7)]), "it was not asked");
    }

    #[test]
    fn those_who_stand_where_he_does_are_asked_first_or_else_one_of_each_jurisdiction() {
        let target = node(0b1000);
        let mut known = in_france(&[9, 10, 11]);
        known.extend([(node(1), law("CN")), (node(2), law("CN")), (node(64), law("DE"))]);
        let first_asked = |law| {
            let mut finds = Finds::default();
            finds.begin(target, law, false, known.clone());
            finds.next(target, Instant::START)
        };
        assert_eq!(first_asked(None), [9, 1, 64].map(node));
        assert_eq!(first_asked(Some(law("CN"))), [1, 2, 9].map(node));
    }

    #[test]
    fn the_silent_are_passed_over_and_a_search_in_vain_ends_and_rests() {
        let mut finds = Finds::default();
        let target = node(1);
        finds.begin(target, None, false, in_france(&[2, 3, 4, 5]));
        assert_eq!(finds.next(target, Instant::START).len(), ASKING_MAX);
        assert_eq!(finds.next(target, finds.next_due().unwrap().at).len(), 1);
        assert_eq!(finds.next(target, later(60)), []);
        assert!(finds.targets().is_empty());
        assert!(!finds.may_begin(target, later(61)), "not so soon again");
        let mut now = later(60) + REST;
        for _ in 0..8 {
            assert!(finds.may_begin(target, now));
            finds.begin(target, None, false, Vec::new());
            assert_eq!(finds.next(target, now), [], "nobody to ask");
            assert!(!finds.may_begin(target, now + REST), "each time it rests longer");
            now = now + REST_MAX;
        }
        finds.forget(target);
        assert!(finds.may_begin(target, now), "a found one may be lost again");
    }

    #[test]
    fn nobody_else_is_asked_while_an_address_that_was_given_is_tried() {
        let (mut finds, target) = (Finds::default(), node(1));
        finds.begin(target, None, false, in_france(&[2, 3, 4, 5]));
        for asked in finds.next(target, Instant::START) {
            assert!(finds.answered(asked, target, &[target]));
        }
        assert_eq!(finds.next(target, later(1)), []);
        assert_eq!(finds.next(target, finds.next_due().unwrap().at).len(), 1, "it led nowhere");
    }

    #[test]
    fn few_are_asked_at_first_for_somebody_who_is_not_where_he_was() {
        let (mut finds, target) = (Finds::default(), node(1));
        let asked_in_vain = |()| {
            finds.begin(target, Some(law("FR")), true, in_france(&(2..40).collect::<Vec<_>>()));
            let rounds = (0..).map(|round| finds.next(target, later(60 * round)).len());
            rounds.take_while(|asked| *asked > 0).sum::<usize>()
        };
        assert_eq!([(); 5].map(asked_in_vain), [3, 6, 12, ASKED_MAX, ASKED_MAX]);
    }

    #[test]
    fn who_names_ever_more_nodes_makes_no_more_than_a_few_be_asked() {
        let mut finds = Finds::default();
        let target = NodeId([0; 32]);
        let far = |distance: u16| {
            let mut id = [0; 32];
            id[..2].copy_from_slice(&distance.to_be_bytes());
            NodeId(id)
        };
        finds.begin(target, None, false, vec![(far(60_000), law("FR"))]);
        let (mut asked, mut next) = (0, 50_000);
        loop {
            let ask = finds.next(target, Instant::START);
            if ask.is_empty() {
                break;
            }
            asked += ask.len();
            for one in ask {
                // Each names eight that are a little closer, for ever.
                let named: Vec<NodeId> = (0..8).map(|step| far(next - step)).collect();
                next -= 8;
                finds.answered(one, target, &named);
            }
        }
        assert_eq!(asked, ASKED_MAX);
    }
}
