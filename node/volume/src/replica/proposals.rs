//! Gets batches and requests into the log. They are resent until they apply, and apply drops the duplicates.
use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use super::{
    Event, Replica,
    command::{Action, Command, stamp},
    disk::{COMMAND, Disk},
    message::{Body, ENTRY_BYTES_MAX},
};
use crate::{
    Order,
    batch::Batch,
    codec::{Data, decode, encode},
};

/// A forwarded proposal counts as lost after this time without progress.
const RESEND_AFTER: Duration = Duration::from_secs(3);

/// The uncommitted batches of a local stream. Its overlay bounds their size.
#[derive(Default)]
pub(super) struct Outbox {
    /// The stream has appeared in the replicated state, so its absence there means that it is fenced.
    opened: bool,
    pending: VecDeque<Pending>,
    /// How many of `pending` are on their way to the current leader's log.
    sent: usize,
    progressed: Duration,
}

struct Pending {
    sequence: u64,
    command: Bytes,
    footprint: u64,
}

impl Outbox {
    pub(super) fn footprint(&self) -> u64 {
        self.pending.iter().map(|batch| batch.footprint).sum()
    }
}

pub(super) struct Request {
    command: Command,
    order: Option<Order>,
    /// The command with the seals that this log version needs.
    entry: Option<(u64, Bytes)>,
    sent: Option<Duration>,
}

impl<D: Disk> Replica<D> {
    /// Queues a stream's next batch. Sequence numbers count from 1.
    pub(crate) fn write(&mut self, stream: u64, sequence: u64, batch: Batch) {
        let Some(outbox) = self.outboxes.get_mut(&stream) else { return };
        let footprint = batch.footprint();
        let command = encode(&Command::Write { stream, sequence, batch });
        outbox.pending.push_back(Pending { sequence, command, footprint });
        #[cfg(test)]
        if super::simulation::Bug::EarlyAcknowledgement.is_planted() {
            self.events.push(Event::Committed { stream, sequence });
        }
    }

    /// Leads to [`Event::Done`], unless it is cancelled. `id` must be unique.
    pub(crate) fn request(&mut self, id: u64, action: Action) {
        if let Action::Stage { stream, .. } = action {
            self.outboxes.insert(stream, Outbox::default());
        }
        let order = self.order_for(&action);
        let command = Command::Request { id, after: self.control.applied, action };
        self.requests.insert(id, Request { command, order, entry: None, sent: None });
    }

    /// Stops resending a request, which may still apply.
    pub(crate) fn cancel(&mut self, id: u64) {
        self.requests.remove(&id);
    }

    /// Gives up a local stream and its lease. The caller must have stopped relying on both.
    pub(crate) fn close(&mut self, stream: u64) {
        self.outboxes.remove(&stream);
        self.claim.take_if(|claim| claim.stream == stream);
        self.close_abandoned();
    }

    /// Ends the restore or import in progress, whichever member runs it. The proposal may be lost.
    pub(crate) fn cancel_stage(&mut self) {
        if let Some(stream) = self.control.stage.as_ref().map(|stage| stage.id) {
            self.propose(encode(&Command::Close { stream }));
        }
    }

    /// Closes the streams that the group attributes to this replica but that have ended here, as after a restart.
    pub(super) fn close_abandoned(&mut self) {
        let streams = self.control.streams().map(|stream| (stream.id, stream.member));
        let mut owned: Vec<_> =
            self.control.lease.iter().map(|lease| (lease.stream, lease.member)).chain(streams).collect();
        owned.dedup();
        for (stream, member) in owned {
            if member == self.me.id && !self.outboxes.contains_key(&stream) {
                self.propose(encode(&Command::Close { stream }));
            }
        }
    }

    pub(super) fn track_proposals(&mut self) {
        self.requests.retain(|&request, _| {
            let outcome = self.control.outcome(request);
            self.events.extend(outcome.map(|result| Event::Done { request, result: result.clone() }));
            outcome.is_none()
        });
        self.outboxes.retain(|&stream, outbox| {
            let Some(sequence) = self.control.stream(stream).map(|stream| stream.sequence) else {
                if outbox.opened {
                    self.events.push(Event::Closed { stream });
                    self.claim.take_if(|claim| claim.stream == stream);
                }
                return !outbox.opened;
            };
            outbox.opened = true;
            let done = outbox.pending.partition_point(|batch| batch.sequence <= sequence);
            if done > 0 {
                let footprint = outbox.pending.drain(..done).map(|batch| batch.footprint).sum();
                self.ledger.record(self.control.applied, footprint);
                (outbox.sent, outbox.progressed) = (outbox.sent.saturating_sub(done), self.now);
                self.events.push(Event::Committed { stream, sequence });
            }
            true
        });
    }

    pub(super) fn send_proposals(&mut self) {
        let route = (self.node.raft.term, self.node.raft.leader_id, self.control.version());
        let rerouted = std::mem::replace(&mut self.route, route) != route;
        self.review |= rerouted;
        let (now, forwards) = (self.now, !self.is_leader());
        let is_lost = |since: Duration| rerouted || (forwards && now > since + RESEND_AFTER);

        let mut outboxes = std::mem::take(&mut self.outboxes);
        for outbox in outboxes.values_mut() {
            if outbox.sent == 0 || is_lost(outbox.progressed) {
                (outbox.sent, outbox.progressed) = (0, now);
            }
            while outbox.pending.get(outbox.sent).is_some_and(|batch| self.propose(batch.command.clone())) {
                outbox.sent += 1;
            }
        }
        self.outboxes = outboxes;

        // A request that follows `configure` must see its effect.
        let is_configured = self.control.has_reached(&self.me.plan);
        let mut requests = std::mem::take(&mut self.requests);
        requests.retain(|&id, request| {
            request.sent.take_if(|sent| is_lost(*sent));
            if request.sent.is_some() || !is_configured || route.1 == 0 {
                return true;
            }
            if request.entry.as_ref().is_none_or(|(version, _)| *version != route.2) {
                match self.sealed(&request.command, request.order.as_ref()) {
                    Ok(entry) => request.entry = entry.map(|entry| (route.2, entry)),
                    Err(error) => {
                        self.events.push(Event::Done { request: id, result: Err(error) });
                        return false;
                    }
                }
            }
            request.sent = request.entry.clone().is_some_and(|(_, entry)| self.propose(entry)).then_some(now);
            true
        });
        self.requests = requests;
    }

    pub(super) fn accept_forwarded(&mut self, from: u64, command: Bytes) {
        let owns = |id| {
            self.control.stream(id).is_some_and(|stream| stream.member == from)
                || self.control.lease.is_some_and(|lease| (lease.stream, lease.member) == (id, from))
        };
        let is_allowed = match decode(&command) {
            Ok(Command::Write { stream, .. }) => owns(stream),
            Ok(Command::Close { stream }) => {
                owns(stream) || self.control.stage.as_ref().is_some_and(|stage| stage.id == stream)
            }
            Ok(Command::Configure(plan)) => !self.control.has_reached(&plan),
            Ok(Command::Request { .. } | Command::Sealed(..)) => true,
            Ok(Command::Attach { .. } | Command::Lease { .. } | Command::Raise(_)) | Err(_) => false,
        };
        if is_allowed {
            self.append(COMMAND, command);
        }
    }

    /// Returns false if no leader can take the command now.
    pub(super) fn propose(&mut self, command: Bytes) -> bool {
        match self.node.raft.leader_id {
            0 => false,
            leader if leader == self.me.id => self.append(COMMAND, command).is_some(),
            leader => {
                self.send(leader, Body::Propose(Data(command)));
                true
            }
        }
    }

    /// Returns the new entry's index, if this replica leads and has room.
    pub(super) fn append(&mut self, entry_type: EntryType, data: Bytes) -> Option<u64> {
        let data = if entry_type == COMMAND { stamp(&data, (self.wall_clock)()) } else { data };
        let may_append = self.is_leader() && self.node.raft.lead_transferee.is_none() && data.len() <= ENTRY_BYTES_MAX;
        let raft = &mut self.node.raft;
        (may_append && raft.append_entry(&mut [Entry { entry_type, data, ..Entry::default() }])).then(|| {
            raft.bcast_append();
            raft.raft_log.last_index()
        })
    }
}
