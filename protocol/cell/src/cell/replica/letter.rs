//! Raft's messages in our own encoding, and what is let in.
//!
//! [`bocage_raft`] checks what every Raft group needs. This module adds the cell's own rules: payloads, timestamps,
//! snapshots, newcomers and leadership transfers.
use bocage_base::{codec::Blob, time::Timestamp};
use bocage_raft::NUMBER_MAX;
use bocage_store::store::SnapshotMeta;
use minicbor::Decoder;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::log;
use crate::cell::{RaftMessage, SnapshotOffer, state::STAMP_AHEAD_MAX};

/// Entries in one append; a leader sends far fewer.
const ENTRIES_MAX: usize = 16_384;
/// Members of a cell, of each kind.
pub(super) const MEMBERS_MAX: usize = 16;
/// A payload of a membership change.
const CHANGE_BYTES_MAX: usize = 1_024;

/// raft's number of `MsgTransferLeader`: the notice of who was handed the lead, which is never stepped.
pub(super) const TRANSFER_LEADER: u8 = 13;

/// raft's number of `MsgSnapshot`.
pub(super) const SNAPSHOT: u8 = 7;

/// raft's number of `MsgRequestPreVote`.
pub(super) const REQUEST_PRE_VOTE: u8 = 17;
/// raft's number of `MsgRequestPreVoteResponse`.
pub(super) const PRE_VOTE_ANSWER: u8 = 18;

/// What the receiver knows when a message comes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receiver {
    pub(super) id: u64,
    pub(super) term: u64,
    pub(super) last: u64,
    /// Its vote requests have left: before that nobody can have answered one.
    pub(super) asked_for_votes: bool,
    /// It has no state yet: it only listens to a leader.
    pub(super) newcomer: bool,
    /// Room for uncommitted entries.
    pub(super) room: bool,
    pub(super) wall: Timestamp,
    /// Cell time, as far as it has applied.
    pub(super) time: Timestamp,
    /// It takes entries of earlier terms whatever their stamps.
    pub(super) gives_in: bool,
    /// Who leads in `term`, as it believes; 0: nobody.
    pub(super) leader: u64,
    /// To whom the leader of `term` has handed over, as it says; 0: to nobody.
    pub(super) heir: u64,
    /// A snapshot is being made durable: raft would look for entries that it took the place of.
    pub(super) installing: bool,
}

impl Receiver {
    const fn raft(&self) -> bocage_raft::Receiver {
        bocage_raft::Receiver::new(self.id, self.term, self.last, self.leader)
    }
}

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dropped {
    /// It is not something that an honest peer sends.
    Malformed(&'static str),
    /// The leader's clock is too far ahead of ours.
    FromTheFuture,
    /// Not now: memory is full, or it answers nothing we asked.
    Untimely,
    /// The leader counts on entries that this replica does not have.
    BeyondTheLog,
}

/// Raft's message, if everything raft assumes of it holds. A snapshot comes without its bytes.
pub(super) fn admit(message: RaftMessage, receiver: &Receiver) -> Result<Message, Dropped> {
    use Dropped::{FromTheFuture, Malformed, Untimely};
    let kind = kind_of(message.kind).ok_or(Malformed("a kind that peers do not send"))?;
    if message.entries.len() > ENTRIES_MAX {
        return Err(Malformed("too long"));
    }
    let meta = message.snapshot.as_ref().map(|offer| offer.meta.clone());
    let message = to_raft(kind, message).ok_or(Malformed("an entry of unknown kind"))?;
    bocage_raft::validate(&message, receiver.raft()).map_err(Malformed)?;
    let for_newcomers = matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot);
    if receiver.newcomer && !for_newcomers {
        return Err(Untimely);
    }
    if (kind == MessageType::MsgSnapshot) != meta.is_some() {
        return Err(Malformed("a snapshot is missing, or where none belongs"));
    }
    let current = message.term >= receiver.term;
    match kind {
        MessageType::MsgAppend => {
            if !message.entries.iter().all(is_well_formed) {
                return Err(Malformed("an entry of unknown form"));
            }
            if current && !message.entries.is_empty() && !receiver.room {
                return Err(Untimely);
            }
            // What the others have agreed on is past refusing: who did would stay behind until that time had come.
            let is_open =
                |entry: &&Entry| entry.index > message.commit && !(receiver.gives_in && entry.term < message.term);
            if current && message.entries.iter().filter(is_open).any(|entry| ahead(entry, receiver)) {
                return Err(FromTheFuture);
            }
        }
        MessageType::MsgHeartbeat if current && message.commit > receiver.last => {
            return Err(Dropped::BeyondTheLog);
        }
        MessageType::MsgRequestVote if !message.context.is_empty() => check_forced(&message, receiver)?,
        MessageType::MsgTimeoutNow if receiver.installing => return Err(Untimely),
        MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse if !receiver.asked_for_votes => {
            return Err(Untimely);
        }
        MessageType::MsgSnapshot => {
            let meta = meta.expect("checked above");
            check_meta(&meta, receiver.id)?;
            let votes = meta.voters.contains(&receiver.id) || meta.voters_outgoing.contains(&receiver.id);
            if receiver.newcomer && votes {
                return Err(Malformed(
                    "a first state in which the newcomer votes already: it has forgotten what it was",
                ));
            }
        }
        _ => {}
    }
    Ok(message)
}

/// raft's word for a vote that disturbs a leader: see `handing`.
const FORCED: &[u8] = b"CampaignTransfer";

fn check_forced(message: &Message, receiver: &Receiver) -> Result<(), Dropped> {
    let handed_over = receiver.heir != 0 && receiver.heir == message.from;
    if message.context == FORCED && handed_over && message.term == receiver.term + 1 {
        return Ok(());
    }
    Err(Dropped::Malformed("a forced vote of who was not handed the lead"))
}

/// To whom the leader says that it hands over: a `MsgTransferLeader`, of which nothing but this is read.
pub(super) fn heir(message: &RaftMessage, receiver: &Receiver) -> Result<u64, Dropped> {
    let notice = to_raft(MessageType::MsgTransferLeader, message.clone());
    let notice = notice.ok_or(Dropped::Malformed("an entry of unknown kind"))?;
    bocage_raft::validate_header(&notice, receiver.raft()).map_err(Dropped::Malformed)?;
    let bare = message.entries.is_empty() && message.snapshot.is_none() && message.context.is_empty();
    let leads = message.term == receiver.term && message.from == receiver.leader;
    if message.kind != TRANSFER_LEADER || !bare || !leads || message.index == 0 || message.index == message.from {
        return Err(Dropped::Malformed("a lead handed over by who does not lead, or to nobody"));
    }
    Ok(message.index)
}

/// Whether it says what the log or the state is: entries, a commit, a snapshot.
pub(super) fn is_of_a_leader(message: &RaftMessage) -> bool {
    matches!(kind_of(message.kind), Some(MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot))
}

pub(super) fn asks_for_vote(message: &RaftMessage) -> bool {
    matches!(kind_of(message.kind), Some(MessageType::MsgRequestVote | MessageType::MsgRequestPreVote))
}

pub(super) fn answers_for_vote(message: &RaftMessage) -> bool {
    matches!(kind_of(message.kind), Some(MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse))
}

fn kind_of(kind: u8) -> Option<MessageType> {
    let kind = match kind {
        3 => MessageType::MsgAppend,
        4 => MessageType::MsgAppendResponse,
        5 => MessageType::MsgRequestVote,
        6 => MessageType::MsgRequestVoteResponse,
        7 => MessageType::MsgSnapshot,
        8 => MessageType::MsgHeartbeat,
        9 => MessageType::MsgHeartbeatResponse,
        14 => MessageType::MsgTimeoutNow,
        17 => MessageType::MsgRequestPreVote,
        18 => MessageType::MsgRequestPreVoteResponse,
        _ => return None,
    };
    Some(kind)
}

fn is_well_formed(entry: &Entry) -> bool {
    match entry.entry_type {
        EntryType::EntryNormal => entry.context.is_empty(),
        EntryType::EntryConfChangeV2 => entry.data.len() <= CHANGE_BYTES_MAX && entry.context.len() <= CHANGE_BYTES_MAX,
        EntryType::EntryConfChange => false,
    }
}

/// What raft demands of a membership, and that the receiver is in it.
pub(super) fn check_meta(meta: &SnapshotMeta, me: u64) -> Result<(), Dropped> {
    let sets = [&meta.voters, &meta.learners, &meta.voters_outgoing, &meta.learners_next];
    let sound = sets.iter().all(|set| {
        let mut ids = (*set).clone();
        ids.sort_unstable();
        ids.dedup();
        ids.len() == set.len() && set.len() <= MEMBERS_MAX && !set.contains(&0)
    });
    let votes = |id: &u64| meta.voters.contains(id) || meta.voters_outgoing.contains(id);
    let disjoint = !meta.learners.iter().any(votes);
    let staged = meta.learners_next.iter().all(|id| meta.voters_outgoing.contains(id) && !meta.voters.contains(id));
    let mine = votes(&me) || meta.learners.contains(&me);
    let placed = meta.index > 0 && meta.term > 0 && meta.index <= NUMBER_MAX && meta.term <= NUMBER_MAX;
    if sound && disjoint && staged && mine && placed && !meta.auto_leave && !meta.voters.is_empty() {
        return Ok(());
    }
    Err(Dropped::Malformed("a snapshot with an impossible membership"))
}

/// Whether a message offers a state of which its receiver is no member: raft takes none such.
pub(super) fn shows_out(message: &RaftMessage) -> bool {
    message.kind == SNAPSHOT
        && message.snapshot.as_ref().is_some_and(|offer| {
            let meta = &offer.meta;
            let sets = [&meta.voters, &meta.learners, &meta.voters_outgoing, &meta.learners_next];
            sets.iter().all(|set| set.len() <= MEMBERS_MAX && !set.contains(&message.to))
        })
}

/// Whether an entry is stamped too far ahead of the receiver's clock. Reads only the stamp, the first field of an encoded entry.
///
/// If cell time is too far ahead already, clocks were set back since, and it stands in for them: leaders of an earlier version stamp
/// nothing lower, and their cell could agree on nothing until the clocks had caught up.
fn ahead(entry: &Entry, receiver: &Receiver) -> bool {
    if entry.entry_type != EntryType::EntryNormal || entry.data.is_empty() {
        return false;
    }

    let Receiver { wall, time, .. } = *receiver;
    let now = if time > wall + STAMP_AHEAD_MAX { time } else { wall };
    stamp(&entry.data) > now + STAMP_AHEAD_MAX
}

pub(super) fn stamp(entry: &[u8]) -> Timestamp {
    let mut decoder = Decoder::new(entry);
    Timestamp(decoder.array().and_then(|_| decoder.u64()).unwrap_or(0))
}

fn to_raft(kind: MessageType, message: RaftMessage) -> Option<Message> {
    let mut out = Message::default();
    out.set_msg_type(kind);
    out.to = message.to;
    out.from = message.from;
    out.term = message.term;
    out.log_term = message.log_term;
    out.index = message.index;
    out.commit = message.commit;
    out.commit_term = message.commit_term;
    out.reject = message.reject;
    out.reject_hint = message.reject_hint;
    out.request_snapshot = message.request_snapshot;
    out.priority = message.priority;
    out.context = message.context.0;
    let entries: Option<Vec<_>> = message.entries.into_iter().map(log::from_stored).collect();
    out.set_entries(entries?.into());
    if let Some(offer) = message.snapshot {
        out.mut_snapshot().set_metadata(log::to_raft_meta(&offer.meta));
    }
    Some(out)
}

/// What goes on the wire for raft's message; `offer` says where a snapshot's bytes are. Entries that do not fit in one
/// frame go in several: raft merges what it appends in one step.
pub(super) fn write(message: Message, offer: Option<SnapshotOffer>, bytes_max: u64) -> Vec<RaftMessage> {
    let kind = u8::try_from(message.get_msg_type() as i32).expect("raft numbers its kinds from 0 to 18");
    let mut part = RaftMessage {
        kind,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: Vec::with_capacity(message.entries.len()),
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot: offer.map(Box::new),
        reject: message.reject,
        reject_hint: message.reject_hint,
        request_snapshot: message.request_snapshot,
        priority: message.priority,
        context: Blob(message.context),
    };
    let mut parts = Vec::new();
    let mut bytes = 0;
    for entry in &message.entries {
        let cost = log::size(entry);
        if bytes > 0 && bytes + cost > bytes_max {
            let entries = std::mem::take(&mut part.entries);
            let before = entries.last().expect("bytes are counted per entry");
            let next = RaftMessage { index: before.index, log_term: before.term, ..part.clone() };
            parts.push(RaftMessage { entries, ..std::mem::replace(&mut part, next) });
            bytes = 0;
        }
        bytes += cost;
        part.entries.push(log::to_stored(entry));
    }
    parts.push(part);
    parts
}
