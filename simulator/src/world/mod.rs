//! A world: many nodes, one calendar of events, one seed.
//!
//! ```text
//!   calendar ─event→ host ─Input→ node ─Output→ host ─┬→ links ──→ calendar
//!       ↑                                             ├→ store → disk → calendar
//!   faults, clients, watch                            └→ runtime, edge, checkers
//! ```
//!
//! The world only carries: what a node, an edge or a store *decides* is decided by the code that ships.
mod drive;
mod early;
mod links;
mod vigils;
mod runtime;
mod control;
mod volumes;
mod found;
mod herald;
mod clients;
mod load;
mod availability;
mod faults;
mod power;
mod nature;
mod keys;
mod electorate;
mod asking;
mod watch;
mod lost;
mod recovering;
mod wishes;
mod moves;
mod sizes;
mod redeploy;
mod launch;
mod shared;
mod secrets;
mod offers;
mod liars;
mod observed;
mod holdings;
mod excess;
mod countries;
mod probe;
mod seen;
mod testimony;
mod causes;
mod diary;
mod inspect;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    time::Duration,
};

use bocage_protocol::{
    codec::Blob,
    frame::Frame,
    id::{CellId, ContentHash, InstanceId, NodeId, RequestId, TransferId},
    io::{Input, Output, PathKind, TransferFault},
    random::{Rng, Seed},
    record::Shared,
    store::{self, BlockOp},
};

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

pub(crate) use self::{herald::heard_in, offers::WELL_AFTER};
use crate::{
    chance::seed_of,
    check::{
        agreement::Agreement, attribution::Attribution, blame::Blame, converge::Converge, convergence::Convergence,
        cut_contract::CutContract, eviction::Eviction, exactly_once::ExactlyOnce, fencing::Fencing, offers::Offers,
        stated::Awaited,
    },
    clock::Clock,
    cores::Busy,
    detection::Detection,
    host::{Host, Open},
    memo::{Carried, Memo},
    network::Network,
    observe::Observer,
    population::Population,
    queue::Queue,
    report::{FaultShown, Property, Violation},
    scenario::{Scenario, Start, What},
    seating::Place,
    slab::Slab,
    spectator::Spectator,
    tape::Tape,
    trace::{FrameMark, Trace},
};

use asking::Waiting;
pub use causes::Cause;
use causes::Causes;
use clients::{Client, ClientStep};
use diary::Diary;
pub use diary::{Entry, Excerpt};
use early::Steps;
use electorate::Electorate;
use faults::Fault;
use found::App;
use inspect::Recorder;
pub use inspect::{Befell, Delivery, NodeShown};
use keys::Deaths;
use liars::Liars;
use observed::Turns;
use probe::Probe;
use testimony::Hearings;
use watch::{Beat, Tally};

/// Events that are no node's come after those of nodes at the same time.
const WORLD: u32 = u32::MAX;

pub(crate) const SECOND: u64 = 1_000_000_000;
pub(crate) const MILLI: u64 = 1_000_000;

/// What may happen next. Payloads lie in slabs.
#[derive(Debug)]
enum Event {
    /// A process starts.
    Start,
    /// A frame arrives.
    Frame { from: u32, epoch: u32, slot: u32 },
    /// A frame arrives at the far end of the node's line.
    AtLine { from: u32, epoch: u32, slot: u32 },
    /// A frame arrives at the node's processor, where that takes time.
    AtCpu { from: u32, epoch: u32, slot: u32 },
    /// A block verb's time has come.
    Block { life: u32, op: BlockOp },
    /// A node wanted waking.
    Wake { life: u32 },
    /// A store wanted waking.
    StoreWake { life: u32 },
    /// One end of a link hears that it is up.
    LinkUp { peer: u32, epoch: u32, dialled: bool },
    /// One end of a link notices that it is gone.
    LinkLost { peer: u32, epoch: u32 },
    /// An input for a node of this life.
    Later { life: u32, slot: u32 },
    /// A transfer ends.
    Transferred { life: u32, slot: u32 },
    /// A flow ends, unless its pace changed meanwhile.
    FlowEnds { ticket: u32 },
    /// An instance changes.
    Instance(Box<InstanceTurn>),
    /// An app controller goes on.
    Control(Box<control::Step>),
    /// A client or its edge goes on.
    Client { client: u32, ticket: u32, step: ClientStep },
    /// A fault begins.
    Fault { fault: u32 },
    /// A fault is over.
    Heal { fault: u32 },
    /// A cut that flaps changes.
    Flap { fault: u32, pauses: bool },
    /// A node's battery is empty, unless power came back before.
    BatteryEmpty { fault: u32, node: u32 },
    /// A fault keeps a node down no longer.
    LetGo { fault: u32 },
    /// A process ends because its disk has failed.
    Exit { life: u32 },
    /// A driver looks whether its peers live.
    Look { life: u32 },
    /// The world's own clockwork.
    Beat(Beat),
}

/// An instance starts, or stops.
#[derive(Clone, Copy, Debug)]
struct InstanceTurn {
    life: u32,
    id: InstanceId,
    generation: u64,
    /// Which release, if it starts.
    release: Option<u64>,
    /// The release is bad, and does not start here.
    bad: bool,
}

/// A transfer under way.
#[derive(Debug)]
struct UnderWay {
    id: TransferId,
    from: u32,
    /// The life of the process that gives.
    from_life: u32,
    hand_over: bool,
    hash: ContentHash,
    result: Result<Blob, TransferFault>,
}

/// The random streams of a world, by name: a draw more in one moves no draw of another.
#[derive(Debug)]
struct Streams {
    disk: Rng,
    runtime: Rng,
    faults: Rng,
    clients: Rng,
    clocks: Rng,
}

/// The checkers and what they found.
#[derive(Debug, Default)]
pub(crate) struct Checkers {
    pub(crate) agreement: Agreement,
    /// Of each app.
    pub(crate) exactly_once: Vec<ExactlyOnce>,
    /// Of each app.
    pub(crate) cut_contract: Vec<CutContract>,
    /// Of each app.
    pub(crate) converge: Vec<Converge>,
    pub(crate) fencing: Fencing,
    pub(crate) convergence: Convergence,
    pub(crate) eviction: Eviction,
    pub(crate) blame: Blame,
    pub(crate) attribution: Attribution,
    pub(crate) offers: Offers,
    pub(crate) awaited: Awaited,
    pub(crate) violations: Vec<Violation>,
    pub(crate) left_out: u64,
}

/// A report lists no more violations.
pub(crate) const VIOLATIONS_MAX: usize = 100;

/// A bug planted into the world, to prove that a checker finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bug {
    /// Each sync says that it is done and does nothing; a crash then loses what was acknowledged.
    LyingDisk,
    /// One node applies something else than the others: its digests are made wrong.
    CorruptDigest,
    /// A client that repeats an operation does so under a new op.
    NewOpOnRetry,
    /// A client takes the failure of its first attempt for a yes, and so believes in a write that may never have been.
    InventedAnswer,
    /// A write that was accepted under a lease is told to the checker as one of a lease that had ended.
    StaleLease,
    /// One node never hears a frame again once the faults are over.
    DeafNode,
    /// One node panics.
    Panic,
    /// One node hears a quorum call an honest node down.
    FalseQuorum,
    /// One node holds a proof against an honest node.
    FalseProof,
    /// No node ever says that another contradicted itself.
    BlindEye,
    /// A read away is told to be as new as new, however old it may be.
    AgelessRead,
    /// One node's edge is told of no route.
    LostRoutes,
    /// A release that is to move an app says what its first one said.
    ForgottenMove,
    /// A tenant who asks for other bounds, or for the end of his app, takes it for done and tells nobody.
    UnspokenWish,
    /// A member of a line that has ended keeps nothing of it.
    ForgottenLine,
    /// Of the ballots that an exclusion or an amendment needs, one is never cast.
    LostBallot,
    /// Frames are encoded as the newest version has them, whatever their link agreed on.
    ForgottenVersion,
    /// In the protocol itself, of all nodes.
    #[cfg(any(debug_assertions, feature = "planted"))]
    Protocol(bocage_protocol::planted::Planted),
}

#[cfg(any(debug_assertions, feature = "planted"))]
impl Bug {
    /// Has the machines of this thread have it, if it is one of the protocol.
    pub(crate) fn plant(bug: Option<Self>) -> bocage_protocol::planted::Chosen {
        bocage_protocol::planted::Chosen::new(match bug {
            Some(Self::Protocol(planted)) => Some(planted),
            _ => None,
        })
    }
}

/// How a run departs from the plain one.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// A planted bug, which a checker must find.
    pub bug: Option<Bug>,
    /// The node whose last life is recorded.
    pub tape: Option<u32>,
    /// The frame with this number, from 0 up, arrives 1 ns later.
    pub nudge: Option<u64>,
    /// What goes on is measured all along.
    pub measured: bool,
    /// What the scenario's `[validate]` asks is asked, and the run is over once it is answered.
    pub probed: bool,
    /// What arrives is remembered, to be looked at afterwards.
    pub recorded: bool,
    /// These steps are written down.
    pub diary: Option<Excerpt>,
    /// The run is stopped here, in nanoseconds from the first node's start.
    pub until_ns: Option<u64>,
    /// Within which 99 of 100 honest offers came where nobody lies. Left out: it is measured first, if there are liars.
    pub quiet_p99_ns: Option<u64>,
    /// How many cores it takes. The run is the same.
    pub cores: Cores,
    /// Says how many bytes the process has allocated. With it a crowd measures `membership_bytes_per_node` in the end.
    pub allocated: Option<fn() -> usize>,
}

/// How many cores a run takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cores {
    /// A second one while there is one for each run of this process; a crowd takes all.
    #[default]
    Free,
    /// One.
    One,
    /// Two.
    Two,
}

/// See the module.
pub(crate) struct World {
    at: u64,
    seed: Seed,
    scenario: Scenario,
    queue: Queue<Event>,
    events: u64,
    hosts: Vec<Host>,
    open: Open,
    /// Those that run, by number.
    up: Vec<u32>,
    numbers: FxHashMap<NodeId, u32>,
    population: Population,
    network: Network,
    streams: Streams,
    frames: Slab<(Frame, FrameMark)>,
    later: Slab<Input>,
    /// When the last dial of a peer is known to have failed.
    dials: FxHashMap<(u32, NodeId, PathKind), u64>,
    transfers: Slab<UnderWay>,
    memo: Memo,
    carried: Carried,
    /// Which nodes each node relays for.
    reserved: BTreeMap<u32, BTreeSet<u32>>,
    /// Links that each node carries.
    relayed: BTreeMap<u32, BTreeSet<(u32, u32)>>,
    trace: Trace,
    /// Inputs that came of the step under way, for nodes of this life.
    inbox: VecDeque<(u32, u32, Input)>,
    /// The outputs of a step are being carried out.
    is_acting: bool,
    /// Room for what nodes want.
    scratch: Vec<Vec<Output>>,
    store_scratch: Vec<store::Output>,
    waiting: FxHashMap<(u32, RequestId), Waiting>,
    requests: u64,
    apps: Vec<App>,
    /// Their numbers, once they are deployed.
    by_cell: FxHashMap<CellId, u32>,
    control: Option<control::Control>,
    volumes: volumes::Volumes,
    launches: Vec<launch::Launch>,
    clients: Vec<Client>,
    countries: countries::Countries,
    loads: load::Loads,
    faults: Vec<Fault>,
    /// Of the report; what they touched is counted by each fault.
    lines: Vec<FaultShown>,
    liars: Liars,
    deaths: Deaths,
    electorate: Electorate,
    /// Some tenant will have his app recovered.
    recovers: bool,
    detection: Detection,
    /// When faults began and when they end, once the mesh stands.
    stood: Option<u64>,
    healed: Option<u64>,
    /// What nodes said that the others have not been told yet, while a warm start goes on.
    herald: Option<Vec<Shared>>,
    /// When the network was last not whole.
    last_cut_at: u64,
    /// A cut began then, and has not healed.
    cut_began: Option<u64>,
    /// So many nodes are slow.
    slow_nodes: u32,
    /// Something may keep nodes from hearing each other until then.
    amiss_until: u64,
    /// How often a driver looks whether peers live, in nanoseconds.
    look_every: u64,
    /// By which it is drawn at what moment they do.
    phases: u64,
    /// Clients do their next operation so many times as soon.
    crowd: u64,
    quiet_p99_ns: Option<u64>,
    over: bool,
    checks: Checkers,
    hearings: Hearings,
    tally: Tally,
    turns: Turns,
    excess: excess::Excess,
    observer: Option<Box<Observer>>,
    probe: Option<Box<Probe>>,
    recorder: Option<Recorder>,
    causes: Option<Causes>,
    diary: Option<Diary>,
    until: u64,
    bug: Option<Bug>,
    /// So many frames until one is delivered 1 ns later.
    nudge: Option<u64>,
    /// The node that is recorded, and its last life.
    taped: Option<(u32, Option<Tape>)>,
    steps: Steps,
}

impl World {
    pub(crate) fn new(open: Open, scenario: &Scenario, seed: u64, options: &Options) -> Self {
        let observer = options.measured.then(|| Self::observer(seed, scenario.measure.every_ms));
        let seed = seed_of(seed);
        let stream = |name: &str| seed.split(name).rng();
        let population = Population::new(scenario, seed.split("population"));
        let mut network = Network::new(scenario.network.clone(), seed);
        network.stand(&scenario.population);
        let steps = Steps::new(options, scenario, network.least_delay_between_sites());
        let mut this = Self {
            at: 0,
            seed,
            queue: Queue::default(),
            events: 0,
            hosts: Vec::new(),
            open,
            up: Vec::new(),
            numbers: FxHashMap::default(),
            network,
            streams: Streams {
                disk: stream("disk"),
                runtime: stream("runtime"),
                faults: stream("faults"),
                clients: stream("clients"),
                clocks: stream("clocks"),
            },
            reserved: BTreeMap::new(),
            relayed: BTreeMap::new(),
            frames: Slab::default(),
            later: Slab::default(),
            dials: FxHashMap::default(),
            transfers: Slab::default(),
            memo: Memo::default(),
            carried: Carried::default(),
            trace: Trace::default(),
            inbox: VecDeque::new(),
            is_acting: false,
            scratch: Vec::new(),
            store_scratch: Vec::new(),
            waiting: FxHashMap::default(),
            requests: 0,
            apps: Vec::new(),
            by_cell: FxHashMap::default(),
            control: None,
            volumes: volumes::Volumes::default(),
            launches: Vec::new(),
            clients: Vec::new(),
            countries: countries::Countries::default(),
            loads: load::Loads::new(stream("load")),
            faults: Vec::new(),
            liars: Liars::new(stream("liars")),
            lines: Vec::new(),
            deaths: Deaths::default(),
            electorate: Electorate::default(),
            recovers: scenario.faults_of(&[What::RecoverApps]).next().is_some(),
            detection: Detection::default(),
            stood: None,
            healed: None,
            herald: (scenario.start == Start::Warm).then(Vec::new),
            last_cut_at: 0,
            cut_began: None,
            slow_nodes: 0,
            amiss_until: 0,
            look_every: u64::try_from(population.membership().probe.as_nanos()).unwrap_or(SECOND),
            phases: stream("vigils").next(),
            crowd: 1,
            quiet_p99_ns: options.quiet_p99_ns,
            over: false,
            checks: Checkers::default(),
            hearings: Hearings::of(scenario),
            tally: Tally::default(),
            turns: Turns::default(),
            excess: excess::Excess::default(),
            observer,
            probe: scenario
                .validate
                .filter(|_| options.probed)
                .map(|asked| Box::new(Probe::new(asked, stream("probe")))),
            recorder: options.recorded.then(Recorder::default),
            causes: options.recorded.then(Causes::default),
            diary: options.diary.clone().map(Diary::of),
            until: options.until_ns.unwrap_or(u64::MAX),
            bug: options.bug,
            nudge: options.nudge,
            taped: options.tape.map(|node| (node, None)),
            steps,
            scenario: scenario.clone(),
            population,
        };
        this.found();
        this.add_volumes();
        this.plan_liars();
        this
    }

    /// Runs to the end, or until the spectator leaves: then the run is good for nothing, and false is said.
    pub(crate) fn run_before(&mut self, spectator: &mut dyn Spectator) -> bool {
        let mut look_at = 0;
        let _busy = Busy::begin();
        while !self.over {
            let Some((at, node, event)) = self.queue.pop() else { break };
            assert!(self.at <= at, "time never goes backwards");
            if at > self.until {
                self.at = self.until;
                break;
            }
            self.observe_until(at);
            if !self.look_until(at, &mut look_at, spectator) {
                return false;
            }
            self.at = at;
            self.remember(node, &event);
            if let Some(host) = self.hosts.get_mut(node as usize)
                && host.stalled_until > at
            {
                let until = host.stalled_until;
                host.put_off(&event, at, until);
                self.queue.push(until, node, event);
                continue;
            }
            self.events += 1;
            self.look_ahead(node, &event);
            let works = self.slow_nodes > 0 && event.is_work();
            self.happen(node, event);
            if works {
                self.be_busy(node);
            }
        }
        self.count_pulses(self.at);
        self.observe_end();
        true
    }

    fn happen(&mut self, node: u32, event: Event) {
        match event {
            Event::Start => self.start(node),
            Event::Frame { from, epoch, slot } => self.arrive(node, from, epoch, slot),
            Event::AtLine { from, epoch, slot } => self.at_line(node, from, epoch, slot),
            Event::AtCpu { from, epoch, slot } => self.at_cpu(node, from, epoch, slot),
            Event::Block { life, op } => self.block_done(node, life, op),
            Event::Wake { life } => self.wake(node, life),
            Event::StoreWake { life } => self.store_wake(node, life),
            Event::LinkUp { peer, epoch, dialled } => self.link_up(node, peer, epoch, dialled),
            Event::LinkLost { peer, epoch } => self.link_lost(node, peer, epoch),
            Event::Later { life, slot } => {
                let input = self.later.take(slot);
                // The failure of an earlier life's dial is not that of this one's.
                if self.hosts[node as usize].life == life && !self.is_superseded(node, &input) {
                    self.give(node, input);
                }
            }
            Event::Transferred { life, slot } => self.transferred(node, life, slot),
            Event::FlowEnds { ticket } => self.flow_ends(ticket),
            Event::Control(step) => self.control_step(node, *step),
            Event::Instance(turn) if self.awaits_volume(node, &turn) => {}
            Event::Instance(turn) => self.instance(node, &turn),
            Event::Client { client, ticket, step } => self.client(client, ticket, step),
            Event::Fault { fault } => self.fault(fault),
            Event::Heal { fault } => self.heal(fault),
            Event::Flap { fault, pauses } => self.flap(fault, pauses),
            Event::BatteryEmpty { fault, node } => self.battery_empty(fault, node),
            Event::LetGo { fault } => self.let_go(fault, node),
            Event::Exit { life } => self.exit(node, life),
            Event::Look { life } => self.look_at_peers(node, life),
            Event::Beat(beat) => self.beat(beat),
        }
    }

    /// Adds a node at a place. It does not run yet.
    fn settle(&mut self, place: Place) -> u32 {
        let number = u32::try_from(self.hosts.len()).expect("nodes are fewer than numbers");
        let identity = self.population.identity(number, &place);
        let off = signed_below(&mut self.streams.clocks, self.scenario.clock.offset_ms_max);
        let drift = signed_below(&mut self.streams.clocks, self.scenario.clock.drift_ppm_max);
        let mut host = Host::new(identity, Clock::new(off, drift), Duration::from_nanos(self.look_every));
        host.disk.lying = self.bug == Some(Bug::LyingDisk);
        host.corrupt = self.bug == Some(Bug::CorruptDigest) && number == 1;
        self.numbers.insert(host.id, number);
        let (faults, seating) = (&self.faults, &self.population.seating);
        self.network.join(place, |fault, place| faults[fault].sides(seating, number, place));
        self.hosts.push(host);
        number
    }

    fn host(&mut self, node: u32) -> &mut Host {
        &mut self.hosts[node as usize]
    }

    fn runs(&self, node: u32) -> bool {
        self.hosts[node as usize].runs()
    }

    /// Nodes that run, by number.
    fn running(&self) -> Vec<u32> {
        self.up.clone()
    }

    /// All that there are or were, by number.
    fn all_nodes(&self) -> Range<u32> {
        0..u32::try_from(self.hosts.len()).expect("nodes are fewer than numbers")
    }

    /// What was violated so far.
    pub(crate) fn violations(&self) -> &[Violation] {
        &self.checks.violations
    }

    /// Of all that happened so far.
    pub(crate) fn trace_hash(&self) -> String {
        format!("{:032x}", self.trace.hash())
    }

    fn violated(&mut self, property: Property, node: Option<u32>, what: String) {
        if self.checks.violations.len() == VIOLATIONS_MAX {
            self.checks.left_out += 1;
            return;
        }
        let at_s = crate::measure::ms(self.at / MILLI * MILLI) / 1_000.0;
        self.causes.iter_mut().for_each(|causes| causes.violated(node));
        self.checks.violations.push(Violation { property, at_s, node, what });
        self.over |= self.scenario.stop.at_first_violation;
    }

    fn note(&mut self, property: Property, node: Option<u32>, found: Result<(), String>) {
        if let Err(what) = found {
            self.violated(property, node, what);
        }
    }
}

impl Host {
    /// The process is stopped: what was to happen at `at` happens at `until`. A wake-up that is put off is the one that was
    /// armed, or the node would wait for ever for one that came to nothing.
    const fn put_off(&mut self, event: &Event, at: u64, until: u64) {
        match event {
            Event::Wake { life } if *life == self.life && self.armed == at => self.armed = until,
            Event::StoreWake { life } if *life == self.life && self.store_armed == at => self.store_armed = until,
            _ => {}
        }
    }
}

/// Uniform between `-bound` and `bound`.
fn signed_below(rng: &mut Rng, bound: u64) -> i64 {
    let bound = i64::try_from(bound).unwrap_or(i64::MAX / 4);
    i64::try_from(rng.below(bound.unsigned_abs() * 2 + 1)).unwrap_or(0) - bound
}

/// Counts of what happened, by name.
pub(crate) type Counts = BTreeMap<&'static str, u64>;

impl World {
    /// The report of a run that is over, and the tape.
    pub(crate) fn report(mut self, seed: u64, took: Duration) -> (crate::Report, Option<Tape>) {
        let report = crate::Report {
            scenario: self.scenario.name.clone(),
            seed,
            trace_hash: self.trace_hash(),
            events: self.events,
            simulated_s: crate::measure::ms(self.at) / 1_000.0,
            stood_s: self.stood.map(|at| crate::measure::ms(at) / 1_000.0),
            wall_s: took.as_secs_f64(),
            peak_rss_bytes: crate::report::peak_rss_bytes(),
            violations: std::mem::take(&mut self.checks.violations),
            violations_left_out: self.checks.left_out,
            measures: self.measures().0,
            counts: self.counts(),
            traffic: self.tally.traffic.by_kind(),
            remarks: self.remarks(),
            faults: self.faults_shown(),
            liars: self.liars.shown.clone(),
            operators: self.holdings(),
            availability: self.availability(),
        };
        (report, self.taped.and_then(|(_, tape)| tape))
    }
}
