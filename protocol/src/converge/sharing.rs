//! One app's converging stores on this node: what waits for the disk, who shares them, and what each of these is known to have.
//!
//! One write is under way to the disk at a time. What comes meanwhile waits, and goes in the next one together. So whatever is
//! told to others, or answered, is what is in memory at a moment when all of it is durable: nobody ever hears of a write that a
//! crash undoes.
//!
//! ```text
//!   quiet ──write or delta──→ to the disk ──durable──→ answer, push to who was in step, in a second: Have ──all agree──→ quiet
//! ```
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use super::{
    clock::{Clock, Slot},
    company::{Company, FORMER_KEPT},
    io::Output,
    keep::{self, Found, Ops},
    peer::{Peer, Says},
    slots::Slots,
    stores::{Name, Piece, Stores, no},
    vector::Vector,
    wire::{Entry, HEIRS_MAX, Message},
};
use crate::{
    cell::{Answer, Answered, Applied, Description, Line, Outcome, Query, Write},
    id::{CellId, NodeId, OpId, RequestId, WriteId},
    machine::{Deadline, Outbox},
    property::{Properties, Rare, Witness},
    refusal::{Code, Refusal},
    store::{DiskFault, WriteBatch},
    time::{Instant, Now, Timestamp},
};

/// What waits for the disk; a request more is refused `Full`, a peer's word more is dropped, for it says it again.
const WORK_MAX: usize = 1_024;
/// What changes so many bytes goes to the disk by itself; what waits behind it goes next.
const STEP_BYTES_MAX: u64 = 16 << 20;
/// After a change all members are told what is here, once, after so long.
const TELL_AFTER: Duration = Duration::from_secs(1);
/// What a member says that it lacks is not sent again before. Writes that are pushed meanwhile do not put that off: they may never pause.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// A node that came to an app waits so long for another's state before it serves what it has.
pub const FILL_MAX: Duration = Duration::from_secs(5);
/// Who has left deletes what nobody took no sooner than so long after that, or after its start, by its steady clock: the other may jump.
const OFFERED_MIN: Duration = Duration::from_hours(24);

/// Who holds nothing, and never said that he held anything, may not have heard yet that he was a member: so long after that ended he still may.
const UNAWARE_MAX: Duration = Duration::from_mins(1);

/// Something that waits for its turn.
#[derive(Debug)]
pub(super) enum Work {
    Write {
        request: RequestId,
        op: Option<OpId>,
        writes: Vec<Write>,
    },
    Read {
        request: RequestId,
        guest: bool,
        queries: Vec<Query>,
        /// For who asks in the same read whose it is.
        description: Arc<Description>,
    },
    Delta {
        from: NodeId,
        basis: Vector,
        entries: Vec<Entry>,
        upto: Vector,
        more: bool,
    },
    Anew {
        seen: Vector,
    },
    /// The head alone.
    Head,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Sharing {
    me: NodeId,
    cell: CellId,
    pub(super) stores: Stores,
    company: Company,
    /// This line has ended: whom its descriptions name is no member.
    ended: Option<Line>,
    ops: Ops,
    peers: BTreeMap<NodeId, Peer>,
    work: VecDeque<Work>,
    /// On its way to the disk, and what to say once it is there.
    under_way: Option<(WriteId, Vec<Output>)>,
    last_write: WriteId,
    /// All members are told then.
    tell_at: Option<Instant>,
    /// What all had seen when tombstones were last looked through.
    seen_by_all: Vector,
    /// Since when it waits to be filled.
    opened: Instant,
    /// Since when this process tries to hand it over, if this node has left.
    offered: Instant,
    /// The disk has failed, and how: nothing is answered or told any more.
    failed: Option<String>,
    /// It is no member, and everything is with others: forget it.
    pub(super) done: bool,
}

impl Sharing {
    /// As found on disk; `fresh`: a slot that nobody ever had.
    pub(super) fn open(me: NodeId, cell: CellId, found: Found, fresh: Slot, now: Now) -> Self {
        let Found { mut stores, company, ops, doubtful } = found;
        let is_new = stores.head.slot == Slot::default();
        if is_new {
            stores.head.slot = fresh;
        } else if doubtful {
            // What this disk lost others may have: all is asked for again, and nothing is numbered as something lost was.
            let number = stores.head.seen.of(stores.head.slot);
            let mut own = Vector::default();
            own.see(stores.head.slot, number);
            let _ = stores.begin_anew(fresh, &Vector::default());
            stores.head.before = own;
        }
        let peers = company.members.iter().map(|node| (*node, Peer::new(now, false))).collect();
        let mut this = Self {
            me,
            cell,
            stores,
            company,
            ended: None,
            ops,
            peers,
            work: VecDeque::new(),
            under_way: None,
            last_write: WriteId::default(),
            tell_at: None,
            seen_by_all: Vector::default(),
            opened: now.instant,
            offered: now.instant,
            failed: None,
            done: false,
        };
        if is_new || doubtful {
            this.work.push_back(Work::Head);
        }
        this
    }

    /// Who belongs to the app, as far as known here.
    ///
    /// Returns whether this node had left it, and is back.
    pub(super) fn described(&mut self, now: Now, description: &Description, linked: &BTreeSet<NodeId>) -> bool {
        if self.ended >= Some(description.which_line()) {
            return false;
        }
        let members = description.members.iter().map(|member| member.node);
        let hosts = description.leases.iter().map(|lease| lease.node);
        let members: BTreeSet<NodeId> = members.chain(hosts).filter(|node| *node != self.me).collect();
        let is_back = self.company.left.take().is_some();
        if members != self.company.members || is_back {
            self.become_of(now, members, linked);
        }
        is_back
    }

    /// All who shared it on this line leave it too, so none of them can take it over: the survivor does, or whom he names. He
    /// hears of them as of former members, though they joined when he was away.
    pub(super) fn line_ended(&mut self, now: Now, line: Line, survivor: NodeId, linked: &BTreeSet<NodeId>) {
        self.ended = self.ended.max(Some(line));
        if survivor != self.me {
            self.become_of(now, [survivor].into(), linked);
        }
    }

    fn become_of(&mut self, now: Now, members: BTreeSet<NodeId>, linked: &BTreeSet<NodeId>) {
        for node in &members {
            let peer = self.peers.entry(*node).or_insert_with(|| Peer::new(now, false));
            // That it held nothing was so before it came back.
            if peer.is_gone() && !self.company.members.contains(node) {
                *peer = Peer::new(now, false);
            }
            peer.linked = linked.contains(node);
        }
        self.company.become_of(members, now.wall);
        self.peers.retain(|node, _| self.company.admits(*node));
        self.tell_company();
        self.tell_at = Some(now.instant);
    }

    /// It has changed: the disk is to know, and the members, if there is anybody whom they may not have met.
    fn tell_company(&mut self) {
        self.push_work(Work::Head);
        if !self.company.former.is_empty() {
            let members = self.peers.iter_mut().filter(|(node, _)| self.company.members.contains(node));
            members.for_each(|(_, peer)| peer.asks = true);
        }
    }

    /// This node belongs to it no more.
    pub(super) fn leave(&mut self, now: Now, removed: bool) {
        self.company.left.get_or_insert(now.wall);
        if removed {
            self.company.members.clear();
        }
        self.done = self.stores.is_empty() || self.company.members.is_empty();
        self.offered = now.instant;
        // All are asked anew: who had everything may have left since, and who held nothing was not asked then who does.
        for peer in self.peers.values_mut() {
            *peer = Peer::new(now, peer.linked);
        }
        self.push_work(Work::Head);
    }

    /// Whom it must reach to hand over what only it has, once it has left.
    pub(super) fn wanted(&self) -> BTreeSet<NodeId> {
        self.company.members.iter().copied().filter(|_| self.company.left.is_some() && !self.done).collect()
    }

    /// Who take over, as far as this node knows; first those that have answered and stay.
    pub(super) fn heirs(&self) -> BTreeSet<NodeId> {
        let mut members: Vec<NodeId> = self.company.members.iter().copied().collect();
        members.sort_by_key(|node| self.peers.get(node).map(|peer| (!peer.stays(), peer.has().is_none())));
        members.into_iter().take(HEIRS_MAX).collect()
    }

    fn settle_leaving(&mut self, now: Now) {
        let Some(until) = self.offered_until(now) else { return };
        let has = |node: &NodeId| self.peers.get(node).filter(|peer| peer.stays())?.has();
        let head = &self.stores.head;
        let kept =
            self.company.members.iter().filter_map(has).any(|has| has.covers(&head.seen) && has.covers(&head.before));
        self.done |= self.under_way.is_none() && (kept || until <= now.instant);
    }

    /// When nobody would hear this node any more, if it has left.
    fn offered_until(&self, now: Now) -> Option<Instant> {
        let heard_for = FORMER_KEPT.saturating_sub(now.wall.since(self.company.left?));
        Some((now.instant + heard_for).max(self.offered + OFFERED_MIN))
    }

    /// Whether it may speak about this app.
    pub(super) fn admits(&self, from: NodeId) -> bool {
        self.company.admits(from)
    }

    pub(super) fn link(&mut self, now: Now, node: NodeId, up: bool) {
        if self.admits(node) {
            self.peers.entry(node).or_insert_with(|| Peer::new(now, up)).relink(now, up);
        }
    }

    fn push_work(&mut self, work: Work) -> bool {
        let room = self.work.len() < WORK_MAX;
        if room {
            self.work.push_back(work);
        }
        room
    }

    /// A request; what it says to one too many.
    pub(super) fn ask(&mut self, work: Work, outbox: &mut Outbox<Output>) {
        let request = match &work {
            Work::Write { request, .. } | Work::Read { request, .. } => *request,
            Work::Delta { .. } | Work::Anew { .. } | Work::Head => return,
        };
        if let Some(fault) = &self.failed {
            return outbox.push(Output::Refuse { request, refusal: no(Code::DiskFailed, fault.clone()) });
        }
        if !self.push_work(work) {
            let detail = format!(
                "{WORK_MAX} requests to this app's CRDT stores are pending on this node; try again in a moment"
            );
            outbox.push(Output::Refuse { request, refusal: no(Code::Full, detail) });
        }
    }

    /// Returns whether others are [wanted](Self::wanted) by that.
    pub(super) fn received(
        &mut self,
        now: Now,
        from: NodeId,
        message: Message,
        slots: &mut Slots,
        linked: &BTreeSet<NodeId>,
    ) -> bool {
        if self.failed.is_some() || !message.is_lawful() || !self.admits(from) {
            return false;
        }
        let peer = self.peers.entry(from).or_insert_with(|| Peer::new(now, true));
        peer.linked = true;
        peer.ask_soon(now);
        match message {
            Message::Have { seen, filled, ask, former, left } => {
                // It has what it was sent: the rest may follow at once.
                if seen.covers(&peer.sent) {
                    peer.resend_at = now.instant;
                }
                let head = &self.stores.head;
                // Who has more than this node must know what it lacks.
                peer.asks |= ask || (!head.seen.covers(&seen) && peer.told.as_ref() != Some(&head.seen));
                let is_set_back = seen.of(head.slot) > head.seen.of(head.slot);
                (peer.held, peer.heard) = (true, true);
                peer.says = Says::Has { seen, filled, left: left == Some(true) };
                // Somebody has more of this node's writes than itself: its disk is an older copy of what it was.
                if is_set_back {
                    self.stores.head.slot = slots.fresh();
                    self.push_work(Work::Head);
                }
                self.hear_of(now, from, former.unwrap_or_default(), linked);
            }
            Message::Delta { basis, entries, upto, more } => {
                self.push_work(Work::Delta { from, basis, entries, upto, more });
            }
            Message::Anew { seen } => {
                self.push_work(Work::Anew { seen });
            }
            Message::Gone { heirs } => {
                peer.says = Says::Gone;
                return self.follow(now, from, heirs.unwrap_or_default(), linked);
            }
        }
        false
    }

    /// What to answer one who hands over and is heard no more: it said `Gone`, and a crash undid the deletion. Nothing is taken from it,
    /// and it learns only that all it has is durable here.
    pub(super) fn release(&self, from: NodeId, message: &Message) -> Option<Message> {
        let Message::Have { seen, ask: true, left: Some(true), .. } = message else { return None };
        let is_safe_here = self.company.left.is_none() && self.failed.is_none() && self.under_way.is_none();
        let head = &self.stores.head;
        let may_go = !self.admits(from) && message.is_lawful() && is_safe_here && head.seen.covers(seen);
        may_go.then(|| Message::Have { seen: seen.clone(), filled: head.filled, ask: false, former: None, left: None })
    }

    /// Those who left before this node came may bring what they wrote, too.
    fn hear_of(&mut self, now: Now, from: NodeId, former: BTreeMap<NodeId, Timestamp>, linked: &BTreeSet<NodeId>) {
        let before = self.company.former.len();
        for (node, since) in former {
            let holds_nothing = node == self.me || self.peers.get(&node).is_some_and(Peer::is_gone);
            if !holds_nothing && self.company.hear_of(from, node, since, now.wall) {
                self.link(now, node, linked.contains(&node));
            }
        }
        if self.company.former.len() > before {
            self.tell_company();
        }
    }

    /// Who should have taken over from this node has left as well, and names others. Whether any of them is new.
    fn follow(&mut self, now: Now, from: NodeId, heirs: BTreeSet<NodeId>, linked: &BTreeSet<NodeId>) -> bool {
        let before = self.company.members.len();
        for heir in heirs {
            if heir != self.me && self.company.follow(from, heir) {
                self.link(now, heir, linked.contains(&heir));
            }
        }
        let is_news = self.company.members.len() > before;
        if is_news {
            self.push_work(Work::Head);
        }
        is_news
    }

    pub(super) fn persisted(&mut self, write: WriteId, outbox: &mut Outbox<Output>) {
        let Some((under_way, _)) = &self.under_way else { return };
        if *under_way > write {
            return;
        }
        for answer in self.under_way.take().map(|(_, answers)| answers).unwrap_or_default() {
            outbox.push(answer);
        }
        self.push_own(outbox);
    }

    /// A write never will be durable. What is in memory may be gone after a restart, so nobody hears of it, and whoever waits is
    /// told at once; of a write that was on its way nobody knows whether it is there then.
    pub(super) fn persist_failed(&mut self, fault: &DiskFault, outbox: &mut Outbox<Output>) {
        let detail = fault.to_string();
        for answer in self.under_way.take().map(|(_, answers)| answers).unwrap_or_default() {
            outbox.push(match answer {
                Output::Applied { request, .. } => {
                    Output::Refuse { request, refusal: Refusal::indefinite(Code::DiskFailed, &detail) }
                }
                Output::GuestRead { request, .. } | Output::Answered { request, .. } => {
                    Output::Refuse { request, refusal: no(Code::DiskFailed, &detail) }
                }
                other => other,
            });
        }
        for work in self.work.drain(..) {
            if let Work::Write { request, .. } | Work::Read { request, .. } = work {
                outbox.push(Output::Refuse { request, refusal: no(Code::DiskFailed, &detail) });
            }
        }
        self.failed = Some(detail);
    }

    /// What this node wrote goes at once to everybody who was in step with it.
    fn push_own(&mut self, outbox: &mut Outbox<Output>) {
        let slot = self.stores.head.slot;
        let own = self.stores.head.seen.of(slot);
        for (node, peer) in &mut self.peers {
            let in_step = peer.has().is_some() && peer.sent.of(slot) < own;
            if !in_step || !peer.linked {
                continue;
            }
            let Piece { basis, entries, upto, more } = self.stores.lacking(&peer.sent, Some(slot));
            peer.sent.join(&upto);
            outbox.push(Output::Send {
                to: *node,
                cell: self.cell,
                message: Message::Delta { basis, entries, upto, more },
            });
        }
    }

    /// Whether guests are served: all that a member had is here, or nobody could be asked for long.
    fn serves(&self, now: Now) -> bool {
        self.stores.head.filled || now.instant >= self.opened + FILL_MAX
    }

    /// Does what waits, and says what is to be said, as far as the disk allows.
    pub(super) fn step(&mut self, now: Now, clock: &mut Clock, slots: &mut Slots, outbox: &mut Outbox<Output>) {
        if self.under_way.is_some() || self.failed.is_some() {
            return;
        }
        self.fill(now);
        self.do_work(now, clock, slots, outbox);
        if self.under_way.is_none() {
            self.speak(now, outbox);
            self.settle_leaving(now);
        }
    }

    fn do_work(&mut self, now: Now, clock: &mut Clock, slots: &mut Slots, outbox: &mut Outbox<Output>) {
        let head = self.stores.head.clone();
        let mut changed = self.forget(now);
        let (mut answers, mut ops) = (Vec::new(), Vec::new());
        let (mut dirty, mut later) = (false, VecDeque::new());
        let serves = self.serves(now);
        let mut taken = 0;
        while taken < STEP_BYTES_MAX
            && let Some(work) = self.work.pop_front()
        {
            match work {
                Work::Write { .. } | Work::Read { .. } if !serves => later.push_back(work),
                Work::Read { request, guest, queries, description } => {
                    answers.push(self.read(request, guest, &queries, &description));
                }
                Work::Write { request, op, writes } => {
                    let made = op.and_then(|op| self.ops.recall(op)).map(<[i64]>::to_vec);
                    let result = match made {
                        Some(counters) => Ok((Outcome::Written { version: 1, counters }, BTreeSet::new())),
                        None => self.stores.write(clock, now.wall, &writes),
                    };
                    answers.push(match result {
                        Ok((outcome, names)) => {
                            if let (Some(op), false, Outcome::Written { counters, .. }) =
                                (op, names.is_empty(), &outcome)
                            {
                                ops.push(self.ops.remember(self.cell, op, counters.clone()));
                            }
                            taken += self.stores.bytes_of(&names);
                            changed.extend(names);
                            Output::Applied { request, applied: Applied { index: 0, outcome } }
                        }
                        Err(refusal) => Output::Refuse { request, refusal },
                    });
                }
                Work::Delta { from, basis, entries, upto, more } => {
                    let merged = self.stores.merge(clock, now.wall, &basis, entries, &upto);
                    if let Some((names, follows)) = merged {
                        taken += self.stores.bytes_of(&names);
                        changed.extend(names);
                        let peer = self.peers.get_mut(&from);
                        if let Some(peer) = peer {
                            // Either it goes on from here, or it must hear from where.
                            peer.asks |= more || !follows || !head.filled || self.company.former.contains_key(&from);
                            if let Says::Has { seen, .. } = &mut peer.says {
                                seen.join(&upto);
                            }
                        }
                    }
                }
                Work::Anew { seen } => {
                    changed.extend(self.stores.begin_anew(slots.fresh(), &seen));
                    self.opened = now.instant;
                }
                Work::Head => dirty = true,
            }
        }
        later.append(&mut self.work);
        self.work = later;
        if !dirty && changed.is_empty() && ops.is_empty() && head == self.stores.head {
            for answer in answers {
                outbox.push(answer);
            }
            return;
        }
        if head.seen != self.stores.head.seen {
            self.tell_at = self.tell_at.or(Some(now.instant + TELL_AFTER));
            self.peers.values_mut().for_each(|peer| peer.ask_soon(now));
        }
        self.last_write = WriteId(self.last_write.0 + 1);
        let mut batch = keep::ops(self.cell, &self.stores, &self.company, &changed);
        batch.extend(ops);
        self.under_way = Some((self.last_write, answers));
        outbox.push(Output::Persist { cell: self.cell, write: self.last_write, batch: WriteBatch { ops: batch } });
    }

    fn read(&self, request: RequestId, guest: bool, queries: &[Query], description: &Description) -> Output {
        let answer = |query: &Query| match query {
            Query::Describe => Ok(Answer::Description(Box::new(description.clone()))),
            Query::Get { .. }
            | Query::List { .. }
            | Query::Capture
            | Query::Piece { .. }
            | Query::Events(_)
            | Query::Ledger => self.stores.answer(query),
        };
        let answers = queries.iter().map(answer).collect::<Result<_, _>>();
        match answers {
            Ok(answers) if guest => Output::GuestRead { request, answered: Answered { index: 0, answers } },
            Ok(answers) => Output::Answered { request, answered: Answered { index: 0, answers } },
            Err(refusal) => Output::Refuse { request, refusal },
        }
    }

    /// Whether all that a member has is here by now.
    fn fill(&mut self, now: Now) {
        if self.stores.head.filled {
            return;
        }
        let peers: Vec<Option<&Peer>> = self.company.members.iter().map(|node| self.peers.get(node)).collect();
        let covered = |peer: &Peer| peer.has().is_some_and(|has| self.stores.head.seen.covers(has));
        let from_one = peers.iter().flatten().any(|peer| peer.is_filled() && covered(peer));
        // An app that begins: nobody has anything that this node has not.
        let none_has = peers.iter().all(|peer| peer.is_some_and(|peer| !peer.is_filled() && covered(peer)));
        if from_one || none_has || now.instant >= self.opened + FILL_MAX {
            self.stores.fill();
            self.push_work(Work::Head);
        }
    }

    /// Tombstones that every member has, and whoever was one, are not needed.
    fn forget(&mut self, now: Now) -> BTreeSet<Name> {
        let peers = &self.peers;
        self.company.former.retain(|node, since| {
            let ago = now.wall.since(*since);
            let gone = peers.get(node).is_some_and(|peer| peer.is_gone() && (peer.held || ago >= UNAWARE_MAX));
            !gone && ago < FORMER_KEPT
        });
        if !self.stores.head.filled || !self.stores.has_tombstones() {
            return BTreeSet::new();
        }
        let mut all = self.company.members.iter().chain(self.company.former.keys());
        let seen_by_all = all.try_fold(self.stores.head.seen.clone(), |seen, node| {
            let has = peers.get(node)?.has()?;
            Some(seen.meet(has))
        });
        // While somebody is away nothing new is seen by all, and tombstones may be many.
        let Some(seen_by_all) = seen_by_all.filter(|seen| *seen != self.seen_by_all) else { return BTreeSet::new() };
        self.seen_by_all = seen_by_all;
        self.stores.forget(&self.seen_by_all)
    }

    /// All of it is durable now: what others lack goes to them, and who is to be told is told.
    fn speak(&mut self, now: Now, outbox: &mut Outbox<Output>) {
        let (cell, seen, filled) = (self.cell, &self.stores.head.seen, self.stores.head.filled);
        let tell = self.tell_at.is_some_and(|at| at <= now.instant);
        if tell {
            self.tell_at = None;
        }
        for (node, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.listens()) {
            let mut send = |message| outbox.push(Output::Send { to: *node, cell, message });
            let asks_again = peer.differs(seen) && peer.ask_at <= now.instant;
            let news = peer.told.as_ref() != Some(seen) && (tell || peer.told.is_none());
            if news || asks_again || peer.asks {
                let ask = asks_again || peer.told.is_none();
                let former = &self.company.former;
                let former = (!former.is_empty() && self.company.members.contains(node)).then(|| former.clone());
                send(Message::Have { seen: seen.clone(), filled, ask, former, left: self.company.left.map(|_| true) });
                peer.told = Some(seen.clone());
                peer.asks = false;
            }
            if asks_again {
                peer.ask_later(now);
            }
            let heard = std::mem::take(&mut peer.heard);
            let Says::Has { seen: has, filled: is_filled, .. } = &peer.says else { continue };
            if !heard || has.covers(seen) || now.instant < peer.resend_at {
                continue;
            }
            peer.resend_at = now.instant + RESEND_AFTER;
            if *is_filled && !has.covers(&self.stores.head.forgotten) {
                send(Message::Anew { seen: seen.clone() });
                continue;
            }
            let Piece { basis, entries, upto, more } = self.stores.lacking(has, None);
            peer.sent = has.clone();
            peer.sent.join(&upto);
            send(Message::Delta { basis, entries, upto, more });
        }
    }

    /// When it is to be stepped next though nothing comes. A quiet one never.
    pub(super) fn deadline(&self, now: Now) -> Option<Deadline> {
        if self.under_way.is_some() || self.failed.is_some() {
            return None;
        }
        let seen = &self.stores.head.seen;
        let unsettled = self.peers.iter().filter(|(_, peer)| peer.differs(seen));
        let at = |at, reason| Deadline { at, reason };
        let asks = unsettled.map(|(_, peer)| at(peer.ask_at, "a member of a converging store that has not the same"));
        let tell = self.tell_at.map(|tell_at| at(tell_at, "members are told what is in a converging store"));
        let fill =
            (!self.stores.head.filled).then(|| at(self.opened + FILL_MAX, "a converging store waits to be filled"));
        let due = (!self.work.is_empty() && self.serves(now)).then(|| at(now.instant, "work of a converging store"));
        let waited = self.offered_until(now).map(|until| at(until, "nobody takes a converging store over any more"));
        asks.chain(tell).chain(fill).chain(due).chain(waited).min()
    }

    /// Whom to tell that nothing of it is here any more.
    pub(super) fn farewell(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.peers.iter().filter(|(_, peer)| peer.linked).map(|(node, _)| *node)
    }

    /// Forgets all of it on disk.
    pub(super) fn drop_all(&self) -> WriteBatch {
        WriteBatch { ops: keep::drop_all(self.cell, &self.stores, &self.ops) }
    }
}

impl Properties for Sharing {
    fn properties(&self, witness: &mut dyn Witness) {
        let (cell, seen) = (self.cell, &self.stores.head.seen);
        let stands = (!self.work.is_empty()).then_some((cell, self.last_write));
        witness.eventually("work for a converging store is done", stands);
        let behind = self.peers.iter().filter(|(_, peer)| peer.differs(seen));
        let behind = behind.filter(|(node, _)| self.failed.is_none() && self.company.members.contains(node));
        witness.eventually("a member that is linked has the same", behind.map(|(node, peer)| (cell, node, peer.has())));
        let has_left = self.company.left.is_some();
        let is_linked = |node: &NodeId| self.peers.get(node).is_some_and(|peer| peer.linked);
        let could = has_left && self.failed.is_none() && self.company.members.iter().all(is_linked);
        witness.eventually("who has left an app hands its converging stores over", could.then_some(cell));
        witness.sometimes(Rare::StoresHandedOver, has_left);
    }
}
