//! Driving one host: start and death of its process, steps of its node and store, and what becomes of their outputs.
use std::any::Any;

use bocage_protocol::{
    id::RequestId,
    io::{Input, LinkChange, Output},
    machine::{Deadline, Machine},
    notice::Notice,
    store::{self, BlockOp, Boot, DiskFault, Store, StoreConfig},
};

use super::{Beat, Bug, Event, SECOND, WORLD, World};
use crate::{
    blocks::Cost,
    host::{self, State, Stepped, UNARMED, Written},
    population::{address, address_at_home},
    report::Property,
    scenario::What,
    tape::{Step, Tape},
    trace::{self, FrameMark, Way},
};

/// A node that wants waking at once more often in a row keeps a core busy for nothing.
const SPINS_MAX: u32 = 10_000;

/// A process that its disk has ended is started again after so long: `RestartSec` of `packaging/bocage.service`.
const RESTARTED_AFTER: u64 = 2 * SECOND;

impl World {
    /// The process of a host starts: its store reads what the disk holds.
    pub(super) fn start(&mut self, node: u32) {
        let at = self.at;
        let life_seed = {
            let life = self.hosts[node as usize].life + 1;
            let mut of = [0; 8];
            of[..4].copy_from_slice(&node.to_be_bytes());
            of[4..].copy_from_slice(&life.to_be_bytes());
            self.seed.split_for("process", &of)
        };
        let rejoins = self.stood.is_some();
        let config = StoreConfig { segment_bytes: self.scenario.disk.segment_kib << 10, ..StoreConfig::default() };
        let host = self.host(node);
        if host.state != State::Down || !host.kept_down.is_empty() {
            return;
        }
        host.let_down = false;
        host.life += 1;
        host.state = State::Booting;
        host.rejoining = rejoins.then_some(at);
        host.clock.start(at);
        let segments = host.disk.segments();
        let now = host.clock.now(at);
        let mut store = Store::open(config, life_seed.split("store"), segments, now);
        let outputs: Vec<_> = std::iter::from_fn(|| store.poll_output()).collect();
        let deadline = store.poll_timeout();
        host.store = Some(store);
        self.detection.started(self.at, node);
        self.trace.note(at, node, Way::Opened, u128::from(self.hosts[node as usize].life));
        self.store_act(node, outputs);
        self.store_arm(node, deadline);
        self.drain_inbox();
    }

    /// The store has read everything: the node opens.
    fn boot(&mut self, node: u32, boot: Boot) {
        let at = self.at;
        let peers = self.bootstrap(node);
        let host = &self.hosts[node as usize];
        let mut config = self.population.config(node, host.life, self.network.place(node), &host.identity, &peers);
        config.offer = config.offer.filter(|_| !self.is_told_to_offer());
        let mut of = [0; 8];
        of[..4].copy_from_slice(&node.to_be_bytes());
        of[4..].copy_from_slice(&host.life.to_be_bytes());
        let seed = self.seed.split_for("node", &of);
        let now = host.clock.now(at);
        if let Some(tape) = self.tape_of(node) {
            *tape = Some(Tape::new(config.clone(), seed, boot.clone(), now));
        }
        let mut daemon = (self.open)(config, seed, boot, now);
        let outputs: Vec<_> = std::iter::from_fn(|| daemon.poll_output()).collect();
        self.note_step(node, None);
        self.record_outputs(node, &outputs);
        let deadline = daemon.poll_timeout();
        let host = self.host(node);
        host.daemon = Some(daemon);
        host.state = State::Up;
        host.written = Written::Anything;
        host.disturbed_at = at;
        self.up.insert(self.up.partition_point(|other| *other < node), node);
        self.tally.running.set(at, self.up.len() as u64);
        self.act(node, outputs, &[]);
        self.arm(node, deadline);
        let id = self.hosts[node as usize].id;
        let at_home = self.network.place(node).at_home;
        let address = if at_home { address_at_home(node) } else { address(node) };
        let change = LinkChange::Listening { address };
        let life = self.hosts[node as usize].life;
        if self.herald.is_some() {
            let (herald, _) = self.heralded(self.network.place(node).jurisdiction, &[], self.stood.is_none());
            self.inbox.push_back((node, life, herald));
        }
        self.inbox.push_back((node, life, Input::Link { peer: id, change }));
        self.boot_controllers(node);
        if self.hosts[node as usize].owed_an_undrain {
            self.queue.push(at, WORLD, Event::Beat(Beat::Undrain { node }));
        }
    }

    /// The process of a host dies. `silently`: its machine with it, so that peers notice by silence only.
    pub(super) fn die(&mut self, node: u32, silently: bool) {
        let peers = std::mem::take(&mut self.host(node).peers);
        for peer in peers {
            let noticed = self.network.death_noticed(silently);
            let link = self.network.link(node, peer);
            let (mine, epoch) = (crate::network::end(node, peer), link.epoch);
            link.up[mine] = false;
            link.coming[mine] = false;
            self.queue.push(self.at + noticed, peer, Event::LinkLost { peer: node, epoch });
        }
        let rng = &mut self.streams.disk;
        let host = &mut self.hosts[node as usize];
        if host.store.is_some() {
            host.disk.crash(rng);
        }
        host.die();
        self.up.retain(|other| *other != node);
        self.tally.running.set(self.at, self.up.len() as u64);
        self.end_vigils(node);
        self.kill_controllers(node);
        self.forget_volumes(node);
        self.edges_lost(node, silently);
        self.break_flows(Some(node), silently);
        self.checks.eviction.ended(node);
        self.checks.offers.ended(node);
        let at = self.at;
        let law = self.network.place(node).jurisdiction;
        self.detection.died(at, node);
        self.observer.iter_mut().for_each(|observer| observer.died(at, node, law));
        self.trace.note(at, node, Way::Fault, u128::from(silently));
    }

    /// Its disk has failed, and whoever waited was told: the process ends as the daemon's does, and its supervisor starts it again.
    pub(super) fn exit(&mut self, node: u32, life: u32) {
        if self.hosts[node as usize].life == life {
            self.tally.count("processes_ended_by_their_disks");
            self.die(node, false);
            self.queue.push(self.at + RESTARTED_AFTER, node, Event::Start);
        }
    }

    /// Gives an input to a node and drives its host until it is quiet. What comes of an output waits until all of that step are carried out:
    /// the writes of the next step would overtake them.
    pub(super) fn give(&mut self, node: u32, input: Input) {
        if self.is_acting {
            return self.inbox.push_back((node, self.hosts[node as usize].life, input));
        }
        self.step_node(node, Step::Input(input), None);
        self.drain_inbox();
    }

    /// As `give`, a frame whose mark is known.
    pub(super) fn give_frame(&mut self, node: u32, input: Input, mark: FrameMark) {
        self.step_node(node, Step::Input(input), Some(mark));
        self.drain_inbox();
    }

    pub(super) fn drain_inbox(&mut self) {
        while !self.is_acting
            && let Some((node, life, input)) = self.inbox.pop_front()
        {
            if self.hosts[node as usize].life == life {
                self.step_node(node, Step::Input(input), None);
            }
        }
    }

    pub(super) fn wake(&mut self, node: u32, life: u32) {
        let at = self.at;
        let host = self.host(node);
        if host.life != life || host.armed != at {
            return;
        }
        host.armed = UNARMED;
        if self.take_turn(node, Way::Timeout) {
            return;
        }
        let host = self.host(node);
        let Some(deadline) = host.daemon.as_ref().and_then(|daemon| daemon.poll_timeout()) else { return };
        if host.clock.world_time(deadline.at) > at {
            self.arm(node, Some(deadline));
            return;
        }
        self.step_node(node, Step::Timeout, None);
        self.drain_inbox();
    }

    /// One step of a node, and what it asked for.
    fn step_node(&mut self, node: u32, step: Step<Input>, mark: Option<FrameMark>) {
        if self.hosts[node as usize].daemon.is_none() {
            if self.runs(node) {
                // It steps on another core, and was not to be reached before its turn.
                self.misjudge();
            }
            return;
        }
        self.takes(node, &Taken::of(&step, mark));
        self.note_step(node, Some(&step));
        let now = self.hosts[node as usize].clock.now(self.at);
        if let Some(Some(tape)) = self.tape_of(node) {
            tape.step(now, step.clone());
        }
        let planted = self.bug == Some(Bug::Panic) && node == 0 && self.healed.is_some();
        let stepped = match &mut self.hosts[node as usize].daemon {
            Some(daemon) if !planted => host::step(&mut **daemon, now, step, self.scratch.pop().unwrap_or_default()),
            _ => Err(Box::new("planted") as _),
        };
        self.stepped(node, stepped, &[]);
    }

    /// A node takes a step now.
    pub(super) fn takes(&mut self, node: u32, taken: &Taken) {
        let at = self.at;
        self.trace.note(at, node, taken.way, taken.digest);
        let host = self.host(node);
        host.tail.step(at, taken.name);
        host.spins = if taken.way == Way::Timeout { host.spins + 1 } else { 0 };
    }

    /// A node has taken a step, and wants something. `marks` are those of its frames, if they were made already.
    pub(super) fn stepped(
        &mut self,
        node: u32,
        stepped: Result<Stepped<Output>, Box<dyn Any + Send>>,
        marks: &[FrameMark],
    ) {
        let stepped = match stepped {
            Ok(stepped) => stepped,
            Err(panic) => {
                let what = self.host(node).tail.complaint(panic.as_ref());
                self.violated(Property::Crash, Some(node), what);
                self.die(node, false);
                self.host(node).state = State::Gone;
                return;
            }
        };
        self.record_outputs(node, &stepped.outputs);
        self.hear_now_and_then(node);
        let was_acting = std::mem::replace(&mut self.is_acting, true);
        self.act(node, stepped.outputs, marks);
        self.is_acting = was_acting;
        self.arm(node, stepped.deadline);
    }

    /// Where a node's tape is kept, if it is the one that is taped: nothing is there before it has opened.
    fn tape_of(&mut self, node: u32) -> Option<&mut Option<Tape>> {
        self.taped.as_mut().filter(|(taped, _)| *taped == node).map(|(_, tape)| tape)
    }

    /// What a node asked for, for who looks into it: on its tape, and in its diary.
    fn record_outputs(&mut self, node: u32, outputs: &[Output]) {
        if let Some(Some(tape)) = self.tape_of(node) {
            tape.outputs(outputs.iter());
        }
        self.note_outputs(node, outputs);
    }

    /// Has the node woken when it wants, unless an earlier wake-up is on its way: that one looks again.
    fn arm(&mut self, node: u32, deadline: Option<Deadline>) {
        let at = self.at;
        let host = &mut self.hosts[node as usize];
        let Some(deadline) = deadline.filter(|_| host.daemon.is_some()) else { return };
        let due = host.clock.world_time(deadline.at).max(at);
        if due > at {
            host.spins = 0;
        } else if host.spins > SPINS_MAX {
            let what = format!("it wants waking at once for {:?}, again and again", deadline.reason);
            self.violated(Property::Crash, Some(node), what);
            self.die(node, false);
            self.host(node).state = State::Gone;
            return;
        }
        if due < host.armed {
            host.armed = due;
            let life = host.life;
            self.queue.push(due, node, Event::Wake { life });
        }
    }

    /// Does what a node asks for.
    fn act(&mut self, node: u32, mut outputs: Vec<Output>, marks: &[FrameMark]) {
        let mut marks = marks.iter();
        for output in outputs.drain(..) {
            if let Output::Send { to, wire, frame } = output {
                match marks.next() {
                    Some(mark) => self.carry_marked(node, to, wire, frame, *mark),
                    None => self.send(node, to, wire, frame),
                }
                continue;
            }
            self.trace.note(self.at, node, Way::Output, trace::of_output(&output, None));
            match output {
                Output::Send { .. } => unreachable!("sent above"),
                Output::Datagram { to, bytes } => self.datagram(node, to, bytes),
                Output::Herald(record) => self.herald.iter_mut().for_each(|said| said.push(record.clone())),
                Output::Dial { peer, via } => self.dial(node, peer, &via),
                Output::Reserve { relay, wanted } => self.reserve(node, relay, wanted),
                Output::Hangup { peer } if self.keeps_link(node, peer) => {}
                Output::Hangup { peer } => self.hang_up(node, peer),
                Output::Vigil { peer, wire } => self.keep_vigil(node, peer, wire.is_some()),
                Output::Persist { write, batch } => {
                    self.host(node).written.add(&batch);
                    self.store_step(node, store::Input::Persist { write, batch });
                }
                Output::Load { read, key } => self.store_step(node, store::Input::Load { read, key }),
                Output::Transfer { id, from, what } => self.transfer(node, id, from, &what),
                Output::Provide { content, bytes } => {
                    self.host(node).content.insert(content, bytes);
                }
                Output::Withdraw { content } => {
                    self.host(node).content.remove(&content);
                }
                Output::Run(order) => self.run_order(node, order),
                Output::Serve(_) if node == 0 && self.bug == Some(Bug::LostRoutes) => {}
                Output::Serve(delta) => self.host(node).table.change(delta),
                // Nobody asks at a door in this world.
                Output::Keys(_) | Output::Counted(_) => {}
                // Certificates last a year here; their operators' keys lie elsewhere.
                Output::Recertify { .. } => self.tally.count("certificates_ending"),
                Output::Reply { request, result } => self.reply(node, request, result),
                Output::Notice(notice) => self.noticed(node, &notice),
            }
        }
        self.scratch.push(outputs);
    }

    fn reply(
        &mut self,
        node: u32,
        request: RequestId,
        result: Result<bocage_protocol::command::Reply, bocage_protocol::refusal::Refusal>,
    ) {
        match self.waiting.remove(&(node, request)) {
            Some(waiting) => self.answered(node, waiting, result),
            None => self.tally.count("replies_to_nobody"),
        }
    }

    fn noticed(&mut self, node: u32, notice: &Notice) {
        self.tally.notice(notice);
        self.observe_notice(node, notice);
        self.noticed_of(node, notice);
        self.learnt(node, notice);
        self.noticed_of_lines(node, notice);
        self.noticed_of_members(node, notice);
        if let Notice::Applied { cell, line, index, digest } = notice {
            let mut digest = *digest;
            let corrupt = self.hosts[node as usize].corrupt && self.stood.is_some();
            digest[0] ^= u8::from(corrupt);
            if self.scenario.check.agreement {
                let found = self.checks.agreement.applied(*cell, *line, *index, &digest);
                self.note(Property::Agreement, Some(node), found);
            }
        }
        if let Notice::CellQuarantined { cell, reason } = notice
            && !self.hosts[node as usize].rotten
        {
            let what = format!("its replica of cell {cell:?} stopped for ever: {reason}");
            self.violated(Property::Crash, Some(node), what);
        }
    }

    /// One step of a store, and what it asked for.
    fn store_step(&mut self, node: u32, input: store::Input) {
        self.trace.note(self.at, node, Way::StoreInput, trace::of_store_input(&input));
        self.step_store(node, Step::Input(input));
    }

    fn step_store(&mut self, node: u32, step: Step<store::Input>) {
        let at = self.at;
        let outputs = std::mem::take(&mut self.store_scratch);
        let host = &mut self.hosts[node as usize];
        let Some(store) = host.store.as_mut() else { return };
        let now = host.clock.now(at);
        match host::step(store, now, step, outputs) {
            Ok(stepped) => {
                self.store_act(node, stepped.outputs);
                self.store_arm(node, stepped.deadline);
            }
            Err(panic) => {
                let what = host.tail.complaint(panic.as_ref());
                self.violated(Property::Crash, Some(node), format!("in its store, {what}"));
                self.die(node, false);
                self.host(node).state = State::Gone;
            }
        }
    }

    pub(super) fn store_wake(&mut self, node: u32, life: u32) {
        let at = self.at;
        let host = self.host(node);
        if host.life != life || host.store_armed != at {
            return;
        }
        host.store_armed = UNARMED;
        let Some(deadline) = host.store.as_ref().and_then(Machine::poll_timeout) else { return };
        if host.clock.world_time(deadline.at) > at {
            self.store_arm(node, Some(deadline));
            return;
        }
        self.trace.note(at, node, Way::StoreTimeout, 0);
        self.step_store(node, Step::Timeout);
        if self.host(node).store_armed == at {
            // Time would never go on.
            self.violated(Property::Crash, Some(node), "its store wants waking again at once".into());
            self.die(node, false);
            self.host(node).state = State::Gone;
        }
        self.drain_inbox();
    }

    fn store_arm(&mut self, node: u32, deadline: Option<Deadline>) {
        let at = self.at;
        let host = &mut self.hosts[node as usize];
        let Some(deadline) = deadline.filter(|_| host.store.is_some()) else { return };
        let due = host.clock.world_time(deadline.at).max(at);
        if due < host.store_armed {
            host.store_armed = due;
            let life = host.life;
            self.queue.push(due, node, Event::StoreWake { life });
        }
    }

    fn store_act(&mut self, node: u32, mut outputs: Vec<store::Output>) {
        let life = self.hosts[node as usize].life;
        for output in outputs.drain(..) {
            self.trace.note(self.at, node, Way::StoreOutput, trace::of_store_output(&output));
            if let Some((op, cost)) = self.host(node).disk.begin(&output) {
                let takes = self.disk_time(cost);
                self.queue.push(self.at + takes, node, Event::Block { life, op });
                continue;
            }
            match output {
                store::Output::Booted(boot) => self.boot(node, *boot),
                store::Output::Unopened(_) if self.hosts[node as usize].let_down => self.exit(node, life),
                store::Output::Unopened(fault) => {
                    let what = format!("its store could not be opened: {fault}");
                    self.violated(Property::Crash, Some(node), what);
                }
                store::Output::Persisted(write) => self.inbox.push_back((node, life, Input::Persisted(write))),
                store::Output::PersistFailed(write, fault) => {
                    let host = &self.hosts[node as usize];
                    if !host.let_down && !host.rotten {
                        let what = format!("its store gave up, though its disk is well: {fault}");
                        self.violated(Property::Crash, Some(node), what);
                    }
                    self.inbox.push_back((node, life, Input::PersistFailed(write, fault)));
                    self.queue.push(self.at, node, Event::Exit { life });
                }
                store::Output::Loaded { read, result } => {
                    self.tally.count("replicas_loaded");
                    self.inbox.push_back((node, life, Input::Loaded { read, result }));
                }
                store::Output::Create { .. }
                | store::Output::Write { .. }
                | store::Output::Sync { .. }
                | store::Output::Read { .. }
                | store::Output::Trim { .. } => self.tally.count("verbs_on_missing_segments"),
            }
        }
        if self.store_scratch.capacity() < outputs.capacity() {
            self.store_scratch = outputs;
        }
    }

    fn disk_time(&mut self, cost: Cost) -> u64 {
        let disk = &self.scenario.disk;
        let [least, most] = disk.sync_us;
        match cost {
            Cost::Quick => disk.verb_us * 1_000,
            Cost::Sync => least * 1_000 + self.streams.disk.below((most - least) * 1_000 + 1),
        }
    }

    pub(super) fn block_done(&mut self, node: u32, life: u32, op: BlockOp) {
        let host = self.host(node);
        if host.life != life {
            return;
        }
        let Some(input) = host.disk.complete(op) else { return };
        if let store::Input::Failed { fault, .. } = &input {
            host.let_down = true;
            self.touch(if *fault == DiskFault::Full { What::DiskFull } else { What::FailSync }, node);
        }
        self.store_step(node, input);
        self.drain_inbox();
    }
}

/// A step as the trace has it, and a node's last words.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken {
    pub(super) way: Way,
    digest: u128,
    name: &'static str,
}

impl Taken {
    /// `mark` is that of the frame in it.
    pub(super) fn of(step: &Step<Input>, mark: Option<FrameMark>) -> Self {
        let (way, digest) = match step {
            Step::Input(input) => (Way::Input, trace::of_input(input, mark)),
            Step::Timeout => (Way::Timeout, 0),
        };
        Self { way, digest, name: name(step) }
    }
}

fn name(step: &Step<Input>) -> &'static str {
    match step {
        Step::Timeout => "timeout",
        Step::Input(input) => match input {
            Input::Received { .. } => "frame",
            Input::Datagram { .. } => "datagram",
            Input::Herald { .. } => "herald",
            Input::Link { .. } => "link",
            Input::Persisted(_) => "persisted",
            Input::PersistFailed(..) => "persist failed",
            Input::Loaded { .. } => "loaded",
            Input::Transferred { .. } => "transferred",
            Input::Instance { .. } => "instance",
            Input::Reading(_) => "reading",
            Input::Command { .. } => "command",
            Input::Sealed { .. } => "sealed",
        },
    }
}
