//! Collects the seals for this replica's motions, and judges those of its peers by what it knows itself.
//!
//! Seals are collected before a command enters the log. A follower that refused an entry instead would block all later
//! ones, and could not judge an old entry when it catches up.
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use bocage_base::id::ContentHash;
use bytes::Bytes;

use super::{
    Event, Replica, SILENCE_MAX, TICK,
    command::{Action, Command},
    disk::Disk,
    message::Note,
    motion::{Motion, Seal},
    planted,
};
use crate::{
    Error, Node, Notice, Order, Result, WARRANT_BYTES_MAX,
    codec::{Data, decode, encode},
};

/// A restore verifies its whole snapshot before it uses its order.
const ORDER_AGE_MS_MAX: u64 = 2 * 3_600_000;
const ORDERS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Approvals {
    /// Verified by this node's daemon, oldest first.
    pub orders: VecDeque<Order>,
    polls: BTreeMap<ContentHash, Poll>,
    /// Each peer's last motion that could not be judged yet.
    undecided: BTreeMap<Node, Motion>,
}

#[derive(Default)]
struct Poll {
    seals: BTreeMap<Node, Seal>,
    refusals: BTreeSet<Node>,
    ask_at: Duration,
}

impl<D: Disk> Replica<D> {
    /// Takes an order that this node's daemon has verified.
    pub(crate) fn authorise(&mut self, order: Order) {
        if self.approvals.orders.contains(&order) {
            return;
        }
        if order.node == self.me.node {
            self.broadcast(&Note::Warrant(Data::copy(&order.warrant)));
        }
        if self.approvals.orders.len() == ORDERS_MAX {
            self.approvals.orders.pop_front();
        }
        self.approvals.orders.push_back(order);
        self.review_vault(false);
        self.reconsider();
    }

    pub(super) fn check_warrant(&mut self, warrant: &[u8]) {
        if warrant.len() <= WARRANT_BYTES_MAX && self.approvals.orders.iter().all(|it| it.warrant != warrant) {
            self.events.push(Event::Notice(Notice::Warrant(warrant.into())));
        }
    }

    /// The newest order that lets this node take the action.
    pub(super) fn order_for(&self, action: &Action) -> Option<Order> {
        self.approvals.orders.iter().rfind(|order| self.permits(order, self.me.node, action)).cloned()
    }

    fn permits(&self, order: &Order, node: Node, action: &Action) -> bool {
        order.node == node
            && order.deed.covers(action)
            && order.time_ms.abs_diff((self.wall_clock)()) <= ORDER_AGE_MS_MAX
            && !self.control.is_spent(order)
    }

    /// The entry for a command, or `None` while it lacks seals. Call it again until it has them.
    pub(super) fn sealed(&mut self, command: &Command, order: Option<&Order>) -> Result<Option<Bytes>> {
        if !self.control.is_guarded() || !command.needs_seals() {
            return Ok(Some(encode(command)));
        }
        let motion = Motion { by: self.me.node, command: Data::of(command), order: order.cloned() };
        let subject = self.subject(&motion);
        let mut poll = self.approvals.polls.remove(&subject).unwrap_or_default();
        if !poll.seals.contains_key(&self.me.node) {
            match self.judge(&motion) {
                Some(true) => poll.seals.extend(self.seal(subject).map(|seal| (self.me.node, seal))),
                Some(false) => return Err(rejection(command)),
                None => {}
            }
        }
        if self.control.are_enough(poll.seals.keys().copied().collect()) {
            return Ok(Some(encode(&Command::Sealed(Box::new(motion), poll.seals.into_values().collect()))));
        }
        let open = &self.contacts() - &poll.refusals;
        if !poll.refusals.is_empty() && !self.control.are_enough(open.iter().copied().chain([self.me.node]).collect()) {
            return Err(rejection(command));
        }
        if self.now >= poll.ask_at {
            poll.ask_at = self.now + TICK;
            for node in open.into_iter().filter(|node| !poll.seals.contains_key(node)) {
                self.tell(node, Note::Motion(motion.clone()));
            }
        }
        self.approvals.polls.insert(subject, poll);
        Ok(None)
    }

    pub(super) fn forget_polls(&mut self) {
        self.approvals.polls.retain(|_, poll| self.now < poll.ask_at + SILENCE_MAX);
        self.approvals.undecided.clear();
    }

    pub(super) fn count_seal(&mut self, from: Node, subject: ContentHash, seal: Option<Seal>) {
        let Some(poll) = self.approvals.polls.get_mut(&subject) else { return };
        match seal.filter(|seal| seal.signer(subject) == Some(from)) {
            Some(seal) => drop(poll.seals.insert(from, seal)),
            None => drop(poll.refusals.insert(from)),
        }
        self.review = true;
    }

    pub(super) fn consider(&mut self, motion: Motion) {
        if let Some(approves) = self.judge(&motion) {
            let subject = self.subject(&motion);
            self.tell(motion.by, Note::Verdict(subject, approves.then(|| self.seal(subject)).flatten()));
            return;
        }
        if let Some(order) = &motion.order {
            self.check_warrant(&order.warrant);
        }
        self.approvals.undecided.insert(motion.by, motion);
    }

    /// Call this when the replica has learnt something that a motion may be waiting for.
    pub(super) fn reconsider(&mut self) {
        for motion in std::mem::take(&mut self.approvals.undecided).into_values() {
            self.consider(motion);
        }
    }

    pub(super) fn subject(&self, motion: &Motion) -> ContentHash {
        motion.subject(self.disk().group(), self.me.plan.recovery)
    }

    pub(super) fn seal(&self, subject: ContentHash) -> Option<Seal> {
        Seal::new(self.me.guard.as_ref()?, subject)
    }

    /// `None` if this replica or its daemon may only be behind.
    fn judge(&self, motion: &Motion) -> Option<bool> {
        let (guard, own) = (self.me.guard.as_ref().filter(|guard| !guard.has_left)?, &self.me.plan);
        match (decode(&motion.command.0).ok()?, &motion.order) {
            (Command::Attach { epoch, .. }, None) => {
                let is_leased = guard.writers.iter().any(|it| it.0 == motion.by && it.1.contains(&epoch.lease));
                (is_leased || planted!(AnyEpoch)).then_some(true)
            }
            (Command::Configure(plan), None) => {
                ((plan.is_like(own) && plan.revision <= own.revision) || planted!(AnyPlan)).then_some(true)
            }
            (Command::Raise(version), None) => Some(version <= self.supports),
            (Command::Request { action, .. }, Some(order)) if self.permits(order, motion.by, &action) => {
                (self.approvals.orders.contains(order) || planted!(UncheckedWarrants)).then_some(true)
            }
            (Command::Request { action: Action::AddCut { at, content, .. }, .. }, None) => self.has_made(at, content),
            (Command::Request { action: Action::DeleteSnapshot(id), .. }, None) => Some(self.has_expired(id)),
            (Command::Request { action: Action::DiscardTree(tree), .. }, None) => {
                Some(self.expired_trees.contains(&tree))
            }
            _ => Some(false),
        }
    }
}

fn rejection(command: &Command) -> Error {
    Error::Invalid(match command {
        Command::Request { action: Action::AddCut { .. } | Action::AddSnapshot { .. }, .. } => {
            "too few replicas have room for the snapshot, or made the same one\n\
             Delete snapshots if space is short, and try again."
        }
        _ => "the replicas need a new request that the tenant has signed\nRun the command again, at an upgraded node.",
    }.into())
}
