//! The shape of the broadcast trees. The root of a tier beats, and every second beat is *wide*: it goes over every overlay link, and each
//! node takes the neighbour that brought it first for its parent. So each tree is one of shortest paths, and mends itself with the next
//! wide beat. The others go down the tree alone, and say that the root lives.
//!
//! A tree that carries nothing need not be good. So the root beats every two seconds while there is news in its tier, and ever more
//! seldom after the last, as in *Trickle* (RFC 6206). Each beat says when the next one comes:
//!
//! ```text
//!   news    ▼                                                      ▼   ▼
//!   beats   █ ▌ █ ▌  █    ▌      █         ▌              █        █ ▌ █ ▌ █ ▌  █    ▌
//! ```
//!
//! Plumtree shapes its tree by the duplicates of the payload. With many senders at once that breaks it: two floods under
//! way prune by two different trees, and what is left is only what both have in common. One sender, one tree.
//!
//! The root is the node with the lowest rank that beats, as in spanning trees of bridges. Beats are not signed: a liar
//! bends the tree towards itself, and who passes on beats may keep records back. So a tree is *on trial* until the parent, and each
//! node between it and the root, has brought a record that is not its own. Meanwhile another operator's neighbour, the
//! *understudy*, brings records too, and headers beside the tree are acted upon at once (`broadcast`). A parent that brings no
//! records is none for a while.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    flat::{FlatMap, FlatSet},
    id::NodeId,
    machine::Deadline,
    random::mix,
    time::{Instant, Now, millis},
};

use super::{Membership, Timer, broadcast::IN_TIME, pace::Pace, wire::Message};
use crate::record::Tier;

/// A parent that is later than the first by less stays the parent, so that jitter changes nothing.
const LATER_MAX: Duration = Duration::from_millis(20);

/// One beat of so many is wide. A power of two: the lowest bits of its number, which is a time in milliseconds, are all zero.
const WIDE_EVERY: u64 = 2;

/// A root's beats are at most so many times [`Config::beat`](super::Config::beat) apart.
const SLOWEST: u32 = 8;

/// New beats are taken and passed on so far apart, on average: whoever makes them up has not the whole mesh repeat thousands a second.
const TAKEN_APART: Duration = Duration::from_millis(100);

/// A tier is calm so long after the last record that was more than a renewal.
const CALM_AFTER: Duration = Duration::from_mins(1);

/// Beats missed before the root counts as lost. More than lie between wide ones, so that whom its parent forgot still hears.
const MISSED_MAX: u32 = 3;

/// So often in a row the parent did not bring what others had: another takes its place.
const FAILURES_MAX: u32 = 2;

/// For so long nobody is a parent who failed as one, if there is any other. Each time that a liar may try again costs its child
/// some late records.
const SHUNNED_FOR: Duration = Duration::from_mins(10);

/// One tier's tree as seen from here.
#[derive(Debug, Default)]
pub(super) struct Tree {
    root: Option<NodeId>,
    number: u64,
    /// Links from the root to here, on the way of the first arrival.
    hops: u32,
    /// `None` at the root, or with no neighbour.
    parent: Option<NodeId>,
    /// Who brought the last wide beat.
    brought: FlatMap<NodeId, Way>,
    /// The last beat of the root that was given up last. Newcomers wait longer for the next, and would bring this one back for ever.
    given_up: Option<(NodeId, u64)>,
    /// From the last beat to the next, as the root says.
    apart: Duration,
    /// At the root, when it beats next; elsewhere, when the root counts as lost.
    due: Instant,
    /// When a record last came that was more than a renewal, or this node became the root.
    news_at: Instant,
    /// How often in a row the parent did not bring what others had.
    failures: u32,
    /// Neighbours that brought what others said.
    tried: FlatSet<NodeId>,
    /// Brings records while the tree is on trial.
    understudy: Option<NodeId>,
    /// Since when others bring records and a parent that is not tried brings none.
    overtaken: Option<Instant>,
    /// At the root: beats since the last wide one.
    narrow: u64,
    /// Who failed as a parent, and neighbours of the same operator, until.
    shunned: BTreeMap<NodeId, Instant>,
    taken: Pace,
}

/// How a beat came.
#[derive(Clone, Copy, Debug)]
pub(super) struct Way {
    /// Links between the root and who brought it.
    pub(super) hops: u32,
    pub(super) at: Instant,
    /// Some node on it may keep records back.
    pub(super) untried: bool,
}

/// What a root says, and all pass on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Beat {
    pub(super) root: NodeId,
    pub(super) number: u64,
    /// The next one comes so much later, if that is longer than usual.
    pub(super) apart_ms: Option<u64>,
}

/// Lower is better. Mixed, so that a low id earns nothing by being low.
fn rank(node: NodeId) -> (u64, NodeId) {
    let mut first = [0; 8];
    first.copy_from_slice(&node.0[..8]);
    (mix(u64::from_le_bytes(first)), node)
}

/// Whether a beat goes over every link.
const fn is_wide(number: u64) -> bool {
    number.is_multiple_of(WIDE_EVERY)
}

impl Tree {
    /// Of a node that waits for a beat until then, before it beats itself.
    pub(super) fn awaited_until(due: Instant) -> Self {
        Self { due, ..Self::default() }
    }

    pub(super) fn prefetch(&self) {
        self.brought.prefetch();
        self.tried.prefetch();
    }

    /// A beat is new here. `usual`: [`Config::beat`](super::Config::beat).
    fn hear(&mut self, now: Instant, beat: Beat, usual: Duration) {
        (self.root, self.number) = (Some(beat.root), beat.number);
        self.apart = beat.apart_ms.map_or(usual, Duration::from_millis).clamp(usual, usual * SLOWEST);
        self.due = now + self.apart * MISSED_MAX;
    }

    /// The number of the root's next beat, at `wall` or a few milliseconds later.
    fn next_number(&mut self, wall: u64) -> u64 {
        let least = wall.max(self.number.saturating_add(1));
        self.narrow += 1;
        if self.narrow < WIDE_EVERY {
            return least.saturating_add(u64::from(is_wide(least)));
        }
        self.narrow = 0;
        least.checked_next_multiple_of(WIDE_EVERY).unwrap_or(u64::MAX)
    }

    fn yields_to(&self, root: NodeId) -> bool {
        self.root.is_none_or(|ours| rank(root) < rank(ours))
    }

    /// Whoever brought the beat from nearer to the root than this node is: nobody below it. Of those as near, one with a lower
    /// id, if there is any, so that two that lose one parent do not take each other.
    fn next_parent(&self, me: NodeId) -> Option<NodeId> {
        let above = self.brought.iter().filter(|(node, way)| way.hops <= self.hops && !self.shunned.contains_key(node));
        above.min_by_key(|(node, way)| (way.hops == self.hops, **node > me, way.at)).map(|(node, _)| *node)
    }

    /// Whether the parent still has to show that it brings records.
    fn parent_is_new(&self) -> bool {
        self.parent.is_some_and(|parent| !self.tried.contains(&parent))
    }

    /// Whether the parent has to, or somebody between it and the root.
    fn is_on_trial(&self) -> bool {
        let way = self.parent.and_then(|parent| self.brought.get(&parent));
        self.parent_is_new() || way.is_some_and(|way| way.untried)
    }

    /// Whether a neighbour that is not shunned brings the beat too.
    fn others_bring(&self, it: NodeId) -> bool {
        self.brought.keys().any(|node| *node != it && !self.shunned.contains_key(node))
    }

    /// Whether the parent still is as good as any, by the beat that ends now.
    fn parent_keeps_up(&self) -> bool {
        let first = self.brought.values().map(|way| way.at).min();
        let parents = self.parent.filter(|parent| !self.shunned.contains_key(parent));
        let parents = parents.and_then(|parent| self.brought.get(&parent));
        first.zip(parents).is_some_and(|(first, way)| way.hops < self.hops && way.at.since(first) <= LATER_MAX)
    }
}

impl Membership {
    fn tree(&mut self, tier: Tier) -> &mut Tree {
        &mut self.shape[tier as usize]
    }

    fn tiers(&self) -> &'static [Tier] {
        if self.own.anonymous { &[Tier::Mesh] } else { &[Tier::Mesh, Tier::Home] }
    }

    /// Beats where this node is the root, and takes the root's place where none is heard.
    pub(super) fn beat(&mut self, now: Now) {
        let (me, usual) = (self.me, self.config.beat);
        for tier in self.tiers().iter().copied() {
            let tree = self.tree(tier);
            if now.instant < tree.due {
                continue;
            }
            if tree.root != Some(me) {
                tree.given_up = tree.root.replace(me).map(|root| (root, tree.number));
                // The first one is wide.
                (tree.hops, tree.brought, tree.narrow) = (0, FlatMap::default(), WIDE_EVERY);
                tree.news_at = now.instant;
                self.set_parent(tier, None);
            }
            let tree = self.tree(tier);
            tree.number = tree.next_number(now.wall.0);
            tree.apart = (now.instant.since(tree.news_at) / 2).clamp(usual / 2, usual * SLOWEST);
            tree.due = now.instant + tree.apart;
            self.pass_on(tier, None);
        }
        self.await_beats();
    }

    pub(super) fn await_beats(&mut self) {
        let first = self.tiers().iter().map(|tier| self.shape[*tier as usize].due).min();
        self.agenda.set(Timer::Beat, first.map(|at| Deadline { at, reason: "beat" }));
    }

    /// A record came that is more than a renewal: a root that has slowed down is quick again, and has its tree mended first.
    pub(super) fn note_news(&mut self, now: Now, tier: Tier) {
        let (me, usual) = (self.me, self.config.beat);
        let tree = self.tree(tier);
        tree.news_at = now.instant;
        if tree.root == Some(me) && tree.apart > usual {
            tree.due = (tree.due - tree.apart + usual / 2).max(now.instant);
            (tree.apart, tree.narrow) = (usual / 2, WIDE_EVERY);
            self.await_beats();
        }
    }

    /// Whether nothing but renewals has come for a while.
    pub(super) fn is_calm(&self, now: Now, tier: Tier) -> bool {
        now.instant.since(self.shape[tier as usize].news_at) >= CALM_AFTER
    }

    fn pass_on(&mut self, tier: Tier, except: Option<NodeId>) {
        let wide = is_wide(self.tree(tier).number);
        let hears = |node: &NodeId| Some(*node) != except && (wide || self.trees.eager.contains(&(tier, *node)));
        let to: Vec<NodeId> = self.overlay.active.keys().copied().filter(hears).collect();
        self.pass_on_to(tier, &to);
    }

    fn pass_on_to(&mut self, tier: Tier, nodes: &[NodeId]) {
        let tree = &self.shape[tier as usize];
        let (Some(root), number, hops) = (tree.root, tree.number, tree.hops) else { return };
        let apart_ms = (tree.apart > self.config.beat).then(|| millis(tree.apart));
        let untried = tree.is_on_trial().then_some(true);
        for node in nodes {
            if self.shares(tier, *node) {
                self.send(*node, Message::Beat { tier, root, number, hops, untried, apart_ms });
            }
        }
    }

    pub(super) fn on_beat(&mut self, now: Now, from: NodeId, tier: Tier, beat: Beat, way: Way) {
        let Beat { root, number, .. } = beat;
        // A root that beats ahead of time would outlive itself; numbers are its wall milliseconds.
        let ahead = number > now.wall.0.saturating_add(60_000);
        if !self.overlay.active.contains_key(&from) {
            return self.undeceive(from);
        }
        if root == self.me || ahead || !self.shares(tier, from) {
            return;
        }
        let same = self.tree(tier).root == Some(root);
        // Nobody takes a place in this jurisdiction's tree under a name that was never certified.
        if tier == Tier::Home && !same && !self.present.contains_key(&root) {
            return;
        }
        let (me, usual) = (self.me, self.config.beat);
        let tree = self.tree(tier);
        if same && number == tree.number {
            if is_wide(number) {
                tree.brought.get_or_insert_with(from, || way);
                self.try_tree(tier);
            }
            return;
        }
        let is_new = if same { number > tree.number } else { tree.yields_to(root) };
        if !is_new || tree.given_up == Some((root, number)) {
            return;
        }
        tree.shunned.retain(|_, until| *until > now.instant);
        if (tree.shunned.contains_key(&from) && tree.others_bring(from)) || !tree.taken.admits(now.instant, TAKEN_APART)
        {
            return;
        }
        tree.hear(now.instant, beat, usual);
        self.await_beats();
        let tree = self.tree(tier);
        if same && tree.parent.is_some() && !is_wide(number) {
            if let Some(before) = tree.brought.get_mut(&from) {
                before.untried = way.untried;
            }
            self.try_tree(tier);
            self.pass_on(tier, Some(from));
            return;
        }
        let keeps = same && tree.parent_keeps_up();
        let successor = if same { tree.next_parent(me) } else { None };
        let parent = if keeps { tree.parent } else { successor.or(Some(from)) };
        tree.hops = way.hops.saturating_add(1);
        tree.brought.clear();
        tree.brought.insert(from, way);
        self.set_parent(tier, parent);
        self.pass_on(tier, Some(from));
    }

    /// Puts the link to the parent into the tree, and that to the one before out of it.
    fn set_parent(&mut self, tier: Tier, parent: Option<NodeId>) {
        let parent = parent.filter(|node| self.overlay.active.contains_key(node));
        let tree = self.tree(tier);
        let before = std::mem::replace(&mut tree.parent, parent);
        if before == parent {
            return;
        }
        (tree.failures, tree.overtaken) = (0, None);
        tree.understudy.take_if(|node| Some(*node) == parent);
        if let Some(parent) = parent {
            self.take_in(tier, parent);
        }
        if let Some(before) = before {
            self.leave_out(tier, before);
        }
        self.try_tree(tier);
    }

    fn take_in(&mut self, tier: Tier, node: NodeId) {
        self.trees.eager.insert((tier, node));
        self.send(node, Message::Graft(tier));
    }

    fn leave_out(&mut self, tier: Tier, node: NodeId) {
        if self.trees.eager.remove(&(tier, node)) {
            self.send(node, Message::Prune(tier));
        }
    }

    /// Takes an understudy while the tree is on trial, and lets it go afterwards.
    fn try_tree(&mut self, tier: Tier) {
        let tree = self.tree(tier);
        if !tree.is_on_trial() {
            if let Some(understudy) = tree.understudy.take() {
                self.leave_out(tier, understudy);
            }
            return;
        }
        let Some(parent) = tree.parent.filter(|_| tree.understudy.is_none()) else { return };
        let tree = &self.shape[tier as usize];
        // Who finds nobody above itself takes one as near, once all have said how near they are.
        let all_have_said = !is_wide(tree.number);
        let fits = |(node, way): &(&NodeId, &Way)| {
            // Nobody below this node, and of two as near to the root not each the other's.
            ((way.hops, **node) < (tree.hops, self.me) || (all_have_said && way.hops == tree.hops))
                && !tree.shunned.contains_key(*node)
                && !self.trees.eager.contains(&(tier, **node))
                && self.operator_of(**node) != self.operator_of(parent)
        };
        let understudy = tree.brought.iter().filter(fits).min_by_key(|(_, way)| way.at).map(|(node, _)| *node);
        if let Some(understudy) = understudy {
            self.tree(tier).understudy = Some(understudy);
            self.take_in(tier, understudy);
        }
    }

    /// The parent did not bring what others had: once, and it is on trial again; twice, and it is none any more.
    pub(super) fn parent_failed(&mut self, now: Now, tier: Tier) {
        let tree = self.tree(tier);
        let Some(parent) = tree.parent else { return };
        tree.failures += 1;
        tree.tried.remove(&parent);
        if tree.failures < FAILURES_MAX {
            return self.try_tree(tier);
        }
        tree.failures = 0;
        let until = now.instant + SHUNNED_FOR;
        // Nodes of one operator lie together.
        let operator = self.operator_of(parent);
        let neighbours = self.overlay.active.keys().copied();
        let fellows: BTreeSet<NodeId> = neighbours.filter(|node| self.operator_of(*node) == operator).collect();
        let me = self.me;
        let tree = self.tree(tier);
        tree.tried.retain(|node| !fellows.contains(node));
        tree.shunned.extend(fellows.iter().map(|node| (*node, until)));
        let understudy = tree.understudy.filter(|node| !fellows.contains(node));
        let next = understudy.or_else(|| tree.next_parent(me)).or_else(|| {
            // All have failed: the others may have had this one above them.
            tree.shunned.retain(|node, _| fellows.contains(node));
            tree.next_parent(me)
        });
        if next.is_some() {
            self.set_parent(tier, next);
        }
    }

    /// A neighbour brought what somebody else said, as a parent does.
    pub(super) fn brought(&mut self, tier: Tier, from: NodeId) {
        let tree = self.tree(tier);
        tree.tried.insert(from);
        if tree.parent == Some(from) {
            (tree.failures, tree.overtaken) = (0, None);
            self.try_tree(tier);
        }
    }

    /// A new record came neither from the parent nor from a child. If that goes on while a new parent brings none, it fails.
    pub(super) fn came_from_beside(&mut self, now: Now, tier: Tier) {
        let tree = self.tree(tier);
        if tree.parent_is_new() && now.instant.since(*tree.overtaken.get_or_insert(now.instant)) > IN_TIME {
            tree.overtaken = None;
            self.parent_failed(now, tier);
        }
    }

    pub(super) fn is_understudy(&self, tier: Tier, node: NodeId) -> bool {
        self.shape[tier as usize].understudy == Some(node)
    }

    /// Whether somebody between here and the root has not shown yet that it brings records.
    pub(super) fn is_on_trial(&self, tier: Tier) -> bool {
        self.shape[tier as usize].is_on_trial()
    }

    /// A child.
    pub(super) fn on_graft(&mut self, from: NodeId, tier: Tier) {
        if self.shares(tier, from) && self.overlay.active.contains_key(&from) {
            self.trees.eager.insert((tier, from));
            self.tree(tier).understudy.take_if(|node| *node == from);
        }
    }

    /// A child no more, or a link that was in the tree by mistake. Whoever took this node for its parent until now may have
    /// become its parent meanwhile: then it is asked again to bring records.
    pub(super) fn on_prune(&mut self, from: NodeId, tier: Tier) {
        let tree = self.tree(tier);
        if [tree.parent, tree.understudy].contains(&Some(from)) {
            self.send(from, Message::Graft(tier));
        } else {
            self.trees.eager.remove(&(tier, from));
        }
    }

    /// A new neighbour hears the beat at once; without a parent, it is one until the next.
    pub(super) fn join_trees(&mut self, node: NodeId) {
        for tier in [Tier::Mesh, Tier::Home] {
            if !self.shares(tier, node) {
                continue;
            }
            let (me, tree) = (self.me, self.tree(tier));
            if tree.parent.is_none() && tree.root != Some(me) {
                self.set_parent(tier, Some(node));
            }
            self.pass_on_to(tier, &[node]);
        }
    }

    /// A neighbour is gone: another that brought the last beat takes its place.
    pub(super) fn leave_trees(&mut self, node: NodeId) {
        self.push_no_more(node);
        let me = self.me;
        for tier in [Tier::Mesh, Tier::Home] {
            let tree = self.tree(tier);
            tree.brought.remove(&node);
            tree.tried.remove(&node);
            tree.understudy.take_if(|it| *it == node);
            if tree.parent == Some(node) {
                tree.parent = None;
                let next = tree.next_parent(me);
                self.set_parent(tier, next);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_beat_of_two_is_wide_the_first_among_them_and_numbers_only_rise() {
        let mut tree = Tree { narrow: WIDE_EVERY, ..Tree::default() };
        // A clock that stands, jumps ahead, is set back, and runs.
        let walls = [0, 0, 0, 0, 0, 7_001, 3, 3, 8_000, 9_000, 10_000, 11_000];
        let numbers: Vec<u64> = walls
            .map(|wall| {
                let number = tree.next_number(wall);
                assert!(number >= wall && number > tree.number && number - wall.max(tree.number) <= WIDE_EVERY);
                tree.number = number;
                number
            })
            .to_vec();
        let wide: Vec<usize> = (0..numbers.len()).filter(|at| is_wide(numbers[*at])).collect();
        assert_eq!(wide, [0, 2, 4, 6, 8, 10], "{numbers:?}");
    }
}
