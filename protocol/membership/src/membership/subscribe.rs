//! What leaves a jurisdiction: to those who asked for it (see `follow`), and to those whom it concerns. A cell's members subscribe to
//! each other's nodes; an observer tells the jurisdiction of whom it watches.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    flat::{FlatMap, FlatSet},
    id::NodeId,
    resources::Jurisdiction,
    time::{Instant, Now},
};

use super::{
    Membership,
    observe::ASKED_FOR,
    wants::Reason,
    wire::{CONTACTS_MAX, Contact, Message, Parcel},
};
use crate::record::{Kind, Scope, Shared, Subject, Tier};

/// Subscriptions of peers held at once; more are not noted.
const SUBSCRIBERS_MAX: usize = 4_096;

/// Lapsed subscriptions are noticed so much later at most.
const SWEEP: Duration = Duration::from_secs(5);

/// Linked peers of another jurisdiction that are told a verdict, which spreads it there.
const TOLD_ABROAD: usize = 3;

/// What a peer wants to hear: whenever it asks, it names all.
#[derive(Debug, Default)]
struct Subscriber {
    subjects: FlatSet<Subject>,
    until: Instant,
}

/// Who wants to hear what.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    theirs: FlatMap<NodeId, Subscriber>,
    /// The same by subject.
    by_subject: BTreeMap<Subject, FlatSet<NodeId>>,
    /// When lapsed subscriptions were last swept out.
    swept: Instant,
    /// Who watches this node, as its subscribers were told last.
    named: FlatSet<NodeId>,
}

impl Subscriptions {
    /// A peer names all that it wants to hear. Of these subjects it has heard nothing yet, or not since it let them lapse.
    fn renew(&mut self, now: Instant, peer: NodeId, named: &FlatSet<Subject>) -> Vec<Subject> {
        if let Some(same) = self.theirs.get_mut(&peer).filter(|it| it.until > now && it.subjects == *named) {
            same.until = now + ASKED_FOR;
            return Vec::new();
        }
        let before = self.theirs.remove(&peer).unwrap_or_default();
        let lapsed = before.until <= now;
        self.release(peer, before.subjects.iter().filter(|subject| !named.contains(subject)));
        let mut held: usize = self.by_subject.values().map(FlatSet::len).sum();
        let mut unheard = Vec::new();
        let mut subjects = FlatSet::default();
        for subject in named.iter().copied() {
            let is_held = before.subjects.contains(&subject);
            if !is_held && held >= SUBSCRIBERS_MAX {
                continue;
            }
            if !is_held {
                self.by_subject.entry(subject).or_default().insert(peer);
                held += 1;
            }
            if !is_held || lapsed {
                unheard.push(subject);
            }
            subjects.insert(subject);
        }
        if !subjects.is_empty() {
            self.theirs.insert(peer, Subscriber { subjects, until: now + ASKED_FOR });
        }
        unheard
    }

    fn forget(&mut self, peer: NodeId) {
        if let Some(subscriber) = self.theirs.remove(&peer) {
            self.release(peer, subscriber.subjects.iter());
        }
    }

    fn release<'a>(&mut self, peer: NodeId, subjects: impl Iterator<Item = &'a Subject>) {
        for subject in subjects {
            if let Some(peers) = self.by_subject.get_mut(subject) {
                peers.remove(&peer);
                if peers.is_empty() {
                    self.by_subject.remove(subject);
                }
            }
        }
    }

    /// Who wants to hear of a subject, lapsed ones among them until the next sweep.
    fn subscribers(&self, subject: Subject) -> impl Iterator<Item = NodeId> {
        self.by_subject.get(&subject).into_iter().flat_map(FlatSet::iter).copied()
    }
}

impl Membership {
    pub(super) fn on_subscribe(&mut self, now: Now, from: NodeId, subjects: Vec<Subject>) {
        self.sweep_subscriptions(now);
        let me = Subject(self.me.0);
        for subject in self.subscriptions.renew(now.instant, from, &subjects.into_iter().collect()) {
            let parcels = self.known_about(subject);
            self.send_found(from, parcels);
        }
        // After that: with observers named, verdicts count, and those of an earlier life are void by the presence only.
        if self.subscriptions.theirs.get(&from).is_some_and(|it| it.subjects.contains(&me)) {
            self.name_observers(now, from);
        }
    }

    /// A link is new. What went over the last one may be lost: its peer hears all again once it asks.
    pub(super) fn forget_subscriber(&mut self, peer: NodeId) {
        self.subscriptions.forget(peer);
    }

    /// Lapsed ones go, but not at each message: there are as many of those as of subscribers.
    fn sweep_subscriptions(&mut self, now: Now) {
        if now.instant < self.subscriptions.swept + SWEEP {
            return;
        }
        self.subscriptions.swept = now.instant;
        let theirs = self.subscriptions.theirs.iter();
        let lapsed: Vec<NodeId> = theirs.filter(|(_, it)| it.until <= now.instant).map(|(peer, _)| *peer).collect();
        for peer in lapsed {
            self.subscriptions.forget(peer);
        }
    }

    /// All that a subscriber may hear of a subject.
    fn known_about(&self, subject: Subject) -> Vec<Parcel> {
        let presence = self.set.find_any(Kind::PRESENCE, subject);
        let verdicts = self.tally.votes_about(NodeId(subject.0));
        let others = self
            .set
            .of_tier(Tier::Asked)
            .filter(|known| known.body.subject == subject && known.body.scope == Scope::Subscribers);
        presence.into_iter().chain(verdicts).chain(others).map(|known| Parcel(known.clone())).collect()
    }

    /// A record is new here: those who asked hear it, if the tree does not bring it to them.
    pub(super) fn tell_subscribers(&mut self, record: &Shared, from: Option<NodeId>) {
        let is_meant = [Kind::PRESENCE, Kind::VERDICT].contains(&record.body.kind);
        if !is_meant && record.body.scope != Scope::Subscribers {
            return;
        }
        let tier = self.set.tier(record.body.scope);
        let subscribers = self.subscriptions.subscribers(Self::subjects_of(record));
        let told: Vec<NodeId> = subscribers.filter(|node| Some(*node) != from && !self.shares(tier, *node)).collect();
        for node in told {
            self.send(node, Message::Found(vec![Parcel(self.with_certificate(record))]));
        }
    }

    /// A record as readers far away need it: with its signer's certificate.
    pub(super) fn with_certificate(&self, record: &Shared) -> Shared {
        if record.record.certificate.is_some() {
            return record.clone();
        }
        let Some(by) = self.set.certificate(&NodeId(record.signer().0)) else { return record.clone() };
        let mut carried = record.record.clone();
        carried.certificate = Some(by.signed.clone());
        Shared::new(crate::record::Known::of(carried, record.body.clone()))
    }

    fn contact_of(&self, now: Now, node: NodeId, jurisdiction: Jurisdiction) -> Contact {
        Contact { node, addresses: self.addresses_of(node), jurisdiction, seen: now.wall }
    }

    /// Tells a subscriber of this node who watches it. A compatriot draws them himself.
    fn name_observers(&mut self, now: Now, to: NodeId) {
        if self.shares(Tier::Home, to) {
            return;
        }
        let inner = self.watch.lot.observers.iter().map(|node| self.contact_of(now, *node, self.home)).collect();
        let outer = self.met_outside().map(|(node, law)| self.contact_of(now, node, law)).collect();
        self.send(to, Message::Observers { inner, outer });
    }

    /// Others watch this node than a moment ago, perhaps. A subscriber counts the verdicts of those whom it was told, and no others:
    /// if this node died before it said the new ones, its death would never be known there.
    pub(super) fn name_observers_anew(&mut self, now: Now) {
        let outer = self.met_outside().map(|(node, _)| node);
        let named: FlatSet<NodeId> = self.watch.lot.observers.iter().copied().chain(outer).collect();
        if named == self.subscriptions.named {
            return;
        }
        self.subscriptions.named = named;
        let lasts = |node: &NodeId| self.subscriptions.theirs.get(node).is_some_and(|it| it.until > now.instant);
        let told: Vec<NodeId> = self.subscriptions.subscribers(Subject(self.me.0)).filter(lasts).collect();
        for node in told {
            self.name_observers(now, node);
        }
    }

    /// Who watches this node from other jurisdictions, as far as it is known from which.
    fn met_outside(&self) -> impl Iterator<Item = (NodeId, Jurisdiction)> {
        let met = |node: NodeId| Some((node, self.set.certificate(&node)?.certificate.jurisdiction));
        self.outer.observers().filter_map(met).take(CONTACTS_MAX)
    }

    /// This node's verdict on a node of another jurisdiction: some there spread it.
    pub(super) fn tell_abroad(&mut self, record: &Shared) {
        let Scope::Jurisdiction(jurisdiction) = record.body.scope else { return };
        let about = Self::subjects_of(record);
        let mut there: Vec<NodeId> = self
            .links
            .iter()
            .filter(|(node, link)| link.jurisdiction == jurisdiction && node.0 != about.0)
            .map(|(node, _)| *node)
            .collect();
        self.rng.shuffle(&mut there);
        if there.is_empty() {
            let gates = self.gates.nodes(|it| it == jurisdiction);
            for gate in gates.filter(|gate| gate.0 != about.0).take(TOLD_ABROAD).collect::<Vec<_>>() {
                self.want(gate, Reason::Gate);
            }
        }
        for node in there.into_iter().take(TOLD_ABROAD) {
            self.send(node, Message::Found(vec![Parcel(record.clone())]));
        }
    }

    /// A link came up: its jurisdiction may not have heard this node's verdicts.
    pub(super) fn catch_up(&mut self, node: NodeId, jurisdiction: Jurisdiction) {
        let ours = |known: &&Shared| known.signer().0 == self.me.0;
        let meant = Scope::Jurisdiction(jurisdiction);
        let verdicts = self.set.of_kind(Tier::Asked, Kind::VERDICT).filter(ours);
        let parcels = verdicts.filter(|it| it.body.scope == meant).map(|it| Parcel(it.clone())).collect();
        self.send_found(node, parcels);
    }

    /// Links to gates are given up once no verdict of this node waits for them.
    pub(super) fn give_up_gates(&mut self) {
        let ours = |known: &&Shared| known.signer().0 == self.me.0;
        if self.set.of_kind(Tier::Asked, Kind::VERDICT).any(|it| ours(&it)) {
            return;
        }
        for node in self.wants.of(Reason::Gate) {
            self.unwant(node, Reason::Gate);
        }
    }
}
