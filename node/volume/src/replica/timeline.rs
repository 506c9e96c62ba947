//! Gives each state of the listed volumes a position and a time. This is part of apply, from version 3 on.
//!
//! The leader stamps a command as it appends it, which is after the data was written and before it is acknowledged.
use std::collections::BTreeSet;

use bocage_formats::fill;
use minicbor::{Decode, Encode};

use super::{
    control::{Control, Volumes},
    version,
};
use crate::{
    Position, Span,
    batch::Batch,
    codec::{encode, number, sum},
};

/// Marks wait for a clock that is behind by up to this much. Beyond it, one of the clocks was wrong, and a new chain
/// follows the current one.
const SKEW_MS_MAX: u64 = 60_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Timeline {
    #[n(0)]
    pub mark: Mark,
    /// Every further change of this chain gets a later time.
    #[n(1)]
    closed_ms: u64,
    /// Those of the listed volumes. Unlike the plan, they outlast a recovery.
    #[n(2)]
    trees: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Mark {
    /// The log index of the last write to any tree, listed or not.
    #[n(0)]
    pub written: u64,
    #[n(1)]
    pub position: Position,
    /// When the listed volumes reached the position.
    #[n(2)]
    pub time_ms: u64,
}

impl Mark {
    pub(crate) fn span(self, to: Self, until_ms: u64) -> Span {
        fill!(Span { from: self.position, to: to.position, from_ms: self.time_ms, until_ms: until_ms.max(to.time_ms) })
    }
}

impl Timeline {
    /// The current state, and the times at which it is known to have held.
    pub(crate) fn span(&self) -> Span {
        self.mark.span(self.mark, self.closed_ms)
    }

    fn advance(&mut self, position: Position, stamp: u64) {
        self.mark.position = position;
        self.mark.time_ms = stamp.max(self.mark.time_ms).max(self.closed_ms.saturating_add(1));
    }
}

impl Control {
    /// Call this before a command applies. Returns whether a new chain began.
    pub(super) fn follow_clock(&mut self, stamp: u64) -> bool {
        let is_ahead = |timeline: &&mut Timeline| timeline.span().until_ms.saturating_sub(stamp) > SKEW_MS_MAX;
        let Some(timeline) = self.timeline.as_mut().filter(is_ahead) else { return false };
        (timeline.mark.time_ms, timeline.closed_ms) = (0, 0);
        self.begin_chain(stamp);
        true
    }

    pub(super) fn mark_write(&mut self, batch: &Batch, stamp: u64) {
        let Some(timeline) = self.timeline.as_mut().filter(|_| batch.keys().next().is_some()) else { return };
        timeline.mark.written = self.applied;
        if batch.keys().any(|key| timeline.trees.contains(&key.tree)) {
            let Position { chain, count, .. } = timeline.mark.position;
            timeline.advance(fill!(Position { chain, count: count.wrapping_add(1) }), stamp);
        }
    }

    /// Call this after any other command.
    pub(super) fn mark_command(&mut self, stamp: u64) {
        if self.version() < version::THIRD {
            return;
        }
        let trees = self.listed().values().map(|volume| volume.tree).collect();
        match &mut self.timeline {
            Some(timeline) if timeline.trees == trees => timeline.closed_ms = timeline.closed_ms.max(stamp),
            timeline => {
                timeline.get_or_insert_default().trees = trees;
                self.begin_chain(stamp);
            }
        }
    }

    pub(super) fn begin_chain(&mut self, stamp: u64) {
        let Some(timeline) = &mut self.timeline else { return };
        let origin = encode(&(timeline.mark, self.recovery, self.applied, &self.members, stamp));
        timeline.advance(fill!(Position { chain: number(&sum(&origin)), count: 0 }), stamp);
    }

    pub(crate) fn listed(&self) -> Volumes {
        let mut volumes = self.volumes.clone();
        volumes.retain(|name, volume| match (&self.plan, &self.timeline) {
            (None, Some(timeline)) => timeline.trees.contains(&volume.tree),
            _ => self.is_listed(name),
        });
        volumes
    }

    /// Before version 3, every entry counts as a change that was made `now_ms`.
    pub(crate) fn span(&self, now_ms: u64) -> Span {
        let position = fill!(Position { chain: self.lineage, count: self.applied });
        let unmarked = fill!(Span { from: position, to: position, from_ms: now_ms, until_ms: now_ms });
        self.timeline.as_ref().map_or(unmarked, Timeline::span)
    }
}
