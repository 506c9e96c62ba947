//! A node of the mesh: the composite machine. It routes and never decides: each `on_*` below is the diagram of what one
//! part says and who listens.
//!
//! ```text
//!   reach ──frames──→ membership ──records──→ market ──candidates──→ sponsor ──grants──→ host
//!     ↑                    │                                            │                 │
//!     │                    └──bindings──→ router ←──descriptions── cells ←────genesis─────┘
//!     └──────sends── all                     │                      ↑
//!                                          edges      leases ──→ caller ──→ (the leader, wherever it is)
//! ```
mod abroad;
mod admitting;
mod balancing;
mod attesting;
mod billing;
mod calling;
mod commands;
mod converging;
mod departing;
mod fetches;
mod herald;
mod loading;
mod loss;
mod measuring;
mod placing;
mod properties;
mod recruiting;
mod reserving;
mod roll;
mod status;
mod ties;
mod wiring;
mod writing;

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use self::{
    fetches::{Fetcher, Fetches},
    loading::Loads,
};
use crate::{
    agenda::Timetable,
    away::{self, Away},
    balance::{self, Balance},
    birth::{Goal, Host, HostInput, Sponsor, SponsorInput},
    caller::{self, Caller, Owner, What},
    capacity::{self, Market},
    cell,
    cells::{self, Cells},
    charter::{self, Roll},
    claims,
    command::Reply,
    config::Config,
    context::Context,
    converge::{self, Converge},
    departure::{self, Departure},
    frame::Frame,
    id::{CellId, NodeId, RequestId},
    identity::NodeIdentity,
    io::{Input, Output},
    lease::{self, Leases},
    machine::{Deadline, Machine, Outbox},
    membership::{self, Membership},
    metering::Metering,
    random::Seed,
    reach::{self, Reach, Wanter},
    record::{Keyring, Kind, Shared},
    recruit::Recruiter,
    recruit_caches::CacheRecruiter,
    refusal::Refusal,
    reserve::Reserves,
    route::{self, Router},
    store::{Boot, DiskFault, StoreOp, WriteBatch},
    survey::{self, Surveyor},
    ties::Ties,
    time::Now,
    writes::{Writer, Writes},
};

/// More hand-overs than this in one step means that two parts argue for ever.
const HAND_OVERS_MAX: u32 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Reach,
    Membership,
    Roll,
    Attestations,
    Market,
    Cells,
    Caller,
    Leases,
    Host,
    Sponsor,
    Router,
    Away,
    Converge,
    Departure,
    Surveyor,
    Metering,
    Balance,
    Recruiter,
    Reserves,
}

const PARTS: [Part; 19] = [
    Part::Reach,
    Part::Membership,
    Part::Roll,
    Part::Attestations,
    Part::Market,
    Part::Cells,
    Part::Caller,
    Part::Leases,
    Part::Host,
    Part::Sponsor,
    Part::Router,
    Part::Away,
    Part::Converge,
    Part::Departure,
    Part::Surveyor,
    Part::Metering,
    Part::Balance,
    Part::Recruiter,
    Part::Reserves,
];

/// What one part says to another.
#[derive(Debug)]
enum HandOver {
    Reach(reach::Input),
    Membership(membership::Input),
    Roll(charter::Input),
    Attestations(claims::Input),
    Market(capacity::Input),
    Cells(cells::Input),
    Caller(caller::Input),
    Leases(lease::Input),
    Host(HostInput),
    Sponsor(SponsorInput),
    Router(route::Input),
    Away(away::Input),
    Converge(converge::Input),
    Departure(departure::Input),
    Surveyor(survey::Input),
    Metering(billing::Event),
    Balance(balance::Event),
    Recruiter(recruiting::Event),
    Reserves(reserving::Event),
    /// The copy of a cell here answers, so old at most.
    Look {
        request: RequestId,
        cell: CellId,
        queries: Vec<cell::Query>,
        age: Duration,
        stale: bool,
    },
    /// Somebody asks how far the drain is.
    Drained(RequestId),
    /// Somebody asks who belongs, and by which keys.
    ShowRoll(RequestId),
    Timeout(Part),
}

/// All parts of a node, wired.
#[derive(Debug)]
pub struct Node {
    identity: NodeIdentity,
    reach: Reach,
    membership: Membership,
    roll: Roll,
    attestations: claims::Registry,
    market: Market,
    cells: Cells,
    caller: Caller,
    leases: Leases,
    host: Host,
    sponsor: Sponsor,
    router: Router,
    away: Away,
    converge: Converge,
    departure: Departure,
    surveyor: Surveyor,
    balance: Balance,
    recruiter: Recruiter,
    cache_recruiter: CacheRecruiter,
    reserves: Reserves,
    ties: Ties,
    /// Whose presences the cells here listen to: their members and hosts.
    watched: Ties,
    /// Whom this node must reach to hand converging state over.
    handed_over: Ties,
    /// `None` until the driver sets it.
    admission: Option<Box<capacity::Admission>>,
    driver_peers: BTreeSet<NodeId>,
    /// `None` until the driver starts it.
    metering: Option<Box<Metering>>,
    billing_peers: BTreeSet<NodeId>,
    writes: Writes,
    fetches: Fetches,
    loads: Loads,
    disk_failed: Option<DiskFault>,
    agenda: Timetable<Part, { PARTS.len() }>,
    pending: VecDeque<HandOver>,
    outbox: Outbox<Output>,
}

impl Node {
    /// Opens a node on what its disk held. Drain its outputs before the first input.
    #[must_use]
    pub fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
        let Boot { disk, boots, keyed, cells, rot } = boot;
        let Config {
            mesh,
            identity,
            founding,
            request,
            zone,
            bootstrap,
            announce,
            relays,
            offer,
            cell,
            wire,
            membership,
            policies,
        } = config;
        let membership = membership::Config { relays, ..membership };
        let reach = reach::Config { bootstrap, announce, relays, wire };
        let me = identity.node();
        let id = || identity.clone();
        let roll = Roll::open(seed.split("roll"), id(), mesh, founding, request, &keyed, now);
        let cell = cell::CellConfig { founded: roll.admitted().members().map(|_| true), ..cell };
        let mut this = Self {
            reach: Reach::open(seed.split("reach"), id(), mesh, (disk, boots), reach),
            membership: Membership::open(membership, seed.split("membership"), id(), mesh, &keyed, disk, boots, now),
            attestations: claims::Registry::open(seed.split("claims"), me, mesh, roll.trust(), &keyed, now),
            roll,
            market: Market::open(seed.split("market"), id(), mesh, offer, now),
            cells: Cells::open(cell, seed.split("cells"), id(), cells, &keyed, now),
            caller: Caller::new(me, seed.split("caller").rng().below(1 << 62)),
            leases: Leases::open(id(), &keyed, now),
            host: Host::new(id(), mesh, offer),
            sponsor: Sponsor::new(id(), mesh, zone.clone(), policies.placement),
            router: Router::open(me, identity.certificate().jurisdiction, zone, &keyed),
            away: Away::new(me, identity.certificate().jurisdiction),
            converge: Converge::open(me, seed.split("converge"), &keyed, &rot, (disk, boots), now),
            departure: Departure::open(&keyed, offer),
            surveyor: Surveyor::new(me, mesh, identity.certificate().jurisdiction),
            balance: Balance::new(seed.split("balance"), now),
            recruiter: Recruiter::default(),
            cache_recruiter: CacheRecruiter::default(),
            reserves: Reserves::new(me),
            ties: Ties::default(),
            watched: Ties::default(),
            handed_over: Ties::default(),
            admission: None,
            driver_peers: BTreeSet::new(),
            metering: None,
            billing_peers: BTreeSet::new(),
            writes: Writes::default(),
            fetches: Fetches::default(),
            loads: Loads::default(),
            disk_failed: None,
            agenda: Timetable::default(),
            pending: VecDeque::new(),
            outbox: Outbox::default(),
            identity,
        };
        if let Some(detection) = policies.detector {
            let detector = detection.detector(me, seed.split("detector"), now);
            this.membership.detect_by(now, detector);
        }
        this.report_rot(rot);
        for kind in [Kind::OPERATOR, Kind::CHARTER] {
            this.membership.demand(kind, charter::rule);
        }
        this.membership.demand(Kind::CLAIM, claims::rule);
        this.membership.demand(Kind::BINDING, route::SignedBinding::rule);
        this.membership.demand(Kind::HOLDINGS, crate::shares::Holdings::rule);
        this.membership.take_for_renewals(Kind::OFFER, capacity::Offer::is_like);
        this.membership.demand_of_outsiders(charter::rule_for_outsiders);
        for part in PARTS {
            this.drain(part);
        }
        this.settle(now);
        this
    }

    /// The driver's or a peer's word, and who listens.
    fn on_input(&mut self, input: Input) {
        match input {
            Input::Received { from, frame } => self.on_frame(from, frame.into_inner()),
            Input::Datagram { from, bytes } => {
                self.hand(HandOver::Membership(membership::Input::Datagram { from, bytes }));
            }
            Input::Herald { frame, among } => {
                if let Frame::Gossip(message) = frame.into_inner() {
                    self.hand(HandOver::Membership(membership::Input::Herald { message, among }));
                }
            }
            Input::Link { peer, change } => self.hand(HandOver::Reach(reach::Input::Link { peer, change })),
            Input::Persisted(write) => self.on_persisted(write),
            Input::PersistFailed(write, fault) => self.on_persist_failed(write, fault),
            Input::Loaded { read, result } => self.on_loaded(read, result),
            Input::Reading(_) => {}
            Input::Transferred { id, result } => self.on_transferred(id, result.ok()),
            Input::Instance { id, generation, change } => {
                self.hand(HandOver::Leases(lease::Input::Instance { id, generation, change }));
            }
            Input::Command { context, command } => self.on_command(context, *command),
            Input::Sealed { cell, key, wrapping } => {
                self.hand(HandOver::Leases(lease::Input::Sealed { cell, key, wrapping }));
            }
        }
    }

    fn on_frame(&mut self, from: NodeId, frame: Frame) {
        if let Frame::Hello(mut hello) = frame {
            // Whoever was admitted somewhere else shows by what, so that nobody need be asked.
            if let Some(credentials) = hello.credentials.take() {
                self.hand(HandOver::Roll(charter::Input::Shown(credentials)));
            }
            return self.hand(HandOver::Reach(reach::Input::Hello { from, hello }));
        }
        if !self.reach.hears(from, matches!(frame, Frame::Gossip(_))) {
            return;
        }
        match frame {
            Frame::Hello(_) => unreachable!("handed to reach above"),
            Frame::Gossip(message) => {
                self.hand(HandOver::Membership(membership::Input::Received { from, message }));
            }
            Frame::Cell { cell, message } => match message {
                cell::Message::Outcome { request, result } => {
                    self.hand(HandOver::Caller(caller::Input::Outcome { from, request, result }));
                }
                cell::Message::Answers { request, result } => {
                    self.hand(HandOver::Caller(caller::Input::Answers { from, request, result }));
                }
                cell::Message::Raft { .. }
                | cell::Message::Propose { .. }
                | cell::Message::Read { .. }
                | cell::Message::Sleep { .. }
                | cell::Message::Slept { .. }
                | cell::Message::Prove { .. }
                | cell::Message::Committed { .. }
                | cell::Message::Outdated { .. }
                | cell::Message::Recovered(_)
                | cell::Message::Left { .. }
                | cell::Message::Wake { .. } => {
                    self.hand(HandOver::Cells(cells::Input::Received { from, cell, message }));
                }
                cell::Message::Surveyed { request, .. } if request == cell::MEMBER_ASKED => {
                    self.hand(HandOver::Cells(cells::Input::Received { from, cell, message }));
                }
                cell::Message::Surveyed { request, .. } if request == lease::FOUNDER_ASKED => {
                    self.hand(HandOver::Leases(lease::Input::Received { from, cell, message }));
                }
                cell::Message::Survey { .. }
                | cell::Message::Surveyed { .. }
                | cell::Message::Recover { .. }
                | cell::Message::Carried { .. } => {
                    self.hand(HandOver::Surveyor(survey::Input::Received { from, cell, message }));
                }
            },
            Frame::Birth(message) => self.on_birth(from, message),
            Frame::Route(message) => self.hand(HandOver::Router(route::Input::Received { from, message })),
            Frame::Reach(message) => self.hand(HandOver::Reach(reach::Input::Received { from, message })),
            Frame::Mark(mark) => self.hand(HandOver::Cells(cells::Input::Mark { from, mark })),
            Frame::Converge { cell, message } => {
                self.hand(HandOver::Converge(converge::Input::Received { from, cell, message }));
            }
        }
    }

    fn on_reach(&mut self, output: reach::Output) {
        match output {
            reach::Output::Dial { peer, via } => self.outbox.push(Output::Dial { peer, via }),
            reach::Output::Reserve { relay, wanted } => self.outbox.push(Output::Reserve { relay, wanted }),
            reach::Output::Hangup { peer } => self.outbox.push(Output::Hangup { peer }),
            reach::Output::Vigil { peer, wire } => self.outbox.push(Output::Vigil { peer, wire }),
            reach::Output::Send { to, wire, frame } => self.outbox.push(Output::Send { to, wire, frame }),
            reach::Output::Up { peer, certificate, disk: _ } => {
                self.hand(HandOver::Surveyor(survey::Input::PeerUp { peer, certificate: certificate.clone() }));
                self.hand(HandOver::Membership(membership::Input::PeerUp { peer, certificate }));
                self.hand(HandOver::Router(route::Input::PeerUp(peer)));
                self.hand(HandOver::Cells(cells::Input::Link { node: peer, up: true }));
                self.hand(HandOver::Caller(caller::Input::PeerUp(peer)));
                self.hand(HandOver::Away(away::Input::PeerUp(peer)));
                self.hand(HandOver::Converge(converge::Input::PeerUp(peer)));
            }
            reach::Output::Down(peer) => {
                self.hand(HandOver::Balance(balance::Event::Unlinked(peer)));
                self.hand(HandOver::Membership(membership::Input::PeerDown(peer)));
                self.hand(HandOver::Cells(cells::Input::Link { node: peer, up: false }));
                self.hand(HandOver::Leases(lease::Input::PeerDown(peer)));
                self.hand(HandOver::Caller(caller::Input::PeerDown(peer)));
                self.hand(HandOver::Router(route::Input::PeerDown(peer)));
                self.hand(HandOver::Surveyor(survey::Input::PeerDown(peer)));
                self.hand(HandOver::Away(away::Input::PeerDown(peer)));
                self.hand(HandOver::Converge(converge::Input::PeerDown(peer)));
            }
            reach::Output::Silent(peer) => {
                self.hand(HandOver::Membership(membership::Input::Silent(peer)));
                self.hand(HandOver::Away(away::Input::PeerDown(peer)));
                self.hand(HandOver::Cells(cells::Input::Link { node: peer, up: false }));
                self.hand(HandOver::Leases(lease::Input::PeerDown(peer)));
            }
            reach::Output::Heard(peer) => {
                self.hand(HandOver::Membership(membership::Input::Heard(peer)));
                self.hand(HandOver::Away(away::Input::PeerUp(peer)));
                self.hand(HandOver::Cells(cells::Input::Link { node: peer, up: true }));
            }
            reach::Output::RoundTrip(peer, round_trip) => {
                self.hand(HandOver::Balance(balance::Event::Pinged(peer, round_trip)));
                self.hand(HandOver::Membership(membership::Input::RoundTrip(peer, round_trip)));
                self.hand(HandOver::Market(capacity::Input::RoundTrip(peer, round_trip)));
                self.hand(HandOver::Router(route::Input::RoundTrip(peer, round_trip)));
            }
            reach::Output::Reachable(addresses) => {
                self.note_own_addresses(&addresses);
                self.hand(HandOver::Membership(membership::Input::Addresses(addresses)));
            }
            reach::Output::ClockOff(off) => {
                self.hand(HandOver::Membership(membership::Input::ClockOff(off)));
                self.hand(HandOver::Cells(cells::Input::ClockOff(off)));
                self.hand(HandOver::Roll(charter::Input::ClockOff(off)));
            }
            reach::Output::Doubled(addresses) => {
                self.hand(HandOver::Membership(membership::Input::Doubled(addresses)));
            }
            reach::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }

    fn on_membership(&mut self, output: membership::Output) {
        match output {
            membership::Output::Send { to, message } => self.send(to, Frame::Gossip(message)),
            membership::Output::Datagram { to, bytes } => self.outbox.push(Output::Datagram { to, bytes }),
            membership::Output::Herald(record) => self.outbox.push(Output::Herald(record)),
            membership::Output::Want { peer, addresses, wanted, observed } => {
                let by = if observed { Wanter::Observation } else { Wanter::Membership };
                self.hand(HandOver::Reach(reach::Input::Want { by, peer, addresses, wanted }));
            }
            membership::Output::WentBack => self.say_anew(),
            membership::Output::Lives(peer) => self.hand(HandOver::Reach(reach::Input::Lives(peer))),
            membership::Output::Learned(record) => self.on_learned(record),
            membership::Output::Untaken(record) => self.hand(HandOver::Roll(charter::Input::Untaken(record))),
            membership::Output::Expired(record) => {
                self.hand(HandOver::Market(capacity::Input::Expired(record.clone())));
                if record.body.kind.carries_statements() {
                    self.hand(HandOver::Roll(charter::Input::Expired(record)));
                } else if record.body.kind == Kind::CLAIM {
                    self.hand(HandOver::Attestations(claims::Input::Expired(record)));
                } else if record.body.kind == Kind::BINDING {
                    self.hand(HandOver::Router(route::Input::Expired(record)));
                } else if record.body.kind == Kind::HOLDINGS {
                    self.hand(HandOver::Balance(balance::Event::Expired(record)));
                } else if record.body.kind == Kind::PRESENCE {
                    let node = NodeId(record.signer().0);
                    self.hand(HandOver::Reach(reach::Input::Relays { peer: node, willing: false }));
                    self.hand(HandOver::Cells(cells::Input::Drain { node, presence: None }));
                }
            }
            membership::Output::Verdict { about, state, evidence } => {
                let down = state != membership::Liveness::Alive;
                self.hand(HandOver::Market(capacity::Input::Verdict { about, down }));
                self.hand(HandOver::Balance(balance::Event::Mesh));
                self.hand(HandOver::Cells(cells::Input::Verdict { node: about, down, evidence }));
            }
            membership::Output::Keep { key, value } => self.keep(key, value),
            membership::Output::Weighed { request, result: Ok(()) } => self.reply_once_kept(request),
            membership::Output::Weighed { request, result: Err(refusal) } => self.reply(request, Err(refusal)),
            membership::Output::Certified(identity) => {
                self.identity = (*identity).clone();
                self.hand(HandOver::Reach(reach::Input::Certificate(*identity)));
                self.say_anew();
            }
            membership::Output::Recertify { expires } => self.outbox.push(Output::Recertify { expires }),
            membership::Output::Keys(keyring) => self.on_keys(&keyring),
            membership::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }

    /// All who ask what a signature is worth.
    fn on_keys(&mut self, keyring: &Arc<Keyring>) {
        self.hand(HandOver::Reach(reach::Input::Keys(keyring.clone())));
        self.hand(HandOver::Market(capacity::Input::Keys(keyring.clone())));
        self.hand(HandOver::Sponsor(SponsorInput::Keys(keyring.clone())));
        self.hand(HandOver::Host(HostInput::Keys(keyring.clone())));
        self.hand(HandOver::Cells(cells::Input::Keys(keyring.clone())));
        self.outbox.push(Output::Keys(keyring.clone()));
    }

    /// What this node has said under another certificate, or by another clock, may count no more.
    fn say_anew(&mut self) {
        self.hand(HandOver::Market(capacity::Input::SayAnew));
        self.hand(HandOver::Router(route::Input::SayAnew));
        self.hand(HandOver::Balance(balance::Event::Republish));
    }

    fn on_learned(&mut self, record: Shared) {
        if record.body.kind == Kind::PRESENCE
            && let Some(presence) = record.says::<membership::Presence>()
        {
            let (peer, addresses) = (NodeId(record.signer().0), presence.addresses.clone());
            let source = reach::Source::Signed;
            self.hand(HandOver::Reach(reach::Input::Addresses { peer, addresses, source }));
            let willing = presence.relays == Some(true);
            self.hand(HandOver::Reach(reach::Input::Relays { peer, willing }));
            let signed = presence.draining.map(|_| Box::new(record.record.signed.clone()));
            self.hand(HandOver::Cells(cells::Input::Drain { node: peer, presence: signed }));
        }
        if record.body.kind == Kind::HOLDINGS {
            return self.hand(HandOver::Balance(balance::Event::Learned(record)));
        }
        if record.body.kind == Kind::CLAIM {
            return self.hand(HandOver::Attestations(claims::Input::Learned(record)));
        }
        if record.body.kind == Kind::BINDING {
            return self.hand(HandOver::Router(route::Input::Learned(record)));
        }
        if record.body.kind.carries_statements() {
            return self.hand(HandOver::Roll(charter::Input::Learned(record)));
        }
        self.hand(HandOver::Market(capacity::Input::Learned(record)));
    }

    fn on_market(&mut self, output: capacity::Output) {
        match output {
            capacity::Output::Say(draft) => self.hand(HandOver::Membership(membership::Input::Say(draft))),
            capacity::Output::Gates(gates) => {
                self.hand(HandOver::Membership(membership::Input::Gates(gates.clone())));
                self.hand(HandOver::Surveyor(survey::Input::Gates(gates.clone())));
                self.hand(HandOver::Reach(reach::Input::Gates(gates.clone())));
                self.hand(HandOver::Sponsor(SponsorInput::Gates(gates)));
            }
            capacity::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }

    fn on_cells(&mut self, output: cells::Output) {
        match output {
            cells::Output::Of { cell, output } => self.on_cell(cell, output),
            cells::Output::ToHost { from, cell, message } => {
                self.hand(HandOver::Leases(lease::Input::Received { from, cell, message }));
            }
            cells::Output::Load(cell) => self.load(cell),
            cells::Output::Told { cell, told } => self.told(cell, told),
            cells::Output::Keep { key, value } => self.keep(key, value),
            cells::Output::Mark { to, mark } => self.send(to, Frame::Mark(mark)),
            cells::Output::Opened { cell, result } => {
                self.hand(HandOver::Host(HostInput::Opened { cell, result }));
            }
            cells::Output::Closed(cell) => {
                self.tell_meters(billing::Event::Changed(cell));
                self.writes.forget(Writer::Replica(cell));
                let write = self.writes.number();
                let batch = WriteBatch { ops: vec![StoreOp::DropCell { cell }] };
                self.outbox.push(Output::Persist { write, batch });
                self.need_nobody(cell);
                self.hand(HandOver::Leases(lease::Input::Closed(cell)));
                self.hand(HandOver::Balance(balance::Event::Cell(cell)));
                self.hand(HandOver::Router(route::Input::Closed(cell)));
            }
        }
    }

    fn on_cell(&mut self, cell: CellId, output: cell::Output) {
        self.fetches.follow(&output);
        match output {
            cell::Output::Send { to, message } => self.send(to, Frame::Cell { cell, message }),
            cell::Output::Persist { write, batch } => {
                let write = self.writes.number_for(Writer::Replica(cell), write);
                self.outbox.push(Output::Persist { write, batch });
            }
            cell::Output::Provide { content, bytes } => self.outbox.push(Output::Provide { content, bytes }),
            cell::Output::Withdraw { content } => self.outbox.push(Output::Withdraw { content }),
            cell::Output::Fetch { from, content, size_bytes } => {
                self.fetch(Fetcher::Cell(cell), from, content, size_bytes);
            }
            cell::Output::Outcome { request, result } => {
                let from = self.identity.node();
                self.hand(HandOver::Caller(caller::Input::Outcome { from, request, result }));
            }
            cell::Output::Answers { request, result } => {
                let from = self.identity.node();
                self.hand(HandOver::Caller(caller::Input::Answers { from, request, result }));
            }
            cell::Output::Described(description) => {
                self.tell_meters(billing::Event::Changed(cell));
                if description.policy.is_bucket() || self.cache_recruiter.concerns(&description) {
                    self.hand(HandOver::Recruiter(recruiting::Event::Changed(cell)));
                }
                self.app_changed(cell);
                self.want_members(&description);
                self.tell_stores(&description);
                self.hand(HandOver::Router(route::Input::Described(description.clone())));
                self.hand(HandOver::Leases(lease::Input::Described { description, local: true }));
                self.hand(HandOver::Reserves(reserving::Event::Changed(cell)));
            }
            cell::Output::Seek(need, brief) => {
                let Some(description) = self.cells.description(cell) else { return };
                let context = Context::until(RequestId::default(), crate::time::Instant::START);
                self.start(context, Goal::Seek { description, need, brief });
            }
            // The cells say that it is closed.
            cell::Output::Left => {}
            cell::Output::Ended { line, survivor, .. } => {
                self.hand(HandOver::Converge(converge::Input::Ended { cell, line, survivor }));
            }
            cell::Output::Carried { ticket, result } => {
                self.hand(HandOver::Surveyor(survey::Input::Carried { ticket, result }));
            }
            cell::Output::Sleeps(asleep) => self.hand(HandOver::Leases(lease::Input::Sleeps { cell, asleep })),
            cell::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }

    fn on_leases(&mut self, output: lease::Output) {
        match output {
            lease::Output::Run(order) => self.outbox.push(Output::Run(order)),
            lease::Output::Call { call, context, cell, what } => self.call(Owner::Leases(call), context, cell, what),
            lease::Output::Submit { context, cell, command } => {
                self.call(Owner::Person(context.request), context, cell, What::Submit(command));
            }
            lease::Output::Written { request, applied } => self.reply(request, Ok(Reply::Applied(applied))),
            lease::Output::Refuse { request, refusal } => self.reply(request, Err(refusal)),
            lease::Output::Fetch { from, content, size_bytes } => {
                self.fetch(Fetcher::Leases, from, content, size_bytes);
            }
            lease::Output::Keep { key, value } => self.keep(key, value),
            lease::Output::Send { to, cell, message } => self.send(to, Frame::Cell { cell, message }),
            lease::Output::Used(used) => self.tell_used(used),
            lease::Output::Serving { instance, running } => {
                self.hand(HandOver::Router(route::Input::Serving { instance, running }));
            }
            lease::Output::Over(description) => {
                self.app_changed(description.cell);
                self.hand(HandOver::Reserves(reserving::Event::Changed(description.cell)));
                self.need_nobody(description.cell);
                self.hand(HandOver::Converge(converge::Input::Over(description)));
            }
            lease::Output::Stillborn(cell) => {
                self.hand(HandOver::Cells(cells::Input::To { cell, input: Box::new(cell::Input::Stillborn) }));
            }
            lease::Output::Distant(description) => {
                self.app_changed(description.cell);
                self.hand(HandOver::Reserves(reserving::Event::Changed(description.cell)));
                self.want_members(&description);
                self.tell_stores(&description);
                let (cell, leader) = (description.cell, description.leader);
                let voters = description.voters().collect();
                self.hand(HandOver::Caller(caller::Input::Located { cell, voters, leader }));
            }
            lease::Output::Notice(notice) => self.outbox.push(Output::Notice(notice)),
        }
    }

    fn on_router(&mut self, output: route::Output) {
        match output {
            route::Output::Send { to, message } => self.send(to, Frame::Route(message)),
            route::Output::Stands { peer, law } => self.hand(HandOver::Reach(reach::Input::Stands { peer, law })),
            route::Output::Want { peer, wanted } => self.want(Wanter::Routes, peer, wanted),
            route::Output::Serve(delta) => self.outbox.push(Output::Serve(delta)),
            route::Output::Located { cell, voters, leader } => {
                let known = voters.clone();
                self.hand(HandOver::Surveyor(survey::Input::Located { cell, voters: known }));
                self.hand(HandOver::Caller(caller::Input::Located { cell, voters, leader }));
            }
            route::Output::Contested(cell) => self.app_changed(cell),
            route::Output::News(cell) => self.hand(HandOver::Leases(lease::Input::News(cell))),
            route::Output::Unbound(cell) => self.hand(HandOver::Leases(lease::Input::Unbound(cell))),
            route::Output::OtherLine { cell, line, nodes } => {
                let input = Box::new(cell::Input::OtherLine { line, nodes });
                self.hand(HandOver::Cells(cells::Input::To { cell, input }));
            }
            route::Output::Behind { cell, is_behind } => {
                self.hand(HandOver::Host(HostInput::Behind { cell, is_behind }));
            }
            route::Output::Keep { key, value } => self.keep(key, value),
            route::Output::Say(draft) => self.hand(HandOver::Membership(membership::Input::Say(draft))),
            route::Output::Resolved { request, result } => self.reply(request, result.map(|()| Reply::Done)),
        }
    }

    fn start(&mut self, context: Context, goal: Goal) {
        let shares = self.with_balance(Balance::shares);
        self.sponsor.steer_by(shares);
        self.hand(HandOver::Sponsor(SponsorInput::Start { context, goal: Box::new(goal) }));
    }

    fn call(&mut self, owner: Owner, context: Context, cell: CellId, what: What) {
        self.hand(HandOver::Caller(caller::Input::Call { owner, context, cell, what }));
    }

    fn reply(&mut self, request: RequestId, result: Result<Reply, Refusal>) {
        self.outbox.push(Output::Reply { request, result });
    }

    /// A frame to a node; what goes to this one comes straight back in.
    fn send(&mut self, to: NodeId, frame: Frame) {
        self.hand(HandOver::Reach(reach::Input::Send { to, frame }));
    }

    fn hint(&mut self, peer: NodeId, addresses: Vec<membership::Address>) {
        let source = reach::Source::Hint;
        self.hand(HandOver::Reach(reach::Input::Addresses { peer, addresses: addresses.into(), source }));
    }

    fn want(&mut self, by: Wanter, peer: NodeId, wanted: bool) {
        self.hand(HandOver::Reach(reach::Input::Want { by, peer, addresses: Vec::new(), wanted }));
    }

    fn hand(&mut self, hand_over: HandOver) {
        self.pending.push_back(hand_over);
    }

    /// Hands inputs to one part at a time and drains it before the next, so that the contract holds inside the node as it
    /// does outside.
    fn settle(&mut self, now: Now) {
        for _ in 0..HAND_OVERS_MAX {
            let Some(hand_over) = self.pending.pop_front() else { return self.pending.shrink_to_fit() };
            if let Some(cell) = self.waits_for(&hand_over) {
                self.keep_waiting(cell, hand_over);
            } else if let Some(part) = self.deliver(now, hand_over) {
                self.drain(part);
            }
        }
        unreachable!("the parts of a node handed over {HAND_OVERS_MAX} times in one step");
    }
}

impl Machine for Node {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        if self.reach.has_missed_clock_step(now) {
            self.hand(HandOver::Timeout(Part::Reach));
            self.settle(now);
        }
        self.on_input(input);
        self.settle(now);
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(part) = self.agenda.pop_due(now) {
            self.hand(HandOver::Timeout(part));
        }
        self.settle(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}
