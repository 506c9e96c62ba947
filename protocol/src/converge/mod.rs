//! Converging state: key-value stores that every node of an app writes for itself, in a cut as well, and that are merged
//! whenever two of them can speak.
//!
//! ```text
//!   guest or person ──Asked──→ here? ──no──→ the cell (strong), as ever
//!                               │yes
//!                 to this node's disk ──durable──→ answer ──Delta──→ the app's other nodes
//!                                                            ⇅ Have, when links come up and after changes
//! ```
//!
//! What keys hold is a matter of [`value`] alone, in which order writes stand one of [`clock`]. `stores` is one app's state, `keep`
//! how it lies on disk, `company` who shares it, `peer` what is known of each, `sharing` when it is said to whom. The app's members, home and away, and the holders of its leases share
//! it, as this node last knew them: a cut changes nothing of that.
pub mod clock;
mod company;
mod heirs;
mod io;
mod keep;
mod peer;
mod sharing;
mod slots;
mod stores;
#[cfg(test)]
mod tests;
pub mod value;
pub mod vector;
pub mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use clock::Clock;
pub use company::FORMER_KEPT;
use heirs::Heirs;
pub use io::{Input, Output};
use keep::Found;
pub use keep::OPS_MAX;
pub use sharing::FILL_MAX;
use sharing::{Sharing, Work};
use slots::Slots;
pub use stores::{BYTES_MAX, MERGED_BYTES_MAX};
pub use wire::Message;

pub use crate::placement::STORES_MAX;
use crate::{
    agenda::Agenda,
    cell::{self, Description, Query, TenantAction, Write},
    codec::Blob,
    command::Command,
    context::Context,
    id::{CellId, DiskId, NodeId},
    machine::{Deadline, Machine, Outbox},
    property::{Properties, Witness},
    random::Seed,
    refusal::{Code, Refusal},
    store::Rot,
    time::Now,
};

/// See the module.
#[derive(Debug)]
pub struct Converge {
    me: NodeId,
    slots: Slots,
    clock: Clock,
    shared: BTreeMap<CellId, Sharing>,
    heirs: Heirs,
    linked: BTreeSet<NodeId>,
    /// Of the cell that the next input is about.
    view: Option<Arc<Description>>,
    agenda: Agenda<CellId>,
    outbox: Outbox<Output>,
}

impl Converge {
    /// With what the disk holds of earlier.
    #[must_use]
    pub fn open(
        me: NodeId,
        seed: Seed,
        keyed: &BTreeMap<Blob, Blob>,
        rot: &Rot,
        (disk, boots): (DiskId, u64),
        now: Now,
    ) -> Self {
        let mut this = Self {
            me,
            slots: Slots::new(seed, me, disk, boots),
            clock: Clock::default(),
            shared: BTreeMap::new(),
            heirs: Heirs::open(keyed),
            linked: BTreeSet::new(),
            view: None,
            agenda: Agenda::default(),
            outbox: Outbox::default(),
        };
        for (cell, mut found) in keep::found(keyed, &rot.keys) {
            found.doubtful |= rot.unnamed > 0;
            for (_, _, held) in found.stores.entries() {
                if let Some(latest) = held.latest() {
                    this.clock.hear(now.wall, latest);
                }
            }
            let has_left = found.company.left.is_some();
            this.shared.insert(cell, Sharing::open(me, cell, found, this.slots.fresh(), now));
            if has_left {
                this.want(cell);
            }
            this.step(now, cell);
        }
        this
    }

    /// The cell of which an input wants to know how it is here.
    #[must_use]
    pub fn concerns(input: &Input) -> Option<CellId> {
        match input {
            Input::Asked { command, .. } => match &**command {
                Command::Write { instance, .. } | Command::GuestRead { instance, .. } => Some(instance.cell),
                Command::Read { cell, .. } | Command::Submit { cell, .. } => Some(*cell),
                _ => None,
            },
            Input::Over(_)
            | Input::Ended { .. }
            | Input::Described(_)
            | Input::Received { .. }
            | Input::PeerUp(_)
            | Input::PeerDown(_)
            | Input::Persisted { .. }
            | Input::PersistFailed { .. } => None,
        }
    }

    /// How the cell is that the next input concerns, if it has a replica or a lease here.
    pub fn look(&mut self, view: Option<Arc<Description>>) {
        self.view = view;
    }

    /// What this node holds of an app, for who compares: each key that there is, with its value.
    #[must_use]
    pub fn shown(&self, cell: CellId) -> BTreeMap<(String, String), Blob> {
        let entries = self.shared.get(&cell).into_iter().flat_map(|it| it.stores.entries());
        entries.filter_map(|(store, key, held)| Some(((store.clone(), key.clone()), held.value()?))).collect()
    }

    fn asked(&mut self, now: Now, context: Context, command: Box<Command>) {
        let view = self.view.take();
        let Some(description) = view.filter(|it| !it.policy.converging.is_empty()) else {
            return self.outbox.push(Output::Elsewhere { context, command });
        };
        let stores = named(&command);
        let converges = |store: &String| description.policy.converges(store);
        if !stores.iter().any(converges) {
            return self.outbox.push(Output::Elsewhere { context, command });
        }
        let request = context.request;
        let refuse = |code, detail: &str| Output::Refuse { request, refusal: Refusal::definite(code, detail) };
        if !stores.iter().all(converges) {
            let detail = "a request cannot mix strong and CRDT stores: use separate requests";
            return self.outbox.push(refuse(Code::Invalid, detail));
        }
        if description.is_erased() || (description.removed.is_some() && !matches!(*command, Command::Read { .. })) {
            return self.outbox.push(refuse(Code::Expired, "this app was deleted by its tenant"));
        }
        let op = context.op;
        let cell = description.cell;
        let work = match *command {
            Command::Write { instance, generation, writes } => {
                let mine = |lease: &&cell::LeaseInfo| lease.instance == instance && lease.node == self.me;
                if description.leases.iter().find(mine).is_none_or(|lease| lease.generation != generation) {
                    return self.outbox.push(refuse(Code::Fenced, "this instance no longer has a lease on this node"));
                }
                Work::Write { request, op, writes }
            }
            Command::Submit { command, .. } => {
                let Some(writes) = written(&command) else {
                    return self.outbox.push(refuse(Code::Invalid, "the tenant's command cannot be read"));
                };
                Work::Write { request, op, writes }
            }
            Command::GuestRead { queries, .. } => Work::Read { request, guest: true, queries, description },
            Command::Read { queries, .. } => Work::Read { request, guest: false, queries, description },
            _ => return,
        };
        let Some(sharing) = self.shared.get_mut(&cell) else {
            let detail = "this node is still fetching the app's CRDT stores; try again in a moment";
            return self.outbox.push(refuse(Code::Unreachable, detail));
        };
        sharing.ask(work, &mut self.outbox);
        self.step(now, cell);
    }

    fn described(&mut self, now: Now, description: &Description) {
        if description.is_erased() {
            return self.over(now, description);
        }
        let cell = description.cell;
        let belongs = self.belongs(description);
        let wanted = !description.policy.converging.is_empty();
        if !self.shared.contains_key(&cell) {
            if !belongs || !wanted {
                return;
            }
            let sharing = Sharing::open(self.me, cell, Found::default(), self.slots.fresh(), now);
            self.shared.insert(cell, sharing);
        }
        let Some(sharing) = self.shared.get_mut(&cell).filter(|_| belongs) else { return };
        if sharing.described(now, description, &self.linked) {
            self.want(cell);
        }
        self.step(now, cell);
    }

    fn belongs(&self, description: &Description) -> bool {
        description.members.iter().any(|member| member.node == self.me)
            || description.leases.iter().any(|lease| lease.node == self.me)
    }

    fn over(&mut self, now: Now, description: &Description) {
        let (cell, removed) = (description.cell, description.removed.is_some());
        let is_without_it = !self.belongs(description);
        let Some(sharing) = self.shared.get_mut(&cell) else { return };
        // It may know nobody else who stays.
        if is_without_it {
            sharing.described(now, description, &self.linked);
        }
        sharing.leave(now, removed);
        self.want(cell);
        self.step(now, cell);
    }

    fn want(&mut self, cell: CellId) {
        let nodes = self.shared.get(&cell).map(Sharing::wanted).unwrap_or_default();
        self.outbox.push(Output::Want { cell, nodes });
    }

    fn step(&mut self, now: Now, cell: CellId) {
        let Some(sharing) = self.shared.get_mut(&cell) else { return };
        sharing.step(now, &mut self.clock, &mut self.slots, &mut self.outbox);
        if sharing.done {
            let mut batch = sharing.drop_all();
            batch.ops.extend(self.heirs.remember(cell, sharing.heirs(), now.wall));
            for to in sharing.farewell() {
                self.outbox.push(Output::Send { to, cell, message: Message::Gone { heirs: self.heirs.of(cell) } });
            }
            self.outbox.push(Output::Forget { cell, batch });
            self.shared.remove(&cell);
            self.want(cell);
            return self.agenda.set(cell, None);
        }
        self.agenda.set(cell, sharing.deadline(now));
    }
}

/// The stores that a request names.
fn named(command: &Command) -> BTreeSet<String> {
    let of_writes = |writes: &[Write]| writes.iter().map(|write| write.store().to_owned()).collect();
    match command {
        Command::Write { writes, .. } => of_writes(writes),
        Command::GuestRead { queries, .. } | Command::Read { queries, .. } => {
            queries.iter().filter_map(Query::store).map(str::to_owned).collect()
        }
        Command::Submit { command, .. } => written(command).map(|writes| of_writes(&writes)).unwrap_or_default(),
        _ => BTreeSet::new(),
    }
}

/// What a tenant's command writes, if that is what it does.
fn written(command: &cell::Command) -> Option<Vec<Write>> {
    let cell::Command::Tenant { signed, .. } = command else { return None };
    match signed.open().ok()?.action {
        TenantAction::Write(writes) => Some(writes),
        TenantAction::Release(_)
        | TenantAction::Rollback { .. }
        | TenantAction::Scale { .. }
        | TenantAction::Secrets(_)
        | TenantAction::Authority(_)
        | TenantAction::Remove => None,
    }
}

impl Properties for Converge {
    fn properties(&self, witness: &mut dyn Witness) {
        self.shared.values().for_each(|sharing| sharing.properties(witness));
    }
}

impl Converge {
    /// Whom it takes for linked.
    pub(crate) fn linked_peers(&self) -> impl Iterator<Item = NodeId> {
        self.linked.iter().copied()
    }
}

impl Machine for Converge {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.outbox.begin_step();
        match input {
            Input::Asked { context, command } => self.asked(now, context, command),
            Input::Described(description) => self.described(now, &description),
            Input::Over(description) => self.over(now, &description),
            Input::Ended { cell, line, survivor } => {
                if let Some(sharing) = self.shared.get_mut(&cell) {
                    sharing.line_ended(now, line, survivor, &self.linked);
                    self.step(now, cell);
                }
            }
            Input::Received { from, cell, message } => {
                if let Some(sharing) = self.shared.get_mut(&cell) {
                    if let Some(message) = sharing.release(from, &message) {
                        return self.outbox.push(Output::Send { to: from, cell, message });
                    }
                    if sharing.received(now, from, message, &mut self.slots, &self.linked) {
                        self.want(cell);
                    }
                    self.step(now, cell);
                } else if matches!(message, Message::Have { ask: true, .. }) {
                    let message = Message::Gone { heirs: self.heirs.of(cell) };
                    self.outbox.push(Output::Send { to: from, cell, message });
                }
            }
            Input::PeerUp(node) => self.link(now, node, true),
            Input::PeerDown(node) => self.link(now, node, false),
            Input::Persisted { cell, write } => {
                if let Some(sharing) = self.shared.get_mut(&cell) {
                    sharing.persisted(write, &mut self.outbox);
                    self.step(now, cell);
                }
            }
            Input::PersistFailed { cell, fault } => {
                if let Some(sharing) = self.shared.get_mut(&cell) {
                    sharing.persist_failed(&fault, &mut self.outbox);
                    self.agenda.set(cell, None);
                }
            }
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        self.outbox.begin_step();
        while let Some(cell) = self.agenda.pop_due(now) {
            self.step(now, cell);
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.agenda.first()
    }
}

impl Converge {
    fn link(&mut self, now: Now, node: NodeId, up: bool) {
        if up {
            self.linked.insert(node);
        } else {
            self.linked.remove(&node);
        }
        for cell in self.shared.keys().copied().collect::<Vec<_>>() {
            if let Some(sharing) = self.shared.get_mut(&cell)
                && sharing.admits(node)
            {
                sharing.link(now, node, up);
                self.step(now, cell);
            }
        }
    }
}
