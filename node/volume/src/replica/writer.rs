//! Becoming the writer, and the writer's lease.
//!
//! Writes are fenced by the log alone. The lease only stops a deposed writer from serving stale reads.
//!
//! A writer renews by a ReadIndex round, as the leader of the term in which its `Lease` entry was committed, and
//! counts from the start of the round. No round that starts after a later term has committed an entry can succeed.
//! So a successor counts from the moment at which it applied such an entry, or from the earlier one that `silence`
//! establishes.
use std::time::Duration;

use raft::eraftpb::MessageType;

use super::{
    Event, Replica,
    command::Command,
    control::Lease,
    disk::{COMMAND, Disk},
    message::Body,
    proposals::Outbox,
};
use crate::{
    Epoch, Node,
    codec::{decode, encode},
};

const LEASE: Duration = Duration::from_secs(5);
/// Allows the rates of two clocks to differ by 10%.
const LEASE_WAIT: Duration = Duration::from_millis(5_500);

/// This node's wish to be the writer.
#[derive(Clone, Copy)]
pub(super) struct Claim {
    pub stream: u64,
    epoch: Epoch,
    /// The term and index of the last entry proposed for it.
    proposed: (u64, u64),
    /// The last term in which a renewal was started.
    renewed: u64,
}

impl<D: Disk> Replica<D> {
    /// Leads to [`Event::Leased`] or [`Event::Closed`]. `stream` must be unique, and an earlier claim must be closed.
    pub(crate) fn attach(&mut self, stream: u64, epoch: Epoch) {
        assert!(self.claim.is_none(), "a replica has one writer");
        if epoch.recovery < self.me.plan.recovery {
            self.events.push(Event::Closed { stream });
            return;
        }
        self.claim = Some(Claim { stream, epoch, proposed: (0, 0), renewed: 0 });
        self.outboxes.insert(stream, Outbox::default());
        self.ask_to_lead();
    }

    pub(super) fn pursue_claim(&mut self) {
        let lapsing = self.control.lease.filter(|lease| lease.term < self.control.term);
        if lapsing != self.lapsing.map(|lapsing| lapsing.0) {
            self.lapsing = lapsing.map(|lease| (lease, self.now));
        }
        self.lapsing =
            self.lapsing.map(|(lease, since)| (lease, since.min(self.last_renewal(lease.term).unwrap_or(since))));
        let Some(claim @ Claim { stream, epoch, .. }) = self.claim else { return };
        if !self.control.accepts(epoch, self.me.node) {
            self.claim = None;
            self.outboxes.remove(&stream);
            self.events.push(Event::Closed { stream });
            return;
        }
        let term = self.node.raft.term;
        if !self.is_established() || claim.proposed > (term, self.control.applied) {
            return;
        }
        let command = if self.control.stream(stream).is_none() {
            let is_ready = self.control.has_reached(&self.me.plan)
                && !self.control.recovering
                && !self.awaits_version()
                && !self.control.bars_writers()
                && epoch.recovery == self.control.recovery;
            is_ready.then_some(Command::Attach { stream, member: self.me.id, epoch })
        } else if self.may_renew(stream) {
            if claim.renewed != term {
                self.renew(claim);
            }
            None
        } else {
            self.has_predecessor_expired().then_some(Command::Lease { stream })
        };
        let entry = command.and_then(|command| self.sealed(&command, None).ok()?);
        if let Some(index) = entry.and_then(|entry| self.append(COMMAND, entry)) {
            self.claim = Some(Claim { proposed: (term, index), ..claim });
        }
    }

    fn has_predecessor_expired(&self) -> bool {
        #[cfg(test)]
        if super::simulation::Bug::NoLeaseWait.is_planted() {
            return true;
        }
        // An earlier attachment of this very replica has been closed here, or has died with its process.
        self.control.lease.is_none_or(|lease| lease.member == self.me.id)
            || self.lapsing.is_some_and(|(_, since)| self.now >= since + LEASE_WAIT)
    }

    pub(super) fn tick_claim(&mut self) {
        self.ask_to_lead();
        if let Some(claim) = self.claim
            && self.may_renew(claim.stream)
            && self.node.raft.heartbeat_elapsed() == 0
        {
            // The renewal is itself a heartbeat.
            self.node.raft.msgs.retain(|message| message.msg_type != MessageType::MsgHeartbeat);
            self.renew(claim);
        }
    }

    fn may_renew(&self, stream: u64) -> bool {
        let lease = Lease { stream, member: self.me.id, term: self.node.raft.term };
        self.is_leader() && self.control.lease == Some(lease) && self.control.stream(stream).is_some()
    }

    fn renew(&mut self, claim: Claim) {
        self.claim = Some(Claim { renewed: self.node.raft.term, ..claim });
        self.support.note(self.node.raft.term, self.now);
        self.node.read_index(encode(&(claim.stream, self.now)).into());
        if self.node.raft.prs().is_singleton() {
            // A sole voter needs no round, but its learners still need the heartbeat.
            self.node.ping();
        }
    }

    pub(super) fn extend_lease(&mut self, context: &[u8]) {
        if let Ok((stream, started)) = decode::<(u64, Duration)>(context)
            && self.outboxes.contains_key(&stream)
            && self.may_renew(stream)
        {
            self.events.push(Event::Leased { stream, until: started + LEASE });
        }
    }

    fn ask_to_lead(&mut self) {
        if let Some(claim) = self.claim
            && !self.is_leader()
        {
            self.send(self.node.raft.leader_id, Body::Claim(claim.epoch));
        }
    }

    pub(super) fn yield_to(&mut self, node: Node, id: u64, epoch: Epoch) {
        let prevails = epoch.recovery == self.control.recovery
            && self.control.accepts(epoch, node)
            && self.claim.is_none_or(|own| own.epoch < epoch);
        // A transfer blocks proposals until its target has the whole log.
        if prevails && self.is_established() && self.keeps_up(id) {
            self.node.transfer_leader(id);
        }
    }
}
