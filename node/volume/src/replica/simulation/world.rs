//! Five simulated nodes that run the real [`Replica`], and the properties that must hold among them.
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use raft::eraftpb::HardState;
use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng},
};

use super::{
    daemons::{self, Daemons},
    liar::Liar,
};
use crate::{
    Epoch, Node,
    batch::{Batch, Key, table},
    replica::{
        Event, Identity, Replica, TICK,
        command::Plan,
        control::Control,
        memory::Memory,
        message::{Body, Envelope},
        vault::Vault,
        version,
    },
};

pub(super) const NODES: usize = 5;
const STEP: Duration = Duration::from_millis(50);

pub(super) type Verdict = Result<(), &'static str>;
pub(super) type Written = Vec<(u64, Key)>;

pub(super) fn node(index: usize) -> Node {
    Node(daemons::KEYS[index].0.public().0)
}

pub(super) struct Host {
    pub me: Identity,
    pub replica: Option<Replica<Memory>>,
    /// The disk as of the last crash.
    pub disk: Memory,
    pub checkpoint: Control,
    pub writer: Option<Writer>,
    pub paused: bool,
    pub vault: Vault,
    /// The snapshots' data by root, and when each was stored.
    pub blobs: BTreeMap<[u8; 32], (Written, Duration)>,
    pub tick_at: Duration,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Writer {
    pub stream: u64,
    tree: u64,
    sent: u64,
    pub committed: u64,
    pub leased_until: Duration,
}

pub(super) enum Delivery {
    Message(usize, Envelope),
    /// With the time until which it waits for confirmation.
    Image(Box<Control>, Written, Duration),
}

pub(super) struct World {
    random: ChaCha8Rng,
    pub now: Duration,
    pub plan: Plan,
    pub hosts: BTreeMap<usize, Host>,
    /// Directed links that are down.
    pub cuts: BTreeSet<(usize, usize)>,
    /// Messages are lost, duplicated and delayed.
    pub lossy: bool,
    /// Messages to this node take three seconds.
    pub slow: Option<usize>,
    /// These nodes stand for builds of `outdated_version`.
    pub outdated: BTreeSet<usize>,
    pub outdated_version: u64,
    network: BTreeMap<(Duration, u64), (usize, Delivery)>,
    last_id: u64,
    /// The longest sequence of applied batches. A key's inode is its stream, and its index its sequence number.
    pub history: Written,
    acknowledged: BTreeMap<u64, u64>,
    /// For each stream, an index by which it had been fenced.
    fenced: BTreeMap<u64, u64>,
    /// Replicas that have deleted their data.
    deleted: BTreeSet<u64>,
    /// The highest index that any replica has applied.
    applied: u64,
    pub images: usize,
    /// Some of the messages from node 1 to node 0.
    pub recorded: Vec<Envelope>,
    pub daemons: Daemons,
    pub liar: Option<Liar>,
}

impl World {
    pub(super) fn new(seed: u64, founders: usize) -> Self {
        let nodes: BTreeSet<_> = (0..founders).map(node).collect();
        let plan = Plan {
            founders: nodes.clone(),
            voters: nodes,
            volumes: [("data".into(), 1 << 20)].into(),
            ..Plan::default()
        };
        let mut world = Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            now: Duration::ZERO,
            plan,
            hosts: BTreeMap::new(),
            cuts: BTreeSet::new(),
            lossy: false,
            slow: None,
            outdated: BTreeSet::new(),
            outdated_version: version::FIRST,
            network: BTreeMap::new(),
            last_id: 100,
            history: Vec::new(),
            acknowledged: BTreeMap::new(),
            fenced: BTreeMap::new(),
            deleted: BTreeSet::new(),
            applied: 0,
            images: 0,
            recorded: Vec::new(),
            daemons: Daemons::new(),
            liar: None,
        };
        (0..founders).for_each(|index| world.create(index, true));
        world
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    pub(super) fn id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn replica(&mut self, index: usize) -> Option<&mut Replica<Memory>> {
        self.hosts.get_mut(&index).filter(|host| !host.paused)?.replica.as_mut()
    }

    /// Gives the node an empty disk.
    pub(super) fn create(&mut self, index: usize, may_found: bool) {
        let me = Identity::new(node(index), self.plan.clone(), may_found, self.id());
        let disk = Memory::after(&Control::default(), HardState::default());
        self.hosts.insert(
            index,
            Host {
                me,
                replica: None,
                disk,
                checkpoint: Control::default(),
                writer: None,
                paused: false,
                vault: Vault::default(),
                blobs: BTreeMap::new(),
                tick_at: self.now,
            },
        );
        self.start(index);
    }

    /// Starts or resumes the node, and gives it the current plan.
    pub(super) fn start(&mut self, index: usize) {
        match self.hosts.get(&index) {
            None if self.plan.wants(node(index)) => return self.create(index, false),
            Some(host) if host.me.plan.recovery < self.plan.recovery => self.crash(index),
            _ => {}
        }
        let guard = self.guard(index);
        let Some(host) = self.hosts.get_mut(&index) else { return };
        (host.me.plan, host.me.guard, host.paused) = (self.plan.clone(), guard.clone(), false);
        let open = || {
            let mut replica =
                Replica::open(host.me.clone(), host.disk.clone(), host.checkpoint.clone(), self.now).unwrap();
            replica.wall_clock = daemons::wall_ms;
            replica.load_vault(host.vault.clone());
            replica
        };
        let replica = host.replica.get_or_insert_with(open);
        replica.configure(self.plan.clone(), guard);
        if self.outdated.contains(&index) {
            replica.supports = self.outdated_version;
        }
    }

    pub(super) fn crash(&mut self, index: usize) {
        if let Some(host) = self.hosts.get_mut(&index)
            && let Some(replica) = host.replica.take()
        {
            (host.disk, host.writer) = (Memory { tear: None, frozen: Vec::new(), ..replica.disk().clone() }, None);
            host.vault = replica.vault().clone();
            host.disk.written.retain(|(index, _)| *index <= host.checkpoint.applied);
        }
    }

    /// Also drops the whole applied log, so that lagging members need images.
    pub(super) fn checkpoint(&mut self, index: usize) {
        if let Some(Host { replica: Some(replica), checkpoint, .. }) = self.hosts.get_mut(&index) {
            *checkpoint = replica.control().clone();
            replica.disk_mut().log.retain(|entry| entry.index >= checkpoint.applied);
        }
    }

    pub(super) fn attach(&mut self, index: usize) {
        self.detach(index);
        let stream = self.id();
        self.grant(index, stream);
        if let Some(Host { replica: Some(replica), writer, .. }) = self.hosts.get_mut(&index) {
            replica.attach(stream, Epoch { recovery: self.plan.recovery, lease: stream });
            *writer = Some(Writer { stream, ..Writer::default() });
        }
    }

    pub(super) fn detach(&mut self, index: usize) {
        if let Some(Host { replica: Some(replica), writer, .. }) = self.hosts.get_mut(&index)
            && let Some(writer) = writer.take()
        {
            replica.close(writer.stream);
        }
    }

    pub(super) fn run(&mut self, span: Duration) -> Verdict {
        let end = self.now + span;
        while self.now < end {
            self.now += STEP;
            daemons::pass(STEP);
            let mut busy = BTreeSet::new();
            while let Some(due) = self.network.first_entry().filter(|due| due.key().0 <= self.now) {
                let (to, delivery) = due.remove();
                self.deliver(to, delivery);
                busy.insert(to);
            }
            for index in 0..NODES {
                if self.tick(index) || busy.contains(&index) {
                    self.advance(index)?;
                }
            }
            if self.liar.is_none()
                && self
                    .hosts
                    .values()
                    .filter(|host| host.writer.is_some_and(|writer| writer.leased_until > self.now))
                    .count()
                    > 1
            {
                return Err("two writers hold leases");
            }
        }
        Ok(())
    }

    fn tick(&mut self, index: usize) -> bool {
        let Some(Host { replica: Some(replica), paused: false, writer, tick_at, .. }) = self.hosts.get_mut(&index)
        else {
            return false;
        };
        if self.now < *tick_at {
            return false;
        }
        *tick_at = self.now + TICK;
        replica.tick(self.now);
        // It writes whether or not its lease has lapsed: safety must not depend on that.
        if let Some(writer) = writer
            && writer.tree > 0
            && writer.sent < writer.committed + 8
        {
            writer.sent += 1;
            let key = Key::new(writer.tree, writer.stream, table::ENTRY).at(writer.sent);
            replica.write(writer.stream, writer.sent, Batch { rows: [(key, None)].into(), ..Batch::default() });
        }
        true
    }

    fn deliver(&mut self, to: usize, delivery: Delivery) {
        let now = self.now;
        if self.hosts.get(&to).is_some_and(|host| host.paused) {
            return self.schedule(Duration::from_secs(2), to, delivery);
        }
        let Some(replica) = self.replica(to) else { return };
        match delivery {
            Delivery::Message(_, Envelope { body: Body::Raised(..), .. }) if replica.supports == version::FIRST => {}
            Delivery::Image(control, ..) if control.version() > replica.supports => {}
            Delivery::Message(from, envelope) => replica.receive(now, node(from), envelope),
            Delivery::Image(control, written, until) => {
                let Some(state) = replica.adopt(&control).filter(|_| now < until) else { return };
                let Some(standing) = replica.confirm(&control, daemons::root(&written)) else {
                    return self.schedule(TICK, to, Delivery::Image(control, written, until));
                };
                self.crash(to);
                let host = self.hosts.get_mut(&to).unwrap();
                (host.disk, host.checkpoint) = (Memory { written, ..Memory::after(&control, state) }, *control);
                host.me.standing = Some(standing);
                self.images += 1;
                self.start(to);
            }
        }
    }

    pub(super) fn schedule(&mut self, delay: Duration, to: usize, delivery: Delivery) {
        let key = (self.now + delay, self.id());
        self.network.insert(key, (to, delivery));
    }

    fn send(&mut self, from: usize, to: usize, mut envelope: Envelope) {
        let Some((from, to)) = self.intercept(from, to, &mut envelope) else { return };
        if (from, to) == (1, 0) && self.recorded.len() < 40 {
            self.recorded.push(envelope.clone());
        }
        let fate = if self.lossy { self.below(40) } else { usize::MAX };
        if self.cuts.contains(&(from, to)) {
            return;
        }
        if fate < 2 {
            let delay = Duration::from_millis(self.below(8000) as u64);
            self.schedule(delay, to, Delivery::Message(from, envelope.clone()));
        }
        if !(1..3).contains(&fate) {
            self.schedule(
                if self.slow == Some(to) { Duration::from_secs(3) } else { STEP },
                to,
                Delivery::Message(from, envelope),
            );
        }
    }

    fn advance(&mut self, index: usize) -> Verdict {
        let (now, mut sent) = (self.now, Vec::new());
        let Some(replica) = self.replica(index) else { return Ok(()) };
        let before = replica.control().writer.as_ref().map(|writer| writer.id);
        let result = replica.advance(now, &mut |to, envelope| sent.push((usize::from(to.0[0]), envelope)));
        if let Some(stream) = before.filter(|stream| replica.control().stream(*stream).is_none()) {
            let applied = replica.control().applied;
            self.fenced.entry(stream).and_modify(|index| *index = applied.min(*index)).or_insert(applied);
        }
        self.note_digests(index);
        for (to, envelope) in sent {
            self.check_signature(index, &envelope)?;
            self.send(index, to, envelope);
        }
        if self.liar.is_some() {
            self.check_honest(index)?;
        } else {
            self.compare(index)?;
        }
        self.serve_cuts(index);
        match result {
            Ok(events) => {
                for event in events {
                    self.heed(index, &event)?;
                    self.handle(index, &event);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => self.crash(index),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err("a replica gave up its copy"),
            Err(error) => panic!("{error}"),
        }
        Ok(())
    }

    fn handle(&mut self, index: usize, event: &Event) {
        let Some(Host { replica: Some(replica), writer, .. }) = self.hosts.get_mut(&index) else { return };
        match *event {
            Event::Leased { stream, until } => {
                if let (Some(writer), Some(state)) = (writer, replica.control().stream(stream)) {
                    (writer.leased_until, writer.tree) = (until, state.volumes["data"].tree);
                }
            }
            Event::Committed { stream, sequence } => {
                self.acknowledged.entry(stream).and_modify(|last| *last = sequence.max(*last)).or_insert(sequence);
                if let Some(writer) = writer {
                    writer.committed = sequence;
                }
            }
            Event::Closed { stream } => drop(writer.take_if(|writer| writer.stream == stream)),
            Event::Done { .. } | Event::Standing(_) | Event::Notice(_) => {}
            Event::Fetch(leader) => {
                let sources = replica.sources(leader);
                self.fetch(index, &sources);
            }
            Event::Reopen => {
                self.crash(index);
                self.start(index);
            }
            Event::Removed => self.deleted.extend(self.hosts.remove(&index).map(|host| host.me.id)),
        }
    }

    fn compare(&mut self, index: usize) -> Verdict {
        let control = self.hosts[&index].replica.as_ref().unwrap().control();
        if control.recovery < self.plan.recovery && self.hosts[&index].me.plan.recovery == self.plan.recovery {
            return Ok(());
        }
        self.applied = self.applied.max(control.applied);
        if control.applied == self.applied && control.voters().any(|id| self.deleted.contains(&id)) {
            return Err("a voter has deleted its data");
        }
        let Memory { log, written, .. } = self.hosts[&index].replica.as_ref().unwrap().disk();
        if self.outdated.contains(&index)
            && log.iter().any(|entry| version::raised_by(entry) > Some(self.outdated_version))
        {
            return Err("an outdated replica holds a raised log");
        }
        let common = written.len().min(self.history.len());
        if written[..common].last() != self.history[..common].last() {
            return Err("replicas have diverged");
        }
        self.history.extend(&written[common..]);
        Ok(())
    }

    /// Recovers as the daemon does: the survivor alone votes at first. Only writes that it lacks may be lost.
    pub(super) fn recover_from(&mut self, survivor: usize) -> Verdict {
        (0..NODES).for_each(|index| self.crash(index));
        let voters = std::mem::replace(&mut self.plan.voters, [node(survivor)].into());
        self.plan.learners = &voters - &self.plan.voters;
        self.plan.recovery += 1 << 20;
        // The daemon deletes former members' copies.
        self.hosts.retain(|index, _| self.plan.wants(node(*index)));
        (self.history, self.fenced, self.applied) = Default::default();
        (0..NODES).for_each(|index| self.start(index));
        self.run(Duration::from_secs(2))?;
        self.plan.voters.append(&mut self.plan.learners);
        self.plan.revision += 1;
        Ok(())
    }

    /// Accepts the loss of the writes that a recovery did not keep, and returns whether there were any.
    pub(super) fn write_off(&mut self) -> bool {
        let kept: BTreeMap<_, _> = self.history.iter().map(|(_, key)| (key.inode, key.index)).collect();
        let before = std::mem::replace(&mut self.acknowledged, kept);
        before.iter().any(|(stream, sequence)| self.acknowledged.get(stream) < Some(sequence))
    }

    /// Checks the data of a replica that is up to date.
    pub(super) fn audit(&self, index: usize) -> Verdict {
        let written = &self.hosts[&index].replica.as_ref().unwrap().disk().written;
        if !self.history.starts_with(written) {
            return Err("replicas have diverged");
        }
        let mut last = BTreeMap::new();
        for (index, key) in written {
            let is_superseded = last.last_key_value().is_some_and(|(newest, _)| *newest > key.inode);
            if is_superseded || self.fenced.get(&key.inode).is_some_and(|fenced| index > fenced) {
                return Err("a fenced writer's batch was applied");
            }
            if last.insert(key.inode, key.index).unwrap_or(0) + 1 != key.index {
                return Err("a batch was skipped or applied twice");
            }
        }
        if self.acknowledged.iter().any(|(stream, sequence)| last.get(stream) < Some(sequence)) {
            return Err("an acknowledged batch was lost");
        }
        Ok(())
    }
}
