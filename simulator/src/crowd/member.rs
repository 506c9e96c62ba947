//! A node of a crowd while it runs, and what is left of it while it does not.
use std::collections::BTreeMap;

use bocage_protocol::{codec::Blob, frame::Frame, id::NodeId, prefetch::prefetch};

use super::machines::Machines;
use crate::{clock::Clock, host::UNARMED};

/// A node that runs.
pub(super) struct Member {
    pub(super) number: u32,
    pub(super) machines: Machines,
    pub(super) clock: Clock,
    pub(super) disk: Disk,
    pub(super) ends: Vec<End>,
    /// Frames for peers that are being dialled.
    pub(super) waiting: Vec<(u32, Frame)>,
    pub(super) armed: u64,
    /// Which broadcasts it has heard, a bit each.
    pub(super) heard: u64,
}

/// What a node keeps for its next life. Whatever is written is there at once.
#[derive(Default)]
pub(super) struct Disk(pub(super) BTreeMap<Blob, Blob>);

/// A node's end of a link that is up, or was dialled.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    pub(super) peer: u32,
    pub(super) id: NodeId,
    /// In which life of the peer it came up, if it has.
    pub(super) up: Option<u32>,
    /// It is wanted for gossip.
    pub(super) gossips: bool,
    /// It is wanted to see whether the peer lives.
    pub(super) observes: bool,
    /// When the last that was sent from here arrives: nothing later comes before it.
    pub(super) last: u64,
    /// When a frame last came.
    pub(super) heard: u64,
}

impl Member {
    pub(super) const fn new(number: u32, machines: Machines, clock: Clock, disk: Disk) -> Self {
        Self { number, machines, clock, disk, ends: Vec::new(), waiting: Vec::new(), armed: UNARMED, heard: 0 }
    }

    /// Something is about to happen to it: this frame, if any.
    pub(super) fn prefetch(&self, frame: Option<&Frame>) {
        prefetch(self.ends.as_slice());
        self.machines.prefetch(frame);
    }

    pub(super) fn has_a_neighbour(&self) -> bool {
        self.machines.membership.neighbours().next().is_some()
    }

    pub(super) fn links(&self) -> usize {
        self.ends.iter().filter(|end| end.up.is_some()).count()
    }

    pub(super) fn end(&mut self, peer: u32) -> Option<&mut End> {
        self.ends.iter_mut().find(|end| end.peer == peer)
    }
}

impl Disk {
    pub(super) fn keep(&mut self, key: Blob, value: Option<Blob>) {
        match value {
            Some(value) => self.0.insert(key, value),
            None => self.0.remove(&key),
        };
    }
}

impl End {
    /// One that is not up, and that nobody wants.
    pub(super) const fn to(peer: u32, id: NodeId) -> Self {
        Self { peer, id, up: None, gossips: false, observes: false, last: 0, heard: 0 }
    }

    pub(super) const fn is_wanted(&self) -> bool {
        self.gossips || self.observes
    }
}
