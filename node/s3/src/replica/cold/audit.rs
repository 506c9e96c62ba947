//! Checks the holders: each confirms its shards, and returns a few pieces that it cannot foresee.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_task::lock;
use futures::future::join_all;
use minicbor::{Decode, Encode};
use tokio::time::{Instant, timeout};

use super::{Round, catalog::Catalog};
use crate::{
    Node, Replica,
    shards::{Confirmed, HolderState, Id, Layout, NEEDED, SLOTS, ShardHealth, ShardMessage},
};

/// A holder of shards that takes longer to answer a check is unreachable.
const ANSWER_MAX: Duration = Duration::from_secs(15);
/// Each replica reads this many random pieces of each holder, this often and whenever the holder returns.
const AUDIT: (usize, Duration) = (2, Duration::from_mins(55));
/// Pieces of one holder that a replica keeps reading until they are right. It ignores further ones.
const SUSPECTS_MAX: usize = 8;

/// One chunk's piece, of the slot in question.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(super) struct Piece {
    #[n(0)]
    pub(super) segment: Id,
    #[n(1)]
    pub(super) index: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Flaw {
    Unanswered,
    Missing,
    Altered,
}

/// What a replica knows of one holder.
#[derive(Clone, Default)]
pub(super) struct Holder {
    /// `None` if it did not answer the last check.
    state: Option<HolderState>,
    /// The segments of which it has ever confirmed its shard.
    had: BTreeSet<Id>,
    /// Those of which it lacked the shard, or failed a read, when it last answered.
    lacks: BTreeSet<Id>,
    pub(super) suspects: BTreeSet<Piece>,
    audited: Option<Instant>,
    /// Since when it has not had all its shards available.
    amiss_since: Option<Instant>,
}

impl Holder {
    pub(super) fn has(&self, segment: &Id) -> bool {
        self.is_reachable() && self.had.contains(segment) && !self.lacks.contains(segment)
    }

    pub(super) const fn is_reachable(&self) -> bool {
        self.state.is_some()
    }

    /// Whether it should be sent the shards that it lacks. A faulty one keeps its faults until all voters have seen them.
    pub(super) fn is_due_for_repair(&self, layout: &Layout) -> bool {
        let is_fresh = matches!(self.state, Some(HolderState::Filling));
        self.is_reachable()
            && ((is_fresh && layout.leads) || self.is_amiss_for(layout.patience / if is_fresh { 30 } else { 1 }))
    }

    fn is_amiss_for(&self, time: Duration) -> bool {
        self.amiss_since.is_some_and(|since| since.elapsed() >= time)
    }
}

impl Replica {
    /// Has the next check read this piece. Returns false if that changes nothing.
    pub(super) fn suspect(&self, node: Node, piece: Piece) -> bool {
        let mut holders = lock(&self.cold.holders);
        holders.get_mut(&node).is_some_and(|it| it.suspects.len() < SUSPECTS_MAX && it.suspects.insert(piece))
    }

    pub(super) async fn check_holders(&self, layout: &Layout) -> Round {
        let catalog = self.cold.catalog();
        lock(&self.cold.holders).retain(|node, _| layout.holders().any(|it| it.1 == *node));
        let checks: Vec<_> = layout.holders().map(|(slot, node)| self.check_holder(&catalog, slot, node)).collect();
        let holders: BTreeMap<_, _> = join_all(checks).await.into_iter().collect();

        let available = |id| u8::try_from(self.available(layout, id)).unwrap_or(u8::MAX);
        let fewest = catalog.summaries().map(|it| available(&it.id)).min();
        let is_settled = holders.values().all(|it| *it == HolderState::Complete);
        let health = ShardHealth { slot_bytes: catalog.summaries().map(|it| it.shard_bytes).sum(), fewest, holders };
        let before = lock(&self.cold.health).replace(health.clone());
        if before.is_some_and(|it| it.holders != health.holders) {
            self.announce().await;
            // Copies can be dropped once their segments are whole.
            self.review_segments();
        }
        if catalog.summaries().any(|it| self.is_endangered(layout, &it.id)) {
            self.review_segments();
        }
        if is_settled { Round::Settled } else { Round::Waiting }
    }

    /// The slots in which a holder had the segment's shard at the last check.
    pub(super) fn available(&self, layout: &Layout, segment: &Id) -> usize {
        let holders = lock(&self.cold.holders);
        layout
            .slots
            .iter()
            .filter(|nodes| nodes.iter().any(|node| holders.get(node).is_some_and(|it| it.has(segment))))
            .count()
    }

    /// Whether the segment has no shard to spare, and the cell has found no successor in time.
    pub(super) fn is_endangered(&self, layout: &Layout, segment: &Id) -> bool {
        let holders = lock(&self.cold.holders);
        let is_lost =
            |node| holders.get(node).is_some_and(|it| !it.has(segment) && it.is_amiss_for(layout.patience * 2));
        layout.slots.iter().filter(|nodes| nodes.len() < 2 && nodes.iter().all(is_lost)).count() >= SLOTS - NEEDED
    }

    async fn check_holder(&self, catalog: &Catalog, slot: usize, node: Node) -> (Node, HolderState) {
        let mut holder = lock(&self.cold.holders).entry(node).or_default().clone();
        let asked = holder.suspects.clone();
        holder.state = timeout(ANSWER_MAX, self.question(catalog, slot, node, &mut holder)).await.ok().flatten();
        let is_whole = holder.is_reachable() && holder.lacks.is_empty();
        holder.amiss_since = (!is_whole).then(|| holder.amiss_since.unwrap_or_else(Instant::now));

        let (state, mut holders) = (holder.state, lock(&self.cold.holders));
        let known = holders.entry(node).or_default();
        // Reads may have added suspects meanwhile.
        holder.suspects.extend(known.suspects.difference(&asked));
        *known = holder;
        (node, state.unwrap_or(HolderState::Unreachable))
    }

    /// `None` if the holder does not answer, also about a single piece.
    async fn question(&self, catalog: &Catalog, slot: usize, node: Node, holder: &mut Holder) -> Option<HolderState> {
        // A holder takes only short requests until it knows this node as a member.
        if !holder.is_reachable() {
            self.cell.send_about_shards(node, ShardMessage::Confirm(Vec::new())).await.ok()?;
        }
        let segments: Vec<_> = catalog.summaries().collect();
        let shards = segments.iter().map(|it| it.shards[slot]).collect();
        let confirmed: Confirmed = self.ask_about_shards(node, ShardMessage::Confirm(shards)).await.ok()?;
        holder.lacks = confirmed.missing.iter().filter_map(|place| Some(segments.get(*place as usize)?.id)).collect();
        holder.had.retain(|id| catalog.summary(id).is_some());
        let mut worst = holder.lacks.iter().any(|id| holder.had.contains(id)).then_some(Flaw::Missing);
        holder.had.extend(segments.iter().map(|it| it.id).filter(|id| !holder.lacks.contains(id)));

        let is_due = !holder.is_reachable() || holder.audited.is_none_or(|at| at.elapsed() >= AUDIT.1);
        if is_due && !segments.is_empty() {
            holder.audited = Some(Instant::now());
            for _ in 0..AUDIT.0.min(SUSPECTS_MAX.saturating_sub(holder.suspects.len())) {
                let segment = segments[random_below(segments.len())];
                holder.suspects.insert(Piece { segment: segment.id, index: random_below(segment.chunks) });
            }
        }
        let exists = |piece: &Piece| catalog.summary(&piece.segment).is_some_and(|it| piece.index < it.chunks);
        holder.suspects.retain(|piece| exists(piece) && !holder.lacks.contains(&piece.segment));
        for piece in holder.suspects.clone() {
            let Ok(segment) = self.manifest(piece.segment).await else { continue };
            match self.read_piece(&segment, piece.index, slot, node).await {
                Ok(_) => _ = holder.suspects.remove(&piece),
                Err(flaw) => {
                    holder.lacks.insert(piece.segment);
                    worst = worst.max(Some(flaw));
                }
            }
        }
        Some(match worst {
            Some(Flaw::Unanswered) => return None,
            Some(Flaw::Missing) => HolderState::Missing,
            Some(Flaw::Altered) => HolderState::Altered,
            None if confirmed.is_leaving => HolderState::Leaving,
            None if confirmed.is_full => HolderState::Full,
            None if holder.lacks.is_empty() => HolderState::Complete,
            None => HolderState::Filling,
        })
    }
}

fn random_below(bound: usize) -> usize {
    getrandom::u32().expect("the operating system gives randomness") as usize % bound
}
