//! One machine of a hoster, in this world: a node and its store, a disk, a content store, a runtime and an edge.
use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet, HashMap},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use bocage_protocol::{
    codec::Blob,
    config::Config,
    id::{CellId, ContentHash, InstanceId, NodeId},
    identity::NodeIdentity,
    io::{Input, Output},
    machine::{Deadline, Machine},
    node::Node,
    property::{Properties, Witness},
    random::Seed,
    record::Kind,
    route::Table,
    store::{Boot, Store, StoreOp, WriteBatch},
    time::Now,
    vigil::Vigils,
};

use crate::{blocks::Blocks, check::no_panic::Tail, clock::Clock, measure::Level, memo::Bits, tape::Step};

/// What this world can run on a host: the whole node, or a part of it in a test.
pub trait Daemon: Machine<Input = Input, Output = Output> + Send + Any {
    /// Opens it on what its disk held.
    fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self
    where
        Self: Sized;

    /// As [`Node::take_over`], if it can.
    fn take_over(&mut self, now: Now, kind: Kind, fellow: &dyn Daemon) -> bool {
        let _ = (now, kind, fellow);
        false
    }

    /// As [`Properties::properties`], if it has any.
    fn testify(&self, witness: &mut dyn Witness) {
        let _ = witness;
    }
}

impl Daemon for Node {
    fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
        Self::open(config, seed, boot, now)
    }

    fn take_over(&mut self, now: Now, kind: Kind, fellow: &dyn Daemon) -> bool {
        (fellow as &dyn Any).downcast_ref().is_some_and(|fellow| Self::take_over(self, now, kind, fellow))
    }

    fn testify(&self, witness: &mut dyn Witness) {
        self.properties(witness);
    }
}

/// How a world opens its daemons. It does not know their type, or each program that runs a world would compile all of it anew.
pub(crate) type Open = fn(Config, Seed, Boot, Now) -> Box<dyn Daemon>;

/// The [`Open`] of one type.
pub(crate) fn open<D: Daemon>(config: Config, seed: Seed, boot: Boot, now: Now) -> Box<dyn Daemon> {
    Box::new(D::open(config, seed, boot, now))
}

/// One machine.
pub(crate) struct Host {
    pub(crate) identity: NodeIdentity,
    pub(crate) id: NodeId,
    pub(crate) clock: Clock,
    /// Raised by each start and each death of the process: events of an older one are stale.
    pub(crate) life: u32,
    pub(crate) state: State,
    /// The node, while it runs, unless it steps on another core.
    pub(crate) daemon: Option<Box<dyn Daemon>>,
    /// Its store, while the process lives.
    pub(crate) store: Option<Store>,
    pub(crate) disk: Blocks,
    /// Bytes by hash. They are synced before anybody is told, so they outlive the process.
    pub(crate) content: HashMap<ContentHash, Blob>,
    pub(crate) instances: BTreeMap<InstanceId, Running>,
    /// What its edge may route.
    pub(crate) table: Table,
    /// Peers that there ever was a link with in this life.
    pub(crate) peers: BTreeSet<u32>,
    /// Nothing reaches the process before.
    pub(crate) stalled_until: u64,
    /// By then it has computed for all frames that came.
    pub(crate) computes_until: u64,
    /// Whom the node relies on, by number, and whether its driver looks now and then whether they live.
    pub(crate) vigils: Vigils<u32>,
    pub(crate) looks: bool,
    /// Linked nodes of which either relies on the other.
    pub(crate) pairs: Level,
    /// The next wake-up that is on its way, for the node and its store.
    pub(crate) armed: u64,
    pub(crate) store_armed: u64,
    /// Since it last described its cells: of one that it wrote nothing of it would say the same again.
    pub(crate) written: Written,
    /// Which apps those cells are of.
    pub(crate) described: Vec<u32>,
    /// Timeouts in a row at one time.
    pub(crate) spins: u32,
    pub(crate) tail: Tail,
    /// Records that ever came here.
    pub(crate) records: Bits,
    /// When it last started, or went on after a stall.
    pub(crate) disturbed_at: u64,
    /// It took its own clock for wrong while others were set wrong: it cannot know better, and signs nothing.
    pub(crate) is_outvoted: bool,
    /// Started after the mesh stood, and has no peer yet: since then.
    pub(crate) rejoining: Option<u64>,
    /// What it does takes so long, in nanoseconds: nothing, unless a fault makes it slow.
    pub(crate) slow: u64,
    /// Faults, by number, that let no process start.
    pub(crate) kept_down: Vec<u32>,
    /// Who has taken its place.
    pub(crate) heir: Option<u32>,
    /// Its disk has refused something to the process that runs, or ran last.
    pub(crate) let_down: bool,
    /// Some of its disk rotted: what it had to give up is no surprise.
    pub(crate) rotten: bool,
    /// It has lost what it held, all or some, at any time.
    pub(crate) has_lost_a_disk: bool,
    /// Its operator has it drained, or had until then: cells that take its votes are right.
    pub(crate) drained_until: Option<u64>,
    /// A drain has ended, and no process has answered that it knows.
    pub(crate) owed_an_undrain: bool,
    /// A planted bug: this node's applied digests are made wrong.
    pub(crate) corrupt: bool,
}

/// What a machine is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The process does not run.
    Down,
    /// The store reads what the disk holds.
    Booting,
    /// The node runs.
    Up,
    /// It never comes back.
    Gone,
}

/// Which cells a node wrote something of.
#[derive(Debug)]
pub(crate) enum Written {
    Of(BTreeSet<CellId>),
    Anything,
}

impl Default for Written {
    fn default() -> Self {
        Self::Of(BTreeSet::new())
    }
}

impl Written {
    pub(crate) fn add(&mut self, batch: &WriteBatch) {
        for op in &batch.ops {
            let Self::Of(cells) = self else { return };
            match op {
                StoreOp::Append { cell, .. } | StoreOp::HardState { cell, .. } | StoreOp::Snapshot { cell, .. } => {
                    cells.insert(*cell);
                }
                StoreOp::DropCell { .. } | StoreOp::Put { .. } | StoreOp::Delete { .. } => *self = Self::Anything,
            }
        }
    }
}

/// An instance on a host.
#[derive(Clone, Debug)]
pub(crate) struct Running {
    pub(crate) generation: u64,
    /// The bytes that it runs.
    pub(crate) component: Option<ContentHash>,
    pub(crate) serves: bool,
    /// Requests are held until it has started again.
    pub(crate) parked: bool,
}

/// What came of one step of a machine.
pub(crate) struct Stepped<O> {
    pub(crate) outputs: Vec<O>,
    pub(crate) deadline: Option<Deadline>,
}

/// No wake-up is on its way.
pub(crate) const UNARMED: u64 = u64::MAX;

impl Host {
    /// Its driver looks so often whether peers live.
    pub(crate) fn new(identity: NodeIdentity, clock: Clock, look_every: Duration) -> Self {
        Self {
            id: identity.node(),
            identity,
            clock,
            life: 0,
            state: State::Down,
            daemon: None,
            store: None,
            disk: Blocks::default(),
            content: HashMap::new(),
            instances: BTreeMap::new(),
            table: Table::default(),
            peers: BTreeSet::new(),
            stalled_until: 0,
            computes_until: 0,
            vigils: Vigils::new(look_every),
            looks: false,
            pairs: Level::default(),
            armed: UNARMED,
            store_armed: UNARMED,
            written: Written::default(),
            described: Vec::new(),
            spins: 0,
            tail: Tail::default(),
            records: Bits::default(),
            disturbed_at: 0,
            is_outvoted: false,
            rejoining: None,
            slow: 0,
            kept_down: Vec::new(),
            heir: None,
            let_down: false,
            rotten: false,
            has_lost_a_disk: false,
            drained_until: None,
            owed_an_undrain: false,
            corrupt: false,
        }
    }

    /// Whether its node runs.
    pub(crate) fn runs(&self) -> bool {
        self.state == State::Up
    }

    /// Forgets all that lived in the process.
    pub(crate) fn die(&mut self) {
        self.life += 1;
        self.state = State::Down;
        self.daemon = None;
        self.store = None;
        self.instances.clear();
        self.table = Table::default();
        self.peers.clear();
        self.stalled_until = 0;
        self.computes_until = 0;
        self.looks = false;
        self.armed = UNARMED;
        self.store_armed = UNARMED;
    }
}

/// Steps a machine and drains it; a panic is caught and given back.
pub(crate) fn step<M: Machine + ?Sized>(
    machine: &mut M,
    now: Now,
    step: Step<M::Input>,
    mut outputs: Vec<M::Output>,
) -> Result<Stepped<M::Output>, Box<dyn Any + Send>> {
    catch_unwind(AssertUnwindSafe(|| {
        match step {
            Step::Input(input) => machine.handle_input(now, input),
            Step::Timeout => machine.handle_timeout(now),
        }
        outputs.extend(std::iter::from_fn(|| machine.poll_output()));
        Stepped { outputs, deadline: machine.poll_timeout() }
    }))
}

/// Shared by many: a component's bytes.
pub(crate) type Component = Arc<(ContentHash, Blob)>;
