//! Who watches whom: rendezvous hashing over the nodes of a field, at most one per operator, so that everybody who sees
//! the same nodes draws the same observers, and one node more or less moves few of them.
use std::collections::BinaryHeap;

use bocage_base::{
    flat::FlatSet,
    id::{NodeId, OperatorId},
    interned::{Fingerprint, InternedMap, both},
    random::mix,
};

/// Operators that a node holds itself against first when it draws whom it watches. Others count all the same.
const RIVALS_MAX: usize = 1_024;

/// Newcomers join those whom a node may come to watch, until they are so many: then it looks at all anew, and keeps the few that are close.
const CLOSE_MAX: usize = 1_024;

/// After more changes than these whom a node watches is drawn among all anew.
const MOVED_MAX: usize = 8;

/// So many may fall or go before a node looks at all others again: until then it can move up only where it was that close.
const SLACK: usize = 6;

/// The nodes of a jurisdiction, of which some observe others. Kept up to date as they come and go: it is asked for every verdict.
#[derive(Clone, Debug, Default)]
pub(super) struct Field(InternedMap<NodeId, Seat>);

#[derive(Clone, Debug)]
struct Seat {
    operator: OperatorId,
    /// Who is down observes nobody, and is observed still.
    up: bool,
}

/// How the draw fell for one node, and who has come, gone, fallen or risen since.
#[derive(Debug, Default)]
pub(super) struct Lot {
    /// Whom it watches, in order.
    pub(super) watches: Vec<NodeId>,
    /// Who watches it, the best first.
    pub(super) observers: Vec<NodeId>,
    /// All whom it may come to watch unless more than [`SLACK`] others make room.
    close: FlatSet<NodeId>,
    /// So many may have since it looked at all.
    vacated: usize,
    /// `None`: anybody may have.
    moved: Option<Vec<NodeId>>,
}

impl Lot {
    /// `vacates`: as [`Field::seat`] says.
    pub(super) fn note_move(&mut self, node: NodeId, vacates: bool) {
        self.vacated += usize::from(vacates);
        self.moved.take_if(|moved| moved.len() == MOVED_MAX);
        self.moved.iter_mut().for_each(|moved| moved.push(node));
    }

    /// Whether drawing again would give the same.
    pub(super) fn stands(&self) -> bool {
        self.moved.as_ref().is_some_and(Vec::is_empty)
    }

    /// Whether the draw for `about` may fall otherwise than before, as far down as `observer`. Who ranks behind it changes nothing.
    fn is_open(&self, observer: NodeId, about: NodeId) -> bool {
        let matters = |node: &NodeId| *node == about || score(*node, about) >= score(observer, about);
        self.moved.as_ref().is_none_or(|moved| moved.iter().any(matters))
    }
}

impl Fingerprint for Seat {
    fn fingerprint(&self) -> u128 {
        both(self.operator.fingerprint(), u128::from(self.up))
    }
}

/// A node's key: the first bytes of its public key, which are as good as random.
pub(super) fn key(node: NodeId) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&node.0[..8]);
    u64::from_le_bytes(first)
}

/// Higher wins.
fn score(observer: NodeId, about: NodeId) -> u64 {
    mix(key(observer) ^ mix(key(about)))
}

/// Who watches `about`, of operator `of`: the best candidate of each other operator, the first `count` of these, best first.
fn draw<'a>(
    candidates: impl Iterator<Item = (&'a NodeId, &'a OperatorId)>,
    about: NodeId,
    of: OperatorId,
    count: usize,
) -> Vec<NodeId> {
    let mut best: Vec<((u64, &NodeId), &OperatorId)> = Vec::with_capacity(count + 1);
    for (node, operator) in candidates {
        let rank = (score(*node, about), node);
        if best.len() == count && best.last().is_some_and(|((least, _), _)| rank.0 < *least) {
            continue;
        }
        let place = best.iter().rposition(|(other, _)| *other > rank).map_or(0, |better| better + 1);
        if place < count && *operator != of && best[..place].iter().all(|(_, other)| *other != operator) {
            best.retain(|(_, other)| *other != operator);
            best.insert(place, (rank, operator));
            best.truncate(count);
        }
    }
    best.into_iter().map(|((_, node), _)| *node).collect()
}

/// The same where it takes time to know whose a node is: only the best are asked about. One without an operator is no candidate.
pub(super) fn draw_asking(
    nodes: impl Iterator<Item = NodeId>,
    operator_of: impl Fn(NodeId) -> Option<OperatorId>,
    about: NodeId,
    of: OperatorId,
    count: usize,
) -> Vec<NodeId> {
    let mut ranked: BinaryHeap<_> = nodes.map(|node| (score(node, about), node)).collect();
    let mut met = vec![of];
    let is_first_of_its_operator = |node: &NodeId| {
        let operator = operator_of(*node).filter(|operator| !met.contains(operator));
        met.extend(operator);
        operator.is_some()
    };
    std::iter::from_fn(|| ranked.pop()).map(|(_, node)| node).filter(is_first_of_its_operator).take(count).collect()
}

/// Whether more than `count` of these keys, each of another operator, beat `me` for `about`. Then `me` is not drawn, even if one of them is of
/// `about`'s operator. It settles nearly all nodes of a large field, at a fraction of what looking at operators costs.
fn is_outdrawn(rivals: &[u64], me: NodeId, about: NodeId, count: usize) -> bool {
    let (own, salt, mut better) = (score(me, about), mix(key(about)), 0);
    rivals.chunks(8).any(|some| {
        better += some.iter().filter(|rival| mix(**rival ^ salt) > own).count();
        better > count
    })
}

impl Field {
    /// A node is here, of this operator, and up or not. True if it may have observed somebody whom it no longer can.
    pub(super) fn seat(&mut self, node: NodeId, operator: OperatorId, up: bool) -> bool {
        let before = self.0.insert(node, Seat { operator, up });
        before.is_some_and(|before| before.up && (!up || before.operator != operator))
    }

    /// A node is here no more. True if it may have observed somebody.
    pub(super) fn unseat(&mut self, node: NodeId) -> bool {
        self.0.remove(&node).is_some_and(|before| before.up)
    }

    /// How many nodes are here, down or not.
    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    fn up(&self) -> impl Iterator<Item = (&NodeId, &OperatorId)> {
        self.0.iter().filter(|(_, seat)| seat.up).map(|(node, seat)| (node, &seat.operator))
    }

    /// See [`draw`].
    pub(super) fn draw(&self, about: NodeId, of: OperatorId, count: usize) -> Vec<NodeId> {
        draw(self.up(), about, of, count)
    }

    /// Brings the lot of `me`, of operator `mine`, up to date: all whom it is among the first `count` to watch, down or not, and those who
    /// watch it.
    pub(super) fn cast(&self, me: NodeId, mine: OperatorId, count: usize, lot: &mut Lot) {
        let mut rivals = Vec::new();
        if let Some(moved) = lot.moved.as_ref().filter(|_| lot.vacated <= SLACK && lot.close.len() <= CLOSE_MAX) {
            for node in moved {
                lot.close.insert(*node);
            }
        } else {
            rivals = self.rivals();
            let is_close = |about: &NodeId| !is_outdrawn(&rivals, me, *about, count + SLACK);
            (lot.close, lot.vacated) = (self.0.keys().copied().filter(is_close).collect(), 0);
        }
        let is_drawn = |about: &NodeId| {
            if !lot.is_open(me, *about) {
                return lot.watches.binary_search(about).is_ok();
            }
            let other = self.0.get(about).map(|seat| seat.operator).filter(|of| *of != mine);
            !is_outdrawn(&rivals, me, *about, count) && other.is_some_and(|of| self.draws(me, mine, *about, of, count))
        };
        lot.watches = lot.close.iter().copied().filter(is_drawn).collect();
        if lot.observers.len() < count || lot.observers.last().is_some_and(|last| lot.is_open(*last, me)) {
            lot.observers = self.draw(me, mine, count);
        }
        lot.moved = Some(Vec::new());
    }

    /// The keys of some nodes that are up, no two of one operator.
    fn rivals(&self) -> Vec<u64> {
        let mut taken = [false; RIVALS_MAX];
        let seat = |operator: &OperatorId| usize::from(u16::from_le_bytes([operator.0[0], operator.0[1]])) % RIVALS_MAX;
        let firsts = self.up().filter(|(_, operator)| !std::mem::replace(&mut taken[seat(operator)], true));
        firsts.map(|(node, _)| key(*node)).collect()
    }

    /// Whether `me`, of operator `mine`, is among the first `count` to watch `about`, of operator `of`. Mostly the first few nodes show that it
    /// is not.
    pub(super) fn draws(&self, me: NodeId, mine: OperatorId, about: NodeId, of: OperatorId, count: usize) -> bool {
        let (own, mut better) = (score(me, about), Vec::with_capacity(count));
        for (node, seat) in self.0.iter() {
            let score = score(*node, about);
            if score < own || (score == own && *node <= me) || !seat.up {
                continue;
            }
            if seat.operator != of && !better.contains(&&seat.operator) {
                better.push(&seat.operator);
            }
            if seat.operator == mine || better.len() >= count {
                return false;
            }
        }
        count > 0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Of nodes that are all up.
    fn seated(nodes: impl Iterator<Item = (NodeId, OperatorId)>) -> Field {
        let mut field = Field::default();
        for (node, operator) in nodes {
            field.seat(node, operator, true);
        }
        field
    }

    fn cast(field: &Field, me: NodeId, mine: OperatorId, count: usize) -> Lot {
        let mut lot = Lot::default();
        field.cast(me, mine, count, &mut lot);
        lot
    }

    fn field(nodes: u64, operators: u64) -> (Field, Vec<(NodeId, OperatorId)>) {
        let all: Vec<_> = (0..nodes)
            .map(|n| (NodeId::of(&n.to_le_bytes()), OperatorId::of(&(n % operators).to_le_bytes())))
            .collect();
        (seated(all.iter().copied()), all)
    }

    #[test]
    fn the_observers_of_a_node_are_of_distinct_operators_and_never_of_its_own() {
        let (field, all) = field(60, 7);
        let operators: BTreeMap<_, _> = all.iter().copied().collect();
        for (about, of) in &all {
            let mut drawn: Vec<_> = field.draw(*about, *of, 3).into_iter().map(|node| operators[&node]).collect();
            drawn.sort_unstable();
            drawn.dedup();
            assert_eq!(drawn.len(), 3);
            assert!(!drawn.contains(of));
        }
    }

    #[test]
    fn who_asks_only_about_the_best_draws_the_same() {
        let (field, all) = field(60, 7);
        let operators: BTreeMap<_, _> = all.iter().copied().collect();
        for (about, of) in &all {
            let nodes = operators.keys().copied().chain([NodeId::of(b"unfit")]);
            let asking = draw_asking(nodes, |node| operators.get(&node).copied(), *about, *of, 3);
            assert_eq!(asking, field.draw(*about, *of, 3));
        }
    }

    #[test]
    fn an_observer_knows_by_itself_that_it_was_drawn() {
        let (field, all) = field(60, 7);
        for (about, of) in &all {
            let drawn = field.draw(*about, *of, 3);
            for (me, mine) in &all {
                let knows = cast(&field, *me, *mine, 3).watches.contains(about);
                assert_eq!(knows, drawn.contains(me));
            }
        }
    }

    #[test]
    fn who_looks_only_at_what_moved_draws_the_same() {
        let (mut field, all) = field(60, 30);
        let ((me, mine), mut lot) = (all[0], Lot::default());
        let mut rng = bocage_base::random::Seed([1; 32]).rng();
        for round in 0..20_000 {
            let most = rng.below(MOVED_MAX as u64 + 5);
            for _ in 0..=rng.below(most) {
                let (node, operator) = all[1 + rng.index(all.len() - 1).unwrap()];
                let vacates = match rng.below(8) {
                    0 => field.unseat(node),
                    1 => field.seat(node, operator, false),
                    2 => field.seat(node, all[rng.index(all.len()).unwrap()].1, true),
                    _ => field.seat(node, operator, true),
                };
                lot.note_move(node, vacates);
            }
            field.cast(me, mine, 3, &mut lot);
            let anew = cast(&field, me, mine, 3);
            assert_eq!((&lot.watches, &lot.observers), (&anew.watches, &anew.observers));
            if round % 100 == 0 {
                let is_drawn = |(about, seat): &(&NodeId, &Seat)| field.draw(**about, seat.operator, 3).contains(&me);
                let drawn_by: Vec<NodeId> = field.0.iter().filter(is_drawn).map(|(about, _)| *about).collect();
                assert_eq!(lot.watches, drawn_by, "as each of them draws for itself");
            }
        }
    }

    #[test]
    fn a_field_that_nodes_come_to_and_leave_draws_as_one_of_those_that_are_there() {
        let (mut field, all) = field(60, 7);
        let (node, operator) = all[8];
        let newcomer = NodeId::of(b"newcomer");
        field.seat(node, operator, false);
        field.seat(all[9].0, all[10].1, true);
        field.seat(newcomer, OperatorId::of(b"alone"), true);
        field.unseat(all[11].0);
        let there = all.iter().copied().filter(|(it, _)| ![node, all[9].0, all[11].0].contains(it));
        let there = seated(there.chain([(all[9].0, all[10].1), (newcomer, OperatorId::of(b"alone"))]));
        for (about, of) in &all {
            assert_eq!(field.draw(*about, *of, 3), there.draw(*about, *of, 3));
        }
        let watcher = there.draw(node, operator, 1)[0];
        let of = all.iter().find(|(it, _)| *it == watcher).map_or(OperatorId::of(b"alone"), |(_, of)| *of);
        assert!(cast(&field, watcher, of, 1).watches.contains(&node), "who is down is watched still");
        field.seat(newcomer, OperatorId::of(b"alone"), false);
        assert_eq!(
            [field, there].map(|it| it.draw(node, operator, 9).len()),
            [6, 7],
            "one of each other operator that is up"
        );
    }
}
