//! The version of a group's log, which fixes what its entries mean.
//!
//! A build of version 1 skips an entry that it cannot decode, so it must never see a `Raise`. It cannot decode a
//! message that carries one, and refuses to open a log that holds one. Later builds halt at the entry.
use std::time::Duration;

use raft::eraftpb::Entry;

use super::{
    Replica,
    command::Command,
    disk::{COMMAND, Disk},
};
use crate::{Node, codec::decode};

pub(crate) const FIRST: u64 = 1;
/// Adds extended attributes, stopping the writer for a restore, and the expiry of snapshots by age.
pub(crate) const SECOND: u64 = 2;
/// Adds time marks and the trash.
pub(crate) const THIRD: u64 = 3;
/// Adds seals, cuts and the running digest. Only a replica with a [`Guard`](crate::Guard) announces it.
pub(crate) const FOURTH: u64 = 4;
pub(crate) const LATEST: u64 = FOURTH;

/// A node that is silent for this long no longer holds the version back. It must be upgraded to take part again.
pub(super) const ABSENCE_MAX: Duration = Duration::from_hours(1);
const FOUNDING_WAIT: Duration = Duration::from_secs(2);
/// With its stamp.
const RAISE_BYTES_MAX: usize = 16;

pub(crate) fn raised_by(entry: &Entry) -> Option<u64> {
    if entry.entry_type != COMMAND || entry.data.len() > RAISE_BYTES_MAX {
        return None;
    }
    if let Ok(Command::Raise(version)) = decode(&entry.data) { Some(version) } else { None }
}

impl<D: Disk> Replica<D> {
    /// The newest version that the node has announced.
    pub(crate) fn supported_by(&self, node: Node) -> u64 {
        self.peers.get(&node).map_or(FIRST, |peer| peer.supports)
    }

    /// A new group's first writer waits briefly for the other founders, so that it starts with every feature.
    pub(super) fn awaits_version(&self) -> bool {
        self.control.version() < self.supports
            && self.control.epoch.is_none()
            && self.leading_since.is_none_or(|since| self.now < since + FOUNDING_WAIT)
    }

    pub(super) fn review_version(&mut self) {
        let Some(since) = self.leading_since.filter(|_| self.control.version() < self.supports) else { return };
        let heard = |node: &Node| self.peers.get(node).map_or(since, |peer| peer.heard.max(since));
        let nodes = self.control.members.values().map(|member| member.node).chain(self.me.plan.nodes());
        let present = nodes.filter(|node| *node != self.me.node && self.now < heard(node) + ABSENCE_MAX);
        let version = present.map(|node| self.supported_by(node)).fold(self.supports, u64::min);
        if version > self.control.version()
            && let Ok(Some(entry)) = self.sealed(&Command::Raise(version), None)
        {
            self.append(COMMAND, entry);
        }
    }
}
