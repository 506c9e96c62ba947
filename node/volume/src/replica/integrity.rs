//! The rules that keep one operator from changing the group alone. This is part of apply, from version 4 on.
use std::collections::{BTreeMap, BTreeSet};

use bocage_base::id::ContentHash;
use bocage_membership::attestation::chain;
use minicbor::{Decode, Encode};
use raft::eraftpb::Entry;

use super::{
    command::{Action, Change, Command, Content, Operator, Reason},
    control::Control,
    motion::{Motion, Seal},
    planted, version,
};
use crate::{Deed, Error, GroupId, MEMBERS_MAX, Node, Order, Result, codec::decode};

/// Orders that are remembered one by one. Older ones are rejected by their time.
const SPENT_MAX: usize = 32;

/// A log index and the root of the data there. Replicas that had this root and share a running digest have equal data.
pub(crate) type Anchor = (u64, ContentHash);
/// Of a group that had no data when its running digest began.
pub(super) const EMPTY: Anchor = (0, ContentHash([0; 32]));

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Integrity {
    /// The running digest, and the hash of the last entry in it.
    #[n(0)]
    pub digest: ContentHash,
    #[n(1)]
    pub link: ContentHash,
    /// After an upgrade or a recovery, the first snapshot sets it.
    #[n(2)]
    pub anchor: Option<Anchor>,
    /// Of the desired nodes, and of members that have yet to leave.
    #[n(3)]
    operators: BTreeMap<Node, Operator>,
    #[n(4)]
    pub spent: Vec<Order>,
    #[n(5)]
    spent_until_ms: u64,
    #[n(6)]
    pub cut: Option<Cut>,
    #[n(7)]
    staged: Option<Staged>,
}

/// An index at which every replica computes the root of its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Cut {
    #[n(0)]
    pub index: u64,
    /// The member that asked for it.
    #[n(1)]
    pub member: u64,
    /// With a reason, each also stores a snapshot.
    #[n(2)]
    pub reason: Option<Reason>,
}

/// The last stage that an order opened.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
struct Staged {
    #[n(0)]
    index: u64,
    #[n(1)]
    has_safety_snapshot: bool,
    /// The tree in the trash that it copies.
    #[n(2)]
    undeletes: Option<u64>,
}

impl Control {
    pub(super) fn begin_integrity(&mut self) {
        let is_empty = self.epoch.is_none() && self.last_tree == self.volumes.len() as u64 && self.recovery == 0;
        let digest = self.fingerprint();
        self.integrity.get_or_insert(Box::new(Integrity {
            digest,
            link: digest,
            anchor: is_empty.then_some(EMPTY),
            operators: BTreeMap::new(),
            spent: Vec::new(),
            spent_until_ms: 0,
            cut: None,
            staged: None,
        }));
    }

    pub(super) fn extend_digest(&mut self, entry: &Entry) {
        let Some(integrity) = &mut self.integrity else { return };
        let mut hasher = blake3::Hasher::new();
        // The payload comes first, so that it is aligned with the hash's chunks.
        hasher.update(&entry.data).update(&entry.term.to_le_bytes()).update(&[entry.entry_type as u8]);
        integrity.link = ContentHash(hasher.finalize().into());
        integrity.digest = chain(integrity.digest, integrity.link);
    }

    pub(crate) fn is_guarded(&self) -> bool {
        self.integrity.is_some()
    }

    pub(crate) fn cut(&self) -> Option<Cut> {
        self.integrity.as_ref()?.cut.filter(|cut| cut.index == self.applied)
    }

    pub(super) fn note_operators(&mut self) {
        let (Some(integrity), Some(plan)) = (&mut self.integrity, &self.plan) else { return };
        integrity.operators.extend(plan.operators.iter().flatten());
        integrity.operators.retain(|node, _| plan.wants(*node) || self.members.values().any(|it| it.node == *node));
    }

    /// A node that has been in no plan since version 4 counts as its own operator.
    pub(super) fn operator_of(&self, node: Node) -> Operator {
        self.integrity.as_ref().and_then(|it| it.operators.get(&node).copied()).unwrap_or(node.0.into())
    }

    /// Whether these nodes may decide: two operators, a majority of the desired voters, or the only voter.
    pub(super) fn are_enough(&self, mut nodes: BTreeSet<Node>) -> bool {
        let plan = self.plan.as_ref();
        nodes.retain(|node| plan.is_some_and(|plan| plan.wants(*node)) || self.member_at(*node).is_some());
        if plan.map_or(self.members.len(), |plan| plan.nodes().count()) < 3 || planted!(OneSealSuffices) {
            return !nodes.is_empty();
        }
        nodes.iter().map(|node| self.operator_of(*node)).collect::<BTreeSet<_>>().len() > 1
            || plan.is_some_and(|plan| plan.is_majority(&nodes))
            || (self.voters().count() == 1 && self.voters().all(|id| nodes.contains(&self.members[&id].node)))
    }

    /// The command to apply, if the entry has the seals that it needs.
    pub(super) fn unseal(&mut self, group: GroupId, command: Command) -> Option<Command> {
        match command {
            Command::Sealed(..) if !self.is_guarded() => None,
            Command::Sealed(motion, seals) => self.carry(group, *motion, &seals),
            command => (!self.is_guarded() || !command.needs_seals()).then_some(command),
        }
    }

    fn carry(&mut self, group: GroupId, motion: Motion, seals: &[Seal]) -> Option<Command> {
        let subject = motion.subject(group, self.recovery);
        let signers = seals.iter().take(MEMBERS_MAX).filter_map(|seal| seal.signer(subject)).collect();
        let command: Command = decode(&motion.command.0).ok().filter(|_| self.are_enough(signers))?;
        if command.actor().is_some_and(|member| self.node_of(member) != Some(motion.by)) {
            return None;
        }
        let (Some(mut order), Command::Request { id, after, action }) = (motion.order, &command) else {
            return Some(command);
        };
        if self.is_spent(&order) || !self.is_new_request(*id, *after) {
            return None;
        }
        let is_wanted = |name: &String| matches!(&order.deed, Deed::Undelete(wanted, _) if wanted == name);
        let undeletes = self.trashed().iter().rfind(|it| is_wanted(&it.name)).map(|it| it.volume.tree);
        let integrity = self.integrity.as_mut()?;
        if let Action::Stage { .. } = action {
            (self.stage, integrity.staged) =
                (None, Some(Staged { index: self.applied, has_safety_snapshot: false, undeletes }));
        }
        // A replica that was absent needs the warrant before it deletes its copy of a snapshot.
        if !matches!(order.deed, Deed::DeleteSnapshot(_)) {
            order.warrant.clear();
        }
        integrity.spent.push(order);
        integrity.spent.sort_by_key(|order| order.time_ms);
        if integrity.spent.len() > SPENT_MAX {
            integrity.spent_until_ms = integrity.spent.remove(0).time_ms;
        }
        Some(command)
    }

    pub(super) fn is_spent(&self, order: &Order) -> bool {
        let Some(integrity) = self.integrity.as_ref().filter(|_| !planted!(ReplayableOrders)) else { return false };
        order.time_ms <= integrity.spent_until_ms || integrity.spent.iter().any(|it| it.nonce == order.nonce)
    }

    pub(super) fn begin_cut(&mut self, member: u64, reason: Option<Reason>) -> Result<u64> {
        // A safety snapshot is exempt from the quota.
        let is_allowed = reason != Some(Reason::Safety) || self.stage.is_some();
        let integrity = self.integrity.as_mut().filter(|_| is_allowed).ok_or(Error::Fenced)?;
        integrity.cut = Some(Cut { index: self.applied, member, reason });
        Ok(self.applied)
    }

    /// Admits one daily snapshot a day and one safety snapshot an order, so that no flood displaces older ones.
    pub(super) fn add_cut(&mut self, member: u64, at: Anchor, content: Content) -> Result<()> {
        let is_due = match content.reason {
            Reason::Manual => true,
            Reason::Daily => self.needs_daily_snapshot(content.time),
            Reason::Safety => {
                self.stage.as_ref().is_some_and(|stage| stage.member == member)
                    && self.staged().is_none_or(|it| !it.has_safety_snapshot && it.index < at.0)
            }
        };
        if !(is_due || planted!(UnlimitedSnapshots)) || self.snapshots.values().any(|it| it.content == content) {
            return Err(Error::Fenced);
        }
        self.add_snapshot(member, content)?;
        if let Some(integrity) = &mut self.integrity {
            integrity.anchor.get_or_insert(at);
            if let Some(staged) = &mut integrity.staged {
                staged.has_safety_snapshot |= content.reason == Reason::Safety;
            }
        }
        Ok(())
    }

    fn staged(&self) -> Option<&Staged> {
        self.integrity.as_ref()?.staged.as_ref()
    }

    /// Fails without a safety snapshot. Returns the tree that leaves the trash with the swap.
    pub(super) fn check_swap(&self) -> Result<Option<u64>> {
        self.staged().map_or(Ok(None), |it| it.has_safety_snapshot.then_some(it.undeletes).ok_or(Error::Fenced))
    }

    /// A leader can bring in only desired nodes, and cannot make itself the only voter.
    pub(super) fn follows_plan(&self, change: Change) -> bool {
        let should_vote = |id| self.plan.as_ref().zip(self.node_of(id)).is_some_and(|it| it.0.voters.contains(&it.1));
        match change {
            _ if !self.is_guarded() || planted!(AnyChange) => true,
            Change::Add(_, node) => self.plan.as_ref().is_some_and(|plan| plan.wants(node)),
            Change::Promote(id) => should_vote(id),
            Change::Demote(id) => self
                .plan
                .as_ref()
                .is_some_and(|plan| self.voters().count() > 2 || (plan.voters.len() == 1 && !should_vote(id))),
            Change::Remove(_) => true,
        }
    }

    /// What a snapshot stores of the state, which must not depend on the build that writes it.
    pub(crate) fn for_snapshot(&self) -> Self {
        let mut it = Self::default();
        (it.applied, it.term, it.recovery, it.last_tree) = (self.applied, self.term, self.recovery, self.last_tree);
        (it.members, it.volumes) = (self.members.clone(), self.volumes.clone());
        // Version 4 has not changed the format of the data.
        it.raised = Some(version::THIRD);
        it
    }
}
