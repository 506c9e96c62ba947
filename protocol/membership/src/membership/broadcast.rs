//! The broadcast: records in full along a tree of overlay links (see `tree`), their headers along the others; whoever
//! hears of a record that the tree does not bring fetches it (after Leitão's *Plumtree*). Its signer sends it to all
//! neighbours at once.
//!
//! There are two trees, one for the mesh and one for this node's jurisdiction.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    flat::{FlatMap, FlatSet},
    id::NodeId,
    machine::Deadline,
    time::{Instant, Now, Timestamp},
};

use super::{
    Membership, Timer,
    io::Output,
    verdict::Verdict,
    waiting::Waiting,
    wire::{HEADERS_MAX, Message, Parcel, RECORDS_BYTES_MAX, RECORDS_MAX},
};
use crate::record::{Header, Inserted, Kind, Shared, Standing, Subject, Tier};

/// A record is news for so long, however it came here.
const NEWS: Duration = Duration::from_secs(15);

/// Who says something for longer renews it minutes before it ends: repair has all the time it needs.
const LONG_LIVED: Duration = Duration::from_mins(10);

/// In a calm tier a node announces one renewal of such a record in so long, which shows whether the tree still brings them.
const SAMPLED_APART: Duration = Duration::from_secs(10);

/// A tree that works brings a record within this, by the clocks of its signer and this node.
pub(super) const IN_TIME: Duration = Duration::from_secs(1);

/// Records announced and not here yet. More are left to repair.
const MISSING_MAX: usize = 8_192;

/// Headers wait so long for company, and by chance up to as long again, before they go to nodes that are no neighbours here: those have
/// neighbours of their own, and are told in case these lie.
const REMIND_AFTER: Duration = Duration::from_secs(2);

/// Records go to a neighbour at once, but in the long run no more often than this: when many are new, several go in one message.
/// News may be one message ahead of that pace: two records that follow each other by chance are not many.
const PUSH_APART: Duration = Duration::from_millis(50);

/// Nor are headers told sooner than this after the last ones: each record is announced over each link outside the tree, which is most
/// of what goes over links when many are new.
const TELL_APART: Duration = Duration::from_millis(300);

/// Announcers remembered of each.
const SOURCES_MAX: usize = 4;

/// Records sent at one request; the rest comes by repair.
pub(super) const GIVEN_MAX: usize = 2_048;

/// So much a peer is sent of records that it asks for or lacks, on average.
const FOUND_BYTES_PER_S: u64 = 4 << 20;

/// Whoever was asked for a record that it announced has so long, and one round trip, before the next is asked.
const ANSWER_SLACK: Duration = Duration::from_millis(50);

/// How a record came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum How {
    /// This node said it.
    Own,
    /// Down the tree.
    Pushed,
    /// Asked for, or lacked.
    Found,
    /// By a herald.
    Heralded,
}

#[derive(Debug)]
struct Missing {
    header: Header,
    sources: Vec<NodeId>,
    due: Instant,
    /// Of one source at least.
    asked: bool,
}

/// Which links are in which tree, and what is about to go down them.
#[derive(Debug, Default)]
pub(super) struct Trees {
    /// Links in the tree, to the parent and to children: both ends push.
    pub(super) eager: FlatSet<(Tier, NodeId)>,
    /// About to be sent.
    pushes: FlatMap<NodeId, Vec<Parcel>>,
    /// Until when what a neighbour was sent would have lasted, at one message in [`PUSH_APART`].
    pushed: FlatMap<NodeId, Instant>,
    /// Not all that waits to be pushed are renewals.
    pushes_news: bool,
    prunes: BTreeSet<(Tier, NodeId)>,
    /// For neighbours outside the tree.
    announce: Waiting,
    /// When they were last told.
    announced: Instant,
    /// For others who are linked.
    remind: Waiting,
    missing: BTreeMap<(Tier, Kind, u64), Missing>,
    /// When a renewal was last announced in a calm tier.
    sampled: Instant,
}

impl Trees {
    pub(super) fn prefetch(&self) {
        self.eager.prefetch();
        self.pushed.prefetch();
    }

    fn forget(&mut self, node: NodeId) {
        self.eager.retain(|(_, other)| *other != node);
        self.pushed.remove(&node);
        self.announce.forget(node);
        self.remind.forget(node);
    }

    /// A node has a record, for it just said so: it need not be told of it.
    fn is_known_to(&mut self, node: NodeId, header: &Header) {
        if let Some(parcels) = self.pushes.get_mut(&node) {
            parcels.retain(|Parcel(ours)| Header::of(header.tier, ours) != *header);
        }
        self.announce.is_known_to(node, header);
        self.remind.is_known_to(node, header);
    }

    fn next_due(&self) -> Option<Instant> {
        self.missing.values().map(|missing| missing.due).min()
    }
}

/// With signature and certificate, at most.
fn bytes_of(parcel: &Parcel) -> usize {
    parcel.record.signed.envelope().payload.len() + 1_024
}

/// Cuts records into messages within the bounds.
fn packed(mut parcels: Vec<Parcel>) -> impl Iterator<Item = Vec<Parcel>> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |parcel: &&Parcel| {
            bytes += bytes_of(parcel);
            bytes <= RECORDS_BYTES_MAX
        };
        let count = parcels.iter().take(RECORDS_MAX).take_while(fits).count().max(1);
        let rest = (count <= parcels.len()).then(|| parcels.split_off(count))?;
        Some(std::mem::replace(&mut parcels, rest))
    })
}

impl Membership {
    /// Takes in records from a peer.
    pub(super) fn take(&mut self, now: Now, from: NodeId, parcels: Vec<Parcel>, how: How) {
        if how == How::Found {
            self.show_what_is_newer(from, &parcels);
        }
        for Parcel(mut record) in parcels {
            self.set.share(&mut record);
            let tier = self.set.tier(record.body.scope);
            if tier == Tier::Asked && !self.is_wanted(&record) {
                self.refused(from, crate::record::Refused::NotForHere.to_string());
                continue;
            }
            if record.signer().0 == self.me.0 && !self.is_ours(tier, &record) {
                self.overtaken(now, &record);
                // Of itself it says anew how it is. All else it said once, or only carried: while that lasts nobody says it again.
                if matches!(record.body.kind, Kind::PRESENCE | Kind::OFFER) {
                    continue;
                }
            }
            self.take_one(now, from, tier, &record, how);
        }
    }

    /// Whether a record signed by this node's key is one that this process signed, or an older one.
    fn is_ours(&self, tier: Tier, record: &Shared) -> bool {
        let ours = self.set.find(tier, record.body.kind, record.body.subject);
        ours.is_some_and(|ours| ours.body.order >= record.body.order)
    }

    fn take_one(&mut self, now: Now, from: NodeId, tier: Tier, record: &Shared, how: How) {
        let inserted = self.set.insert(record, now.wall);
        if record.body.kind.carries_statements() && matches!(inserted, Inserted::Stale | Inserted::Refused(_)) {
            self.outbox.push(Output::Untaken(record.clone()));
        }
        match inserted {
            inserted @ (Inserted::Fresh | Inserted::Newer(_)) => {
                self.learned(now, record, self.renews(&inserted, record) || self.confirms(record), Some(from), how);
            }
            Inserted::Duplicate => {
                self.trees.is_known_to(from, &Header::of(tier, record));
                // A link of the tree may bring one twice while the tree changes; any other is not in it by right.
                if how == How::Pushed && tier != Tier::Asked && !self.trees.eager.contains(&(tier, from)) {
                    self.trees.prunes.insert((tier, from));
                }
                // One that comes long after others had it shows no tree that works.
                let in_time = now.wall <= Timestamp(record.body.order.version) + IN_TIME;
                if in_time && self.is_by_the_tree(tier, record, Some(from), how) {
                    self.brought(tier, from);
                }
            }
            Inserted::Stale if self.own.clock_off => {}
            Inserted::Stale => {
                if let Some(misdated) = self.set.take_misdated(record, now.wall) {
                    self.ended(now, misdated);
                    self.take_one(now, from, tier, record, how);
                }
            }
            Inserted::Contradiction { kept, proof } => {
                self.accuse(&proof);
                if kept.hash == record.hash {
                    self.learned(now, record, false, Some(from), how);
                } else {
                    self.spread(now, tier, record, false, Some(from), how);
                }
            }
            Inserted::Refused(reason) => {
                self.show_papers_in_force(now, from, record);
                self.refused(from, reason.to_string());
            }
        }
    }

    /// Whether a record says the same as the one before, which ends sooner, or [nearly](Self::take_for_renewals). A summary counts as that:
    /// nobody waits for one, and in a large mesh there is always one that has changed.
    pub(super) fn renews(&self, inserted: &Inserted, record: &Shared) -> bool {
        let Inserted::Newer(before) = inserted else { return false };
        record.body.kind == Kind::SUMMARY
            || before.body.content == record.body.content
            || self.likenesses.get(&record.body.kind).is_some_and(|is_like| is_like(before, record))
    }

    /// A record is in force from now on. `renews`: it is no news, by [`Self::renews`] or [`Self::confirms`].
    pub(super) fn learned(&mut self, now: Now, record: &Shared, renews: bool, from: Option<NodeId>, how: How) {
        let tier = self.set.tier(record.body.scope);
        let header = Header::of(tier, record);
        let by_the_tree = self.is_by_the_tree(tier, record, from, how);
        if let Some(from) = from.filter(|_| by_the_tree) {
            self.brought(tier, from);
        }
        let beside = how == How::Found || from.is_some_and(|from| self.is_understudy(tier, from));
        if beside && now.wall <= Timestamp(record.body.order.version) + IN_TIME {
            self.came_from_beside(now, tier);
        }
        if self.trees.missing.get(&header.slot()).is_some_and(|missing| !missing.header.outranks(&header)) {
            self.trees.missing.remove(&header.slot());
        }
        self.outbox.push(Output::Learned(record.clone()));
        self.spread(now, tier, record, renews, from, how);
        match record.body.kind {
            Kind::PRESENCE => self.on_presence(now, record, renews),
            Kind::VERDICT => self.on_verdict(now, record),
            _ => {}
        }
    }

    /// Whether a record came down the tree, and not from its signer, who tells all his neighbours.
    fn is_by_the_tree(&self, tier: Tier, record: &Shared, from: Option<NodeId>, how: How) -> bool {
        how == How::Pushed
            && from.is_some_and(|from| record.signer().0 != from.0 && self.trees.eager.contains(&(tier, from)))
    }

    /// Tells others of a record: in full down the tree, by its header beside it.
    fn spread(&mut self, now: Now, tier: Tier, record: &Shared, renews: bool, from: Option<NodeId>, how: How) {
        self.tell_subscribers(record, from);
        self.tell_outsiders(record, from);
        if tier == Tier::Asked {
            if how == How::Own {
                self.tell_abroad(record);
            }
            return;
        }
        if self.leaves_to_herald(record, how) {
            return;
        }
        let header = Header::of(tier, record);
        // Old records that repair found are known nearly everywhere; a young one is a newcomer's, or one that was lost.
        let pushed = how != How::Found || now.wall <= Timestamp(record.body.order.version) + NEWS;
        let mut beside_the_tree = Vec::new();
        for (node, jurisdiction) in self.overlay.active.iter() {
            if Some(*node) == from || (tier == Tier::Home && *jurisdiction != self.home) {
                continue;
            }
            // Who says something tells all his neighbours: from several places of the tree it is sooner at the others, and
            // his own place in it may just be lost.
            if how == How::Own || (pushed && self.trees.eager.contains(&(tier, *node))) {
                self.trees.pushes.get_or_insert_with(*node, Vec::new).push(Parcel(record.clone()));
            } else {
                beside_the_tree.push(*node);
            }
        }
        if renews {
            return self.announce_renewal(now, header, record, how, beside_the_tree);
        }
        self.trees.pushes_news |= !self.trees.pushes.is_empty();
        self.trees.announce.add(header, beside_the_tree);
        // Nobody waits for a summary, nor for the first by a node whose turn it has become.
        if record.body.kind != Kind::SUMMARY {
            self.note_news(now, tier);
        }
        if tier == Tier::Home {
            let beside = |node: &NodeId| {
                Some(*node) != from && !self.overlay.active.contains_key(node) && self.links.contains_key(node)
            };
            self.trees.remind.add(header, self.watch.drawn.iter().copied().filter(beside).collect());
        }
    }

    /// Whoever misses a renewal finds it by repair, long before the record that he has ends. So its header serves to show who keeps
    /// records back: to all neighbours while there is news, and else to one or none. Verdicts are renewed a minute after each death.
    fn announce_renewal(&mut self, now: Now, header: Header, record: &Shared, how: How, beside_the_tree: Vec<NodeId>) {
        if record.body.kind != Kind::VERDICT {
            if !self.is_calm(now, header.tier) {
                return self.trees.announce.add(header, beside_the_tree);
            }
            let can_wait = how == How::Pushed && record.body.expires > now.wall + LONG_LIVED;
            if can_wait && now.instant.since(self.trees.sampled) < SAMPLED_APART {
                return;
            }
            self.trees.sampled = now.instant;
        }
        if let Some(chosen) = self.rng.index(beside_the_tree.len()) {
            self.trees.announce.add(header, vec![beside_the_tree[chosen]]);
        }
    }

    /// Ends a step: sends what it put on the trees.
    pub(super) fn flush(&mut self, now: Now) {
        while let Some((tier, node)) = self.trees.prunes.pop_first() {
            self.send(node, Message::Prune(tier));
        }
        if !self.trees.pushes.is_empty() {
            self.push(now);
        }
        if self.trees.announce.begins() {
            let earliest = self.trees.announced + TELL_APART;
            self.wait_for_company(now, Timer::Announce, self.config.announce_after, earliest);
        }
        if self.trees.remind.begins() {
            self.wait_for_company(now, Timer::Remind, REMIND_AFTER, now.instant);
        }
        let next = self.trees.next_due().map(|at| Deadline { at, reason: "an announced record is missing" });
        self.agenda.set(Timer::Missing, next);
        if next.is_none() {
            // A map that was emptied one by one keeps a kilobyte.
            self.trees.missing.clear();
        }
    }

    fn push(&mut self, now: Now) {
        let mut next: Option<Instant> = None;
        let ahead = if self.trees.pushes_news { PUSH_APART } else { Duration::ZERO };
        for (node, parcels) in std::mem::take(&mut self.trees.pushes) {
            let busy_for = self.trees.pushed.get(&node).map_or(Duration::ZERO, |until| until.since(now.instant));
            if busy_for > ahead {
                let due = now.instant + busy_for.saturating_sub(ahead);
                self.trees.pushes.insert(node, parcels);
                next = Some(next.map_or(due, |next| next.min(due)));
                continue;
            }
            self.trees.pushed.insert(node, now.instant + busy_for + PUSH_APART);
            self.push_to(node, parcels);
        }
        self.trees.pushes_news &= next.is_some();
        self.agenda.set(Timer::Push, next.map(|at| Deadline { at, reason: "records wait" }));
    }

    fn push_to(&mut self, node: NodeId, parcels: Vec<Parcel>) {
        for parcels in packed(parcels) {
            self.send(node, Message::Records(parcels));
        }
    }

    /// Nothing more goes to a node down the trees, but what waits for it already does.
    pub(super) fn push_no_more(&mut self, node: NodeId) {
        let waiting = self.trees.pushes.remove(&node).unwrap_or_default();
        self.push_to(node, waiting);
        self.trees.forget(node);
    }

    fn wait_for_company(&mut self, now: Now, timer: Timer, least: Duration, earliest: Instant) {
        // Two nodes that hear of it together do not both tell the other: by then one of them has heard.
        let wait = least + self.rng.duration_below(least);
        self.wake(timer, (now.instant + wait).max(earliest), "headers wait");
    }

    pub(super) fn announce(&mut self, now: Now) {
        self.trees.announced = now.instant;
        let waiting = std::mem::take(&mut self.trees.announce);
        self.tell(waiting);
    }

    pub(super) fn remind(&mut self) {
        let waiting = std::mem::take(&mut self.trees.remind);
        self.tell(waiting);
    }

    fn tell(&mut self, waiting: Waiting) {
        for (node, mut headers) in waiting.by_node() {
            while !headers.is_empty() {
                let rest = headers.split_off(headers.len().min(HEADERS_MAX));
                self.send(node, Message::Announce(std::mem::replace(&mut headers, rest)));
            }
        }
    }

    pub(super) fn on_announce(&mut self, now: Now, from: NodeId, headers: &[Header]) {
        let shared = [Tier::Mesh, Tier::Home, Tier::Asked].map(|tier| self.shares(tier, from));
        for header in headers {
            self.trees.is_known_to(from, header);
            if !shared[header.tier as usize] || self.set.standing(header) != Standing::Lacking {
                continue;
            }
            let on_trial = self.is_on_trial(header.tier);
            let wait = if on_trial { Duration::ZERO } else { self.config.graft_after + self.round_trip(from) };
            let due = now.instant + wait;
            let room = self.trees.missing.len() < MISSING_MAX;
            match self.trees.missing.get_mut(&header.slot()) {
                Some(missing) if header.outranks(&missing.header) => {
                    *missing = Missing { header: *header, sources: vec![from], due, asked: false };
                }
                Some(missing) if missing.sources.len() < SOURCES_MAX && !missing.sources.contains(&from) => {
                    missing.sources.push(from);
                }
                None if room => {
                    let missing = Missing { header: *header, sources: vec![from], due, asked: false };
                    self.trees.missing.insert(header.slot(), missing);
                }
                Some(_) | None => {}
            }
        }
    }

    /// Asks for what the tree did not bring.
    pub(super) fn fetch_missing(&mut self, now: Now) {
        let mut asks: BTreeMap<NodeId, Vec<Header>> = BTreeMap::new();
        let links = &self.links;
        // One late batch is one failure.
        let mut failed = BTreeSet::new();
        self.trees.missing.retain(|_, missing| {
            if missing.due > now.instant {
                return true;
            }
            missing.sources.retain(|node| links.contains_key(node));
            if missing.sources.is_empty() {
                return false;
            }
            let source = missing.sources.remove(0);
            let round_trip = links.get(&source).map_or(Duration::ZERO, |link| link.round_trip);
            // Whoever announced it has it: an answer takes a round trip, or it is a lie and the next one is asked.
            missing.due = now.instant + ANSWER_SLACK + round_trip;
            if !std::mem::replace(&mut missing.asked, true) {
                failed.insert(missing.header.tier);
            }
            asks.entry(source).or_default().push(missing.header);
            true
        });
        failed.retain(|tier| !self.is_on_trial(*tier));
        for tier in failed {
            self.parent_failed(now, tier);
        }
        for (source, missing) in asks {
            self.send(source, Message::Fetch(missing));
        }
    }

    /// Sends what is here of these, or newer, as far as the peer may see it.
    pub(super) fn give(&mut self, to: NodeId, headers: &[Header]) {
        let mut asked = BTreeSet::new();
        let parcels = headers
            .iter()
            .filter(|header| self.shares(header.tier, to) && asked.insert(header.slot()))
            .take(GIVEN_MAX)
            .filter_map(|header| self.set.in_slot(header).filter(|ours| ours.body.order >= header.order))
            .map(|known| Parcel(known.clone()))
            .collect();
        self.send_found(to, parcels);
    }

    pub(super) fn send_found(&mut self, to: NodeId, parcels: Vec<Parcel>) {
        if let Some(link) = self.links.get_mut(&to) {
            let bytes = parcels.iter().map(bytes_of).sum::<usize>() as u64;
            link.answers.add(Duration::from_micros(bytes * 1_000_000 / FOUND_BYTES_PER_S));
        }
        for parcels in packed(parcels) {
            self.send(to, Message::Found(parcels));
        }
    }

    /// Whether both this node and a peer hold a tier.
    pub(super) fn shares(&self, tier: Tier, peer: NodeId) -> bool {
        match tier {
            Tier::Mesh => true,
            Tier::Home if self.own.anonymous => false,
            Tier::Home => self.links.get(&peer).is_some_and(|link| link.jurisdiction == self.home),
            Tier::Asked => false,
        }
    }

    /// The subjects under which subscribers may have asked for a record.
    pub(super) fn subjects_of(record: &Shared) -> Subject {
        match record.body.kind {
            Kind::VERDICT => Verdict::read(record).map_or(record.body.subject, |it| Subject(it.about.0)),
            _ => record.body.subject,
        }
    }
}
