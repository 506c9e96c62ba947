//! Replicas compare the roots of their data at each cut, which reveals altered data and confirms images.
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bocage_base::id::ContentHash;
use bocage_membership::attestation::{Attested, Proof};
use minicbor::{Decode, Encode};

use super::{Replica, command::Content, disk::Disk, integrity::Anchor, message::Note, planted};
use crate::Node;

/// Each holds a view of the store. Further cuts are skipped.
const UNMEASURED_MAX: usize = 4;
const REMEMBERED_MAX: usize = 64;
/// For each peer.
const HEARD_MAX: usize = 8;
/// Messages can be lost, so a measure is sent with this many further heartbeats.
const REPEATS: u8 = 2;
/// Between two replicas' times for one snapshot.
const SKEW_SECONDS_MAX: u64 = 6 * 3600;

/// What a replica held at a cut.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Measure {
    #[n(0)]
    pub index: u64,
    /// Of the control state, which includes the running digest.
    #[n(1)]
    pub state: ContentHash,
    #[n(2)]
    pub root: ContentHash,
    /// Only from a copy that had the group's anchor. Any other may differ through no fault of its own.
    #[n(3)]
    pub attested: Option<Attested>,
}

#[derive(Default)]
pub(super) struct Cuts {
    own: BTreeMap<u64, Own>,
    heard: BTreeMap<Node, VecDeque<Measure>>,
}

struct Own {
    state: ContentHash,
    digest: ContentHash,
    anchor: Option<Anchor>,
    measure: Work<Measure>,
    snapshot: Work<Content>,
    repeats: u8,
}

enum Work<T> {
    Running,
    Failed,
    Done(T),
}

impl<D: Disk> Replica<D> {
    /// Call this after each applied entry other than a write.
    pub(super) fn note_cut(&mut self) {
        self.note_anchor();
        if self.control.cut().is_some() {
            self.freeze();
        }
    }

    fn freeze(&mut self) {
        let Some(integrity) = &self.control.integrity else { return };
        if self.cuts.own.values().filter(|own| matches!(own.measure, Work::Running)).count() >= UNMEASURED_MAX {
            return;
        }
        let (state, digest, anchor) = (self.control.fingerprint(), integrity.digest, integrity.anchor);
        let snapshot =
            if self.control.cut().is_some_and(|cut| cut.reason.is_some()) { Work::Running } else { Work::Failed };
        self.cuts.own.insert(
            self.control.applied,
            Own { state, digest, anchor, measure: Work::Running, snapshot, repeats: REPEATS },
        );
        if self.cuts.own.len() > REMEMBERED_MAX {
            self.cuts.own.pop_first();
        }
        self.node.mut_store().disk.freeze(&self.control);
    }

    fn note_anchor(&mut self) {
        let (mut standing, anchor) = (self.standing(), self.control.integrity.as_ref().and_then(|it| it.anchor));
        if standing.anchor != anchor && anchor.is_some_and(|(index, root)| self.root_at(index) == Some(root)) {
            standing.anchor = anchor;
            self.set_standing(standing);
        }
    }

    /// Takes the root of a frozen state with this fingerprint, or `None` if it could not be read.
    pub(crate) fn measured(&mut self, state: ContentHash, root: Option<ContentHash>) {
        let Some((&index, own)) = self.cuts.own.iter().find(|(_, own)| own.state == state) else { return };
        let is_anchored = (own.anchor.is_some() && own.anchor == self.standing().anchor) || planted!(NoAnchor);
        let mut attestation = self.attestation(index, own.digest);
        attestation.content = root;
        let attested = if is_anchored { self.sign(&attestation) } else { None };
        let measure = root.map(|root| Measure { index, state, root, attested });
        if let Some(measure) = &measure {
            self.broadcast(&Note::Measure(measure.clone()));
        }
        self.cuts.own.entry(index).and_modify(|own| own.measure = measure.map_or(Work::Failed, Work::Done));
        self.note_anchor();
        self.weigh_measures(index);
        self.reconsider();
    }

    /// The same for its snapshot.
    pub(crate) fn stored(&mut self, state: ContentHash, content: Option<Content>) {
        if let Some(own) = self.cuts.own.values_mut().find(|own| own.state == state) {
            own.snapshot = content.map_or(Work::Failed, Work::Done);
        }
        self.reconsider();
    }

    fn measure_at(&self, index: u64) -> Option<&Measure> {
        if let Work::Done(measure) = &self.cuts.own.get(&index)?.measure { Some(measure) } else { None }
    }

    pub(super) fn root_at(&self, index: u64) -> Option<ContentHash> {
        self.measure_at(index).map(|measure| measure.root)
    }

    /// Whether this replica has made the same snapshot, or `None` if it may yet.
    pub(super) fn has_made(&self, (index, root): Anchor, content: Content) -> Option<bool> {
        match self.cuts.own.get(&index).map(|own| (&own.measure, &own.snapshot)) {
            _ if planted!(AnySnapshot) => Some(true),
            None => (index <= self.control.applied || self.is_sidelined()).then_some(false),
            Some((Work::Failed, _) | (_, Work::Failed)) => Some(false),
            Some((Work::Running, _) | (_, Work::Running)) => None,
            Some((Work::Done(measure), Work::Done(own))) => Some(
                measure.root == root
                    && own.time.abs_diff(content.time) <= SKEW_SECONDS_MAX
                    && content == Content { time: content.time, ..*own },
            ),
        }
    }

    pub(super) fn repeat_measures(&mut self) {
        let mut due = Vec::new();
        for own in self.cuts.own.values_mut() {
            if let (Work::Done(measure), 1..) = (&own.measure, own.repeats) {
                own.repeats -= 1;
                due.push(Note::Measure(measure.clone()));
            }
        }
        for note in due {
            self.broadcast(&note);
        }
        let contacts = self.contacts();
        self.cuts.heard.retain(|node, _| contacts.contains(node));
    }

    pub(super) fn send_measure(&mut self, to: Node, index: u64) {
        if let Some(measure) = self.measure_at(index).cloned() {
            self.tell(to, Note::Measure(measure));
        } else if index == self.control.applied
            && !self.is_quorate()
            && !self.is_sidelined()
            && !self.cuts.own.contains_key(&index)
        {
            // No cut can commit, but the replicas that are in step rest at the same index.
            self.freeze();
        }
    }

    pub(super) fn take_measure(&mut self, from: Node, measure: Measure) {
        if let Some(attested) = measure.attested.clone() {
            self.take_digest(from, attested);
        }
        let (heard, index) = (self.cuts.heard.entry(from).or_default(), measure.index);
        heard.retain(|other| other.index != index);
        heard.push_front(measure);
        heard.truncate(HEARD_MAX);
        self.weigh_measures(index);
    }

    /// The peers' measures of the state with this fingerprint.
    pub(super) fn measures_of(&self, state: ContentHash) -> impl Iterator<Item = (Node, &Measure)> {
        self.cuts.heard.iter().filter_map(move |(node, all)| Some((*node, all.iter().find(|it| it.state == state)?)))
    }

    fn weigh_measures(&mut self, index: u64) {
        let Some(own) = self.measure_at(index) else { return };
        let all = self.measures_of(own.state).chain([(self.me.node, own)]);
        let all: BTreeMap<Node, Measure> = all.map(|(node, measure)| (node, measure.clone())).collect();
        let side = |root| all.iter().filter(|it| it.1.root == root).map(|it| *it.0).collect::<BTreeSet<_>>();
        let sides = all.values().map(|measure| side(measure.root));
        let mut backed = sides.filter(|side| self.me.plan.operators_of(side).len() > 1).collect::<BTreeSet<_>>();
        let Some(majority) = backed.pop_first().filter(|_| backed.is_empty()) else {
            if side(own.root).len() < all.len() && all.len() >= self.control.voters().count() {
                self.report_divergence();
            }
            return;
        };
        let voters = majority.intersection(&self.me.plan.voters);
        let others: Vec<_> = voters.filter_map(|node| all[node].attested.clone()).collect();
        for (_, measure) in all.iter().filter(|(node, _)| !majority.contains(node)) {
            let proof = measure.attested.clone().map(|odd| Proof::Outvoted { odd, others: others.clone() });
            if !proof.is_some_and(|proof| self.accuse(&proof)) {
                self.report_divergence();
            }
        }
        if !majority.contains(&self.me.node) {
            self.doubt();
        }
    }
}
