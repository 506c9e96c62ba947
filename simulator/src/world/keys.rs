//! Keys that are stolen, and what their owners do: revoke a node, or take an operator's key back by recovery; or the
//! [electors](super::electorate) vote him out. From then on
//! the nodes concerned are dead to the mesh, though their machines run on as if nothing had happened; the world measures
//! when each other node knows, and looks that none of them deals with the dead.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::{
    command::{Command, NodeStatus},
    id::{OperatorId, PartyId},
    identity::{FOR_EVER, Ruled, Ruling, Signed},
    notice::Notice,
    record::KeyWord,
    time::Timestamp,
};

use super::{Beat, Event, SECOND, WORLD, Waiting, World, watch::ASK_MAX};
use crate::{host::State, measure::Samples, report::Property};

/// By then a stolen key has lost its power at every node that can be reached.
const POWERLESS_WITHIN: u64 = 60 * SECOND;
/// An operator who was not answered, or refused, turns to another node after so long.
const TELL_AGAIN: u64 = 5 * SECOND;

/// Keys that are dead, and who knows.
#[derive(Debug, Default)]
pub(super) struct Deaths {
    told: Vec<Death>,
    /// By node: certified by a dead key, revoked, or of an operator who was voted out.
    pub(super) of_nodes: BTreeMap<u32, u64>,
}

/// Something that every node should know.
#[derive(Debug)]
struct Death {
    about: About,
    at: u64,
    /// So many nodes there were then.
    among: u32,
    /// What its owner has to say, until a node has taken it.
    untold: Option<KeyWord>,
    /// When each node first knew.
    known: BTreeMap<u32, u64>,
    /// Of those, who does no longer.
    forgotten: BTreeSet<u32>,
}

impl Death {
    fn is_known_to(&self, node: u32) -> bool {
        self.known.contains_key(&node) && !self.forgotten.contains(&node)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum About {
    Node(u32),
    Party(PartyId),
    Excluded(OperatorId),
}

impl Deaths {
    /// A node has the word of this death on its disk.
    pub(super) fn taken(&mut self, death: u32) {
        self.told[death as usize].untold = None;
    }

    /// A node has lost its disk, and must learn them again.
    pub(super) fn forgotten_by(&mut self, node: u32) {
        self.told.iter_mut().for_each(|death| death.forgotten.extend(death.known.contains_key(&node).then_some(node)));
    }

    /// How long it took until each node knew that was there at the time.
    pub(super) fn samples(&self) -> Samples {
        let mut samples = Samples::default();
        for death in &self.told {
            death.known.range(..death.among).for_each(|(_, at)| samples.add(at - death.at));
        }
        samples
    }
}

impl World {
    /// Nodes that run, whose keys count, and whose operators are admitted and know it.
    pub(super) fn members(&self) -> Vec<u32> {
        self.up.iter().copied().filter(|node| self.is_member(*node)).collect()
    }

    pub(super) fn is_member(&self, node: u32) -> bool {
        self.runs(node) && !self.deaths.of_nodes.contains_key(&node) && !self.is_outside(node)
    }

    /// Whether it is gone for ever, or its key is dead.
    pub(super) fn is_out(&self, node: u32) -> bool {
        self.hosts[node as usize].state == State::Gone || self.deaths.of_nodes.contains_key(&node)
    }

    /// Nobody will take anything from this node any more: what it alone holds is lost, as with its disk.
    pub(super) fn key_dies(&mut self, node: u32) {
        self.lose_disk(node);
        self.deaths.of_nodes.entry(node).or_insert(self.at);
        self.witness_is_lost(node);
    }

    /// Ballots are on their way by which an operator with these nodes is a member no more.
    pub(super) fn vote_out(&mut self, operator: OperatorId, nodes: &[u32]) {
        for node in nodes {
            self.key_dies(*node);
        }
        self.dies(About::Excluded(operator), None);
    }

    /// The operators of these nodes revoke them: the key of each was stolen.
    pub(super) fn revoke(&mut self, nodes: &[u32]) {
        for node in nodes {
            let place = *self.network.place(*node);
            let (lineage, keys) = self.population.lineage(place.operator);
            let id = self.hosts[*node as usize].id;
            let made = self.wall();
            let operator = lineage.genesis.operator();
            let ruling = Ruling { operator, node: id, below: FOR_EVER, resolved: 0, made };
            let signed = Signed::seal(&keys, &ruling);
            self.key_dies(*node);
            let death = self.dies(About::Node(*node), Some(KeyWord::Ruling(Ruled { lineage, signed })));
            self.tell(death);
        }
    }

    /// The operators of these nodes take their keys back: whoever stole one has certified these. All their other nodes get
    /// new certificates.
    pub(super) fn recover(&mut self, nodes: &[u32]) {
        let mut operators: Vec<u32> = nodes.iter().map(|node| self.network.place(*node).operator).collect();
        operators.sort_unstable();
        operators.dedup();
        for node in nodes {
            self.key_dies(*node);
        }
        for operator in operators {
            let lineage = self.population.recover(operator, self.wall());
            let death = self.dies(About::Party(lineage.genesis.party_id()), Some(KeyWord::Lineage(lineage)));
            let theirs: Vec<u32> = self
                .all_nodes()
                .filter(|node| self.network.place(*node).operator == operator && !nodes.contains(node))
                .collect();
            for node in theirs {
                let place = *self.network.place(node);
                let identity = self.population.identity(node, &place);
                let certificate = Box::new(identity.signed_certificate().clone());
                self.host(node).identity = identity;
                if self.runs(node) {
                    self.ask(node, Waiting::Told, None, Command::Certificate(certificate), ASK_MAX);
                }
            }
            self.tell(death);
        }
    }

    pub(super) fn wall(&self) -> Timestamp {
        Timestamp(crate::clock::EPOCH_MS + self.at / super::MILLI)
    }

    /// One more death; its number.
    fn dies(&mut self, about: About, untold: Option<KeyWord>) -> u32 {
        let (known, forgotten) = Default::default();
        self.deaths.told.push(Death { about, at: self.at, among: self.all_nodes().end, untold, known, forgotten });
        u32::try_from(self.deaths.told.len() - 1).unwrap_or(u32::MAX)
    }

    /// Tells some node, as its operator does who sits at another one; and the next, until one says that it has taken it.
    pub(super) fn tell(&mut self, death: u32) {
        let Some(word) = self.deaths.told[death as usize].untold.clone() else { return };
        self.queue.push(self.at + TELL_AGAIN, WORLD, Event::Beat(Beat::Tell { death }));
        let members = self.members();
        let Some(told) = self.streams.faults.index(members.len()).map(|index| members[index]) else { return };
        self.ask(told, Waiting::Word { death }, None, Command::Word(Box::new(word)), ASK_MAX);
    }

    /// A node says what it has learnt of keys.
    pub(super) fn learnt(&mut self, node: u32, notice: &Notice) {
        // Whoever's own key is dead is told nothing: nobody has a link to it.
        if self.deaths.of_nodes.contains_key(&node) {
            return;
        }
        let about = match notice {
            Notice::Ruled { node, .. } => self.numbers.get(node).map(|number| About::Node(*number)),
            Notice::Succeeded { party, .. } => Some(About::Party(*party)),
            Notice::Operator { operator, member: false, .. } => Some(About::Excluded(*operator)),
            _ => None,
        };
        let at = self.at;
        if let Some(death) = self.deaths.told.iter_mut().rev().find(|death| Some(death.about) == about) {
            death.known.entry(node).or_insert(at);
            death.forgotten.remove(&node);
        }
    }

    /// A node says whom it deals with: nobody whose key has been dead for long enough. Faults that were drawn may have kept the word from it
    /// for as long as they lasted.
    pub(super) fn deals(&mut self, node: u32, status: &NodeStatus) {
        if !self.is_member(node) {
            return;
        }
        let in_reach_since = self.healed.filter(|_| !self.scenario.check.faults).unwrap_or(0);
        let is_long_ago = |since: &u64| self.at > in_reach_since.max(*since) + POWERLESS_WITHIN;
        let peers = status.peers.iter().filter_map(|peer| self.numbers.get(&peer.node).copied());
        let dead: Vec<u32> = peers.filter(|peer| self.deaths.of_nodes.get(peer).is_some_and(is_long_ago)).collect();
        for number in dead {
            let what = format!("it deals with node {number}, whose key has been dead for a minute");
            self.violated(Property::Keys, Some(node), what);
        }
    }

    /// At the end every member knows of every death.
    pub(super) fn check_deaths(&mut self) {
        let members = self.members();
        let missing: Vec<(u32, About)> = self
            .deaths
            .told
            .iter()
            // Who is a member, the roll says: of one whom it has never counted a node says nothing.
            .filter(|death| !matches!(death.about, About::Excluded(_)))
            .flat_map(|death| members.iter().filter(|node| !death.is_known_to(**node)).map(|node| (*node, death.about)))
            .collect();
        for (node, about) in missing {
            self.violated(Property::Keys, Some(node), format!("it does not know that the key of {about:?} is dead"));
        }
    }
}
