//! What nodes say to each other, by kind: where a mesh's frames and bytes go.
use std::collections::BTreeMap;

use bocage_protocol::{cell, frame::Frame, membership, route};
use rustc_hash::FxHashMap;
use serde::Serialize;

/// All that was sent of one kind since the mesh stood, on links or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Sent {
    /// How many.
    pub frames: u64,
    /// Their bytes in all.
    pub bytes: u64,
}

impl Sent {
    /// One frame.
    pub(crate) const fn one(size_bytes: u64) -> Self {
        Self { frames: 1, bytes: size_bytes }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Traffic(FxHashMap<&'static str, Sent>);

impl Traffic {
    pub(crate) fn sent(&mut self, kind: &'static str, Sent { frames, bytes }: Sent) {
        let sent = self.0.entry(kind).or_default();
        sent.frames += frames;
        sent.bytes += bytes;
    }

    pub(crate) fn forget(&mut self) {
        self.0.clear();
    }

    pub(crate) fn by_kind(&self) -> BTreeMap<&'static str, Sent> {
        self.0.iter().map(|(kind, sent)| (*kind, *sent)).collect()
    }
}

/// All that [`kind`] says.
pub(crate) const KINDS: &[&str] = &[
    "birth",
    "cell proof of age",
    "cell propose",
    "cell read",
    "cell sleep",
    "cell, other",
    "converge",
    "gossip announce",
    "gossip beat",
    "gossip fetch",
    "gossip found",
    "gossip graft or prune",
    "gossip neighbours",
    "gossip observers",
    "gossip probe",
    "gossip records",
    "gossip repair",
    "gossip shuffle",
    "gossip subscribe",
    "gossip watch",
    "hello",
    "mark",
    "raft append",
    "raft append answer",
    "raft commit",
    "raft heartbeat",
    "raft heartbeat answer",
    "raft vote or snapshot",
    "reach",
    "route",
    "route subscribe",
];

/// What a frame counts as.
pub(crate) fn kind(frame: &Frame) -> &'static str {
    let kind = match frame {
        Frame::Hello(_) => "hello",
        Frame::Gossip(message) => gossip(message),
        Frame::Cell { message, .. } => of_cell(message),
        Frame::Birth(_) => "birth",
        Frame::Route(route::Message::Subscribe { .. }) => "route subscribe",
        Frame::Route(_) => "route",
        Frame::Reach(_) => "reach",
        Frame::Mark(_) => "mark",
        Frame::Converge { .. } => "converge",
    };
    debug_assert!(KINDS.contains(&kind), "{kind} stands in KINDS");
    kind
}

const fn gossip(message: &membership::Message) -> &'static str {
    use membership::Message;
    match message {
        Message::Records(_) => "gossip records",
        Message::Announce(_) => "gossip announce",
        Message::Graft(_) | Message::Prune(_) => "gossip graft or prune",
        Message::Digest { .. } | Message::Have { .. } => "gossip repair",
        Message::Fetch(_) => "gossip fetch",
        Message::Found(_) => "gossip found",
        Message::Neighbour { .. } | Message::Welcome { .. } | Message::Part => "gossip neighbours",
        Message::Shuffle { .. } => "gossip shuffle",
        Message::Ping(_) | Message::Ack(_) | Message::Probe(_) | Message::Probed(_) => "gossip probe",
        Message::Watch { .. } => "gossip watch",
        Message::Subscribe(_) => "gossip subscribe",
        Message::Observers { .. } => "gossip observers",
        Message::Beat { .. } => "gossip beat",
    }
}

/// Raft's messages by their numbers in its own `MessageType`.
const fn of_cell(message: &cell::Message) -> &'static str {
    use cell::Message;
    match message {
        Message::Raft { message, .. } => match message.kind {
            3 if message.entries.is_empty() => "raft commit",
            3 => "raft append",
            4 => "raft append answer",
            8 => "raft heartbeat",
            9 => "raft heartbeat answer",
            _ => "raft vote or snapshot",
        },
        Message::Propose { .. } | Message::Outcome { .. } => "cell propose",
        Message::Read { .. } | Message::Answers { .. } => "cell read",
        Message::Sleep { .. } | Message::Slept { .. } | Message::Wake { .. } => "cell sleep",
        Message::Prove { .. } | Message::Committed { .. } => "cell proof of age",
        _ => "cell, other",
    }
}
