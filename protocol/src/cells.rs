//! The replicas on this node: each an island that knows only its inputs and outputs, so that they could be spread over
//! threads without touching them. Those that sleep for long are on disk only.
mod aside;
mod ended;
mod former;
mod marks;
mod properties;
mod resting;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

pub use self::marks::Mark;
use self::{
    former::Former,
    marks::Marks,
    resting::{REST_AFTER, RESTLESS, Resting, Said},
};
use crate::{
    agenda::Agenda,
    cell::{
        self, Answered, CellConfig, CellGenesis, Description, Dormant, Folder, Holding, Input as CellInput, Kept,
        KeptLine, Message, Output as CellOutput, Query, Reached, RecoveryPapers, Replica, Standing, State, Told,
    },
    codec::Blob,
    flat::FlatSet,
    id::{CellId, ContentHash, NodeId, ReplicaId, WriteId},
    identity::{Admitted, NodeIdentity, Signed},
    machine::{Deadline, Machine, Outbox},
    notice::Notice,
    random::Seed,
    record::{Keyring, RecordBody},
    refusal::{Code, Refusal},
    store::{CellBoot, CellSnapshot, DiskFault},
    time::{Instant, Now},
};

/// A node that granted a replica waits so long for the leader to bring it in.
const EXPECT_MAX: Duration = Duration::from_mins(2);
/// Draining nodes remembered; of one more the cells hear only if they have a member there already.
const DRAINING_MAX: usize = 4_096;
/// Cells that may bring this node in, at once.
const EXPECTED_MAX: usize = 4_096;

/// Input of the cells.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// Start the replica that this genesis gives to this node. Answered by `Opened`.
    Found(Box<CellGenesis>),
    /// Whether a founded replica of this cell is here. Answered by `Opened`.
    Confirm(CellId),
    /// A leader of this cell may bring this node in.
    Expect(CellId),
    /// To one replica; dropped when there is none.
    To {
        /// Which cell.
        cell: CellId,
        /// What.
        input: Box<CellInput>,
    },
    /// A frame for a cell.
    Received {
        /// Who.
        from: NodeId,
        /// Which cell.
        cell: CellId,
        /// What.
        message: Message,
    },
    /// A node says something of sleeping cells.
    Mark {
        /// Who.
        from: NodeId,
        /// What.
        mark: Mark,
    },
    /// A write of a replica and all of its writes before are durable.
    Persisted {
        /// Which cell.
        cell: CellId,
        /// Numbered by the replica.
        write: WriteId,
    },
    /// A node can be sent to, or not any more: for the replicas that have a member there.
    Link {
        /// Which.
        node: NodeId,
        /// It can.
        up: bool,
    },
    /// Observers agree on a node: for the replicas that have a member there.
    Verdict {
        /// Which.
        node: NodeId,
        /// It is down.
        down: bool,
        /// Records of verdicts.
        evidence: Vec<Signed<RecordBody>>,
    },
    /// A node says that it drains, or does not any more, or its presence has ended: for the replicas that have a member or a lease there.
    Drain {
        /// Which.
        node: NodeId,
        /// Its presence, which says so.
        presence: Option<Box<Signed<RecordBody>>>,
    },
    /// This node is about to stop: others should lead what is led here.
    Depart,
    /// This node's clock is off its peers', or right again.
    ClockOff(bool),
    /// What is known of keys changed: for all replicas.
    Keys(Arc<Keyring>),
    /// Who counts has changed.
    Counted(Admitted),
    /// A replica is needed that is on disk only: see [`Cells::is_resting`].
    Rouse(CellId),
    /// The answer to `Load`.
    Loaded {
        /// Which cell.
        cell: CellId,
        /// What is on disk of it.
        result: Result<Option<Box<CellBoot>>, DiskFault>,
    },
}

/// Output of the cells.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Of one replica.
    Of {
        /// Which cell.
        cell: CellId,
        /// What.
        output: CellOutput,
    },
    /// A word about sleep for a node that holds a lease of a cell and no replica.
    ToHost {
        /// The node that the transport authenticated.
        from: NodeId,
        /// Which cell.
        cell: CellId,
        /// What.
        message: Message,
    },
    /// To a node of sleeping cells. Best effort.
    Mark {
        /// Where.
        to: NodeId,
        /// What.
        mark: Mark,
    },
    /// A founded replica is durable here, or was refused.
    Opened {
        /// Of which cell.
        cell: CellId,
        /// Why not.
        result: Result<(), Refusal>,
    },
    /// The replica here has left its cell, and is no more: forget what is on disk of it.
    Closed(CellId),
    /// Whoever keeps what a cell said of itself last may keep it so: small while its replica is on disk only.
    Told {
        /// Which cell.
        cell: CellId,
        /// The same as before.
        told: Told,
    },
    /// Read from disk what is there of a cell. Answered by `Loaded`.
    Load(CellId),
    /// Write down what this node remembers; `None`: forget it.
    Keep {
        /// Under which key.
        key: Blob,
        /// What.
        value: Option<Blob>,
    },
}

/// See the module.
#[derive(Debug)]
pub struct Cells {
    config: CellConfig,
    seed: Seed,
    identity: NodeIdentity,
    open: BTreeMap<CellId, Box<Replica>>,
    /// Those that have left memory.
    resting: BTreeMap<CellId, Box<Resting>>,
    /// Of those in memory, which came back soon after they had left it.
    restless: BTreeSet<CellId>,
    folder: Folder,
    /// Lines that have ended, each as what it is kept: one for each recovery of a cell that had a member here.
    kept: BTreeMap<CellId, Kept>,
    /// Founded, and the first write not durable yet.
    founding: BTreeSet<CellId>,
    expected: BTreeMap<CellId, Instant>,
    /// Peers that this node is linked to.
    linked: BTreeSet<NodeId>,
    /// Which cells have a member on a node, or had one.
    by_node: BTreeMap<NodeId, FlatSet<CellId>>,
    keyring: Arc<Keyring>,
    admitted: Admitted,
    /// Presences of nodes that drain.
    draining: BTreeMap<NodeId, Box<Signed<RecordBody>>>,
    said: Said,
    former: Former,
    marks: Marks,
    /// Apps that their tenants ended, and when what is left of them is forgotten.
    ended: Agenda<CellId>,
    /// Nothing in `ended` is dropped before, because its deadline may come from a wrong clock.
    ended_doubted_until: Instant,
    agenda: Agenda<CellId>,
    outbox: Outbox<Output>,
}

impl Cells {
    /// The replicas found on disk; what each says first is polled as output.
    #[must_use]
    pub fn open(
        config: CellConfig,
        seed: Seed,
        identity: NodeIdentity,
        found: BTreeMap<CellId, CellBoot>,
        keyed: &BTreeMap<Blob, Blob>,
        now: Now,
    ) -> Self {
        let me = identity.node();
        let mut this = Self {
            config,
            seed,
            identity,
            open: BTreeMap::new(),
            resting: BTreeMap::new(),
            restless: BTreeSet::new(),
            folder: Folder::default(),
            kept: BTreeMap::new(),
            founding: BTreeSet::new(),
            expected: BTreeMap::new(),
            linked: BTreeSet::new(),
            by_node: BTreeMap::new(),
            keyring: Arc::default(),
            admitted: Admitted::everybody(),
            draining: BTreeMap::new(),
            said: Said::default(),
            former: Former::open(keyed),
            marks: Marks::new(me),
            ended: Agenda::default(),
            ended_doubted_until: now.instant + ended::CLOCK_JUDGED_WITHIN,
            agenda: Agenda::default(),
            outbox: Outbox::default(),
        };
        for (cell, boot) in found {
            // A newcomer that never got its first snapshot: nothing of the cell is here, and its leader brings it in again.
            let Some(found) = boot.snapshot.clone() else {
                this.expect(now, cell);
                this.outbox.push(Output::Closed(cell));
                continue;
            };
            let seed = this.seed.split_for("cell", &cell.0);
            match Replica::open(this.config.clone(), seed, this.identity.clone(), cell, boot, now) {
                Ok(replica) => this.adopt(now, cell, replica),
                Err(fault) => this.found_no_replica(now, cell, &found, &fault),
            }
        }
        this
    }

    /// What the disk holds of a cell cannot be opened as its replica.
    fn found_no_replica(&mut self, now: Now, cell: CellId, found: &CellSnapshot, fault: &Refusal) {
        // What is kept of a line lies under another name than its cell's.
        if let Some(kept) = Kept::read(&found.state).filter(|kept| kept.line().cell == cell) {
            self.ended.set(cell, aside::expiry(now, &kept));
            self.kept.insert(cell, kept);
            return;
        }
        let me = self.identity.node();
        let state =
            State::decode(&found.state).ok().filter(|state| state.cell() == cell && state.replica_of(me).is_none());
        if let Some(state) = state
            && let Some(own) = state.left().filter(|(_, node)| *node == me).last()
        {
            // This node stopped between leaving the cell and forgetting it.
            let agreed = Some((found.meta.index, found.meta.term));
            keep(&mut self.outbox, self.former.leave(&state, own, agreed, now.wall));
            return self.close(cell);
        }
        let notice = Notice::CellQuarantined { cell, reason: fault.to_string() };
        self.outbox.push(Output::Of { cell, output: CellOutput::Notice(notice) });
    }

    /// What the replica of one cell says of it.
    #[must_use]
    pub fn description(&self, cell: CellId) -> Option<Arc<Description>> {
        let resting = || self.resting.get(&cell).map(|resting| resting.dormant.description());
        self.open.get(&cell).and_then(|replica| replica.description()).or_else(resting)
    }

    /// How fresh the copy of a cell here is; `None`: there is none.
    #[must_use]
    pub fn standing(&self, cell: CellId) -> Option<Standing> {
        match self.open.get(&cell) {
            Some(replica) => replica.standing(),
            None => self.resting.get(&cell).filter(|resting| resting.stopped.is_none())?.dormant.standing(),
        }
    }

    /// What the copy of a cell here answers, as fresh as it is; `None`: there is none in memory.
    #[must_use]
    pub fn look(&self, cell: CellId, queries: &[Query]) -> Option<Answered> {
        let replica = self.open.get(&cell)?;
        let Standing { applied: index, .. } = replica.standing()?;
        let state = replica.state()?;
        Some(Answered { index, answers: queries.iter().map(|query| state.answer(query)).collect() })
    }

    /// What the replica of a cell here holds; `None`: there is none, or it has nothing yet.
    #[must_use]
    pub fn holding(&self, cell: CellId, now: Instant) -> Option<Holding> {
        let me = self.identity.node();
        match self.open.get(&cell) {
            Some(replica) => replica.holding(now),
            None => self.resting.get(&cell).map(|resting| resting.dormant.holding(me, resting.stopped.as_deref())),
        }
    }

    /// Whether a recovery is signed by the right parties, as the replica here knows them; `None`: there is none in memory.
    #[must_use]
    pub fn weigh(&self, cell: CellId, papers: &RecoveryPapers) -> Option<Result<(), Refusal>> {
        Some(self.open.get(&cell)?.state()?.weigh(papers).map(|_| ()))
    }

    /// The lines of a cell that have ended and are kept here.
    pub fn kept(&self, cell: CellId) -> impl Iterator<Item = KeptLine> {
        self.kept.values().filter(move |kept| kept.of() == cell).map(Kept::line)
    }

    /// The bytes that their releases name, and how many.
    pub fn kept_contents(&self) -> impl Iterator<Item = (ContentHash, u64)> {
        self.kept.values().flat_map(Kept::contents)
    }

    /// Whether `peer` may fetch `content` as part of a line that has ended.
    pub(crate) fn shares_kept(&self, content: ContentHash, peer: NodeId, owner: Option<crate::id::TenantId>) -> bool {
        self.kept.values().any(|kept| owner.is_none_or(|it| it == kept.tenant()) && kept.shares(content, peer))
    }

    /// How many cells this node leads that others could.
    #[must_use]
    pub fn to_hand_over(&self) -> usize {
        let resting = self.resting.values().filter(|resting| resting.dormant.can_hand_over()).count();
        self.open.values().filter(|replica| replica.can_hand_over()).count() + resting
    }

    pub(crate) const fn linked(&self) -> &BTreeSet<NodeId> {
        &self.linked
    }

    /// Known for nodes in this jurisdiction, and for those that share a cell with this one.
    pub(crate) fn is_draining(&self, node: NodeId) -> bool {
        self.draining.contains_key(&node)
    }

    /// The cells with a replica here.
    pub fn ids(&self) -> impl Iterator<Item = CellId> {
        self.open.keys().chain(self.resting.keys()).copied()
    }

    /// How many replicas are here.
    #[must_use]
    pub fn len(&self) -> usize {
        self.open.len() + self.resting.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn adopt(&mut self, now: Now, cell: CellId, replica: Replica) {
        self.open.insert(cell, Box::new(replica));
        self.drain(now, cell);
        self.tell_of_this_node(now, cell);
    }

    /// What all replicas were told before this one was here.
    fn tell_of_this_node(&mut self, now: Now, cell: CellId) {
        if !self.keyring.is_empty() {
            self.hand(now, cell, CellInput::Keys(self.keyring.clone()));
        }
        if self.admitted.members().is_some() {
            self.hand(now, cell, CellInput::Counted(self.admitted.clone()));
        }
        if self.said.clock_off {
            self.hand(now, cell, CellInput::ClockOff(true));
        }
    }

    fn drain(&mut self, now: Now, cell: CellId) {
        self.keep_aside(now, cell);
        let Some(replica) = self.open.get_mut(&cell) else { return };
        let (mut newcomers, mut left, mut is_erased) = (BTreeSet::new(), false, false);
        while let Some(output) = replica.poll_output() {
            if let CellOutput::Described(description) = &output {
                self.ended.set(cell, ended::forgotten(now, description));
                is_erased = description.is_erased();
                let hosts = description.leases.iter().map(|lease| lease.node);
                for node in description.members.iter().map(|member| member.node).chain(hosts) {
                    let is_new = self.by_node.entry(node).or_default().insert(cell);
                    // One that is back is new to a replica that has left memory meanwhile.
                    if is_new || (self.linked.contains(&node) && !replica.is_linked(node)) {
                        newcomers.insert(node);
                    }
                }
            }
            if matches!(output, CellOutput::Sleeps(_)) {
                self.marks.note(now.instant, cell, replica.slumber());
            }
            left |= matches!(output, CellOutput::Left | CellOutput::Ended { .. });
            if let (CellOutput::Left, Some(state)) = (&output, replica.state()) {
                let own = (replica.replica(), self.identity.node());
                keep(&mut self.outbox, self.former.leave(state, own, replica.last_agreed(), now.wall));
            }
            if let CellOutput::Ended { kept: Some(state), .. } = &output
                && let Some(kept) = Kept::read(state)
            {
                self.ended.set(kept.line().cell, None);
                self.kept.insert(kept.line().cell, kept);
            }
            self.outbox.push(Output::Of { cell, output });
        }
        let rest_after = if self.restless.contains(&cell) { RESTLESS } else { REST_AFTER };
        let rests = Deadline { at: now.instant + rest_after, reason: "a sleeping replica leaves memory" };
        self.agenda.set(cell, replica.poll_timeout().or_else(|| replica.is_asleep().then_some(rests)));
        if left {
            let was_being_brought_in = replica.is_being_brought_in();
            self.close(cell);
            // As after a restart: a leader that was only cut off may bring it in again.
            if was_being_brought_in {
                self.expect(now, cell);
            }
            return;
        }
        if is_erased {
            self.drop_earlier_epochs(cell);
        }
        for node in newcomers {
            if self.linked.contains(&node) {
                self.hand(now, cell, CellInput::Link { node, up: true });
            }
            self.tell_of(now, cell, node);
        }
    }

    /// The replica here is no member any more. Whoever comes after it is granted anew: it must not be taken for one that forgot.
    fn close(&mut self, cell: CellId) {
        self.open.remove(&cell);
        self.restless.remove(&cell);
        self.expected.remove(&cell);
        self.marks.forget(cell);
        self.founding.remove(&cell);
        self.ended.set(cell, None);
        self.agenda.set(cell, None);
        for cells in self.by_node.values_mut() {
            cells.remove(&cell);
        }
        self.by_node.retain(|_, cells| !cells.is_empty());
        self.outbox.push(Output::Closed(cell));
    }

    fn on_link(&mut self, now: Now, node: NodeId, up: bool) {
        if up {
            self.linked.insert(node);
        } else {
            self.linked.remove(&node);
            self.rouse_without(node);
        }
        self.hand_to_cells_of(now, node, &CellInput::Link { node, up });
    }

    fn on_drain(&mut self, now: Now, node: NodeId, presence: Option<Box<Signed<RecordBody>>>) {
        let known = match &presence {
            Some(presence) if self.draining.len() < DRAINING_MAX || self.draining.contains_key(&node) => {
                self.draining.insert(node, presence.clone())
            }
            Some(_) => None,
            None => self.draining.remove(&node),
        };
        if presence.is_some() || known.is_some() {
            self.rouse_those(Some(node), Dormant::leads);
            self.hand_to_cells_of(now, node, &CellInput::Drain { node, presence });
        }
    }

    /// To a replica in memory; what is for one that is not waits until it is (`node/loading`).
    fn hand(&mut self, now: Now, cell: CellId, input: CellInput) {
        if let Some(replica) = self.open.get_mut(&cell) {
            replica.handle_input(now, input);
            return self.drain(now, cell);
        }
        if let (CellInput::Read { context, queries, .. }, Some(kept)) = (&input, self.kept.get_mut(&cell)) {
            let result = kept.answer(queries, now.instant);
            let output = CellOutput::Answers { request: context.request, result };
            return self.outbox.push(Output::Of { cell, output });
        }
        let output = match input {
            CellInput::Propose { context, .. } => {
                CellOutput::Outcome { request: context.request, result: Reached::NotLeader(None) }
            }
            CellInput::Read { context, .. } => {
                CellOutput::Answers { request: context.request, result: Reached::NotLeader(None) }
            }
            CellInput::Received { .. }
            | CellInput::Persisted(_)
            | CellInput::PersistFailed(..)
            | CellInput::Fetched { .. }
            | CellInput::Link { .. }
            | CellInput::Verdict { .. }
            | CellInput::Drain { .. }
            | CellInput::Depart
            | CellInput::Transfer(_)
            | CellInput::ClockOff(_)
            | CellInput::Keys(_)
            | CellInput::Counted(_)
            | CellInput::OtherLine { .. }
            | CellInput::Stillborn
            | CellInput::Found { .. } => return,
            CellInput::Recover { ticket, .. } => {
                let detail = "this node has no replica of the cell: run bocage recover again";
                let result = Err(Refusal::definite(Code::NotFound, detail));
                CellOutput::Carried { ticket, result }
            }
        };
        self.outbox.push(Output::Of { cell, output });
    }

    /// A caller elsewhere believes in a replica that is not here.
    fn absent(&mut self, to: NodeId, cell: CellId, message: Message) {
        let message = match message {
            Message::Propose { context, .. } => {
                Message::Outcome { request: context.request, result: Reached::NotLeader(None) }
            }
            Message::Read { context, .. } => {
                Message::Answers { request: context.request, result: Reached::NotLeader(None) }
            }
            Message::Sleep { .. } | Message::Wake { .. } => {
                return self.outbox.push(Output::ToHost { from: to, cell, message });
            }
            Message::Outdated { line } => match self.former.greet(cell, line, to) {
                Some(left) => left,
                None => return,
            },
            Message::Raft { .. }
            | Message::Outcome { .. }
            | Message::Answers { .. }
            | Message::Slept { .. }
            | Message::Prove { .. }
            | Message::Recovered(_)
            | Message::Survey { .. }
            | Message::Surveyed { .. }
            | Message::Recover { .. }
            | Message::Carried { .. }
            | Message::Left { .. }
            | Message::Committed { .. } => return,
        };
        self.outbox.push(Output::Of { cell, output: CellOutput::Send { to, message } });
    }

    fn has(&self, cell: CellId) -> bool {
        self.open.contains_key(&cell) || self.resting.contains_key(&cell)
    }

    /// One that is being founded is answered for when it is durable.
    fn confirm(&mut self, cell: CellId) {
        if !self.founding.contains(&cell) {
            let detail = "this node's grant for the cell was used, is invalid, or was lost in a restart: deploy again";
            let result = if self.has(cell) { Ok(()) } else { Err(Refusal::definite(Code::Expired, detail)) };
            self.outbox.push(Output::Opened { cell, result });
        }
    }

    fn found(&mut self, now: Now, genesis: &CellGenesis) {
        let cell = genesis.cell();
        if self.has(cell) {
            return self.confirm(cell);
        }
        let seed = self.seed.split_for("cell", &cell.0);
        match Replica::found(self.config.clone(), seed, self.identity.clone(), genesis, now) {
            Ok(replica) => {
                self.founding.insert(cell);
                self.adopt(now, cell, replica);
            }
            Err(refusal) => self.outbox.push(Output::Opened { cell, result: Err(refusal) }),
        }
    }

    /// Whether a newcomer here, which never got a state, is wanted under another id by now: the line for which it came has ended, or
    /// what made it was said to the replica that was here before.
    fn is_outgrown(&self, now: Now, cell: CellId, message: &Message) -> bool {
        let Message::Raft { message: raft, .. } = message else { return false };
        let other = |replica: &Replica| replica.state().is_none() && replica.replica().0 != raft.to;
        let expected = self.expected.get(&cell).is_some_and(|until| now.instant < *until);
        expected && raft.to != 0 && self.open.get(&cell).map(Box::as_ref).is_some_and(other)
    }

    fn received(&mut self, now: Now, from: NodeId, cell: CellId, message: Message) {
        if matches!(&message, Message::Raft { message, .. } if message.is_of_audit()) {
            return self.hand(now, cell, CellInput::Received { from, message });
        }
        if self.is_outgrown(now, cell, &message) {
            // What was granted is for whoever is wanted now.
            let expected = self.expected.remove(&cell);
            self.close(cell);
            self.expected.extend(expected.map(|until| (cell, until)));
        }
        if self.open.contains_key(&cell) {
            return self.hand(now, cell, CellInput::Received { from, message });
        }
        if let (Message::Read { context, queries, .. }, Some(kept)) = (&message, self.kept.get_mut(&cell)) {
            let result = kept.answer_peer(self.identity.node(), from, queries, now.instant);
            let message = Message::Answers { request: context.request, result };
            return self.outbox.push(Output::Of { cell, output: CellOutput::Send { to: from, message } });
        }
        let resting = self.resting.contains_key(&cell);
        let Message::Raft { line, message: ref raft } = message else {
            return self.absent(from, cell, message);
        };
        if !resting && cell::asks_who_leads(raft) {
            if let Some(message) = self.former.answer(cell, line, (ReplicaId(raft.from), from)) {
                self.outbox.push(Output::Of { cell, output: CellOutput::Send { to: from, message } });
            }
            return;
        }
        if let Some(message) = self.former.decline(cell, line, raft).filter(|_| !resting) {
            return self.outbox.push(Output::Of { cell, output: CellOutput::Send { to: from, message } });
        }
        let expected = self.expected.get(&cell).is_some_and(|until| now.instant < *until);
        if !expected || raft.to == 0 || resting {
            return;
        }
        let seed = self.seed.split_for("cell", &cell.0);
        let replica = ReplicaId(raft.to);
        let joined = Replica::join(self.config.clone(), seed, self.identity.clone(), cell, replica, now);
        self.adopt(now, cell, joined);
        self.hand(now, cell, CellInput::Received { from, message });
    }

    /// A node says that it sleeps where this one leads, or that nothing changed where that one does.
    fn on_mark(&mut self, now: Now, from: NodeId, mark: &Mark) {
        match *mark {
            Mark::Ask { stamp, echo, asleep } => {
                if let Some(mark) = self.marks.answer(now.instant, from, stamp, echo, asleep) {
                    self.outbox.push(Output::Mark { to: from, mark });
                }
            }
            Mark::Closed { echo, stamp, asleep, age } => {
                let Some(as_of) = self.marks.heard(from, echo, stamp, asleep, age) else { return };
                for cell in self.marks.asleep_on(from) {
                    if let Some(replica) = self.open.get_mut(cell) {
                        replica.closed(as_of);
                    } else if let Some(resting) = self.resting.get_mut(cell) {
                        resting.dormant.closed(as_of);
                    }
                }
            }
        }
    }

    fn expect(&mut self, now: Now, cell: CellId) {
        self.expected.retain(|_, until| now.instant < *until);
        if self.expected.len() < EXPECTED_MAX {
            self.expected.insert(cell, now.instant + EXPECT_MAX);
        }
    }

    fn hand_to_cells_of(&mut self, now: Now, node: NodeId, input: &CellInput) {
        for cell in self.by_node.get(&node).cloned().unwrap_or_default().iter().copied() {
            if self.open.contains_key(&cell) {
                self.hand(now, cell, input.clone());
            }
        }
    }

    fn hand_to_all(&mut self, now: Now, input: &CellInput) {
        for cell in self.open.keys().copied().collect::<Vec<_>>() {
            self.hand(now, cell, input.clone());
        }
    }
}

fn keep(outbox: &mut Outbox<Output>, changes: Vec<(Blob, Option<Blob>)>) {
    for (key, value) in changes {
        outbox.push(Output::Keep { key, value });
    }
}

impl Machine for Cells {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Found(genesis) => self.found(now, &genesis),
            Input::Confirm(cell) => self.confirm(cell),
            Input::Expect(cell) => self.expect(now, cell),
            Input::To { cell, input } => self.hand(now, cell, *input),
            Input::Received { from, cell, message } => self.received(now, from, cell, message),
            Input::Mark { from, mark } => self.on_mark(now, from, &mark),
            Input::Persisted { cell, write } => {
                self.hand(now, cell, CellInput::Persisted(write));
                if self.founding.remove(&cell) {
                    self.outbox.push(Output::Opened { cell, result: Ok(()) });
                }
            }
            Input::Link { node, up } => self.on_link(now, node, up),
            Input::Verdict { node, down, evidence } => {
                self.said.verdict(node, down, &evidence);
                self.rouse_those(Some(node), Dormant::leads);
                self.hand_to_cells_of(now, node, &CellInput::Verdict { node, down, evidence });
            }
            Input::Drain { node, presence } => self.on_drain(now, node, presence),
            Input::Depart => {
                self.said.departs = true;
                self.rouse_those(None, Dormant::can_hand_over);
                self.hand_to_all(now, &CellInput::Depart);
            }
            Input::ClockOff(off) => {
                self.said.clock_off = off;
                self.doubt_expiries(now);
                self.hand_to_all(now, &CellInput::ClockOff(off));
            }
            Input::Keys(keyring) => {
                let before = std::mem::replace(&mut self.keyring, keyring);
                let after = self.keyring.clone();
                self.rouse_those(None, |dormant| dormant.leads() && dormant.is_touched(&before, &after));
                self.hand_to_all(now, &CellInput::Keys(after));
            }
            Input::Counted(after) => {
                let before = std::mem::replace(&mut self.admitted, after.clone());
                if before.has_excluded() || after.has_excluded() {
                    self.rouse_those(None, |dormant| dormant.has_lost_a_member(&before, &after));
                }
                self.hand_to_all(now, &CellInput::Counted(after));
            }
            Input::Rouse(cell) => self.rouse(cell),
            Input::Loaded { cell, result } => self.loaded(now, cell, result),
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        for (to, mark) in self.marks.ask(now) {
            self.outbox.push(Output::Mark { to, mark });
        }
        self.forget_ended(now);
        while let Some(cell) = self.agenda.pop_due(now) {
            let idle = self.open.get(&cell).is_some_and(|replica| replica.poll_timeout().is_none());
            if idle && self.rest(now, cell) {
                continue;
            }
            if let Some(replica) = self.open.get_mut(&cell) {
                replica.handle_timeout(now);
                self.drain(now, cell);
            }
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        [self.agenda.first(), self.ended.first(), self.marks.due()].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests;
