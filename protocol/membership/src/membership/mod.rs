//! Who is there: few neighbours each (`overlay`), records down a tree of them (`broadcast`), what was missed by comparing
//! (`repair`), and a few others who watch each node (`observe`) and agree about it (`tally`).
//!
//! Everything that a node knows of others is a signed record in its [`RecordSet`]; membership decides whom it talks to
//! about them. It asks for links and never dials: that is `reach`'s. A peer cache is kept, so that killing every
//! bootstrap node changes nothing.
mod config;
mod verdict;
mod wire;
mod packed;
mod io;
mod contacts;
mod overlay;
mod tree;
mod broadcast;
mod waiting;
mod repair;
mod pace;
mod own;
mod renewal;
mod draw;
mod observe;
mod alarms;
mod outer;
mod tally;
mod gates;
mod keys;
mod follow;
mod rosters;
mod subscribe;
mod wants;
mod outsiders;
mod herald;
mod expect;
mod properties;
pub mod detector;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_base::{
    agenda::Timetable,
    codec::{Blob, Common},
    flat::FlatMap,
    id::{DiskId, MeshId, NodeId, OperatorId},
    interned::MixedMap,
    machine::{Deadline, Machine, Outbox},
    notice::Notice,
    random::{Rng, Seed},
    resources::Jurisdiction,
    time::{Instant, Now, Timestamp},
};

use self::{
    broadcast::{How, Trees},
    detector::Detector,
    follow::Followed,
    gates::Gates,
    observe::Watches,
    outer::Outer,
    overlay::Overlay,
    own::Own,
    rosters::Rosters,
    subscribe::Subscriptions,
    tally::Tally,
    tree::{Beat, Tree, Way},
    wants::{Reason, Wants},
};
use crate::{
    identity::{Certified, NodeIdentity},
    record::{ContentRule, Keyring, Kind, Likeness, RecordSet, Shared, Tier},
};

pub use config::Config;
pub use io::{Address, Draft, GatesOf, Input, Output, Presence};
pub use renewal::{Cadence, last_multiple, lifetime_among};
pub use verdict::{Liveness, Verdict};
pub use wire::{Contact, Message, Parcel, Sums};

/// A round trip is taken to be so long until it was measured.
const ROUND_TRIP_UNKNOWN: Duration = Duration::from_millis(100);

/// A measured round trip counts no longer than this when waiting for a peer.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// For each so many nodes of a calm jurisdiction, comparisons and exchanges of contacts are as far apart once more.
const LEISURE_EACH: usize = 128;

/// In a calm jurisdiction of any size, comparisons and exchanges of contacts are at most so many times as far apart.
const LEISURE_MAX: u32 = 3;

/// What the content of the kinds that are membership's own must keep to.
pub const RULES: [(Kind, ContentRule); 2] = [(Kind::PRESENCE, Presence::rule), (Kind::VERDICT, Verdict::rule)];

/// What wakes membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Renew,
    Expire,
    Push,
    Announce,
    Remind,
    Missing,
    Beat,
    Fill,
    Shuffle,
    Repair,
    Probe,
    Watch,
    Redraw,
    Subscribe,
    Rosters,
    Cache,
    Keys,
    Certificate,
    /// The last one.
    Detector,
}

const TIMERS: usize = Timer::Detector as usize + 1;

impl From<Timer> for usize {
    fn from(timer: Timer) -> Self {
        timer as Self
    }
}

/// A peer with a link.
#[derive(Clone, Copy, Debug)]
struct Link {
    jurisdiction: Jurisdiction,
    round_trip: Duration,
    /// Nothing comes over it: the driver says so of those whom this node observes.
    silent: bool,
    /// Its operator was not admitted when the link came up, and it has not asked for a neighbour since: it may not know better.
    was_outside: bool,
    /// Of the answers to its questions about records.
    answers: pace::Pace,
}

/// See the top of this file.
#[derive(Debug)]
pub struct Membership {
    config: Config,
    identity: NodeIdentity,
    me: NodeId,
    operator: OperatorId,
    home: Jurisdiction,
    addresses: Common<Vec<Address>>,
    draining: Option<Timestamp>,
    disk: DiskId,
    boots: u64,
    mesh: MeshId,
    rng: Rng,
    outbox: Outbox<Output>,
    agenda: Timetable<Timer, TIMERS>,
    set: RecordSet,
    likenesses: FlatMap<Kind, Likeness>,
    links: FlatMap<NodeId, Link>,
    wants: Wants,
    own: Own,
    overlay: Overlay,
    trees: Trees,
    /// Of each tier.
    shape: [Tree; 3],
    watch: Watches,
    outer: Outer,
    tally: Tally,
    /// Says who is down, in an experiment; else observers do.
    detector: Option<Box<dyn Detector>>,
    gates: Gates,
    followed: Followed,
    rosters: Rosters,
    subscriptions: Subscriptions,
    /// When the record expires for which a wake-up is set.
    expiring: Option<Timestamp>,
    /// Of the step before.
    last_wall: Timestamp,
    /// Incarnation of each node whose presence is in force here.
    present: MixedMap<NodeId, u64>,
    /// The nodes of this jurisdiction.
    field: draw::Field,
    double: keys::Double,
    /// The rest of the node was told what the disk kept of keys.
    keys_told: bool,
    /// The last round of repair was with a node of another jurisdiction.
    compared_abroad: bool,
    /// And with this one, of a jurisdiction where this node has no neighbour; or no member, where it knows none.
    compared_stranger: Option<NodeId>,
    /// Among so many nodes of its jurisdiction this one stands, in an experiment that begins: see `herald`.
    heralded: Option<u32>,
}

impl Membership {
    /// Opens membership on what the disk held under keys that begin with `membership/`. Publishes this node's presence
    /// and asks for links to the nodes of the peer cache at the first timeout, which is due at once.
    #[must_use]
    #[expect(clippy::too_many_arguments, reason = "each is one thing that the node knows and membership does not")]
    pub fn open(
        config: Config,
        seed: Seed,
        identity: NodeIdentity,
        mesh: MeshId,
        keyed: &BTreeMap<Blob, Blob>,
        disk: DiskId,
        boots: u64,
        now: Now,
    ) -> Self {
        let home = identity.certificate().jurisdiction;
        let mut set = RecordSet::new(mesh, home, Keyring::recall(keyed));
        for (kind, rule) in RULES {
            set.demand(kind, rule);
        }
        let mut this = Self {
            config,
            me: identity.node(),
            operator: identity.certificate().operator_id(),
            identity,
            home,
            addresses: Common::default(),
            draining: None,
            disk,
            boots,
            mesh,
            rng: seed.split("membership").rng(),
            outbox: Outbox::default(),
            agenda: Timetable::default(),
            set,
            likenesses: FlatMap::default(),
            links: FlatMap::default(),
            wants: Wants::default(),
            own: Own::open(keyed.get(&Blob::from(own::COUNTERS))),
            overlay: Overlay::default(),
            trees: Trees::default(),
            shape: Default::default(),
            watch: Watches::default(),
            outer: Outer::default(),
            tally: Tally::default(),
            detector: None,
            gates: Gates::default(),
            followed: Followed::default(),
            rosters: Rosters::default(),
            subscriptions: Subscriptions::default(),
            expiring: None,
            last_wall: now.wall,
            present: MixedMap::default(),
            field: draw::Field::default(),
            double: keys::Double::new(now.instant),
            keys_told: false,
            compared_abroad: false,
            compared_stranger: None,
            heralded: None,
        };
        this.recall(overlay::cached(keyed.get(&Blob::from(overlay::CACHE))), now);
        this.recall_rosters(now, keyed);
        this.wake(Timer::Renew, now.instant, "publish the presence");
        this.wake(Timer::Fill, now.instant, "look for neighbours");
        this.watch_certificate(now);
        for (timer, every, reason) in [
            (Timer::Shuffle, Duration::from_secs(2), "exchange contacts"),
            (Timer::Repair, this.config.repair / 4, "compare with a neighbour"),
            (Timer::Watch, Duration::from_secs(20), "ask to be watched"),
            (Timer::Cache, Duration::from_secs(2), "keep the peer cache"),
            (Timer::Keys, keys::FIRST, "publish words about keys"),
        ] {
            let wait = this.jittered(every);
            this.wake(timer, now.instant + wait, reason);
        }
        let beats_at = now.instant + this.jittered(this.config.beat);
        this.shape = std::array::from_fn(|_| Tree::awaited_until(beats_at));
        this.await_beats();
        this
    }

    /// What an operator that is not admitted may say: this of kind `OPERATOR`, and nothing else. Call before the first
    /// input.
    pub fn demand_of_outsiders(&mut self, rule: ContentRule) {
        self.set.demand_of_outsiders(rule);
    }

    /// This node says nothing of itself and nobody watches it: it takes part in the overlay and in what the whole mesh is told. For
    /// experiments with more nodes than could all know each other. Call before the first input.
    pub const fn stay_anonymous(&mut self) {
        self.own.anonymous = true;
    }

    /// What the owner of a kind demands of its content before the set takes it in. Call before the first input.
    pub fn demand(&mut self, kind: Kind, rule: ContentRule) {
        self.set.demand(kind, rule);
    }

    /// What the owner of a kind calls like the record before is no news: it goes down the tree, and little is done beside that.
    pub fn take_for_renewals(&mut self, kind: Kind, likeness: Likeness) {
        self.likenesses.insert(kind, likeness);
    }

    /// The records in force here.
    #[must_use]
    pub const fn records(&self) -> &RecordSet {
        &self.set
    }

    /// Where another process says it is that runs with this node's key, if one did lately.
    #[must_use]
    pub fn double(&self) -> Option<&[Address]> {
        self.double.seen()
    }

    /// The neighbours in the overlay, in order of their ids.
    pub fn neighbours(&self) -> impl Iterator<Item = NodeId> {
        self.overlay.active.keys().copied()
    }

    /// This node's own incarnation.
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        self.own.incarnation
    }

    /// Where a node was last said to be; empty if nobody said.
    #[must_use]
    pub fn addresses(&self, node: NodeId) -> Vec<Address> {
        self.addresses_of(node).to_vec()
    }

    /// Whom it takes for linked.
    pub fn linked_peers(&self) -> impl Iterator<Item = NodeId> {
        self.links.keys().copied()
    }

    fn wake(&mut self, timer: Timer, at: Instant, reason: &'static str) {
        self.agenda.set(timer, Some(Deadline { at, reason }));
    }

    /// Within an eighth of `every`, so that nodes started together do not stay in step.
    fn jittered(&mut self, every: Duration) -> Duration {
        every * 7 / 8 + self.rng.duration_below(every / 4)
    }

    /// The same for what is done in case something was missed: up to [`LEISURE_MAX`] times as long in a large jurisdiction without news,
    /// whose records are renewed a quarter of an hour before they end.
    fn at_leisure(&mut self, now: Now, every: Duration) -> Duration {
        let times = u32::try_from(self.present.len() / LEISURE_EACH).unwrap_or(u32::MAX).clamp(1, LEISURE_MAX);
        self.jittered(if self.is_calm(now, Tier::Home) { every * times } else { every })
    }

    /// Sends if there is a link; what needs one says so by `want`.
    fn send(&mut self, to: NodeId, message: Message) {
        if self.links.contains_key(&to) {
            self.outbox.push(Output::Send { to, message });
        }
    }

    fn want(&mut self, peer: NodeId, reason: Reason) {
        self.want_at(peer, reason, |this| this.addresses_of(peer));
    }

    fn want_at(&mut self, peer: NodeId, reason: Reason, addresses: impl FnOnce(&Self) -> Common<Vec<Address>>) {
        if self.wants.add(peer, reason) {
            let addresses = addresses(self).to_vec();
            self.outbox.push(Output::Want { peer, addresses, wanted: true, observed: reason.observes() });
        }
    }

    /// Somebody says where a node is. One that is wanted and not reached is dialled there too: it may have found a relay since.
    fn want_also_at(&mut self, peer: NodeId, addresses: &[Address]) {
        if let Some(observed) = self.wants.observes(peer).filter(|_| !self.links.contains_key(&peer)) {
            self.outbox.push(Output::Want { peer, addresses: addresses.to_vec(), wanted: true, observed });
        }
    }

    fn unwant(&mut self, peer: NodeId, reason: Reason) {
        if self.wants.remove(peer, reason) {
            let observed = reason.observes();
            self.outbox.push(Output::Want { peer, addresses: Vec::new(), wanted: false, observed });
        }
    }

    fn round_trip(&self, peer: NodeId) -> Duration {
        self.links.get(&peer).map_or(ROUND_TRIP_UNKNOWN, |link| link.round_trip)
    }

    fn on_peer_up(&mut self, now: Now, peer: NodeId, certificate: &Arc<Certified>) {
        let by = match self.set.pin(certificate, now.wall) {
            Ok(by) if by.certificate.node == peer => by,
            Ok(by) => {
                self.set.unpin(by.certificate.node);
                let reason = crate::record::Refused::OtherCertificate.to_string();
                return self.outbox.push(Output::Notice(Notice::PeerRefused { peer, reason }));
            }
            Err(error) => {
                let reason = error.to_string();
                return self.outbox.push(Output::Notice(Notice::PeerRefused { peer, reason }));
            }
        };
        let jurisdiction = by.certificate.jurisdiction;
        let (was_outside, answers) = (self.set.is_outsider(&peer), pace::Pace::default());
        let link = Link { jurisdiction, round_trip: ROUND_TRIP_UNKNOWN, silent: false, was_outside, answers };
        self.links.insert(peer, link);
        self.forget_subscriber(peer);
        self.heard(now, peer);
        self.greet_outsider(now, peer);
        if was_outside {
            return;
        }
        self.linked(now, peer);
        self.greet_observer(now, peer);
        self.follow_link(now, peer);
        self.catch_up(peer, jurisdiction);
    }

    fn on_peer_down(&mut self, now: Now, peer: NodeId) {
        if let Some(link) = self.links.remove(&peer) {
            self.set.unpin(peer);
            self.miss_link(now, peer, link.round_trip);
            self.unlinked(now, peer);
            self.follow_link(now, peer);
        }
    }

    fn on_message(&mut self, now: Now, from: NodeId, message: Message) {
        if !self.links.contains_key(&from) {
            return;
        }
        if !message.is_within_bounds() {
            return self.refused(from, "a list in its message is longer than allowed".to_owned());
        }
        if !self.set.is_outsider(&from) {
            self.watch.spoken_to = now.instant;
        } else if !self.hears_from_outsider(from, &message) {
            return;
        }
        if !self.has_time_for(now, from, &message) {
            return;
        }
        match message {
            Message::Records(parcels) => self.take(now, from, parcels, How::Pushed),
            Message::Found(parcels) => self.take(now, from, parcels, How::Found),
            Message::Announce(headers) => self.on_announce(now, from, &headers),
            Message::Graft(tier) => self.on_graft(from, tier),
            Message::Prune(tier) => self.on_prune(from, tier),
            Message::Digest { settled, sums } => self.on_digest(from, settled, &sums),
            Message::Have { settled, tier, buckets, headers } => {
                self.on_have(now, from, settled, tier, &buckets, &headers);
            }
            Message::Fetch(headers) => self.give(from, &headers),
            Message::Neighbour { urgent, me, contacts } => self.on_neighbour(now, from, urgent, me, contacts),
            Message::Welcome { accepted, me, contacts } => self.on_welcome(now, from, accepted, me, contacts),
            Message::Part => self.on_part(now, from),
            Message::Shuffle { answer, contacts } => self.on_shuffle(now, from, answer, contacts),
            Message::Ping(number) => self.send(from, Message::Ack(number)),
            Message::Ack(_) => self.heard(now, from),
            Message::Probe(target) => self.on_probe(now, from, target),
            Message::Probed(target) => self.answered(now, target),
            Message::Beat { tier, root, number, hops, untried, apart_ms } => {
                let way = Way { hops, at: now.instant, untried: untried == Some(true) };
                self.on_beat(now, from, tier, Beat { root, number, apart_ms }, way);
            }
            Message::Watch { ended: Some(true), .. } => self.on_watch_ended(from),
            Message::Watch { presence, .. } => self.on_watch(now, from, &presence.0),
            Message::Subscribe(subjects) => self.on_subscribe(now, from, subjects),
            Message::Observers { inner, outer } => self.on_observers(now, from, inner, outer),
        }
    }

    /// A presence is in force, which perhaps `renews` the one before.
    fn on_presence(&mut self, now: Now, record: &Shared, renews: bool) {
        let Some(presence) = record.says::<Presence>() else { return };
        let node = NodeId(record.body.subject.0);
        if self.set.tier(record.body.scope) == Tier::Home {
            self.sense(now, detector::Input::Present { node, life: presence.incarnation });
        }
        if node == self.me {
            self.ask_all_to_watch();
        }
        if renews {
            return;
        }
        let before = self.present.insert(node, presence.incarnation);
        if before < Some(presence.incarnation) {
            self.seat(node);
        }
        if before.is_none() {
            self.redraw_soon(now);
            if self.set.tier(record.body.scope) == Tier::Home {
                self.fill_if_small(now);
            }
        } else if before < Some(presence.incarnation) {
            self.reborn(now, node);
            self.count(now, node);
        }
    }

    fn expire(&mut self, now: Now) {
        for record in self.set.expire(now.wall) {
            self.ended(now, record);
        }
    }

    /// A record is in force no more.
    fn ended(&mut self, now: Now, record: Shared) {
        match record.body.kind {
            Kind::PRESENCE => {
                let node = NodeId(record.body.subject.0);
                self.present.remove(&node);
                self.forget_state(now, node);
                self.seat(node);
                self.sense(now, detector::Input::Absent(node));
                self.redraw_soon(now);
            }
            Kind::VERDICT => self.verdict_expired(now, &record),
            _ => {}
        }
        self.outbox.push(Output::Expired(record));
    }

    fn on_addresses(&mut self, now: Now, mut addresses: Vec<Address>) {
        addresses.retain(|address| address.len() <= wire::ADDRESS_BYTES_MAX);
        addresses.truncate(wire::ADDRESSES_MAX);
        if addresses != *self.addresses {
            self.addresses = addresses.into();
            self.publish_presence(now);
        }
    }

    fn on_drain(&mut self, now: Now, draining: Option<Timestamp>) {
        if draining != self.draining {
            self.draining = draining;
            self.publish_presence(now);
        }
    }

    fn fire(&mut self, now: Now, timer: Timer) {
        match timer {
            Timer::Renew => {
                if !self.present.contains_key(&self.me) {
                    self.publish_presence(now);
                }
                self.renew(now);
            }
            Timer::Expire => {
                self.expiring = None;
                self.expire(now);
            }
            // The end of each step sends what is due.
            Timer::Push => {}
            Timer::Announce => self.announce(now),
            Timer::Remind => self.remind(),
            Timer::Missing => self.fetch_missing(now),
            Timer::Beat => self.beat(now),
            Timer::Fill => self.fill(now),
            Timer::Shuffle => self.shuffle(now),
            Timer::Repair => self.repair(now),
            Timer::Probe => self.look(now),
            Timer::Watch => self.renew_watches(now),
            Timer::Redraw => self.redraw(now),
            Timer::Subscribe => self.say_subscriptions(now),
            Timer::Rosters => self.keep_rosters(now),
            Timer::Cache => self.cache(now),
            Timer::Keys => self.uphold_words(now),
            Timer::Certificate => self.watch_certificate(now),
            Timer::Detector => self.wake_detector(now),
        }
    }

    fn end_step(&mut self, now: Now) {
        self.mind_clock(now);
        self.on_news(now);
        self.flush(now);
        self.schedule_expiry(now);
    }
}

impl Machine for Membership {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::PeerUp { peer, certificate } => self.on_peer_up(now, peer, &certificate),
            Input::PeerDown(peer) => self.on_peer_down(now, peer),
            Input::RoundTrip(peer, round_trip) => {
                if let Some(link) = self.links.get_mut(&peer) {
                    link.round_trip = round_trip.min(ROUND_TRIP_MAX);
                }
            }
            Input::Received { from, message } => self.on_message(now, from, message),
            Input::Datagram { from, bytes } => self.sense(now, detector::Input::Datagram { from, bytes }),
            Input::Herald { message, among } => self.on_herald(now, message, among),
            Input::Say(draft) => self.publish_once(now, draft),
            Input::Doubled(addresses) => self.on_double(now, addresses),
            Input::Counted(admitted) => self.on_counted(now, admitted),
            Input::Subscribe { subject, wanted } => self.subscribe(now, subject, wanted),
            Input::Addresses(addresses) => self.on_addresses(now, addresses),
            Input::Silent(peer) => self.on_silent(now, peer),
            Input::Heard(peer) => self.heard(now, peer),
            Input::Gates(gates) => {
                self.gates = Gates::new(gates);
                self.redraw_abroad_soon(now);
            }
            Input::Drain(draining) => self.on_drain(now, draining),
            Input::ClockOff(off) => self.on_clock(now, off),
            Input::Word { request, word } => self.on_word(now, request, &word),
            Input::Certificate { request, certificate } => self.on_certificate(now, request, *certificate),
        }
        self.end_step(now);
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(timer) = self.agenda.pop_due(now) {
            self.fire(now, timer);
        }
        self.end_step(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}
