//! Validates Raft messages from peers, for cells and volumes alike.
//!
//! raft 0.7 trusts its peers, and panics on input that it does not expect. A replica decodes a message, calls
//! [`validate`], and drops it on an error as if the network had lost it. Three checks remain the replica's own,
//! because cells and volumes differ in them: the payloads of entries, snapshots, and a heartbeat that commits beyond
//! the end of the log.
#![forbid(unsafe_code)]

use raft::eraftpb::{Message, MessageType};

/// No honest index or term comes near, and sums of them cannot overflow.
pub const NUMBER_MAX: u64 = 1 << 60;
/// Terms that one message may skip. With pre-vote, the term rises only when an election can be won.
const TERM_LEAP_MAX: u64 = 1 << 20;
/// The context of a message, which names a read or marks a forced election.
const CONTEXT_BYTES_MAX: usize = 64;

/// The state of the replica that a message arrives at.
#[derive(Clone, Copy, Debug)]
pub struct Receiver {
    id: u64,
    term: u64,
    last_index: u64,
    leader: u64,
}

impl Receiver {
    /// `leader` is 0 if none is known in `term`.
    #[must_use]
    pub const fn new(id: u64, term: u64, last_index: u64, leader: u64) -> Self {
        Self { id, term, last_index, leader }
    }
}

/// Checks that an honest peer could have sent `message`. The error says why not.
pub fn validate(message: &Message, receiver: Receiver) -> Result<(), &'static str> {
    use MessageType as Type;
    validate_header(message, receiver)?;
    match message.msg_type {
        Type::MsgAppend => validate_entries(message),
        Type::MsgAppendResponse => {
            // A rejection from another term can name an entry that has been overwritten. raft ignores its indices.
            let is_ignored = message.reject && message.term != receiver.term;
            let is_known = message.index.max(message.reject_hint) <= receiver.last_index;
            require(is_ignored || is_known, "it answers an entry that was not sent")
        }
        Type::MsgTimeoutNow => require(
            message.term == receiver.term && message.from == receiver.leader && message.context.is_empty(),
            "only the leader can transfer leadership",
        ),
        Type::MsgRequestPreVote => require(message.context.is_empty(), "a pre-vote cannot be forced"),
        Type::MsgSnapshot
        | Type::MsgHeartbeat
        | Type::MsgHeartbeatResponse
        | Type::MsgRequestVote
        | Type::MsgRequestVoteResponse
        | Type::MsgRequestPreVoteResponse => Ok(()),
        _ => Err("peers do not send this type"),
    }
}

/// The part of [`validate`] that holds for every type. It suffices for a message that raft never sees.
pub fn validate_header(message: &Message, receiver: Receiver) -> Result<(), &'static str> {
    let Message { to, from, term, log_term, index, commit, commit_term, reject_hint, .. } = *message;
    let numbers = [term, log_term, index, commit, commit_term, reject_hint];
    require(to == receiver.id && from != 0 && from != to, "its sender or recipient is wrong")?;
    require(term > 0 && term.saturating_sub(receiver.term) <= TERM_LEAP_MAX, "its term is out of range")?;
    require(numbers.iter().all(|number| *number < NUMBER_MAX), "a number is out of range")?;
    require(message.request_snapshot == 0, "replicas do not request snapshots")?;
    require(message.context.len() <= CONTEXT_BYTES_MAX, "its context is too long")?;
    require(message.msg_type == MessageType::MsgAppend || message.entries.is_empty(), "only an append has entries")
}

/// Every log starts with a snapshot, so the entry before an append has an index and a term of at least 1.
fn validate_entries(message: &Message) -> Result<(), &'static str> {
    let terms = [1, message.log_term].into_iter().chain(message.entries.iter().map(|entry| entry.term));
    require(terms.chain([message.term]).is_sorted(), "its entries' terms are out of order")?;
    let is_contiguous = message.entries.iter().zip(message.index + 1..).all(|(entry, index)| entry.index == index);
    require(message.index > 0 && is_contiguous, "its entries have a gap")
}

const fn require(holds: bool, otherwise: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(otherwise) }
}

#[cfg(test)]
mod tests {
    use MessageType as Type;
    use raft::eraftpb::Entry;

    use super::*;

    type Case = (&'static str, Type, fn(&mut Message), bool);

    fn add(message: &mut Message, entries: &[(u64, u64)]) {
        message.entries = entries.iter().map(|&(index, term)| Entry { index, term, ..Entry::default() }).collect();
    }

    #[test]
    fn only_what_an_honest_peer_sends_is_valid() {
        let cases: &[Case] = &[
            ("entries in order", Type::MsgAppend, |it| add(it, &[(11, 4), (12, 5)]), true),
            ("a gap", Type::MsgAppend, |it| add(it, &[(12, 5)]), false),
            ("falling terms", Type::MsgAppend, |it| add(it, &[(11, 5), (12, 4)]), false),
            ("a future entry", Type::MsgAppend, |it| add(it, &[(11, 6)]), false),
            ("before the first snapshot", Type::MsgAppend, |it| it.index = 0, false),
            ("an overflow", Type::MsgAppend, |it| it.index = u64::MAX, false),
            ("a heartbeat", Type::MsgHeartbeat, |_| {}, true),
            ("entries in a heartbeat", Type::MsgHeartbeat, |it| add(it, &[(11, 5)]), false),
            ("for another replica", Type::MsgHeartbeat, |it| it.to = 3, false),
            ("from itself", Type::MsgHeartbeat, |it| it.from = 1, false),
            ("no term", Type::MsgHeartbeat, |it| it.term = 0, false),
            ("a leap", Type::MsgHeartbeat, |it| it.term += TERM_LEAP_MAX + 1, false),
            ("a long context", Type::MsgHeartbeat, |it| it.context = vec![0; 65].into(), false),
            ("an acknowledgement", Type::MsgAppendResponse, |_| {}, true),
            ("of too much", Type::MsgAppendResponse, |it| it.index = 11, false),
            ("a hint past the log", Type::MsgAppendResponse, |it| (it.reject, it.reject_hint) = (true, 11), false),
            ("an old rejection", Type::MsgAppendResponse, |it| (it.reject, it.index, it.term) = (true, 11, 4), true),
            ("a request for a snapshot", Type::MsgAppendResponse, |it| it.request_snapshot = 1, false),
            ("a transfer", Type::MsgTimeoutNow, |_| {}, true),
            ("by a follower", Type::MsgTimeoutNow, |it| it.from = 3, false),
            ("a forced pre-vote", Type::MsgRequestPreVote, |it| it.context = "CampaignTransfer".into(), false),
            ("a local type", Type::MsgPropose, |_| {}, false),
        ];
        for &(name, msg_type, change, is_valid) in cases {
            let mut message =
                Message { msg_type, to: 1, from: 2, term: 5, log_term: 4, index: 10, ..Message::default() };
            change(&mut message);
            assert_eq!(validate(&message, Receiver::new(1, 5, 10, 2)).is_ok(), is_valid, "{name}");
        }
    }
}
