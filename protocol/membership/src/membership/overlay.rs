//! The overlay: a few symmetric neighbours, most of them in this node's jurisdiction so that its records find their way
//! there, and at least one outside so that the mesh hangs together; and contacts to fall back on (Leitão's *HyParView*).
//!
//! Contacts are hints by anybody, and whoever wants to surround a node tells it of its fellows and urges them upon it. So
//! some neighbours are of this node's own choice, by operators not among its neighbours yet, and give way to nobody;
//! whoever came uninvited gives way to the next who does (E. Heilman and others, *Eclipse Attacks on Bitcoin's
//! Peer-to-Peer Network*, 2015). Those of the last run are asked first after a restart.
//!
//! Contacts are exchanged now and then. One of this jurisdiction whose presence is not known here shows that the
//! jurisdiction has fallen into parts that do not hear each other: it becomes a neighbour at once.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    codec::{self, Blob, Common},
    flat::{FlatMap, FlatSet},
    id::{NodeId, OperatorId},
    resources::Jurisdiction,
    time::{Instant, Now, Timestamp},
};

use super::{
    Membership, Timer,
    contacts::{Contacts, Known},
    io::{Address, Output, Presence},
    wants::Reason,
    wire::{CONTACTS_MAX, Contact, Message},
};
use crate::record::{Kind, Settled, Subject, Tier};

/// Up to so many nodes all are neighbours of all: a small mesh is whole at once, and one hop wide.
const SMALL: usize = 8;

/// A link or an answer that does not come within this is not waited for.
const ANSWER_MAX: Duration = Duration::from_secs(4);

/// A contact that failed is left alone for so long.
const FAILED_FOR: Duration = Duration::from_secs(20);

/// Contacts that nobody had a link to for so long are not passed on.
const CONTACT_AGE_MAX: Duration = Duration::from_mins(10);

/// How often contacts are exchanged while neighbours change, and the longest that a missing one is not looked for.
const SHUFFLE: Duration = Duration::from_secs(10);

/// How often contacts are exchanged, and it is looked whether a neighbour is missing, while neighbours stay the same.
const CALM: Duration = Duration::from_secs(40);

/// How soon it is looked at again when something is.
const FILL_AGAIN: Duration = Duration::from_millis(500);

/// Contacts kept on disk for the next start.
const CACHED_MAX: usize = 64;

/// New neighbours are written down after so long. A node that dies earlier than this after it met the mesh for the first time needs
/// its bootstrap nodes once more.
const CACHE_AFTER: Duration = Duration::from_secs(5);

/// So long what is known of others may be older: contacts change all the time, and a quiet node leaves its disk alone.
const CACHE_OTHERS_EVERY: Duration = CONTACT_AGE_MAX;

/// Key of the peer cache in the store.
pub(super) const CACHE: &str = "membership/peers";

/// A contact may be this new: others' clocks differ.
const SEEN_AHEAD_MAX: Duration = Duration::from_secs(5);

/// So many neighbours of this jurisdiction are of this node's own choice, as far as there are any to choose.
const CHOSEN_MIN: usize = 2;

/// So many more than `active_max` may come uninvited. Everybody's choices fall on others by chance: were there as many places
/// as choices, the last ones would be looked for for ever.
const CALLERS: usize = 4;

/// So many neighbours may be of other jurisdictions, where this one has enough nodes for the other places. Everybody asks for one, which
/// takes a place at both ends: of two places none would be left.
const ABROAD: usize = 3;

/// For so long a newcomer asks at home only for the neighbours of its own choice: mostly the others come by themselves. Who starts again
/// asks for all at once, for some of those that it knew may be gone.
const CALLERS_AWAITED: Duration = Duration::from_secs(10);

/// Contacts in one message: about as many as its receiver keeps of one peer.
const CONTACTS_TOLD: usize = CONTACTS_MAX / 2;

/// So many candidates in a row may turn this node down before it waits between them: twice as long after each.
const REFUSALS: u32 = 4;

/// The longest wait between two of them is so long for each node known, and at least [`SHUFFLE`]: a large jurisdiction leaves
/// the few nodes of a small one alone.
const REFUSED_WAIT_EACH: Duration = Duration::from_secs(1);

/// Neighbours of the last run that are asked before anybody else: so many, longest known first.
const ANCHORS: usize = 4;

/// Contacts that one peer told of and that nobody met: of `passive_max` no more than this share are one peer's.
const TOLD_SHARE: usize = 4;

/// Of twice as many candidates or more, about so many are looked at when a neighbour is chosen.
const SHORT_LIST: usize = 64;

/// Neighbours and those who may become some.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    /// Neighbours, each with its jurisdiction.
    pub(super) active: FlatMap<NodeId, Jurisdiction>,
    /// Neighbours that this node asked, and not they it.
    chosen: FlatSet<NodeId>,
    /// Neighbours of the last run.
    anchors: Vec<NodeId>,
    /// See [`CALLERS_AWAITED`].
    awaits_callers_until: Instant,
    /// Known, neighbours included: at most `passive_max` beside neighbours.
    pub(super) contacts: Contacts,
    /// Asked, or about to be once linked.
    pending: FlatMap<NodeId, Courted>,
    /// With candidates of other jurisdictions, and of this one.
    patience: [Patience; 2],
    pub(super) failed: FlatMap<NodeId, Instant>,
    /// When contacts were last written to disk, and a digest of who was a neighbour then, and where.
    cached: Option<(Instant, blake3::Hash)>,
    /// No neighbour is new since it was last looked whether they have to be written.
    calm: bool,
}

/// Somebody who was asked to be a neighbour.
#[derive(Clone, Copy, Debug)]
struct Courted {
    /// Of this jurisdiction.
    home: bool,
    /// Given up then.
    until: Instant,
}

/// How candidates of a class have answered.
#[derive(Clone, Copy, Debug, Default)]
struct Patience {
    /// So many in a row did not want this node, or no longer.
    refused: u32,
    /// Nobody is asked before.
    until: Option<Instant>,
}

/// How many neighbours of each class there are, may be, and could be found.
struct Room {
    /// All are neighbours of all.
    small: bool,
    capacity: usize,
    homes: usize,
    abroads: usize,
    home_target: usize,
    abroad_target: usize,
    home_max: usize,
    abroad_max: usize,
}

impl Patience {
    /// How long nobody is asked.
    fn wait(&self, now: Now) -> Duration {
        self.until.map_or(Duration::ZERO, |until| until.since(now.instant))
    }

    fn refused(&mut self, now: Now, longest: Duration) {
        if self.until.is_some_and(|until| now.instant.since(until) > longest) {
            self.refused = 0;
        }
        self.refused = self.refused.saturating_add(1);
        if let Some(times) = self.refused.checked_sub(REFUSALS) {
            self.until = Some(now.instant + (FILL_AGAIN * 2_u32.saturating_pow(times)).min(longest));
        }
    }
}

impl Overlay {
    /// How likely a contact is to have no place for a neighbour: least if it came by itself, most if it did not want this node.
    fn seems_full(&self, node: &NodeId, known: &Known) -> u8 {
        if self.failed.contains_key(node) { 2 } else { u8::from(known.is_hearsay() || self.chosen.contains(node)) }
    }

    fn forget(&mut self, node: &NodeId) {
        if self.active.contains_key(node) {
            self.contacts.credit(node, None);
        } else {
            self.contacts.remove(node);
        }
    }
}

/// Reads the peer cache of an earlier run.
pub(super) fn cached(stored: Option<&Blob>) -> Vec<Contact> {
    stored.and_then(|bytes| codec::decode("peer cache", bytes).ok()).unwrap_or_default()
}

impl Membership {
    /// Where a node was last said to be.
    pub(super) fn addresses_of(&self, node: NodeId) -> Common<Vec<Address>> {
        let presence = self.set.find_any(Kind::PRESENCE, Subject(node.0)).and_then(|known| known.content::<Presence>());
        let known = presence.map(|presence| presence.addresses.clone()).filter(|addresses| !addresses.is_empty());
        known
            .or_else(|| self.overlay.contacts.get(&node).map(|contact| contact.addresses.clone()))
            .or_else(|| self.gates.addresses_of(node).map(Common::from))
            .unwrap_or_default()
    }

    fn me(&self, now: Now) -> Contact {
        Contact { node: self.me, addresses: self.addresses.clone(), jurisdiction: self.home, seen: now.wall }
    }

    /// Nodes that could become neighbours, of this jurisdiction or of others; some of them more than once.
    fn candidates(&self, home: bool) -> impl Iterator<Item = NodeId> {
        self.known_of(home).filter(|node| self.may_court(*node))
    }

    /// The same, whether they may be asked or not.
    fn known_of(&self, home: bool) -> impl Iterator<Item = NodeId> {
        let presences = home.then_some(Tier::Home).into_iter().flat_map(|tier| self.set.subjects(tier, Kind::PRESENCE));
        let all = self.heard_of(home).chain(presences.map(|subject| NodeId(subject.0)));
        all.take(if self.is_outside() { 0 } else { usize::MAX })
    }

    /// Candidates that are not being asked, each once and in order. Of a large jurisdiction about [`SHORT_LIST`], each node as likely as any
    /// other, and all that would go ahead of them.
    fn short_list(&mut self, home: bool) -> Vec<NodeId> {
        let one_in = if home { (self.present.len() / SHORT_LIST).max(1) } else { 1 };
        let first = if one_in > 1 { self.rng.index(one_in).unwrap_or(0) } else { 0 };
        let goes_ahead = |node: &NodeId| {
            self.overlay.anchors.contains(node) || (self.overlay.active.is_empty() && self.links.contains_key(node))
        };
        let drawn = self.known_of(home).enumerate().filter(|(nth, node)| nth % one_in == first || goes_ahead(node));
        let is_free = |node: &NodeId| self.may_court(*node) && !self.overlay.pending.contains_key(node);
        let mut list: Vec<NodeId> = drawn.map(|(_, node)| node).filter(is_free).collect();
        list.sort_unstable();
        list.dedup();
        list
    }

    /// How many there are or could be of a class: `have`, and as many more as make a difference. It is asked often, and a
    /// jurisdiction may be large.
    fn possible(&self, home: bool, have: usize) -> usize {
        let enough = SMALL.max(self.config.active_max);
        have + self.candidates_up_to(home, enough.saturating_sub(have))
    }

    /// How many candidates there are, if fewer than `max`.
    fn candidates_up_to(&self, home: bool, max: usize) -> usize {
        let mut found = Vec::with_capacity(max);
        let is_new = |node: &NodeId| {
            let is_new = !found.contains(node);
            found.extend(is_new.then_some(*node));
            is_new
        };
        self.candidates(home).filter(is_new).take(max).count()
    }

    /// Nodes of this jurisdiction, or of others, that are known otherwise than by their presence.
    fn heard_of(&self, home: bool) -> impl Iterator<Item = NodeId> {
        let is_class = move |jurisdiction: Jurisdiction| (jurisdiction == self.home) == home;
        let contacts =
            self.overlay.contacts.iter().filter(move |(_, it)| is_class(it.jurisdiction)).map(|(node, _)| *node);
        let links = self.member_links().filter(move |(_, link)| is_class(link.jurisdiction)).map(|(node, _)| *node);
        contacts.chain(links).chain(self.gates.nodes(is_class))
    }

    fn may_court(&self, node: NodeId) -> bool {
        let overlay = &self.overlay;
        let is_free = node != self.me && !overlay.active.contains_key(&node) && !overlay.failed.contains_key(&node);
        is_free && !self.set.is_outsider(&node) && !self.tally.is_down(&node)
    }

    fn room(&self) -> Room {
        let (homes, abroads) = self.classes();
        let home_possible = self.possible(true, homes);
        let abroad_possible = self.possible(false, abroads);
        let small = home_possible + abroad_possible < SMALL;
        let size = if small { self.config.active_max.max(SMALL - 1) } else { self.config.active_max };
        // One place stays free for whoever comes.
        let (target, capacity) = if small { (size, size) } else { (size - 1, size + CALLERS) };
        let home_target = target.saturating_sub(abroad_possible.min(1)).min(home_possible);
        let abroad_target = (target - home_target).min(abroad_possible);
        let home_max = capacity - abroad_possible.min(1);
        let abroad_max = capacity.saturating_sub(home_possible).max(ABROAD);
        Room { small, capacity, homes, abroads, home_target, abroad_target, home_max, abroad_max }
    }

    fn classes(&self) -> (usize, usize) {
        let homes = self.overlay.active.values().filter(|it| **it == self.home).count();
        (homes, self.overlay.active.len() - homes)
    }

    /// Looks for neighbours where there are too few, gives one up where there are too many.
    pub(super) fn fill(&mut self, now: Now) {
        self.give_up(now);
        let room = self.room();
        let chosen =
            self.overlay.chosen.iter().filter(|node| self.overlay.active.get(node) == Some(&self.home)).count();
        let own_choice = CHOSEN_MIN.min(room.home_target).saturating_sub(chosen);
        let own_choice = self.candidates_up_to(true, own_choice);
        let at_home = room.home_target.saturating_sub(room.homes).max(own_choice);
        let awaited = self.overlay.awaits_callers_until.since(now.instant);
        let awaits = !room.small && at_home > own_choice && !awaited.is_zero();
        let lacking = [room.abroad_target.saturating_sub(room.abroads), if awaits { own_choice } else { at_home }];
        self.seek(now, true, lacking[1]);
        self.seek(now, false, lacking[0]);
        if self.overlay.active.len() > room.capacity {
            self.shrink();
        }
        let seeking = lacking.iter().zip(self.overlay.patience).filter(|(lacking, _)| **lacking > 0);
        let again = seeking.map(|(_, patience)| patience.wait(now).clamp(FILL_AGAIN, SHUFFLE)).min().unwrap_or(CALM);
        let wait = if self.overlay.pending.is_empty() { again } else { FILL_AGAIN };
        let wait = self.jittered(wait).min(if awaits { awaited } else { Duration::MAX });
        self.wake(Timer::Fill, now.instant + wait, "look for neighbours");
    }

    /// A node was met by its presence: in a small mesh it becomes a neighbour.
    pub(super) fn fill_if_small(&mut self, now: Now) {
        if self.present.len() < SMALL {
            self.fill_now(now);
        }
    }

    /// Looks for neighbours soon.
    pub(super) fn fill_now(&mut self, now: Now) {
        self.wake(Timer::Fill, now.instant, "look for neighbours");
    }

    /// Forgets candidates that did not answer.
    fn give_up(&mut self, now: Now) {
        self.overlay.failed.retain(|_, until| *until > now.instant);
        let pending = self.overlay.pending.iter();
        let late: Vec<NodeId> = pending.filter(|(_, it)| it.until <= now.instant).map(|(node, _)| *node).collect();
        for node in late {
            self.overlay.forget(&node);
            self.overlay.anchors.retain(|anchor| *anchor != node);
            self.turned_down(now, node);
        }
    }

    fn turned_down(&mut self, now: Now, node: NodeId) {
        if let Some(courted) = self.overlay.pending.remove(&node) {
            self.lose_patience(now, courted.home);
            self.overlay.failed.insert(node, now.instant + FAILED_FOR);
            self.unwant(node, Reason::Neighbour);
        }
    }

    /// A candidate of a class did not want this node, or no longer.
    fn lose_patience(&mut self, now: Now, home: bool) {
        let longest = SHUFFLE.max(REFUSED_WAIT_EACH * u32::try_from(self.present.len()).unwrap_or(u32::MAX));
        self.overlay.patience[usize::from(home)].refused(now, longest);
    }

    fn seek(&mut self, now: Now, home: bool, count: usize) {
        let waits = !self.overlay.patience[usize::from(home)].wait(now).is_zero();
        if count == 0 || (waits && !self.overlay.active.is_empty()) {
            return;
        }
        let pending = self.overlay.pending.iter();
        let under_way = pending.filter(|(node, courted)| courted.home == home && !self.tally.is_down(node)).count();
        if under_way >= count {
            return;
        }
        let mut candidates = self.short_list(home);
        self.rng.shuffle(&mut candidates);
        // Whoever is linked already answers soonest: what a newcomer without a neighbour needs. Then who was a neighbour
        // in the last run; then who is known by its presence, of an operator that is no neighbour yet.
        let alone = self.overlay.active.is_empty();
        let near: FlatSet<_> = self.overlay.active.keys().filter_map(|node| self.operator_of(*node)).collect();
        let met = |node: &NodeId| self.operator_of(*node).is_some_and(|operator| !near.contains(&operator));
        // All the world knows a gate, so its places are soon taken. But who turns this node down tells it of others.
        let was_refused = !home && self.overlay.patience[usize::from(home)].refused > 0;
        let gates: FlatSet<NodeId> = self.gates.nodes(|_| was_refused).collect();
        let rank = |node: &NodeId| {
            (!self.overlay.anchors.contains(node), alone && !self.links.contains_key(node), gates.contains(node))
        };
        candidates.sort_by_cached_key(rank);
        // The first few mostly do: the operators of the others are not looked up.
        let equals = candidates.chunk_by(|one, other| rank(one) == rank(other));
        let best = equals.flat_map(|nodes| nodes.iter().filter(|it| met(it)).chain(nodes.iter().filter(|it| !met(it))));
        for node in best.take(count - under_way).copied().collect::<Vec<_>>() {
            self.court(now, node, home);
        }
    }

    pub(super) fn operator_of(&self, node: NodeId) -> Option<OperatorId> {
        self.set.certificate(&node).map(|by| by.operator)
    }

    /// Asks a node to be a neighbour, as soon as there is a link.
    fn court(&mut self, now: Now, node: NodeId, home: bool) {
        self.overlay.pending.insert(node, Courted { home, until: now.instant + ANSWER_MAX });
        self.want(node, Reason::Neighbour);
        if self.links.contains_key(&node) {
            self.ask(now, node);
        }
    }

    fn ask(&mut self, now: Now, node: NodeId) {
        let room = self.room();
        let Some(link) = self.links.get(&node) else { return };
        let jurisdiction = link.jurisdiction;
        let (has, target) =
            if jurisdiction == self.home { (room.homes, room.home_target) } else { (room.abroads, room.abroad_target) };
        let stranger =
            if jurisdiction == self.home { self.is_stranger(node) } else { self.compared_stranger == Some(node) };
        let urgent = has * 2 < target || stranger;
        let contacts = self.sample(now, jurisdiction, node);
        let me = self.me(now);
        self.send(node, Message::Neighbour { urgent, me, contacts });
    }

    /// A link came up: it may be one that was waited for.
    pub(super) fn linked(&mut self, now: Now, node: NodeId) {
        self.overlay.failed.remove(&node);
        self.overlay.contacts.credit(&node, None);
        if self.overlay.pending.contains_key(&node) {
            self.ask(now, node);
            return;
        }
        // Something changed out there, so others may want this node now: abroad, if there was no way there before.
        let home = self.links.get(&node).is_some_and(|link| link.jurisdiction == self.home);
        if home || self.member_links().filter(|(_, link)| link.jurisdiction != self.home).nth(1).is_none() {
            self.overlay.patience[usize::from(home)] = Patience::default();
        }
        let room = self.room();
        if room.homes < room.home_target || room.abroads < room.abroad_target {
            self.fill_now(now);
        }
    }

    pub(super) fn unlinked(&mut self, now: Now, node: NodeId) {
        if self.overlay.active.contains_key(&node) {
            self.neighbour_lost(now, node);
        }
    }

    pub(super) fn on_neighbour(&mut self, now: Now, from: NodeId, urgent: bool, me: Contact, contacts: Vec<Contact>) {
        self.has_come_in(from);
        let Some(link) = self.links.get(&from) else { return };
        let jurisdiction = link.jurisdiction;
        // Whom callers know, all know: those who were there first, and have no place left.
        let knows_few = self.overlay.contacts.len() < SMALL;
        self.meet(now, from, jurisdiction, me, if knows_few { contacts } else { Vec::new() });
        let accepted = self.admit(from, jurisdiction, urgent);
        if accepted {
            self.add_neighbour(now, from, jurisdiction);
            self.fill_now(now);
        }
        let contacts = self.sample_by(now, jurisdiction, from, Overlay::seems_full);
        let me = self.me(now);
        self.send(from, Message::Welcome { accepted, me, contacts });
    }

    /// Whether there is room for a neighbour; makes some for an urgent one. For one from abroad only if nobody else here is from
    /// there: a jurisdiction's many nodes would push each other out of the few places that others have for them.
    fn admit(&mut self, node: NodeId, jurisdiction: Jurisdiction, urgent: bool) -> bool {
        if self.overlay.active.contains_key(&node) {
            return true;
        }
        let room = self.room();
        let home = jurisdiction == self.home;
        let class_full = if home { room.homes >= room.home_max } else { room.abroads >= room.abroad_max };
        if !class_full && self.overlay.active.len() < room.capacity {
            return true;
        }
        let linked_there = || self.overlay.active.values().any(|it| *it == jurisdiction);
        urgent
            && (home || !linked_there())
            && self.part_with_one(if class_full { home } else { room.homes >= room.abroads })
    }

    /// Gives up whoever is too many: those that came uninvited first, then some of this node's choice, for a mesh that grew
    /// out of being small leaves it with more of them than it may have.
    fn shrink(&mut self) {
        loop {
            let room = self.room();
            let home = room.homes > room.home_max;
            if self.overlay.active.len() <= room.capacity
                || !(self.part_with_one(home) || self.part_with_one_of(home, |_, _| true))
            {
                return;
            }
        }
    }

    /// Gives up a random neighbour of a class that is not of this node's choice; false if there is none.
    fn part_with_one(&mut self, home: bool) -> bool {
        self.part_with_one_of(home, |overlay, node| !overlay.chosen.contains(node))
    }

    fn part_with_one_of(&mut self, home: bool, may: impl Fn(&Overlay, &NodeId) -> bool) -> bool {
        let of_class = |jurisdiction: &Jurisdiction| (*jurisdiction == self.home) == home;
        let active = self.overlay.active.iter();
        let class: Vec<NodeId> = active
            .filter(|(node, jurisdiction)| of_class(jurisdiction) && may(&self.overlay, node))
            .map(|(node, _)| *node)
            .collect();
        let Some(index) = self.rng.index(class.len()) else { return false };
        self.send(class[index], Message::Part);
        self.drop_neighbour(class[index]);
        true
    }

    pub(super) fn on_welcome(&mut self, now: Now, from: NodeId, accepted: bool, me: Contact, contacts: Vec<Contact>) {
        let Some(link) = self.links.get(&from) else { return };
        let jurisdiction = link.jurisdiction;
        let asked = self.overlay.pending.contains_key(&from);
        self.meet(now, from, jurisdiction, me, contacts);
        if !asked {
            // An answer to a question that was given up: the other side must not count on this one.
            if accepted && !self.overlay.active.contains_key(&from) {
                self.send(from, Message::Part);
            }
        } else if accepted {
            self.overlay.chosen.insert(from);
            self.add_neighbour(now, from, jurisdiction);
        } else {
            self.turned_down(now, from);
        }
        self.fill_now(now);
    }

    /// A node takes this one for its neighbour and is none: it was called down meanwhile, or a word was lost. It would look for no other.
    pub(super) fn undeceive(&mut self, node: NodeId) {
        if !self.overlay.pending.contains_key(&node) {
            self.send(node, Message::Part);
        }
    }

    pub(super) fn on_part(&mut self, now: Now, from: NodeId) {
        if let Some(home) = self.overlay.active.get(&from).map(|jurisdiction| *jurisdiction == self.home) {
            if !home {
                self.lose_patience(now, false);
            }
            self.drop_neighbour(from);
            // Urged again it would give up another, who would urge it again. So others are asked, where there are enough.
            self.overlay.failed.insert(from, now.instant + FAILED_FOR);
            if self.room().small || self.candidates(home).next().is_none() {
                self.overlay.failed.remove(&from);
            }
            self.fill_now(now);
        }
    }

    fn add_neighbour(&mut self, now: Now, node: NodeId, jurisdiction: Jurisdiction) {
        // Abroad places are few, and who got one may be pushed out by the next: it counts on as long as that goes on.
        if self.overlay.pending.remove(&node).is_some_and(|courted| courted.home) {
            self.overlay.patience[usize::from(true)] = Patience::default();
        }
        self.want(node, Reason::Neighbour);
        if self.overlay.active.insert(node, jurisdiction).is_none() {
            if std::mem::take(&mut self.overlay.calm) {
                self.wake(Timer::Cache, now.instant + CACHE_AFTER, "keep the peer cache");
                self.wake(Timer::Shuffle, now.instant + SHUFFLE, "exchange contacts");
            }
            self.join_trees(node);
            // One of the two begins, whoever asked the other first.
            if self.me < node {
                self.compare(node, Settled::with_young(now.wall));
            }
        }
    }

    pub(super) fn drop_neighbour(&mut self, node: NodeId) {
        self.overlay.active.remove(&node);
        self.overlay.chosen.remove(&node);
        self.overlay.anchors.retain(|anchor| *anchor != node);
        self.unwant(node, Reason::Neighbour);
        self.leave_trees(node);
    }

    /// A neighbour is down, or its link is.
    pub(super) fn neighbour_lost(&mut self, now: Now, node: NodeId) {
        self.drop_neighbour(node);
        self.fill_now(now);
    }

    fn meet(&mut self, now: Now, from: NodeId, jurisdiction: Jurisdiction, me: Contact, contacts: Vec<Contact>) {
        self.remember(now, Contact { node: from, jurisdiction, seen: now.wall, ..me });
        self.hear_of(now, from, contacts);
    }

    /// Keeps contacts that a peer told of, no more of one peer than its share.
    fn hear_of(&mut self, now: Now, from: NodeId, contacts: Vec<Contact>) {
        let share = (self.config.passive_max / TOLD_SHARE).max(1);
        let mut told: Vec<NodeId> = self.overlay.contacts.told_by(from).collect();
        for contact in contacts {
            let node = contact.node;
            self.want_also_at(node, &contact.addresses);
            if self.overlay.contacts.get(&node).is_some() {
                // Its link has kept fresh what it said when they met, perhaps before it had a relay.
                if node == from && !contact.addresses.is_empty() {
                    self.overlay.contacts.moved(&node, &contact.addresses);
                }
                self.remember(now, contact);
                continue;
            }
            if told.len() >= share
                && let Some(index) = self.rng.index(told.len())
            {
                self.overlay.forget(&told.swap_remove(index));
            }
            self.remember(now, contact);
            if self.overlay.contacts.credit(&node, Some(from)) {
                told.push(node);
            }
        }
    }

    /// Keeps a contact, the latest word of each; beyond the bound a random one that is no neighbour goes.
    pub(super) fn remember(&mut self, now: Now, mut contact: Contact) {
        if contact.node == self.me || contact.addresses.is_empty() {
            return;
        }
        contact.seen = contact.seen.min(now.wall + SEEN_AHEAD_MAX);
        if self.overlay.contacts.get(&contact.node).is_some_and(|known| known.seen >= contact.seen) {
            return;
        }
        if contact.seen + CONTACT_AGE_MAX < now.wall {
            return;
        }
        self.overlay.contacts.keep(contact);
        let overlay = &mut self.overlay;
        while overlay.contacts.len() > self.config.passive_max + overlay.active.len() {
            let chosen = self.rng.index(overlay.contacts.len());
            let Some(node) = chosen.and_then(|chosen| overlay.contacts.nth(chosen)) else { return };
            // Unless it is a neighbour.
            overlay.forget(&node);
        }
    }

    /// Some contacts for a peer of a jurisdiction: most of them of its own.
    fn sample(&mut self, now: Now, jurisdiction: Jurisdiction, to: NodeId) -> Vec<Contact> {
        self.sample_by(now, jurisdiction, to, |_, _, _| 0)
    }

    /// The same, those of the lowest rank first.
    fn sample_by(
        &mut self,
        now: Now,
        jurisdiction: Jurisdiction,
        to: NodeId,
        rank: impl Fn(&Overlay, &NodeId, &Known) -> u8,
    ) -> Vec<Contact> {
        self.freshen(now.wall);
        let known =
            self.overlay.contacts.iter().filter(|(node, it)| **node != to && now.wall <= it.seen + CONTACT_AGE_MAX);
        let mut all = Vec::with_capacity(self.overlay.contacts.len());
        all.extend(known.map(|(node, it)| (rank(&self.overlay, node, it), node, it)));
        self.rng.shuffle(&mut all);
        all.sort_by_key(|(rank, ..)| *rank);
        let of = |theirs: bool| all.iter().filter(move |(.., it)| (it.jurisdiction == jurisdiction) == theirs);
        let others_least = of(false).take(CONTACTS_TOLD / 4).count();
        let chosen = of(true).take(CONTACTS_TOLD - others_least).chain(of(false)).take(CONTACTS_TOLD);
        let mut contacts = Vec::with_capacity(CONTACTS_TOLD);
        contacts.extend(chosen.map(|(_, node, it)| self.where_now(&it.contact(**node))));
        contacts
    }

    /// Where a node is now, by its own word: a contact says where it was when it was met.
    fn where_now(&self, contact: &Contact) -> Contact {
        Contact { addresses: self.addresses_of(contact.node), ..*contact }
    }

    /// Linked nodes are seen now.
    fn freshen(&mut self, wall: Timestamp) {
        for node in self.links.keys() {
            self.overlay.contacts.see(node, wall);
        }
    }

    /// Exchanges contacts with a random neighbour, and looks for parts of the jurisdiction that are not heard here.
    pub(super) fn shuffle(&mut self, now: Now) {
        let neighbours: Vec<(NodeId, Jurisdiction)> = self.overlay.active.iter().map(|(n, j)| (*n, *j)).collect();
        if let Some(chosen) = self.rng.index(neighbours.len()) {
            let (node, jurisdiction) = neighbours[chosen];
            let mut contacts = self.sample(now, jurisdiction, node);
            contacts.truncate(CONTACTS_TOLD - 1);
            contacts.push(self.me(now));
            self.send(node, Message::Shuffle { answer: false, contacts });
        }
        self.court_a_stranger(now);
        let wait = if self.overlay.calm { self.at_leisure(now, CALM) } else { self.jittered(SHUFFLE) };
        self.wake(Timer::Shuffle, now.instant + wait, "exchange contacts");
    }

    /// Whether a node of this jurisdiction is not heard here, where all should be.
    fn is_stranger(&self, node: NodeId) -> bool {
        !self.own.anonymous && !self.present.contains_key(&node)
    }

    fn court_a_stranger(&mut self, now: Now) {
        if self.is_outside() {
            return;
        }
        let strangers: BTreeSet<NodeId> = self
            .heard_of(true)
            .filter(|node| !self.overlay.pending.contains_key(node))
            .filter(|node| self.is_stranger(*node) && self.may_court(*node))
            .collect();
        if let Some(stranger) = self.rng.index(strangers.len()).and_then(|chosen| strangers.into_iter().nth(chosen)) {
            self.court(now, stranger, true);
        }
    }

    /// A node abroad holds otherwise what all should hold alike: the mesh may have fallen into parts.
    pub(super) fn court_across(&mut self, now: Now, node: NodeId) {
        let room = self.room();
        let is_free = !self.is_outside() && self.may_court(node) && !self.overlay.pending.contains_key(&node);
        if is_free && room.abroads < room.abroad_max {
            self.court(now, node, false);
        }
    }

    pub(super) fn on_shuffle(&mut self, now: Now, from: NodeId, answer: bool, contacts: Vec<Contact>) {
        if !answer && let Some(link) = self.links.get(&from) {
            let contacts = self.sample(now, link.jurisdiction, from);
            self.send(from, Message::Shuffle { answer: true, contacts });
        }
        self.hear_of(now, from, contacts);
    }

    /// Writes contacts down for the next start, if they are others than those on disk.
    pub(super) fn cache(&mut self, now: Now) {
        let neighbours = self.overlay.active.keys().map(|node| (*node, self.addresses_of(*node)));
        let neighbours = blake3::hash(&codec::encode(&neighbours.collect::<BTreeMap<_, _>>()));
        let is_cached =
            |(at, then): (Instant, blake3::Hash)| then == neighbours && now.instant.since(at) < CACHE_OTHERS_EVERY;
        if self.overlay.contacts.len() > 0 && !self.overlay.cached.is_some_and(is_cached) {
            let value = Some(codec::encode(&self.best_contacts(now)));
            self.overlay.cached = Some((now.instant, neighbours));
            self.outbox.push(Output::Keep { key: CACHE.into(), value });
        }
        self.overlay.calm = true;
        self.wake(Timer::Cache, now.instant + CACHE_OTHERS_EVERY, "keep the peer cache");
    }

    /// Neighbours, then linked nodes, then the latest seen.
    fn best_contacts(&mut self, now: Now) -> Vec<Contact> {
        self.freshen(now.wall);
        let mut best: Vec<Contact> = self.overlay.contacts.iter().map(|(node, it)| it.contact(*node)).collect();
        best.sort_by_cached_key(|it| {
            let (neighbour, linked) = (self.overlay.active.contains_key(&it.node), self.links.contains_key(&it.node));
            let chosen = self.overlay.chosen.contains(&it.node);
            (!chosen, !neighbour, !linked, std::cmp::Reverse(it.seen), it.node)
        });
        best.truncate(CACHED_MAX);
        best.iter().map(|it| self.where_now(it)).collect()
    }

    /// Starts from the contacts of an earlier run, whatever their age.
    pub(super) fn recall(&mut self, contacts: Vec<Contact>, now: Now) {
        if contacts.is_empty() {
            self.overlay.awaits_callers_until = now.instant + CALLERS_AWAITED;
        }
        self.overlay.anchors = contacts.iter().take(ANCHORS).map(|contact| contact.node).collect();
        for contact in contacts.into_iter().take(CACHED_MAX) {
            let seen = now.wall - CONTACT_AGE_MAX / 2;
            self.remember(now, Contact { seen: contact.seen.max(seen), ..contact });
        }
    }
}
