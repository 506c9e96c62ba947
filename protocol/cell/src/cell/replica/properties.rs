//! What must be true of a replica that has not stopped.
use bocage_base::property::{Properties, Rare, Witness};

use super::Replica;
use crate::cell::State;

impl Properties for Replica {
    fn properties(&self, witness: &mut dyn Witness) {
        if self.stopped.is_some() {
            return;
        }
        let (cell, raft) = (self.cell, &self.raw.raft);
        let (applied, committed) = (self.state.as_ref().map(State::applied), raft.raft_log.committed);
        witness.always("only what is agreed is applied", cell, applied.is_none_or(|applied| applied <= committed));
        witness.always("all that raft has ready was taken", cell, !self.raw.has_ready());
        witness.always("a snapshot that has arrived is installed or dropped", cell, self.arrived.is_none());
        witness.always("only a leader hands over", cell, self.handing.is_none() || self.is_leader());
        witness.always("nobody sleeps on work", cell, !(self.is_asleep() && self.has_queued()));
        let offer = self.fetching.as_ref().and_then(|fetching| fetching.message.snapshot.as_ref());
        let behind = applied.filter(|applied| *applied < committed);
        witness.eventually("what is agreed is applied", behind.map(|applied| (cell, applied)));
        witness.eventually("a newcomer gets its first state, or is closed", applied.is_none().then_some(cell));
        witness
            .eventually("a snapshot that is fetched comes, or is given up", offer.map(|offer| (cell, offer.content)));
        witness.sometimes(Rare::SnapshotFetched, self.fetching.is_some());
        witness.sometimes(Rare::ReplicaAsleep, self.is_asleep());
        witness.sometimes(Rare::LeaderDistrusted, self.clocks.distrusts_anybody(self.now.instant));
        if let Some(state) = self.state.as_ref().filter(|_| self.is_leader()) {
            self.properties_of_leader(state, witness);
        }
    }
}

impl Replica {
    fn properties_of_leader(&self, state: &State, witness: &mut dyn Witness) {
        let cell = self.cell;
        let is_joint = !self.conf().voters_outgoing.is_empty();
        witness.eventually("a joint membership is left", is_joint.then_some(cell));
        witness.eventually("leadership is handed over, or kept", self.handing.map(|handing| (cell, handing)));
        let could = state.members().filter(|it| self.is_linked(it.node) && !self.wiped.has(it.replica));
        // The old id of a node that rejoins stays a member until its data has been copied.
        let could = could.filter(|it| state.replica_of(it.node) == Some(it.replica));
        let (peers, committed) = (self.raw.raft.prs(), self.raw.raft.raft_log.committed);
        let matched = could.filter_map(|it| Some((cell, it.node, peers.get(it.replica.0)?.matched)));
        witness.eventually("a member that is linked catches up", matched.filter(|(.., index)| *index < committed));
        let lacks = || state.members().any(|member| self.leading.lacks(member.node));
        let retired = || state.leases().filter(|lease| lease.retired.is_some()).map(|lease| lease.instance);
        witness.eventually("a retired instance ends", retired());
        witness.sometimes(Rare::InstanceRetired, retired().next().is_some());
        witness.sometimes(Rare::JointMembership, is_joint);
        witness.sometimes(Rare::JointAndLacking, is_joint && lacks());
        witness.sometimes(Rare::HandingOver, self.is_handing_over());
        witness.sometimes(Rare::MemberWiped, !self.wiped.all().is_empty());
        witness.sometimes(Rare::MemberMissed, !self.missed(state).is_empty());
    }
}
