//! Whom to dial, which way, who is on the other end, and what waits until he has introduced himself.
//!
//! ```text
//!   Want ─→ Dial directly ─→ Link up ─→ Hello sent, Hello awaited ─→ Up: frames flow
//!        ╰→ a moment later through a relay ╯        │ relayed: tried directly now and then, and both sides
//!              ↖── back-off, doubled ──┘ refused    ╰ dial each other at once; the link moves and stays up
//! ```
//!
//! The transport finds and authenticates; it decides nothing. A link carries frames only after both sides said
//! [`Hello`]: same mesh, a wire version that both speak, a certificate that counts. Frames for a peer that is being
//! dialled wait in a short queue, so that asking somebody new needs no second mechanism.
pub mod address;
mod io;
mod peer;
mod book;
mod clock;
mod keys;
mod need;
mod vigil;
mod heal;
mod own;
mod relays;
mod relayed;
mod find;
mod search;
mod shown;
mod twins;
mod fellow;
mod properties;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub use book::Source;
pub use clock::CLOCK_OFF_MAX;
pub use find::{Message, Place};
pub use io::{Input, Output, Wanter};
pub use own::{Nat, Odd, Openness};
pub use shown::{LinkShown, ReachShown};
pub use twins::{Alive, Twin};

use self::{
    book::AddressBook,
    find::Finds,
    own::Own,
    peer::{Peer, State, Way},
    relays::Relays,
};
use crate::{
    agenda::Agenda,
    flat::FlatMap,
    frame::{Frame, Hello},
    id::{DiskId, MeshId, NodeId},
    identity::{Admitted, Certified, Envelope, NodeCertificate, NodeIdentity},
    io::{LinkChange, Over, Path, PathKind},
    machine::{Deadline, Machine, Outbox},
    membership::{Address, GatesOf},
    notice::Notice,
    random::{Rng, Seed},
    record::Keyring,
    resources::Jurisdiction,
    time::{Instant, Now},
    wire::{WIRE_HELLO, WireRange},
};

/// A link that ends within so long was cut short: whoever hangs up on this node, because it was excluded or its certificate
/// counts no more, does so again.
const SETTLED: Duration = Duration::from_secs(2);
/// Frames that wait for one peer; beyond it the oldest is dropped.
const WAITING_MAX: usize = 64;
/// Peers with frames waiting; beyond it a frame for one more is dropped.
const WAITING_PEERS_MAX: usize = 256;
/// A frame that waited longer is dropped.
const WAITING_TIME_MAX: Duration = Duration::from_secs(5);
/// First wait after a failed dial; doubled up to [`BACK_OFF_MAX`], with a seeded jitter of a half.
const BACK_OFF: Duration = Duration::from_millis(250);
/// A peer that is wanted is dialled at least so often.
const BACK_OFF_MAX: Duration = Duration::from_secs(20);
/// So long a direct dial goes alone before the peer's relays are tried too: a direct link within reach is up by then.
const DIRECT_ALONE: Duration = Duration::from_millis(400);
/// While a direct dial goes on, one through relays that failed is repeated after so long.
const RELAYED_AGAIN: Duration = Duration::from_secs(1);
/// Dials in vain before others are asked where somebody is; he himself is not dialled then to ask him for others.
const FAILURES_BEFORE_FIND: u32 = 2;
/// Addresses of one relay that are announced.
const RELAY_ADDRESSES_MAX: usize = 2;
/// A round trip that was not measured yet, when relays are compared.
const ROUND_TRIP_UNKNOWN: Duration = Duration::from_millis(100);
/// An introduction that was not answered is made again after so long: where both sides dial at once, it may have gone down
/// with the connection that was one too many.
const HELLO_AGAIN: Duration = Duration::from_millis(500);
/// A peer that does not introduce itself in time is hung up on.
const HELLO_MAX: Duration = Duration::from_secs(10);
/// Peers linked at once whose operators are not admitted; more are turned away, and may try another node.
const OUTSIDERS_MAX: usize = 32;
/// Nodes of one operator linked at once that this node does not need itself: nobody's nodes take all the room for links.
const OPERATOR_PEERS_MAX: usize = 128;

/// A wait that was doubled so often.
fn doubled(first: Duration, times: u32, most: Duration) -> Duration {
    first.saturating_mul(1 << times.min(8)).min(most)
}

/// What wakes reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Peer(NodeId),
    Relays,
    Finds,
}

/// What reach is told when it opens.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// Whom to dial first.
    pub bootstrap: Vec<(NodeId, Vec<Address>)>,
    /// Given by the operator: goes ahead of what sockets say.
    pub announce: Vec<Address>,
    /// This node relays for members that cannot be dialled.
    pub relays: bool,
    /// The wire versions that it speaks.
    pub wire: WireRange,
}

/// See the module.
#[derive(Debug)]
pub struct Reach {
    identity: NodeIdentity,
    mesh: MeshId,
    disk: (DiskId, u64),
    wire: WireRange,
    peers: FlatMap<NodeId, Box<Peer>>,
    agenda: Agenda<Timer>,
    book: AddressBook,
    own: Own,
    relays: Relays,
    finds: Finds,
    /// Of each jurisdiction: whom to ask where nobody is linked.
    gates: Vec<(Jurisdiction, GatesOf)>,
    /// This node relays for others.
    offers_relay: bool,
    clock_off: bool,
    /// This machine's wall clock less its steady one, in milliseconds, when it was last set.
    own_clock_ms: Option<i64>,
    /// Peers are told of that again at the first step after each of these; the next is the last.
    tells_clock: Vec<Instant>,
    admitted: Admitted,
    credentials: Option<Vec<Envelope>>,
    turned_away: Option<(NodeId, String)>,
    last_clock_ms: Option<i64>,
    /// When a cut was last seen to heal.
    healed: Option<Instant>,
    keyring: Arc<Keyring>,
    twins: twins::Own,
    rng: Rng,
    outbox: Outbox<Output>,
}

impl Reach {
    /// A reach that wants the bootstrap nodes.
    #[must_use]
    pub fn open(seed: Seed, identity: NodeIdentity, mesh: MeshId, disk: (DiskId, u64), config: Config) -> Self {
        let me = identity.node();
        let mut this = Self {
            identity,
            mesh,
            disk,
            wire: config.wire,
            peers: FlatMap::default(),
            agenda: Agenda::default(),
            book: AddressBook::of_node(me),
            own: Own::new(config.announce),
            relays: Relays::default(),
            finds: Finds::default(),
            gates: Vec::new(),
            offers_relay: config.relays,
            clock_off: false,
            own_clock_ms: None,
            tells_clock: Vec::new(),
            admitted: Admitted::everybody(),
            credentials: None,
            turned_away: None,
            last_clock_ms: None,
            healed: None,
            keyring: Arc::default(),
            twins: twins::Own::draw(&mut seed.split("process").rng()),
            rng: seed.rng(),
            outbox: Outbox::default(),
        };
        let mut bootstrap = BTreeMap::<NodeId, Vec<Address>>::new();
        for (peer, addresses) in config.bootstrap.into_iter().filter(|(peer, _)| *peer != me) {
            bootstrap.entry(peer).or_default().extend(addresses);
        }
        for (peer, addresses) in bootstrap {
            // The operator's word counts as much as the peer's own, until that has signed where it is.
            this.book.learn_signed(peer, &addresses.into());
            this.peer(peer, Instant::START).wanted_by.insert(Wanter::Bootstrap);
            this.arm(peer);
        }
        this
    }

    /// Whether frames of this peer may enter the other parts.
    #[must_use]
    pub fn admits(&self, peer: NodeId) -> bool {
        self.wire(peer).is_some()
    }

    /// Where this node says that it can be reached, best first.
    #[must_use]
    pub fn own_addresses(&self) -> Vec<Address> {
        self.own.said().to_vec()
    }

    /// The last peer that was turned away, and why.
    #[must_use]
    pub const fn turned_away(&self) -> Option<&(NodeId, String)> {
        self.turned_away.as_ref()
    }

    /// The clock of the last peer that introduced itself, whether it was let in or not, less this node's.
    #[must_use]
    pub const fn last_clock_ms(&self) -> Option<i64> {
        self.last_clock_ms
    }

    /// Whether a linked peer's frame is for the parts behind: of one whose operator is not admitted only `gossip` is, by
    /// which it may ask to be.
    #[must_use]
    pub fn hears(&self, peer: NodeId, gossip: bool) -> bool {
        let linked = self.peers.get(&peer).filter(|peer| matches!(peer.state, State::Linked));
        linked.is_some_and(|peer| gossip || self.admitted.counts(&peer.operator))
    }

    /// How long a round trip takes to a peer that is linked now.
    #[must_use]
    pub fn round_trip(&self, peer: NodeId) -> Option<Duration> {
        self.peers.get(&peer).filter(|peer| matches!(peer.state, State::Linked))?.round_trip
    }

    /// Peers that are linked now, with their certificates.
    pub fn linked(&self) -> impl Iterator<Item = (NodeId, &NodeCertificate, Option<Duration>)> {
        self.peers
            .iter()
            .filter(|(_, peer)| matches!(peer.state, State::Linked))
            .filter_map(|(id, peer)| Some((*id, &peer.certificate.as_ref()?.certificate, peer.round_trip)))
    }

    /// The wire version of the link to a peer that is linked now.
    #[must_use]
    pub fn wire(&self, peer: NodeId) -> Option<u16> {
        self.peers.get(&peer).filter(|peer| matches!(peer.state, State::Linked)).map(|peer| peer.wire)
    }

    /// Where a peer was last said to be.
    #[must_use]
    pub fn addresses(&self, peer: NodeId) -> Vec<Address> {
        self.book.of(peer)
    }

    fn peer(&mut self, id: NodeId, now: Instant) -> &mut Peer {
        self.peers.get_or_insert_with(id, || Box::new(Peer::new(now)))
    }

    fn want(&mut self, now: Now, by: Wanter, id: NodeId, addresses: &[Address], wanted: bool) {
        self.book.learn(id, addresses);
        let peer = self.peer(id, now.instant);
        if wanted {
            peer.wanted_by.insert(by);
            self.needs(now, id);
            self.dial_if_due(now, id);
            // Bytes are fetched over the link that is there; who is wanted for longer has to be dialled when that breaks.
            let link_will_do = matches!(by, Wanter::Transfer(_)) && self.admits(id);
            if !self.book.knows(id) && by.wants_nobody_else() && !link_will_do {
                self.look_for(now, id);
            }
        } else {
            peer.wanted_by.remove(&by);
        }
    }

    /// Puts the next moment at which something is due for this peer on the agenda.
    fn arm(&mut self, id: NodeId) {
        let due = self.peers.get(&id).and_then(|peer| match peer.state {
            State::Idle { dial_at } if !peer.is_needed() => Some(Self::forgotten_at(dial_at)),
            State::Idle { dial_at } if self.book.knows(id) => Some(Deadline { at: dial_at, reason: "dial" }),
            State::Idle { .. } => self.sought_at(id, peer),
            State::Greeting => {
                Some(Deadline { at: peer.turned_away_at().min(peer.greeted + HELLO_AGAIN), reason: "greeting" })
            }
            State::Dialling { relayed: Way::At(at), .. } => {
                Self::doubted_at(peer).into_iter().chain([Deadline { at, reason: "dial through a relay" }]).min()
            }
            State::Dialling { .. } => Self::doubted_at(peer),
            State::Linked => {
                let void = peer.void_at.map(|at| Deadline { at, reason: "a certificate by a dead key" });
                let direct = peer.direct_at.map(|at| Deadline { at, reason: "dial directly" });
                void.into_iter().chain(direct).chain(Self::lingers_until(peer)).min()
            }
        });
        self.agenda.set(Timer::Peer(id), due);
        self.mind_vigil(id);
    }

    /// What is known of where a peer is: directly, and through relays.
    fn ways(&self, id: NodeId) -> (Vec<Address>, Vec<Address>) {
        self.book.of(id).into_iter().partition(|address| !address::is_relayed(address))
    }

    fn dial_if_due(&mut self, now: Now, id: NodeId) {
        if !self.peers.get(&id).is_some_and(|peer| peer.is_due(now.instant)) {
            return;
        }
        let (direct, relayed) = self.ways(id);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        match peer.state {
            State::Idle { dial_at } if now.instant >= dial_at && peer.is_needed() => {
                let ways = match (direct.is_empty(), relayed.is_empty()) {
                    (true, true) => return,
                    (true, false) => (Way::None, Way::Trying),
                    (false, true) => (Way::Trying, Way::None),
                    (false, false) => (Way::Trying, Way::At(now.instant + DIRECT_ALONE)),
                };
                peer.state = State::Dialling { direct: ways.0, relayed: ways.1 };
                peer.dialled_at = now.instant;
                peer.by_hearsay = !self.book.has_signed(id) && !self.finds.rests(id, now.instant);
                if ways.0 == Way::Trying {
                    self.outbox.push(Output::Dial { peer: id, via: Path::Direct(direct) });
                }
                if ways.1 == Way::Trying {
                    self.outbox.push(Output::Dial { peer: id, via: Path::Relayed(relayed) });
                }
            }
            State::Dialling { direct, relayed: Way::At(at) } if now.instant >= at || direct.is_over() => {
                peer.state = State::Dialling { direct, relayed: Way::Trying };
                self.outbox.push(Output::Dial { peer: id, via: Path::Relayed(relayed) });
            }
            State::Linked if peer.direct_at.is_some_and(|at| now.instant >= at) => {
                peer.tries_directly(now.instant);
                if !direct.is_empty() {
                    self.outbox.push(Output::Dial { peer: id, via: Path::Direct(direct) });
                }
            }
            State::Idle { .. } | State::Dialling { .. } | State::Greeting | State::Linked => {}
        }
    }

    fn on_link(&mut self, now: Now, id: NodeId, change: LinkChange) {
        match change {
            LinkChange::Up { address, over } => {
                let returns = self.was_cut_off(id);
                self.worked(id, address, over);
                let peer = self.peer(id, now.instant);
                peer.goes_over(over, now.instant);
                if peer.has_link() {
                    return;
                }
                peer.state = State::Greeting;
                (peer.up_at, peer.used_at) = (now.instant, now.instant);
                peer.failures = 0;
                self.greet(now, id);
                if returns {
                    self.dial_the_lost(now);
                }
            }
            LinkChange::Moved { address, over } => {
                self.worked(id, address, over);
                let peer = self.peer(id, now.instant);
                if peer.has_link() {
                    peer.goes_over(over, now.instant);
                    self.outbox.push(Output::Notice(Notice::PeerMoved { peer: id, over }));
                }
            }
            LinkChange::Down => self.lost(now, id),
            LinkChange::Unreachable { path, why } => self.unreachable(now, id, path, &why),
            LinkChange::RoundTrip(round_trip) => {
                let peer = self.peer(id, now.instant);
                peer.round_trip = Some(round_trip);
                if matches!(peer.state, State::Linked) {
                    self.outbox.push(Output::RoundTrip(id, round_trip));
                }
                return;
            }
            LinkChange::Full => {}
            LinkChange::Silent => self.fell_silent(id),
            LinkChange::Heard => self.is_heard(id),
            LinkChange::Discovered { address } => {
                self.book.learn(id, &[address]);
                self.peer(id, now.instant).wanted_by.insert(Wanter::Bootstrap);
                self.dial_if_due(now, id);
            }
            LinkChange::Listening { address } => self.own.listens(address),
            LinkChange::Deaf { address } => self.own.is_deaf(&address),
            LinkChange::Reserved => self.relays.agreed(id),
            LinkChange::Unreserved { why } => {
                self.relays.lost(id, now.instant);
                self.outbox.push(Output::Notice(Notice::RelayLost { relay: id, why }));
            }
            LinkChange::Tested { address, reached } => self.own.was_tested(id, address, reached),
            LinkChange::Observed { address } => self.own.is_seen(id, address),
            LinkChange::Punched { failed } => self.peer(id, now.instant).was_punched(failed.as_deref()),
        }
        self.mind_relays(now);
    }

    /// A link was made there.
    fn worked(&mut self, id: NodeId, address: Option<Address>, over: Over) {
        if let Some(address) = address.filter(|_| !over.is_relayed()) {
            self.book.prefer(id, &address);
        }
    }

    fn unreachable(&mut self, now: Now, id: NodeId, path: PathKind, why: &str) {
        let jitter = self.rng.below(512);
        let peer = self.peer(id, now.instant);
        peer.has_failed(path, why);
        let State::Dialling { direct, relayed } = &mut peer.state else { return };
        match path {
            PathKind::Direct => *direct = Way::Failed,
            // A direct dial into nothing takes seconds, and a peer that has just started asks its relay again at once.
            PathKind::Relayed if !direct.is_over() => *relayed = Way::At(now.instant + RELAYED_AGAIN),
            PathKind::Relayed => *relayed = Way::Failed,
        }
        if direct.is_over() && relayed.is_over() {
            let wait = doubled(BACK_OFF, peer.failures, BACK_OFF_MAX);
            peer.failures = peer.failures.saturating_add(1);
            let wait_ns = u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX);
            let dial_at = now.instant + Duration::from_nanos(wait_ns / 1024 * (512 + jitter));
            peer.state = State::Idle { dial_at };
            peer.waiting.retain(|(since, _)| now.instant.since(*since) < WAITING_TIME_MAX);
            let in_vain = peer.failures >= FAILURES_BEFORE_FIND && peer.is_worth_finding();
            self.book.doubt(id);
            if in_vain {
                self.look_for(now, id);
            }
            self.pass_over_relay(now, id);
        }
        self.dial_if_due(now, id);
    }

    fn lost(&mut self, now: Now, id: NodeId) {
        let jitter = self.rng.duration_below(BACK_OFF);
        self.own.forget(id);
        self.relays.lost(id, now.instant);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let was_linked = matches!(peer.state, State::Linked);
        let cut_short = peer.was_cut_short(now.instant);
        let wait = match () {
            () if peer.refused => BACK_OFF_MAX,
            () if self.twins.is_doubled(now.instant) => twins::YIELDS,
            () => cut_short.checked_sub(1).map_or(Duration::ZERO, |times| doubled(BACK_OFF, times, BACK_OFF_MAX)),
        };
        peer.lost(now.instant + wait + jitter);
        if peer.left_alone {
            let dial_at = self.leave_alone(now);
            self.peer(id, now.instant).state = State::Idle { dial_at };
        }
        self.fall_back(now);
        if was_linked {
            self.outbox.push(Output::Down(id));
            self.outbox.push(Output::Notice(Notice::PeerDown(id)));
        }
        self.dial_if_due(now, id);
    }

    fn hello(&mut self, now: Now, to: NodeId) -> Hello {
        Hello {
            wire: self.wire.newest(),
            wire_min: self.wire.oldest(),
            mesh: self.mesh,
            certificate: (&self.identity).into(),
            disk: self.disk.0,
            boots: self.disk.1,
            wall: now.wall,
            relays: self.offers_relay.then_some(true),
            finds: Some(true),
            parts: Some(true),
            sleeps: Some(true),
            recovers: Some(true),
            converges: Some(true),
            credentials: self.credentials.clone(),
            alive: Some(self.alive(now)),
            twins: self.peers.get(&to).and_then(|peer| peer.processes.shown(now.instant)),
            asks_the_time: None,
        }
    }

    /// Introduces this node to whoever is at the other end of a link.
    fn greet(&mut self, now: Now, id: NodeId) {
        let hello = self.hello(now, id);
        self.greet_with(now, id, hello);
    }

    fn greet_with(&mut self, now: Now, id: NodeId, hello: Hello) {
        self.peer(id, now.instant).greeted = now.instant;
        self.outbox.push(Output::Send { to: id, wire: WIRE_HELLO, frame: Frame::Hello(Box::new(hello)) });
    }

    fn on_hello(&mut self, now: Now, from: NodeId, hello: &Hello) {
        // The link it came over may have gone while it was read. Nobody would ever say that this one is down.
        if !self.peers.get(&from).is_some_and(|peer| peer.has_link()) {
            return;
        }
        let theirs = i64::try_from(hello.wall.0).unwrap_or(i64::MAX);
        let clock_off_ms = theirs.saturating_sub(i64::try_from(now.wall.0).unwrap_or(i64::MAX));
        self.last_clock_ms = Some(clock_off_ms);
        let (certificate, wire) = match self.judge(now, from, hello) {
            Ok(judged) => judged,
            Err(reason) => {
                self.turned_away = Some((from, reason.clone()));
                return self.turn_away(now, from, reason);
            }
        };
        self.recognise(now, hello.twins.as_deref().unwrap_or_default());
        if !self.meet(now, from, hello) {
            return;
        }
        let peer = self.peer(from, now.instant);
        let known = matches!(peer.state, State::Linked);
        peer.state = State::Linked;
        peer.failures = 0;
        peer.operator = certificate.operator;
        peer.stands_in = Some(certificate.certificate.jurisdiction);
        peer.certificate = Some(Arc::clone(&certificate));
        peer.finds = hello.finds == Some(true);
        peer.parts = hello.parts == Some(true);
        peer.sleeps = hello.sleeps == Some(true);
        peer.recovers = hello.recovers == Some(true);
        peer.converges = hello.converges == Some(true);
        peer.wire = wire;
        peer.refused = false;
        peer.void_at = None;
        peer.clock_off_ms = Some(clock_off_ms);
        let (waiting, round_trip) = (std::mem::take(&mut peer.waiting), peer.round_trip);
        // Who introduces himself twice has not heard this node's own introduction.
        let again = known && now.instant >= peer.greeted + HELLO_AGAIN;
        let unheard = again && now.instant < peer.turned_away_at();
        if unheard || (again && hello.asks_the_time == Some(true)) {
            self.greet(now, from);
        }
        self.relays.is_willing(from, hello.relays == Some(true) && self.admitted.counts(&certificate.operator));
        // First of all: who learns here that his clock is off says nothing to this peer.
        self.judge_clock(now);
        if !known {
            self.relays.is_back(from);
            self.tell_of_twins(now, from);
            self.outbox.push(Output::Notice(Notice::PeerUp(from)));
        }
        // Nor has he heard anything else: whoever had something to say to him says it again.
        if !known || unheard {
            self.outbox.push(Output::Up { peer: from, certificate, disk: (hello.disk, hello.boots) });
            if let Some(measured) = round_trip {
                self.outbox.push(Output::RoundTrip(from, measured));
            }
        }
        for (_, frame) in waiting {
            if self.understands(from, &frame) {
                self.outbox.push(Output::Send { to: from, wire, frame });
            }
        }
        self.mind_relays(now);
        self.ask_now(now, from);
    }

    /// What its certificate says and what its link speaks, or why this peer is turned away.
    fn judge(&self, now: Now, from: NodeId, hello: &Hello) -> Result<(Arc<Certified>, u16), String> {
        if hello.mesh != self.mesh {
            return Err(format!("the peer belongs to mesh {}, this node to {}", hello.mesh.short(), self.mesh.short()));
        }
        let wire = self.wire.common(WireRange::claimed(hello.wire_min, hello.wire))?;
        let by = hello.certificate.accept(self.mesh, now.wall).map_err(|error| error.to_string())?;
        let (certificate, operator) = (&by.certificate, by.operator);
        if certificate.node != from {
            return Err("the peer presented another node's certificate".into());
        }
        let counts = self.keyring.counts(certificate, by.signed.key());
        counts.map_err(|why| format!("its certificate is no longer valid: {why}"))?;
        if self.admitted.excluded(&operator) {
            return Err(format!("its operator, {}, was excluded from this mesh", certificate.operator.name));
        }
        if !self.admitted.counts(&operator) && !self.admits(from) && self.outsiders() >= OUTSIDERS_MAX {
            return Err(format!("the limit of {OUTSIDERS_MAX} non-member connections is reached: try another node"));
        }
        let is_needed = self.peers.get(&from).is_some_and(|peer| peer.is_needed()) || self.admits(from);
        let is_own = operator == self.identity.certificate().operator_id();
        let of_operator = || self.introduced().filter(|it| it.operator == operator).count();
        if !is_needed && !is_own && self.peers.len() > OPERATOR_PEERS_MAX && of_operator() >= OPERATOR_PEERS_MAX {
            let name = &certificate.operator.name;
            return Err(format!(
                "the limit of {OPERATOR_PEERS_MAX} connections from nodes of {name} is reached: try another node"
            ));
        }
        Ok((by, wire))
    }

    fn with_a_link(&self) -> Vec<NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.has_link()).map(|(id, _)| *id).collect()
    }

    fn introduced(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().map(Box::as_ref).filter(|peer| matches!(peer.state, State::Linked))
    }

    /// Linked peers of operators that count. Whoever picks among peers picks among these: anybody can be many of the others.
    fn members(&self) -> impl Iterator<Item = (&NodeId, &Peer)> {
        let is_member = |peer: &Peer| matches!(peer.state, State::Linked) && self.admitted.counts(&peer.operator);
        self.peers.iter().map(|(node, peer)| (node, peer.as_ref())).filter(move |(_, peer)| is_member(peer))
    }

    fn outsiders(&self) -> usize {
        self.introduced().filter(|peer| !self.admitted.counts(&peer.operator)).count()
    }

    /// Whoever was excluded is hung up on.
    fn count(&mut self, now: Now, admitted: Admitted) {
        self.admitted = admitted;
        let linked = self.peers.iter().filter(|(_, peer)| matches!(peer.state, State::Linked));
        let excluded = linked.filter(|(_, peer)| self.admitted.excluded(&peer.operator));
        for peer in excluded.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.turn_away(now, peer, "its operator was excluded from this mesh".to_owned());
        }
        self.judge_clock(now);
    }

    /// A frame for somebody who is not linked: it waits for him, if he may come.
    fn wait_for(&mut self, now: Now, to: NodeId, frame: Frame) {
        let under_way = |peer: &Peer| matches!(peer.state, State::Greeting | State::Dialling { .. });
        let may_come = self.book.knows(to)
            || self.peers.get(&to).is_some_and(|peer| under_way(peer))
            || self.is_looked_for(now, to);
        let is_first = self.peers.get(&to).is_none_or(|peer| peer.waiting.is_empty());
        let others_wait = || self.peers.values().filter(|peer| !peer.waiting.is_empty()).count();
        if !may_come || (is_first && others_wait() >= WAITING_PEERS_MAX) {
            return;
        }
        let peer = self.peer(to, now.instant);
        if peer.waiting.len() == WAITING_MAX {
            peer.waiting.pop_front();
        }
        peer.waiting.push_back((now.instant, frame));
        self.needs(now, to);
        self.dial_if_due(now, to);
    }
}

impl Machine for Reach {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        self.begin(now);
        self.mind_own_clock(now);
        let touched = match input {
            Input::Link { peer, change } => {
                self.on_link(now, peer, change);
                peer
            }
            Input::Hello { from, hello } => {
                self.on_hello(now, from, &hello);
                from
            }
            Input::Want { by, peer, addresses, wanted } => {
                if peer != self.identity.node() {
                    self.want(now, by, peer, &addresses, wanted);
                }
                peer
            }
            Input::Addresses { peer, addresses, source } => {
                match source {
                    Source::Signed => self.book.learn_signed(peer, &addresses),
                    Source::Hint => self.book.learn(peer, &addresses),
                }
                self.dial_if_due(now, peer);
                peer
            }
            Input::Lives(peer) => {
                self.dial_the_living(now, peer);
                peer
            }
            Input::Stands { peer, law } => {
                self.peer(peer, now.instant).stands_in = Some(law);
                peer
            }
            Input::Gates(gates) => return self.on_gates(now, gates),
            Input::Relays { peer, willing } => {
                if peer != self.identity.node() {
                    self.on_willing(now, peer, willing);
                }
                peer
            }
            Input::Received { from, message } => {
                self.on_message(now, from, message);
                from
            }
            Input::Send { to, frame } => {
                if !self.understands(to, &frame) {
                    return;
                }
                if let Some(wire) = self.wire(to) {
                    self.needs(now, to);
                    return self.outbox.push(Output::Send { to, wire, frame });
                }
                self.wait_for(now, to, frame);
                to
            }
            Input::Counted(admitted) => return self.count(now, admitted),
            Input::Credentials(statements) => {
                self.credentials = Some(statements);
                return;
            }
            Input::Keys(keyring) => return self.on_keys(now, keyring),
            Input::Certificate(identity) => return self.on_certificate(now, identity),
        };
        self.arm(touched);
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        self.begin(now);
        self.mind_own_clock(now);
        while let Some(timer) = self.agenda.pop_due(now) {
            let id = match timer {
                Timer::Peer(id) => id,
                Timer::Relays => {
                    self.mind_relays(now);
                    continue;
                }
                Timer::Finds => {
                    self.search_on(now);
                    continue;
                }
            };
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            match peer.state {
                State::Greeting if peer.turned_away_at() <= now.instant => {
                    let reason =
                        "the peer's handshake timed out; check whether another process uses this node's key".to_owned();
                    self.outbox.push(Output::Notice(Notice::PeerRefused { peer: id, reason }));
                    self.outbox.push(Output::Hangup { peer: id });
                    peer.state = State::Idle { dial_at: now.instant + BACK_OFF_MAX };
                }
                State::Greeting if now.instant >= peer.greeted + HELLO_AGAIN => self.greet(now, id),
                State::Idle { .. } | State::Dialling { .. } | State::Greeting | State::Linked => {}
            }
            self.end_void(now, id);
            self.let_go(now, id);
            self.doubt_hearsay(now, id);
            self.look_if_missing(now, id);
            self.dial_if_due(now, id);
            self.arm(id);
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

#[cfg(test)]
mod tests;
