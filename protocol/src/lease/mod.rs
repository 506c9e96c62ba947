//! The right to run an instance, as its holder keeps it: fetch the bytes, start, renew, stop when the cell says so.
//!
//! Only the cell counts how long a lease lasts, and it takes no write under one that it has ended.
//! An instance is stopped because the cell says that the lease is over, its founders say that the cell never began
//! (`unborn`), or it is idle or cut off for too long (`elastic`).
mod held;
mod elastic;
mod meter;
mod search;
mod sleep;
#[cfg(test)]
mod tests;
mod custody;
mod unborn;
mod writes;
mod properties;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
    time::Duration,
};

pub use custody::KEY_WAIT;
use custody::Turn;
use held::{Held, Phase};
pub use meter::Meter;
use search::Searches;
pub(crate) use unborn::FOUNDER_ASKED;
use unborn::Unborn;

use crate::{
    agenda::Agenda,
    caller::{Answer, What},
    cell::{self, Applied, Barrier, Command, DataKey, Description, Outcome, Query, Renewal, Told, Wrapping, Write},
    codec::{self, Blob},
    context::Context,
    id::{CellId, ContentHash, InstanceId, NodeId, RequestId, SessionId, TenantId},
    identity::NodeIdentity,
    io::{InstanceChange, Order},
    machine::{Deadline, Machine, Outbox},
    notice::Notice,
    refusal::{Code, Refusal},
    resources::Resources,
    time::{Instant, Now},
};

/// Keys under which the last description of a cell with leases and no replica here is kept, so that a node that restarts while
/// cut off starts its instances from its own disk. A replica's log says as much.
const KEEP_PREFIX: &[u8] = b"lease/";
/// A failed fetch, renewal or look is repeated after this.
const AGAIN: Duration = Duration::from_secs(1);
/// A renewal is asked for about three times before a lease would end.
const RENEWALS_PER_LEASE: u32 = 3;

/// Input of the leases.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A cell's head, from the replica here (`local`) or from a look at another's.
    Described {
        /// What it says.
        description: Arc<Description>,
        /// The replica is on this node, and will say every change.
        local: bool,
    },
    /// What the replica here said last is to be kept so.
    Told {
        /// Of which cell.
        cell: CellId,
        /// The same as before.
        told: Told,
    },
    /// This node drains, or does not any more: what runs here lets go once others serve.
    Drain(bool),
    /// This node stops soon: what runs here takes nothing new.
    Depart,
    /// The replica here has left its cell: others say how it is.
    Closed(CellId),
    /// This cell may have given a lease that this node granted.
    Granted(CellId),
    /// Another node's replica has news: look, if a lease of that cell is held here.
    News(CellId),
    /// Nobody else here knows who votes there. Who holds a lease does, and would else never hear that the app has ended meanwhile.
    Unbound(CellId),
    /// The replica here sleeps from now on, or is awake.
    Sleeps {
        /// Of which cell.
        cell: CellId,
        /// It sleeps.
        asleep: bool,
    },
    /// A leader's word about sleep, where there is no replica; or what a founder holds.
    Received {
        /// The node that the transport authenticated.
        from: NodeId,
        /// Which cell.
        cell: CellId,
        /// What.
        message: cell::Message,
    },
    /// The link to a node is gone: whatever slept on its word is awake.
    PeerDown(NodeId),
    /// The runtime says.
    Instance {
        /// Which.
        id: InstanceId,
        /// Under which generation.
        generation: u64,
        /// What.
        change: InstanceChange,
    },
    /// This node sealed what `Order::Seal` asked for.
    Sealed {
        /// For the secrets of which cell.
        cell: CellId,
        /// Of which data key.
        key: DataKey,
        /// What.
        wrapping: Wrapping,
    },
    /// A guest writes.
    Write {
        /// Whose, with its op.
        context: Context,
        /// Which instance.
        instance: InstanceId,
        /// Under which generation.
        generation: u64,
        /// All or none.
        writes: Vec<Write>,
    },
    /// The caller brought an answer.
    Called {
        /// To which call of ours.
        call: u64,
        /// What.
        result: Result<Answer, Refusal>,
    },
    /// Bytes asked for with `Fetch` are on disk here, or are not to be had from there.
    Fetched {
        /// Which.
        content: ContentHash,
        /// Here now.
        here: bool,
    },
}

/// Output of the leases.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// To the runtime.
    Run(Order),
    /// Bring this to a cell; answered by `Called`.
    Call {
        /// Names the answer.
        call: u64,
        /// Until when.
        context: Context,
        /// Which cell.
        cell: CellId,
        /// What.
        what: What,
    },
    /// Bring a guest's write to a cell; the person's request is answered.
    Submit {
        /// Whose.
        context: Context,
        /// Which cell.
        cell: CellId,
        /// Signed.
        command: Box<Command>,
    },
    /// The outcome of a guest's write that was sent by `Call`.
    Written { request: RequestId, applied: Applied },
    /// No.
    Refuse {
        /// Whose.
        request: RequestId,
        /// Why.
        refusal: Refusal,
    },
    /// Bytes are wanted from a node; from this one: are they here?
    Fetch {
        /// Who may have them.
        from: NodeId,
        /// Which.
        content: ContentHash,
        /// How many at most.
        size_bytes: u64,
    },
    /// Keep, or forget with `None`.
    Keep {
        /// Prefixed `lease/`.
        key: Blob,
        /// Replaces the one before.
        value: Option<Blob>,
    },
    /// What leases and replicas here use changed.
    Used(Resources),
    /// This instance serves here, or no longer.
    Serving {
        /// Which.
        instance: InstanceId,
        /// It does.
        running: bool,
    },
    /// A cell without a replica here, whose members this node must be able to reach.
    Distant(Arc<Description>),
    /// Nothing of a cell is here any more, and what was known of it last.
    Over(Arc<Description>),
    /// A cell can never begin: its replica here is to end, if there is one.
    Stillborn(CellId),
    /// Best effort: to the leader of a cell without a replica here, or to a founder.
    Send {
        /// To which node.
        to: NodeId,
        /// Which cell.
        cell: CellId,
        /// What.
        message: cell::Message,
    },
    /// What happened.
    Notice(Notice),
}

/// What a call that is under way is for.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Renewal { instance: InstanceId, generation: u64, serial: u64 },
    Look(CellId),
    Rewrap(CellId),
    Writes(InstanceId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    /// A renewal.
    Instance(InstanceId),
    /// Bytes that nobody had are looked for again.
    Content(ContentHash),
    /// An app's secrets need a data key.
    Secrets(CellId),
    /// An instance waits for one.
    Key(InstanceId),
    /// They are asked about a cell that has not begun.
    Founders(CellId),
    /// An idle instance's cooldown ends.
    Park(InstanceId),
    /// A write group has waited long enough.
    Writes(InstanceId),
}

/// What is known of a cell with leases or a replica here.
#[derive(Debug)]
struct Seen {
    told: Told,
    /// The replica here says every change.
    local: bool,
    /// A look is under way.
    looking: bool,
    /// The cell sleeps, by the word of this node's replica or its leader's: leases are not renewed.
    asleep: Option<NodeId>,
    /// What its replica and instances here use.
    uses: Resources,
    tenant: TenantId,
    is_deleted: bool,
}

/// See the module.
#[derive(Debug)]
pub struct Leases {
    identity: NodeIdentity,
    held: BTreeMap<InstanceId, Held>,
    cells: BTreeMap<CellId, Seen>,
    asked: BTreeMap<u64, Asked>,
    last_call: u64,
    writes: writes::Writes,
    used: Resources,
    draining: bool,
    departs: bool,
    searches: Searches,
    /// What is due for secrets.
    turns: BTreeMap<CellId, Turn>,
    /// Some of `cells`.
    unborn: BTreeMap<CellId, Unborn>,
    agenda: Agenda<Due>,
    outbox: Outbox<Output>,
}

impl Leases {
    /// The leases that `keyed` says this node held, to be started again from its own disk.
    #[must_use]
    pub fn open(identity: NodeIdentity, keyed: &BTreeMap<Blob, Blob>, now: Now) -> Self {
        let mut this = Self {
            identity,
            held: BTreeMap::new(),
            cells: BTreeMap::new(),
            asked: BTreeMap::new(),
            last_call: 0,
            writes: writes::Writes::default(),
            used: Resources::default(),
            draining: false,
            departs: false,
            searches: Searches::default(),
            turns: BTreeMap::new(),
            unborn: BTreeMap::new(),
            agenda: Agenda::default(),
            outbox: Outbox::default(),
        };
        let kept = keyed.range(Blob::from(KEEP_PREFIX)..).take_while(|(key, _)| key.starts_with(KEEP_PREFIX));
        for (_, value) in kept {
            if let Ok(description) = codec::decode::<Description>("kept description", value) {
                this.described(now, Arc::new(description), false);
            }
        }
        this
    }

    /// How many leases are held here.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// What leases and replicas here use.
    #[must_use]
    pub const fn used(&self) -> Resources {
        self.used
    }

    /// What each of a tenant's apps uses here.
    pub(crate) fn used_by(&self, tenant: TenantId) -> impl Iterator<Item = Resources> {
        self.cells.values().filter(move |seen| seen.tenant == tenant && !seen.is_deleted).map(|seen| seen.uses)
    }

    /// The disk space that a tenant's deleted apps reserve until they are erased.
    pub(crate) fn kept_for(&self, tenant: TenantId) -> Resources {
        let deleted = self.cells.values().filter(|seen| seen.tenant == tenant && seen.is_deleted);
        Resources {
            disk_bytes: deleted.map(|seen| seen.uses.disk_bytes).fold(0, u64::saturating_add),
            ..Resources::default()
        }
    }

    /// What is known of a cell with a replica or lease here.
    #[must_use]
    pub fn description(&self, cell: CellId) -> Option<Arc<Description>> {
        self.cells.get(&cell).map(|seen| seen.told.read())
    }

    /// What is known of every cell with a replica or lease here, or of one alone.
    pub fn descriptions(&self, of: Option<CellId>) -> impl Iterator<Item = Arc<Description>> {
        let bound = of.map_or(Bound::Unbounded, Bound::Included);
        self.cells.range((bound, bound)).map(|(_, seen)| seen.told.read())
    }

    /// Contents that may be deleted count as gone.
    pub fn forget_all_but(&mut self, needed: &BTreeSet<ContentHash>) {
        self.searches.forget_all_but(needed);
    }

    fn described(&mut self, now: Now, description: Arc<Description>, local: bool) {
        let cell = description.cell;
        let me = self.identity.node();
        let seen = self.cells.get(&cell);
        let local = local || seen.is_some_and(|seen| seen.local);
        let before = self.description(cell);
        if before.as_ref().is_some_and(|it| description.position() < it.position()) {
            return;
        }
        let mine: BTreeSet<InstanceId> =
            description.leases.iter().filter(|lease| lease.node == me).map(|lease| lease.instance).collect();
        let ended: Vec<InstanceId> = self.held_of(cell).filter(|held| !mine.contains(held)).collect();
        for instance in ended {
            self.end(instance);
        }
        for lease in description.leases.iter().filter(|lease| lease.node == me) {
            let held = self.held.entry(lease.instance).or_insert_with(|| Held::new(now.instant));
            let is_new = held.release.is_none();
            held.take(before.as_deref(), &description, lease);
            if is_new {
                self.restore_parked(lease);
            }
        }
        let is_member = description.members.iter().any(|member| member.node == me);
        let content =
            description.release().filter(|_| !description.is_erased()).and_then(|release| release.workload.stored());
        self.keep(&description, !mine.is_empty() && !local);
        let concerns = local || !mine.is_empty();
        let uses = if concerns { self.reserved(&description) } else { Resources::default() };
        self.count_used(cell, &uses);
        self.watch_birth(now, cell, concerns && !description.has_begun());
        if concerns && !local {
            self.outbox.push(Output::Distant(Arc::clone(&description)));
        }
        if concerns {
            let asleep = self.cells.get(&cell).and_then(|seen| seen.asleep);
            let (tenant, is_deleted) = (description.tenant, description.removed.is_some());
            self.cells.insert(
                cell,
                Seen { told: Told::Whole(description), local, looking: false, asleep, uses, tenant, is_deleted },
            );
            // A host that has been given a replica is told by no leader to wake: it sleeps as that does.
            if local && asleep.is_some_and(|on| on != me) {
                self.local_sleeps(now, cell, false);
            }
        } else if self.cells.remove(&cell).is_some() {
            self.outbox.push(Output::Over(Arc::clone(&description)));
        }
        if let Some((content, size_bytes)) = content.filter(|_| is_member || !mine.is_empty()) {
            self.need(cell, content, size_bytes);
        }
        for instance in mine {
            self.let_go_if_others_serve(now, instance);
            self.wait_for_key(now, instance);
            self.park_or_wake(now, instance);
            self.arm(instance);
        }
        self.care(now, cell);
    }

    /// The leases of one cell that are held here.
    fn held_of(&self, cell: CellId) -> impl Iterator<Item = InstanceId> {
        let numbered = |number| InstanceId { cell, number };
        self.held.range(numbered(0)..=numbered(u64::MAX)).map(|(instance, _)| *instance)
    }

    /// An instance that is to be missed takes no new requests: its cell, and by it all edges, hear so with its next renewal.
    /// It still ends what it has begun.
    fn let_go_if_others_serve(&mut self, now: Now, instance: InstanceId) {
        let me = self.identity.node();
        let (Some(held), Some(seen)) = (self.held.get_mut(&instance), self.cells.get(&instance.cell)) else { return };
        let serves = |lease: &cell::LeaseInfo| lease.node != me && lease.state == cell::InstanceState::Running;
        let others = seen.told.read().leases.iter().any(serves);
        let lets_go = self.departs || (self.draining && others);
        if held.lets_go != lets_go {
            held.lets_go = lets_go;
            held.renew_at = now.instant;
        }
    }

    fn let_go_of_all(&mut self, now: Now) {
        for instance in self.held.keys().copied().collect::<Vec<_>>() {
            self.let_go_if_others_serve(now, instance);
            self.arm(instance);
        }
    }

    fn closed(&mut self, now: Now, cell: CellId) {
        let Some(seen) = self.cells.get_mut(&cell) else { return };
        seen.local = false;
        // Whether it sleeps was the replica's word.
        self.local_sleeps(now, cell, false);
        let Some(seen) = self.cells.get(&cell) else { return };
        let description = seen.told.read();
        if self.held_of(cell).next().is_some() {
            self.outbox.push(Output::Keep { key: key_of(cell), value: Some(codec::encode(&*description)) });
        }
        self.described(now, description, false);
        self.look(now, cell);
    }

    fn keep(&mut self, description: &Description, wanted: bool) {
        let cell = description.cell;
        let head = |description: &Description| Description {
            applied: 0,
            time: crate::time::Timestamp(0),
            leader: None,
            progress: Vec::new(),
            scaling: None,
            leases: description.leases.iter().cloned().map(held::without_renewals).collect(),
            ..description.clone()
        };
        let before = self.cells.get(&cell).filter(|seen| !seen.local).map(|seen| head(&seen.told.read()));
        if wanted && before.as_ref() != Some(&head(description)) {
            self.outbox.push(Output::Keep { key: key_of(cell), value: Some(codec::encode(description)) });
        } else if !wanted && before.is_some() {
            self.outbox.push(Output::Keep { key: key_of(cell), value: None });
        }
    }

    fn end(&mut self, instance: InstanceId) {
        let Some(held) = self.held.remove(&instance) else { return };
        self.agenda.set(Due::Instance(instance), None);
        self.agenda.set(Due::Key(instance), None);
        self.agenda.set(Due::Park(instance), None);
        self.outbox.push(Output::Run(Order::Stop { instance, generation: held.generation }));
        if held.serving.is_some() {
            self.outbox.push(Output::Serving { instance, running: false });
        }
        let what = "its lease has ended".to_owned();
        self.outbox.push(Output::Notice(Notice::Instance { instance, what }));
    }

    /// What a cell uses here is this from now on.
    fn count_used(&mut self, cell: CellId, uses: &Resources) {
        let before = self.cells.get(&cell).map_or(Resources::default(), |seen| seen.uses);
        if before == *uses {
            return;
        }
        // All anew: what had come to more than can be counted could not be taken away again.
        let others = self.cells.iter().filter(|(other, _)| **other != cell).map(|(_, seen)| &seen.uses);
        self.used = others.fold(*uses, |sum, one| sum.plus(one));
        self.outbox.push(Output::Used(self.used));
    }

    fn arm(&mut self, instance: InstanceId) {
        let awake = self.held.get(&instance).filter(|_| !self.sleeps(instance.cell));
        self.agenda.set(Due::Instance(instance), awake.map(Held::deadline));
    }

    /// These bytes must be here: what waits for them starts when they are.
    fn need(&mut self, cell: CellId, content: ContentHash, size_bytes: u64) {
        if self.searches.is_here(content) {
            self.start_all(content);
        } else if self.searches.begin(cell, content, size_bytes) {
            self.outbox.push(Output::Fetch { from: self.identity.node(), content, size_bytes });
        }
    }

    fn start_all(&mut self, content: ContentHash) {
        let me = self.identity.node();
        for (instance, held) in self.held.iter_mut().filter(|(_, held)| held.wants(content)) {
            let Some(seen) = self.cells.get(&instance.cell) else { continue };
            if let Some(start) = held.start(&seen.told.read(), me, *instance) {
                self.outbox.push(Output::Run(Order::Start(Box::new(start))));
            }
        }
    }

    fn on_fetched(&mut self, now: Now, content: ContentHash, here: bool) {
        if here {
            self.searches.found(content);
            self.agenda.set(Due::Content(content), None);
            return self.start_all(content);
        }
        let me = self.identity.node();
        let size_in = |seen: &Seen| {
            let (named, size_bytes) = seen.told.read().release()?.workload.stored()?;
            (named == content).then_some(size_bytes)
        };
        let seen = self.searches.cell(content).and_then(|cell| self.cells.get(&cell));
        let Some(seen) = seen.filter(|seen| size_in(seen).is_some()) else {
            // The cell that wanted it first has left, or runs something else. Another may have waited for the same.
            self.searches.forget(content);
            if let Some((cell, size_bytes)) = self.cells.iter().find_map(|(cell, seen)| Some((*cell, size_in(seen)?))) {
                self.need(cell, content, size_bytes);
            }
            return;
        };
        if let Some((from, size_bytes)) = self.searches.next(now, content, &seen.told.read(), me) {
            self.outbox.push(Output::Fetch { from, content, size_bytes });
        }
        let again = self.searches.again_at(content).map(|at| Deadline { at, reason: "bytes that nobody had" });
        self.agenda.set(Due::Content(content), again);
    }

    fn on_instance(&mut self, now: Now, id: InstanceId, generation: u64, change: InstanceChange) {
        let Some(held) = self.held.get_mut(&id).filter(|held| held.generation == generation) else { return };
        match change {
            InstanceChange::Started(release) => {
                held.serves(release);
                self.changed(now, id, "serves".to_owned());
                self.on_started(now, id);
            }
            InstanceChange::Load(sample) => self.on_load(now, id, sample),
            InstanceChange::Failed { release, why } if held.starts(release) => self.fail(now, id, why),
            InstanceChange::Lost(why) => {
                held.serving = None;
                self.fail(now, id, why);
            }
            // It was ordered before what is wanted now.
            InstanceChange::Failed { .. } | InstanceChange::Stopped => {}
        }
    }

    /// What was to start does not.
    fn fail(&mut self, now: Now, id: InstanceId, why: String) {
        if let Some(held) = self.held.get_mut(&id) {
            // The file may be corrupt. The next start checks it, and fetches it again if so.
            if let Some((content, _)) =
                self.cells.get(&id.cell).and_then(|seen| seen.told.read().release()?.workload.stored())
            {
                self.searches.recheck(content);
            }
            held.phase = Phase::Failed(why.clone());
            self.changed(now, id, why);
        }
    }

    fn changed(&mut self, now: Now, id: InstanceId, what: String) {
        let running = self.held.get(&id).is_some_and(|held| held.serving.is_some());
        self.outbox.push(Output::Notice(Notice::Instance { instance: id, what }));
        self.outbox.push(Output::Serving { instance: id, running });
        self.renew(now, id);
    }

    fn call(&mut self, asked: Asked, deadline: Instant, cell: CellId, what: What) {
        let call = self.register(asked);
        self.outbox.push(Output::Call { call, context: Context::until(RequestId(call), deadline), cell, what });
    }

    fn register(&mut self, asked: Asked) -> u64 {
        self.last_call += 1;
        self.asked.insert(self.last_call, asked);
        self.last_call
    }

    fn renew(&mut self, now: Now, instance: InstanceId) {
        self.enforce_hold(now, instance);
        let Some(held) = self.held.get_mut(&instance) else { return };
        held.serial = held.serial.saturating_add(1).max(now.wall.0);
        held.renew_at = now.instant + held::until_renewal(now.wall, instance.cell, held.duration / RENEWALS_PER_LEASE);
        let renewal = Renewal {
            instance,
            generation: held.generation,
            line: held.line,
            state: held.state(),
            serial: held.serial,
            served: held.served(),
            knows: held.release,
            load: held.reported_load(),
        };
        let generation = held.generation;
        let deadline = now.instant + held.duration;
        let command = Command::Renew(self.identity.seal(&renewal));
        let asked = Asked::Renewal { instance, generation, serial: renewal.serial };
        self.call(asked, deadline, instance.cell, What::Submit(Box::new(command)));
        self.arm(instance);
        if self.cells.get(&instance.cell).is_some_and(|seen| !seen.local) {
            self.look(now, instance.cell);
        }
    }

    fn look(&mut self, now: Now, cell: CellId) {
        let Some(seen) = self.cells.get_mut(&cell).filter(|seen| !seen.local && !seen.looking) else { return };
        seen.looking = true;
        self.ask_about(now, cell);
    }

    fn ask_about(&mut self, now: Now, cell: CellId) {
        let barrier = Barrier::AtLeast(0);
        let what = What::Read { barrier, queries: vec![Query::Describe] };
        self.call(Asked::Look(cell), now.instant + AGAIN * 5, cell, what);
    }

    fn on_called(&mut self, now: Now, call: u64, result: Result<Answer, Refusal>) {
        match self.asked.remove(&call) {
            Some(Asked::Look(cell)) => {
                // A replica that opened meanwhile knows better than whoever was asked.
                let is_local = self.cells.get_mut(&cell).is_some_and(|seen| {
                    seen.looking = false;
                    seen.local
                });
                if !is_local
                    && let Ok(Answer::Answered(answered)) = result
                    && let Some(cell::Answer::Description(description)) = answered.answers.into_iter().next()
                    // Who votes in one cell says nothing of another: he would have his code run with its secrets.
                    && description.cell == cell
                    && (!description.is_hosted_by(self.identity.node())
                        || description.has_authentic_release(self.description(cell).as_deref()))
                {
                    self.described(now, Arc::from(description), false);
                }
            }
            Some(Asked::Renewal { instance, generation, serial }) => {
                let Some(held) = self.held.get_mut(&instance).filter(|held| held.generation == generation) else {
                    return;
                };
                match result {
                    Ok(Answer::Applied(applied)) if applied.outcome == Outcome::Done => {
                        held.was_renewed = true;
                        // No later renewal would put the parked lease on this node's disk.
                        if held.phase == Phase::Parked {
                            self.look(now, instance.cell);
                        }
                        self.on_confirmed(instance);
                    }
                    Ok(Answer::Applied(Applied { outcome: Outcome::Refused(refusal), .. }))
                        if refusal.code == Code::Conflict =>
                    {
                        held.was_behind(now.instant, serial);
                    }
                    // The cell says that this lease is not: a look will say so too, and only then is it ended.
                    Ok(_) => self.look(now, instance.cell),
                    Err(_) => held.renew_at = held.renew_at.min(now.instant + AGAIN),
                }
                self.arm(instance);
            }
            Some(Asked::Writes(instance)) => self.on_written(instance, call, result),
            Some(Asked::Rewrap(cell)) => self.look(now, cell),
            None => {}
        }
    }
}

impl Machine for Leases {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Described { description, local } => self.described(now, description, local),
            Input::Told { cell, told } => {
                if let Some(seen) = self.cells.get_mut(&cell).filter(|seen| seen.local) {
                    seen.told = told;
                }
            }
            Input::Drain(draining) => {
                self.draining = draining;
                self.let_go_of_all(now);
            }
            Input::Depart => {
                self.departs = true;
                self.let_go_of_all(now);
            }
            Input::Closed(cell) => self.closed(now, cell),
            Input::Granted(cell) if !self.cells.contains_key(&cell) => self.ask_about(now, cell),
            Input::Granted(cell) | Input::News(cell) => self.look(now, cell),
            Input::Unbound(cell) => {
                if let Some(seen) = self.cells.get(&cell).filter(|seen| !seen.local) {
                    self.outbox.push(Output::Distant(seen.told.read()));
                }
            }
            Input::Sleeps { cell, asleep } => self.local_sleeps(now, cell, asleep),
            Input::Received { from, cell, message: cell::Message::Surveyed { report, .. } } => {
                self.founder_answered(now, from, cell, &report);
            }
            Input::Received { from, cell, message } => self.hear(now, from, cell, &message),
            Input::PeerDown(peer) => self.wake_without(now, peer),
            Input::Instance { id, generation, change } => self.on_instance(now, id, generation, change),
            Input::Sealed { cell, key, wrapping } => self.sealed(now, cell, key, wrapping),
            Input::Write { context, instance, generation, writes } => {
                self.write(now, context, instance, generation, writes);
            }
            Input::Called { call, result } => self.on_called(now, call, result),
            Input::Fetched { content, here } => self.on_fetched(now, content, here),
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(due) = self.agenda.pop_due(now) {
            match due {
                Due::Instance(instance) => {
                    if self.held.get(&instance).is_some_and(|held| held.renew_at <= now.instant) {
                        self.renew(now, instance);
                    }
                    self.arm(instance);
                }
                Due::Content(content) => {
                    if let Some(size_bytes) = self.searches.again(content) {
                        self.outbox.push(Output::Fetch { from: self.identity.node(), content, size_bytes });
                    }
                }
                Due::Park(instance) => self.park_or_wake(now, instance),
                Due::Writes(instance) => self.flush(instance),
                Due::Secrets(cell) => self.take_turn(now, cell),
                Due::Key(instance) => self.wait_on(now, instance),
                Due::Founders(cell) => self.ask_founders(now, cell),
            }
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

fn key_of(cell: CellId) -> Blob {
    [KEEP_PREFIX, &cell.0].concat().into()
}

/// The session under which an `Idempotency-Key` of a tenant's client is remembered.
#[must_use]
pub fn session_of_key(cell: CellId, key: &str) -> SessionId {
    SessionId::of(&[&cell.0[..], key.as_bytes()].concat())
}
