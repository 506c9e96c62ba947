//! Counts verdicts. A node is down when a majority of the observers drawn inside its jurisdiction say so, each of another
//! operator; where fewer than two other operators are there, those outside count too. So a silent operator, or one that
//! lies, evicts nobody.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    flat::FlatMap,
    id::{NodeId, OperatorId},
    interned::MixedMap,
    notice::Notice,
    planted::{self, Planted},
    time::{Instant, Now},
};

use super::{
    Membership,
    io::{Output, Presence},
    observe::inner_of,
    verdict::{Liveness, Verdict},
};
use crate::{
    identity::Signed,
    record::{Kind, RecordBody, Scope, Shared, Subject, Tier},
};

/// So many more than drawn count as observers, in order of the draw: views of who is there differ for moments, and those who were drawn
/// may stand still when somebody dies.
pub(super) const RESERVES: usize = 2;

/// No quorum is smaller: one voice is not two.
pub(super) const QUORUM_MIN: usize = 2;

/// One accuser is refuted so often. An honest one mostly hears this node again and takes its word back by itself; a liar
/// would otherwise have this node flood its jurisdiction with presences.
const REFUTED_EVERY: Duration = Duration::from_secs(30);

/// Who is accused though it lives has so long to hear of it by itself.
pub(super) const REFUTED_AFTER: Duration = Duration::from_secs(2);

/// Accusers remembered as refuted; beyond it the one refuted first is forgotten.
const REFUTED_MAX: usize = 1_024;

/// The verdicts in force, and what they came to.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// By whom they are about, then by observer.
    votes: MixedMap<(NodeId, NodeId), Shared>,
    /// Of those who are not alive.
    states: FlatMap<NodeId, Liveness>,
    /// Who accused this node and was refuted, and until when it is not again.
    refuted: BTreeMap<NodeId, Instant>,
}

/// Who may judge a node, and how many of them there are.
struct Panel {
    inner: BTreeSet<NodeId>,
    inner_count: usize,
    /// `None`: any gate of another jurisdiction.
    outer: Option<BTreeSet<NodeId>>,
}

impl Tally {
    pub(super) fn is_down(&self, node: &NodeId) -> bool {
        self.states.contains_key(node)
    }

    /// Who is.
    pub(super) fn counted_down(&self) -> impl Iterator<Item = NodeId> {
        self.states.keys().copied()
    }

    /// How many are.
    pub(super) fn down(&self) -> usize {
        self.states.len()
    }

    /// Whether this accuser was not refuted lately.
    fn accused_anew(&mut self, now: Instant, by: NodeId) -> bool {
        self.refuted.retain(|_, until| *until > now);
        if self.refuted.len() >= REFUTED_MAX && !self.refuted.contains_key(&by) {
            let first = self.refuted.iter().min_by_key(|(_, until)| **until).map(|(node, _)| *node);
            first.map(|node| self.refuted.remove(&node));
        }
        let is_new = !self.refuted.contains_key(&by);
        if is_new {
            self.refuted.insert(by, now + REFUTED_EVERY);
        }
        is_new
    }

    pub(super) fn votes_about(&self, node: NodeId) -> impl Iterator<Item = &Shared> {
        self.votes.range((node, NodeId([0; 32]))..=(node, NodeId([u8::MAX; 32]))).map(|(_, vote)| vote)
    }
}

impl Membership {
    pub(super) fn on_verdict(&mut self, now: Now, record: &Shared) {
        let Some(verdict) = Verdict::read(record) else { return };
        self.tally.votes.insert((verdict.about, verdict.observer), record.clone());
        if self.confirms(record) {
            return;
        }
        if verdict.about != self.me {
            self.count(now, verdict.about);
            if verdict.state == Liveness::Down && !self.tally.is_down(&verdict.about) {
                self.step_in(now, &verdict);
            }
            self.mind_the_accused(now, verdict.about);
        } else if verdict.state != Liveness::Alive && verdict.incarnation == self.own.incarnation {
            self.look_by(now.instant + REFUTED_AFTER);
            if self.tally.accused_anew(now.instant, verdict.observer) {
                self.refute(now, verdict.incarnation);
            }
        }
    }

    /// Whether a record is a verdict that says no more than is counted already. Most do, and each count draws observers among all nodes anew.
    pub(super) fn confirms(&self, record: &Shared) -> bool {
        let Some(verdict) = record.content::<Verdict>() else { return false };
        verdict.state != Liveness::Alive
            && verdict.about != self.me
            && self.tally.states.get(&verdict.about) == Some(&Liveness::Down)
            && self.present.get(&verdict.about) == Some(&verdict.incarnation)
    }

    /// Refutes what still stands against this node though its accuser was refuted a while ago: who has restarted since, or was
    /// replaced as an observer, no longer knows what it said, and takes nothing back.
    pub(super) fn refute_what_stands(&mut self, now: Now) {
        let accusers: Vec<NodeId> = self.accusers().collect();
        let due = accusers.into_iter().filter(|by| self.tally.accused_anew(now.instant, *by)).count();
        if due > 0 {
            self.refute(now, self.own.incarnation);
        }
    }

    /// Who says that this node is down.
    pub(super) fn accusers(&self) -> impl Iterator<Item = NodeId> {
        let stands = |record: &&Shared| {
            Verdict::read(record)
                .is_some_and(|verdict| verdict.incarnation == self.own.incarnation && verdict.state != Liveness::Alive)
        };
        self.tally.votes_about(self.me).filter(stands).map(|record| NodeId(record.signer().0))
    }

    /// Whether an observer's word stands here against a node abroad that is heard. No comparison covers it, so what took it back may be lost
    /// for good: short of a quorum, it would wait for the next voice, or for a smaller panel.
    fn is_accused_abroad(&self, node: NodeId) -> bool {
        let Some((roster, link)) = self.rosters.of(node).zip(self.links.get(&node)) else { return false };
        let stands = |verdict: &Verdict| {
            verdict.state != Liveness::Alive
                && self.present.get(&node) == Some(&verdict.incarnation)
                && roster.names(verdict.observer)
        };
        // One that is meant for another jurisdiction he would refuse.
        let mut for_him =
            self.tally.votes_about(node).filter(|it| it.body.scope == Scope::Jurisdiction(link.jurisdiction));
        self.hears(node) && for_him.any(|record| record.content::<Verdict>().is_some_and(|it| stands(&it)))
    }

    /// A node that [is accused abroad](Self::is_accused_abroad) is shown that, unless it is void in a moment.
    pub(super) fn mind_the_accused(&mut self, now: Now, node: NodeId) {
        if self.is_accused_abroad(node) {
            self.look_by(now.instant + REFUTED_AFTER);
        }
    }

    /// Who is heard here, and may not know what is held against him: those who are counted as down, or else those accused abroad.
    pub(super) fn accused_and_heard(&self) -> impl Iterator<Item = NodeId> {
        let mut down = self.tally.counted_down().filter(|node| self.hears(*node)).peekable();
        let abroad = down.peek().is_none().then(|| self.rosters.nodes().filter(|node| self.is_accused_abroad(*node)));
        down.chain(abroad.into_iter().flatten())
    }

    pub(super) fn verdict_expired(&mut self, now: Now, record: &Shared) {
        let Some(verdict) = Verdict::read(record) else { return };
        let key = (verdict.about, verdict.observer);
        if self.tally.votes.get(&key).is_some_and(|vote| vote.hash == record.hash) {
            self.tally.votes.remove(&key);
        }
        self.count(now, verdict.about);
    }

    /// Verdicts that were signed while clocks were ahead end when these are set back. The accused refuses them then, and so refutes
    /// nothing; and whatever their observers say next would be taken for older. So do papers, to which no ballot could be added.
    pub(super) fn mind_clock(&mut self, now: Now) {
        if now.wall < std::mem::replace(&mut self.last_wall, now.wall) {
            let ahead = [Kind::VERDICT, Kind::OPERATOR, Kind::CHARTER].map(|kind| self.set.take_ahead(kind, now.wall));
            for record in ahead.into_iter().flatten() {
                self.ended(now, record);
            }
        }
    }

    /// A node's presence is void: it is forgotten, and whoever counted it as down does so no more, for nobody says it any
    /// longer. If it comes back it is a newcomer.
    pub(super) fn forget_state(&mut self, now: Now, node: NodeId) {
        if self.tally.is_down(&node) {
            self.counted(now, node, Liveness::Alive, Vec::new());
        }
    }

    /// Counts again, and says so if it came out otherwise. Where another detector says who is down there is nothing to count;
    /// nor about this node, which knows better.
    pub(super) fn count(&mut self, now: Now, about: NodeId) {
        if self.detector.is_some() || about == self.me {
            return;
        }
        let (state, evidence) = self.outcome(about);
        let before = self.tally.states.get(&about).copied().unwrap_or(Liveness::Alive);
        if state != before {
            let evidence = evidence.iter().map(|record| record.record.signed.clone()).collect();
            self.counted(now, about, state, evidence);
        }
    }

    /// The field has changed: verdicts that came before the presence of the accused, or of an observer, may come to something now.
    pub(super) fn count_what_is_open(&mut self, now: Now) {
        let is_open = |about: &NodeId| *about != self.me && !self.tally.is_down(about);
        let open: BTreeSet<NodeId> = self.tally.votes.iter().map(|((about, _), _)| *about).filter(is_open).collect();
        for about in open {
            self.count(now, about);
        }
    }

    /// A node is in this state from now on.
    pub(super) fn counted(&mut self, now: Now, about: NodeId, state: Liveness, evidence: Vec<Signed<RecordBody>>) {
        match state {
            Liveness::Alive => self.tally.states.remove(&about),
            Liveness::Down | Liveness::UnreachableFrom(_) => self.tally.states.insert(about, state),
        };
        match state {
            Liveness::Down if self.overlay.active.contains_key(&about) => self.neighbour_lost(now, about),
            Liveness::Alive => self.fill_if_small(now),
            Liveness::Down | Liveness::UnreachableFrom(_) => {}
        }
        // If it is heard here all the same, it is shown what is said of it.
        self.look_by(now.instant + REFUTED_AFTER);
        self.stand_down(about);
        self.mind_followed(now, about);
        self.seat(about);
        self.outbox.push(Output::Verdict { about, state, evidence });
        self.outbox.push(Output::Notice(Notice::Verdict { about, state }));
        self.redraw_soon(now);
    }

    fn outcome(&self, about: NodeId) -> (Liveness, Vec<Shared>) {
        let nothing = (Liveness::Alive, Vec::new());
        let Some(presence) = self.set.find_any(Kind::PRESENCE, Subject(about.0)) else { return nothing };
        let Some(incarnation) = presence.content::<Presence>().map(|it| it.incarnation) else { return nothing };
        let Some(of) = self.set.certificate(&about).map(|it| it.operator) else { return nothing };
        let guilty = |record: &&Shared| {
            Verdict::read(record)
                .is_some_and(|verdict| verdict.incarnation == incarnation && verdict.state != Liveness::Alive)
        };
        let votes: Vec<&Shared> = self.tally.votes_about(about).filter(guilty).collect();
        // One voice is not two, whoever is drawn: the draw need not be looked at.
        let voices: BTreeSet<OperatorId> = votes
            .iter()
            .filter_map(|vote| self.set.certificate(&NodeId(vote.signer().0)))
            .map(|by| by.operator)
            .collect();
        if planted::has(Planted::OneVoice) && !votes.is_empty() {
            return (Liveness::Down, votes.into_iter().cloned().collect());
        }
        if voices.len() < QUORUM_MIN {
            return nothing;
        }
        let Some(panel) = self.panel(about, of) else { return nothing };
        let (inner, outer) = self.sorted_votes(&votes, &panel, of);
        let quorum = |count: usize| QUORUM_MIN.max(count / 2 + 1);
        let drawn_outside = || self.outside(about, of, panel.inner_count).len();
        let outer_count = || panel.outer.as_ref().map_or_else(drawn_outside, BTreeSet::len);
        if panel.inner_count >= QUORUM_MIN {
            if inner.len() >= quorum(panel.inner_count) {
                return (Liveness::Down, inner.into_values().collect());
            }
            if outer.len() >= QUORUM_MIN && outer.len() >= quorum(outer_count()) {
                return (unreachable_by(&outer), outer.into_values().collect());
            }
            return nothing;
        }
        let state = unreachable_by(&outer);
        let mut all = outer;
        all.extend(inner);
        if all.len() >= quorum(panel.inner_count + outer_count()) {
            return (state, all.into_values().collect());
        }
        nothing
    }

    /// The votes that count, one per operator, inner and outer apart.
    fn sorted_votes(
        &self,
        votes: &[&Shared],
        panel: &Panel,
        of: OperatorId,
    ) -> (BTreeMap<OperatorId, Shared>, BTreeMap<OperatorId, Shared>) {
        let (mut inner, mut outer) = (BTreeMap::new(), BTreeMap::new());
        for vote in votes {
            let observer = NodeId(vote.signer().0);
            let Some(by) = self.set.certificate(&observer) else { continue };
            if by.operator == of {
                continue;
            }
            let is_outer = panel.outer.as_ref().map_or_else(
                || {
                    let jurisdiction = by.certificate.jurisdiction;
                    jurisdiction != self.home && self.gates.may_be_gate(jurisdiction, observer)
                },
                |outer| outer.contains(&observer),
            );
            if panel.inner.contains(&observer) {
                inner.insert(by.operator, (*vote).clone());
            } else if is_outer {
                outer.insert(by.operator, (*vote).clone());
            }
        }
        (inner, outer)
    }

    /// Who may judge: of a node in this jurisdiction, whom everybody here draws alike; of another, whom it named.
    fn panel(&self, about: NodeId, of: OperatorId) -> Option<Panel> {
        let most = inner_of(self.config.observers);
        if self.set.find(Tier::Home, Kind::PRESENCE, Subject(about.0)).is_some() {
            let inner: BTreeSet<_> = self.field.draw(about, of, most + RESERVES).into_iter().collect();
            let inner_count = inner.len().min(most);
            let outer = (self.wanted_outside(about, inner_count) == 0).then(BTreeSet::new);
            return Some(Panel { inner, inner_count, outer });
        }
        let roster = self.rosters.of(about)?;
        let inner = roster.inner.iter().chain(&roster.reserves).copied().collect();
        Some(Panel { inner, inner_count: roster.inner.len(), outer: Some(roster.outer.iter().copied().collect()) })
    }
}

/// From where: the first jurisdiction of those who say so.
fn unreachable_by(votes: &BTreeMap<OperatorId, Shared>) -> Liveness {
    let states = votes.values().filter_map(|vote| Verdict::read(vote)).map(|verdict| verdict.state);
    states.min().unwrap_or(Liveness::Down)
}
