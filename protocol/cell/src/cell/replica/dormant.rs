//! A replica that has slept for long leaves memory: its disk holds the rest, and a [`Dormant`] stands in its place.
//!
//! It comes back as a restart would bring it, but for what only memory knew: whether it leads or whom it follows, how long
//! that one had been silent, how far it knew its log to be agreed, and as of when a copy is proven. So it comes back
//! *asleep*, in its term and role, and whatever it was brought back for finds it as if it had never left. Nobody votes
//! twice: term and vote are on disk, and whoever believed in a leader still does.
use std::sync::Arc;

use bocage_base::{
    id::{CellId, NodeId, ReplicaId},
    machine::{Machine as _, Outbox},
    random::Seed,
    refusal::{Code, Refusal},
    time::{Instant, Now, Timestamp},
};
use bocage_membership::{
    identity::{Admitted, NodeIdentity},
    record::Keyring,
};
use bocage_store::store::CellBoot;
use raft::StateRole;

use super::{Replica, Standing};
use crate::cell::{Base, CellConfig, Description, Folder, Holding, Output, State, Told};

/// What stays in memory of a replica that left it.
#[derive(Clone, Debug)]
pub struct Dormant {
    id: ReplicaId,
    /// As raft knows who leads; itself, if it does.
    leader: u64,
    term: u64,
    /// The vote that it gave in this term.
    vote: u64,
    /// Where its log ends, all of it agreed and applied.
    index: u64,
    log_term: u64,
    /// Of the state there.
    digest: [u8; 32],
    /// Cell time there.
    stamp: Timestamp,
    /// Ticks since a leader last spoke, for a follower.
    silent: usize,
    /// Ticks that its election took, for a leader.
    canvassed: u16,
    /// Of a copy away.
    standing: Option<Standing>,
    can_hand_over: bool,
    /// Where members were that left.
    left: Box<[NodeId]>,
    /// Whose loss wakes it.
    relies_on: Box<[NodeId]>,
    told: Told,
    reminders: super::audit::Reminders,
}

impl Dormant {
    /// The head of its state.
    #[must_use]
    pub fn description(&self) -> Arc<Description> {
        self.told.read()
    }

    /// Makes what it keeps of that head small.
    pub fn fold(&mut self, folder: &mut Folder) -> Told {
        self.told = folder.fold(&self.told.read());
        self.told.clone()
    }

    /// Whether it leads its cell.
    #[must_use]
    pub const fn leads(&self) -> bool {
        self.leader == self.id.0
    }

    /// See [`Replica::can_hand_over`].
    #[must_use]
    pub const fn can_hand_over(&self) -> bool {
        self.can_hand_over
    }

    /// See [`Replica::standing`].
    #[must_use]
    pub const fn standing(&self) -> Option<Standing> {
        self.standing
    }

    /// See [`Replica::closed`].
    pub fn closed(&mut self, as_of: Instant) {
        if let Some(standing) = &mut self.standing {
            standing.proven = standing.proven.max(Some(as_of));
        }
    }

    /// Whether the loss of this node wakes it.
    #[must_use]
    pub fn relies_on(&self, node: NodeId) -> bool {
        self.relies_on.contains(&node)
    }

    /// Whether what is known of its parties' keys changed: a leader may have to act upon that.
    #[must_use]
    pub fn is_touched(&self, before: &Keyring, after: &Keyring) -> bool {
        let description = self.told.read();
        let tenant = description.tenant.into();
        let members = description.members.iter().map(|member| (member.operator, member.node));
        let mut hosted = members.chain(description.leases.iter().map(|lease| (lease.operator, lease.node)));
        before.lineage(tenant) != after.lineage(tenant)
            || hosted.any(|(operator, node)| before.ruling(operator, node) != after.ruling(operator, node))
    }

    /// Whether the operator of one of its members was excluded meanwhile: the voters have to say that they miss it.
    #[must_use]
    pub fn has_lost_a_member(&self, before: &Admitted, after: &Admitted) -> bool {
        let is_lost = |operator| after.excluded(operator) && !before.excluded(operator);
        let description = self.told.read();
        description.members.iter().any(|member| is_lost(&member.operator))
    }

    /// See [`Replica::holding`]. On node `me`; `stopped`: why it cannot come back.
    #[must_use]
    pub fn holding(&self, me: NodeId, stopped: Option<&str>) -> Holding {
        let description = self.told.read();
        let Description { line, members, policy, tenant, app, .. } = &*description;
        Holding {
            line: *line,
            base: Base { node: me, replica: self.id, term: self.log_term, index: self.index },
            committed: self.index,
            votes: members.iter().any(|member| member.replica == self.id && member.votes),
            stamp: self.stamp,
            // Whoever sleeps is one of a majority, or somebody would have been missed.
            alone_ms: Some(0),
            leader: members.iter().find(|member| member.replica.0 == self.leader).map(|member| member.node),
            members: members.iter().map(|member| (member.node, member.jurisdiction, member.votes)).collect(),
            left: self.left.to_vec(),
            home: policy.home.clone(),
            recoverers: policy.recovery.clone(),
            stopped: stopped.map(str::to_owned),
            tenant: *tenant,
            app: app.clone(),
        }
    }
}

impl Replica {
    /// What stays in memory if it leaves now. `None`: it must stay, for it is awake, or something is under way.
    #[must_use]
    pub fn dormant(&self) -> Option<Dormant> {
        let (state, raft) = (self.state.as_ref()?, &self.raw.raft);
        let index = raft.raft_log.last_index();
        let known = |leader: bool| !leader || raft.prs().iter().all(|(_, progress)| progress.matched == index);
        // Reloading a large index would stall the node on the first request after every pause.
        let is_large_bucket = state.policy().is_bucket() && state.bytes() > 4 << 20;
        let rests = self.stopped.is_none()
            && !is_large_bucket
            && self.is_asleep()
            && self.next_search().is_none()
            && self.rests_at(index)
            && !raft.has_pending_conf()
            && !self.contact.is_beginning()
            && known(self.is_leader());
        if !rests || !matches!(raft.state, StateRole::Leader | StateRole::Follower) {
            return None;
        }
        Some(Dormant {
            id: self.id,
            leader: raft.leader_id,
            term: raft.term,
            vote: raft.vote,
            index,
            log_term: raft.raft_log.last_term(),
            digest: state.digest(),
            stamp: state.time(),
            silent: raft.election_elapsed,
            canvassed: self.elections.canvassed,
            standing: self.standing(),
            can_hand_over: self.can_hand_over(),
            left: state.left().map(|(_, node)| node).collect(),
            relies_on: self.relied_on().into_iter().collect(),
            told: Told::Whole(self.description.clone()?),
            reminders: self.reminders(),
        })
    }

    /// Brings a replica back that left memory, asleep as it was. It must then be told what has become of nodes and keys.
    ///
    /// # Errors
    /// When what is on disk is not what it left there: it must not speak again before somebody has looked.
    pub fn resume(
        config: CellConfig,
        seed: Seed,
        me: NodeIdentity,
        dormant: &Dormant,
        mut boot: CellBoot,
        now: Now,
    ) -> Result<Self, Refusal> {
        let description = dormant.description();
        let cell: CellId = description.cell;
        // A commit alone is not worth a write: the disk may know of an earlier one.
        boot.hard_state.commit = boot.hard_state.commit.max(dormant.index);
        let mut this = Self::read(config, seed, me, cell, boot, now)?;
        let raft = &this.raw.raft;
        this.writes.found_durable(raft.term, raft.vote, raft.raft_log.committed);
        this.contained(now, |_| {});
        if let Some(why) = this.differs_from(dormant) {
            let detail = format!("the replica of cell {cell:?} on disk changed while it was unloaded: {why}");
            return Err(Refusal::definite(Code::DiskFailed, detail));
        }
        this.take_role(dormant);
        this.resume_audit(&dormant.reminders);
        this.description = Some(description);
        this.contained(now, |_| {});
        this.sleep_on();
        if let Some(proven) = dormant.standing.and_then(|standing| standing.proven) {
            this.closed(proven);
        }
        // All of this was said when it was new. What it writes must still become durable.
        let mut outbox = Outbox::default();
        while let Some(output) = this.poll_output() {
            if matches!(output, Output::Persist { .. }) {
                outbox.push(output);
            }
        }
        this.outbox = outbox;
        Ok(this)
    }

    fn differs_from(&self, dormant: &Dormant) -> Option<String> {
        if let Some(why) = self.stopped() {
            return Some(why.to_owned());
        }
        let raft = &self.raw.raft;
        let found = (self.id, raft.term, raft.vote, raft.raft_log.last_index());
        let left = (dormant.id, dormant.term, dormant.vote, dormant.index);
        if found != left {
            return Some(format!("replica, term, vote and index are {found:?}, expected {left:?}"));
        }
        let digest = self.state.as_ref().map(State::digest);
        (digest != Some(dormant.digest)).then(|| "the state digest differs".to_owned())
    }

    /// Leads or follows as it did. raft knows only how to start as a follower of nobody; but a leader that never stopped, whose
    /// members had all it has when it fell asleep, is one still: nobody else was elected in its term.
    fn take_role(&mut self, dormant: &Dormant) {
        let raft = &mut self.raw.raft;
        let (term, last) = (raft.term, raft.raft_log.last_index());
        if dormant.leads() {
            raft.state = StateRole::Leader;
            raft.leader_id = dormant.leader;
            for (_, progress) in raft.mut_prs().iter_mut() {
                progress.matched = last;
                progress.committed_index = last;
                progress.recent_active = true;
                progress.become_replicate();
            }
            self.elections.canvassed = dormant.canvassed;
            self.leading.since = Some((term, self.now.instant));
        } else {
            raft.become_follower(term, dormant.leader);
            raft.election_elapsed = dormant.silent;
        }
        self.elections.settle(&mut self.raw.raft);
        self.told_leader = (term, dormant.leader);
        self.head_changed = false;
    }
}
