//! Messages between replicas. raft 0.7 panics on input that it does not expect, so its messages travel in our own
//! encoding and are validated before each step.
use std::{collections::BTreeSet, time::Duration};

use bocage_base::id::ContentHash;
use bocage_membership::attestation::Attested;
use bocage_raft::Receiver;
use minicbor::{Decode, Encode};
use protobuf::ProtobufEnum;
use raft::eraftpb::{Entry, Message, MessageType};

use super::{
    cuts::Measure,
    disk::{CHANGE, COMMAND},
    motion::{Motion, Seal},
};
use crate::{
    Epoch, Node,
    codec::{Data, FRAME_BYTES_MAX},
    fair::Class,
};

pub(super) const ENTRY_BYTES_MAX: usize = FRAME_BYTES_MAX / 2;

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Envelope {
    /// The recovery epoch that the sender is configured for.
    #[n(0)]
    pub recovery: u64,
    /// Absent while the sender has no state of that epoch.
    #[n(1)]
    pub lineage: Option<u64>,
    /// The sender's Raft id.
    #[n(2)]
    pub from: u64,
    #[n(3)]
    pub body: Body,
    /// The newest log version that the sender can apply. A build of version 1 leaves it out.
    #[n(4)]
    pub supports: Option<u64>,
    #[n(5)]
    pub shortage: Option<Shortage>,
    /// The sender's term, and the time since it last supported a leader of an earlier one.
    #[n(6)]
    pub silence: Option<(u64, Duration)>,
    #[n(7)]
    pub room: Option<Room>,
}

/// What a replica's disk can still take.
#[derive(Clone, Copy, Debug, Encode, Decode)]
pub(crate) struct Room {
    /// The index that it had applied when it measured.
    #[n(0)]
    pub applied: u64,
    /// For the entries after that.
    #[n(1)]
    pub bytes: u64,
}

/// Of space on a replica's disk. Greater is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum Shortage {
    /// It has given up its ballast, so volumes may not grow.
    #[n(0)]
    Full,
    /// What is left is for deleting snapshots and volumes, not for a writer.
    #[n(1)]
    Exhausted,
}

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) enum Body {
    /// Heartbeats carry a report.
    #[n(0)]
    Raft(#[n(0)] RaftMessage, #[n(1)] Option<Report>),
    /// An encoded command for the leader to append.
    #[n(1)]
    Propose(#[n(0)] Data),
    /// The sender wants to write, and asks for the leadership.
    #[n(2)]
    Claim(#[n(0)] Epoch),
    /// Sent regularly by a replica that has no leader.
    #[n(3)]
    Hello(#[n(0)] Position),
    /// Answers `Hello`, so that a newcomer accepts a leader that is no longer among the desired nodes.
    #[n(4)]
    Members(#[n(0)] BTreeSet<Node>),
    /// Answers `Hello` from a node that is neither a member nor desired.
    #[n(5)]
    Removed {
        #[n(0)]
        revision: u64,
        /// The term and index of the sender's last applied entry.
        #[n(1)]
        applied: (u64, u64),
    },
    /// The same as `Raft`, but a build of version 1 cannot decode it.
    #[n(6)]
    Raised(#[n(0)] RaftMessage, #[n(1)] Option<Report>),
    /// A build before version 4 drops it.
    #[n(7)]
    Note(#[n(0)] Box<Note>),
}

impl Body {
    /// Raft tolerates any order, but resends appends that overtake each other.
    pub(crate) fn class(&self) -> Class {
        match self {
            Self::Raft(message, _) | Self::Raised(message, _) => match MessageType::from_i32(message.kind) {
                Some(MessageType::MsgAppend) => Class::Write,
                Some(MessageType::MsgAppendResponse) => Class::Acknowledgement,
                Some(MessageType::MsgSnapshot) => Class::Other,
                _ => Class::Control,
            },
            Self::Propose(_) => Class::Write,
            Self::Claim(_) | Self::Hello(_) | Self::Members(_) | Self::Removed { .. } | Self::Note(_) => Class::Other,
        }
    }
}

/// What replicas send each other directly, so that the leader cannot alter or withhold it.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) enum Note {
    #[n(0)]
    Motion(#[n(0)] Motion),
    /// Answers the motion with this subject. Without a seal it is a refusal.
    #[n(1)]
    Verdict(#[n(0)] ContentHash, #[n(1)] Option<Seal>),
    #[n(2)]
    Warrant(#[n(0)] Data),
    /// A running digest that the sender, the receiver or a third replica has signed.
    #[n(3)]
    Digest(#[n(0)] Attested),
    /// Asks for the last digest that the sender has signed.
    #[n(4)]
    Recall,
    #[n(5)]
    Admission(#[n(0)] Attested),
    #[n(6)]
    Measure(#[n(0)] Measure),
    #[n(7)]
    AskMeasure(#[n(0)] u64),
    /// Answers `Hello`, so that a newcomer accepts no image of a version that needs no confirmation.
    #[n(8)]
    Guarded,
}

/// How advanced a copy is. Greater is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(crate) enum Position {
    #[n(0)]
    Empty,
    /// Empty, on a founder that has never had a replica.
    #[n(1)]
    Unfounded,
    #[n(2)]
    Log {
        #[n(0)]
        recovery: u64,
        #[n(1)]
        term: u64,
        #[n(2)]
        index: u64,
    },
}

/// What only the leader can observe.
#[derive(Clone, Debug, Default, Encode, Decode)]
pub(crate) struct Report {
    /// Every member has the log up to here. Followers keep the rest, so that a new leader need not send an image.
    #[n(0)]
    pub floor: u64,
    /// The members that are in step and hold the snapshots.
    #[n(1)]
    pub caught_up: BTreeSet<u64>,
    /// The members whose logs keep up. A leader of version 1 leaves out this field and the later ones.
    #[n(2)]
    pub in_step: Option<BTreeSet<u64>>,
    /// The followers that can seed a replica.
    #[n(3)]
    pub sources: Option<Vec<Node>>,
    /// A live member is catching up, so the log is worth keeping for longer.
    #[n(4)]
    pub copying: Option<bool>,
}

impl Report {
    pub(super) fn in_step(&self) -> &BTreeSet<u64> {
        self.in_step.as_ref().unwrap_or(&self.caught_up)
    }
}

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct RaftMessage {
    #[n(0)]
    kind: i32,
    #[n(1)]
    pub to: u64,
    #[n(2)]
    term: u64,
    #[n(3)]
    log_term: u64,
    #[n(4)]
    index: u64,
    #[n(5)]
    commit: u64,
    #[n(6)]
    commit_term: u64,
    #[n(7)]
    reject: bool,
    #[n(8)]
    reject_hint: u64,
    #[n(9)]
    context: Data,
    /// The term, whether it is a membership change, and the payload of each entry after `index`.
    #[n(10)]
    entries: Vec<(u64, bool, Data)>,
}

impl RaftMessage {
    /// A snapshot message only names the start of the leader's log. The follower fetches the state itself.
    pub(super) fn of(mut message: Message) -> Self {
        if message.has_snapshot() {
            let metadata = message.take_snapshot().take_metadata();
            (message.index, message.log_term, message.commit) = (metadata.index, metadata.term, metadata.index);
        }
        let entries = message.take_entries().into_iter();
        Self {
            kind: message.msg_type.value(),
            to: message.to,
            term: message.term,
            log_term: message.log_term,
            index: message.index,
            commit: message.commit,
            commit_term: message.commit_term,
            reject: message.reject,
            reject_hint: message.reject_hint,
            context: Data(message.context),
            entries: entries.map(|entry| (entry.term, entry.entry_type == CHANGE, Data(entry.data))).collect(),
        }
    }

    /// Raft's message, if it is valid. A snapshot message must be valid as the empty append that may replace it.
    pub(super) fn admit(self, from: u64, receiver: Receiver) -> Option<Message> {
        let kind = MessageType::from_i32(self.kind)?;
        let is_snapshot = kind == MessageType::MsgSnapshot;
        if self.entries.iter().any(|entry| is_snapshot || entry.2.0.len() > ENTRY_BYTES_MAX) {
            return None;
        }
        let entries = self.entries.into_iter().zip(1..).map(|((term, is_change, data), offset)| Entry {
            entry_type: if is_change { CHANGE } else { COMMAND },
            term,
            index: self.index.saturating_add(offset),
            data: data.0,
            ..Entry::default()
        });
        let message = Message {
            msg_type: if is_snapshot { MessageType::MsgAppend } else { kind },
            to: self.to,
            from,
            term: self.term,
            log_term: self.log_term,
            index: self.index,
            commit: self.commit,
            commit_term: self.commit_term,
            reject: self.reject,
            reject_hint: self.reject_hint,
            context: self.context.0,
            entries: entries.collect(),
            ..Message::default()
        };
        bocage_raft::validate(&message, receiver).ok()?;
        Some(Message { msg_type: kind, ..message })
    }
}
