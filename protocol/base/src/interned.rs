//! Maps whose equal parts lie in memory once, however many nodes hold them.
//!
//! Gossip tells all nodes of a mesh the same. A process with one node in it keeps that once anyhow; in a simulation thousands live side
//! by side, and what each knows of all others would be most of its memory. So the entries of an [`InternedMap`] lie in blocks, and
//! where a block begins follows from the keys alone:
//!
//! ```text
//!   a's map ─┬─ ada … cid ─┬─ dan … eva ─┬─ fay … ida     to a came eva,
//!   b's map ─┘             └─ dan … eli ─┘                of whom b has not heard yet
//! ```
//!
//! Whoever drives many nodes on a thread [gathers](Gathered) the blocks that they make. Nobody can tell from outside: what is in a map
//! is the same with and without. Alone, a map owns its blocks and changes them in place.
use std::{
    any::Any,
    cell::RefCell,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    hash::{BuildHasherDefault, Hasher},
    marker::PhantomData,
    ops::RangeInclusive,
    sync::{Arc, Weak},
};

use crate::{prefetch::prefetch, random::mix, time::Timestamp};

/// A block with more is cut in half wherever that is, so that keys which somebody chose cannot make a map slow.
const BLOCK_MAX: usize = 256;

/// Names a value in 128 bits that look random. Two values that share them are taken for one another by maps that share their blocks,
/// which only simulations have.
pub trait Fingerprint {
    /// The same for equal values.
    fn fingerprint(&self) -> u128;
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half is meant")]
const fn low(print: u128) -> u64 {
    print as u64
}

/// The fingerprint of two things, in this order.
#[must_use]
pub const fn both(one: u128, other: u128) -> u128 {
    // Not even of two zeros it is zero, which no sum would show.
    stir(stir(one ^ 0x6a09_e667_f3bc_c908_b2fb_1366_ea95_7d3e).wrapping_add(other))
}

/// Has each bit reach half of the others.
const fn stir(print: u128) -> u128 {
    let print = (print ^ (print >> 64)).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    print ^ (print >> 61)
}

impl Fingerprint for () {
    fn fingerprint(&self) -> u128 {
        0
    }
}

impl<const N: usize> Fingerprint for [u8; N] {
    /// Of hashes, keys and signatures: their beginning is as good as all.
    fn fingerprint(&self) -> u128 {
        self.first_chunk().map_or(0, |head| u128::from_le_bytes(*head))
    }
}

impl Fingerprint for u64 {
    fn fingerprint(&self) -> u128 {
        u128::from(*self)
    }
}

impl Fingerprint for Timestamp {
    fn fingerprint(&self) -> u128 {
        u128::from(self.0)
    }
}

impl<T: Fingerprint> Fingerprint for Arc<T> {
    fn fingerprint(&self) -> u128 {
        (**self).fingerprint()
    }
}

impl<A: Fingerprint, B: Fingerprint> Fingerprint for (A, B) {
    fn fingerprint(&self) -> u128 {
        both(self.0.fingerprint(), self.1.fingerprint())
    }
}

/// What a key can be.
pub trait Key: Fingerprint + Ord + Copy + Send + Sync + 'static {
    /// Of two keys the lesser one has no greater head. The more of them differ in it, the faster they are found.
    fn head(&self) -> u64;

    /// Whether heads are spread evenly, as those of hashes are: then one says by itself where in a map it is.
    const IS_EVEN: bool = false;
}

impl Key for u64 {
    fn head(&self) -> u64 {
        *self
    }
}

impl Key for Timestamp {
    fn head(&self) -> u64 {
        self.0
    }
}

impl<A: Key, B: Key> Key for (A, B) {
    fn head(&self) -> u64 {
        self.0.head()
    }

    const IS_EVEN: bool = A::IS_EVEN;
}

/// What a value can be.
pub trait Value: Fingerprint + Clone + Send + Sync + 'static {}
impl<V: Fingerprint + Clone + Send + Sync + 'static> Value for V {}

#[derive(Clone, Debug)]
struct Block<K, V> {
    /// The sum of its entries' fingerprints.
    print: u128,
    /// By key; never empty.
    entries: Vec<(K, V)>,
}

/// A block in a map, which is found by the head of its first key without looking into it.
#[derive(Clone, Debug)]
struct Place<K, V> {
    head: u64,
    block: Arc<Block<K, V>>,
}

/// In which block a key is and at which place there, or would be.
type Found = (usize, Result<usize, usize>);

/// An ordered map: see the module. Finding costs O(log n), a change O(log n + √n) with a small factor.
///
/// A block has `BLOCK` entries on average. More: whoever differs in one entry has more for itself; fewer: longer lists of blocks.
#[derive(Clone)]
pub struct InternedMap<K, V, const BLOCK: u128 = 32> {
    blocks: Vec<Place<K, V>>,
    len: usize,
}

/// One in which each node has some entries of its own among those that all have: of its peers abroad, say.
pub type MixedMap<K, V> = InternedMap<K, V, 8>;

impl<K, V, const BLOCK: u128> Default for InternedMap<K, V, BLOCK> {
    fn default() -> Self {
        Self { blocks: Vec::new(), len: 0 }
    }
}

impl<K: fmt::Debug, V: fmt::Debug, const BLOCK: u128> fmt::Debug for InternedMap<K, V, BLOCK> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map()
            .entries(self.blocks.iter().flat_map(|it| &it.block.entries).map(|(key, value)| (key, value)))
            .finish()
    }
}

fn print_of<K: Key, V: Value>(key: &K, value: &V) -> u128 {
    both(key.fingerprint(), value.fingerprint())
}

/// The place of the last item that `is_before`, of items that begin with all such; 0 if there is none. It looks at several at a time, which
/// memory fetches side by side: who halves waits for each.
fn last_of<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    const WAYS: usize = 8;
    let (mut first, mut end) = (0, items.len());
    while end - first > 1 {
        let step = (end - first).div_ceil(WAYS);
        let passed = |way: &usize| items[..end].get(first + way * step).is_some_and(&is_before);
        first += step * (1..WAYS).filter(passed).count();
        end = end.min(first + step);
    }
    first
}

/// The same where it is likely to be near the place of `head` between the `heads` that the items begin and end with: see `crate::flat`.
fn last_near<T>(items: &[T], head: u64, heads: (u64, u64), is_before: impl Fn(&T) -> bool) -> usize {
    const NEAR: usize = 16;
    let (part, whole) = (head.saturating_sub(heads.0), heads.1.saturating_sub(heads.0));
    let (mut first, mut end) = (0, items.len());
    let guess = part / (whole / end.max(1) as u64).saturating_add(1);
    let mut at = usize::try_from(guess).unwrap_or(usize::MAX);
    for _ in 0..NEAR {
        if end - first <= 1 {
            return first;
        }
        at = at.clamp(first + 1, end - 1);
        if is_before(&items[at]) {
            first = at;
        } else {
            end = at;
        }
    }
    first + last_of(&items[first..end], is_before)
}

impl<K: Key, V: Value> Place<K, V> {
    /// A block of these, of which there is at least one.
    fn of(entries: Vec<(K, V)>) -> Self {
        let head = entries[0].0.head();
        let print = entries.iter().fold(0, |sum: u128, (key, value)| sum.wrapping_add(print_of(key, value)));
        let block = gathered(print).unwrap_or_else(|| {
            let block = Arc::new(Block { print, entries });
            gather(&block);
            block
        });
        Self { head, block }
    }

    fn first(&self) -> &K {
        &self.block.entries[0].0
    }

    fn len(&self) -> usize {
        self.block.entries.len()
    }

    /// Changes the block to what has this print, if not somebody else has just that already.
    fn change(&mut self, print: u128, change: impl FnOnce(&mut Vec<(K, V)>)) {
        if let Some(known) = gathered(print) {
            self.block = known;
        } else {
            let was_shared = Arc::strong_count(&self.block) > 1;
            if was_shared {
                // With room for what may come, or it would be copied twice.
                let mut entries = Vec::with_capacity(self.len() + 1);
                entries.extend_from_slice(&self.block.entries);
                self.block = Arc::new(Block { print, entries });
            }
            let own = Arc::make_mut(&mut self.block);
            change(&mut own.entries);
            own.print = print;
            if was_shared || is_shown() {
                gather(&self.block);
            }
        }
        self.head = self.first().head();
    }
}

impl<K: Key, V: Value, const BLOCK: u128> InternedMap<K, V, BLOCK> {
    /// Whether a block begins with this key wherever it is.
    fn begins_a_block(key: &K) -> bool {
        key.fingerprint().is_multiple_of(BLOCK)
    }

    /// How many entries there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn find(&self, key: &K) -> Found {
        let head = key.head();
        let is_before = |it: &Place<K, V>| it.head < head || (it.head == head && it.first() <= key);
        let at = if K::IS_EVEN {
            last_near(&self.blocks, head, (0, u64::MAX), is_before)
        } else {
            last_of(&self.blocks, is_before)
        };
        let Some(Place { head: from, block }) = self.blocks.get(at) else { return (at, Err(0)) };
        let heads = (*from, self.blocks.get(at + 1).map_or(u64::MAX, |next| next.head));
        let entries = &block.entries;
        let place = last_near(entries, head, heads, |(it, _)| it.head() < head || (it.head() == head && it <= key));
        match entries[place].0.cmp(key) {
            Ordering::Equal => (at, Ok(place)),
            Ordering::Less => (at, Err(place + 1)),
            Ordering::Greater => (at, Err(place)),
        }
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<&V> {
        let (at, place) = self.find(key);
        place.ok().map(|place| &self.blocks[at].block.entries[place].1)
    }

    /// Whether a key is there.
    #[must_use]
    pub fn contains_key(&self, key: &K) -> bool {
        self.find(key).1.is_ok()
    }

    /// Puts a value in, and gives back the one before.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.insert_at(self.find(&key), key, value)
    }

    /// Puts in what comes of a key's value, or takes that out if nothing does. The key is looked for once.
    pub fn update(&mut self, key: K, change: impl FnOnce(Option<&V>) -> Option<V>) {
        let found @ (at, place) = self.find(&key);
        match change(place.ok().map(|place| &self.blocks[at].block.entries[place].1)) {
            Some(value) => self.insert_at(found, key, value),
            None => self.remove_at(found, &key),
        };
    }

    fn insert_at(&mut self, (at, place): Found, key: K, value: V) -> Option<V> {
        let print = print_of(&key, &value);
        let place = match place {
            Ok(place) => {
                let it = &mut self.blocks[at];
                let before = it.block.entries[place].1.clone();
                let print = it.block.print.wrapping_sub(print_of(&key, &before)).wrapping_add(print);
                it.change(print, |entries| entries[place].1 = value);
                return Some(before);
            }
            Err(place) => place,
        };
        self.len += 1;
        let is_first = place == 0;
        if is_first && self.blocks.first().is_none_or(|it| Self::begins_a_block(it.first())) {
            self.put(0, Place::of(vec![(key, value)]));
            return None;
        }
        let it = &mut self.blocks[at];
        if !is_first && Self::begins_a_block(&key) {
            let (head, tail) = it.block.entries.split_at(place);
            let tail = std::iter::once((key, value)).chain(tail.iter().cloned()).collect();
            *it = Place::of(head.to_vec());
            self.put(at + 1, Place::of(tail));
            return None;
        }
        it.change(it.block.print.wrapping_add(print), |entries| {
            entries.reserve_exact(1);
            entries.insert(place, (key, value));
        });
        if it.len() > BLOCK_MAX {
            let (head, tail) = it.block.entries.split_at(BLOCK_MAX / 2);
            let (head, tail) = (Place::of(head.to_vec()), Place::of(tail.to_vec()));
            *it = head;
            self.put(at + 1, tail);
        }
        None
    }

    /// The list of blocks is all that a map has for itself, so it grows by an eighth.
    fn put(&mut self, at: usize, block: Place<K, V>) {
        if self.blocks.len() == self.blocks.capacity() {
            self.blocks.reserve_exact(1 + self.blocks.len() / 8);
        }
        self.blocks.insert(at, block);
    }

    /// Takes a value out.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.remove_at(self.find(key), key)
    }

    fn remove_at(&mut self, (at, place): Found, key: &K) -> Option<V> {
        let place = place.ok()?;
        self.len -= 1;
        let it = &mut self.blocks[at];
        let gone = it.block.entries[place].1.clone();
        if it.len() == 1 {
            self.blocks.remove(at);
            return Some(gone);
        }
        it.change(it.block.print.wrapping_sub(print_of(key, &gone)), |entries| drop(entries.remove(place)));
        // What began the block is gone: the rest belongs to the one before.
        if place == 0 && at > 0 && self.blocks[at - 1].len() + self.blocks[at].len() <= BLOCK_MAX {
            let rest = self.blocks.remove(at).block;
            let before = &mut self.blocks[at - 1];
            let print = before.block.print.wrapping_add(rest.print);
            before.change(print, |entries| entries.extend_from_slice(&rest.entries));
        }
        Some(gone)
    }

    /// The keys at which another map has anything else than this one, in order, each with what this one has. One stretch of keys is
    /// `left_out`. Blocks that are equal or lie within it are not read.
    pub fn differences<'a>(&'a self, other: &'a Self, left_out: impl Fn(&K) -> bool) -> Vec<(K, Option<&'a V>)> {
        let apart = |one: &'a Self, other: &Self| -> BTreeMap<K, &'a V> {
            let is_left_out = |at: usize| one.blocks.get(at).is_some_and(|it| left_out(it.first()));
            let is_there = |it: &Place<K, V>| {
                let same = other.blocks.get(other.find(it.first()).0);
                same.is_some_and(|same| same.block.print == it.block.print)
            };
            let blocks = one.blocks.iter().enumerate();
            let read = blocks.filter(|(at, it)| !(is_left_out(*at) && is_left_out(at + 1) || is_there(it)));
            let entries = read.flat_map(|(_, it)| &it.block.entries).filter(|(key, _)| !left_out(key));
            entries.map(|(key, value)| (*key, value)).collect()
        };
        let (ours, theirs) = (apart(self, other), apart(other, self));
        let print = |of: &BTreeMap<K, &V>, key| of.get(key).map(|value| value.fingerprint());
        let keys: BTreeSet<&K> = ours.keys().chain(theirs.keys()).collect();
        let unequal = keys.into_iter().filter(|key| print(&ours, *key) != print(&theirs, *key));
        unequal.map(|key| (*key, ours.get(key).copied())).collect()
    }

    /// Fetches what is this map's own, the list of its blocks: see [`crate::prefetch`].
    pub fn prefetch(&self) {
        prefetch(self.blocks.as_slice());
    }

    /// The first of its keys.
    #[must_use]
    pub fn first_key(&self) -> Option<K> {
        self.blocks.first().map(|it| *it.first())
    }

    /// All, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.blocks.iter().flat_map(|it| &it.block.entries).map(|(key, value)| (key, value))
    }

    /// All values, by key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// All keys, in their order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Those between two keys, and with them.
    pub fn range(&self, keys: RangeInclusive<K>) -> impl Iterator<Item = (&K, &V)> {
        let (first, last) = keys.into_inner();
        let (at, place) = self.find(&first);
        let skipped = place.unwrap_or_else(|place| place);
        let entries = self.blocks[at..].iter().flat_map(|it| &it.block.entries);
        entries.skip(skipped).take_while(move |(key, _)| *key <= last).map(|(key, value)| (key, value))
    }
}

/// A fingerprint is as good as a hash.
#[derive(Default)]
struct Printed(u64);

impl Hasher for Printed {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u128(&mut self, print: u128) {
        self.0 = low(print);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The blocks of a thread, of all kinds of maps, as long as a map has them.
#[derive(Default)]
struct Pool {
    blocks: HashMap<u128, Weak<dyn Any + Send + Sync>, BuildHasherDefault<Printed>>,
    /// Those that no map has any more are looked for when there are so many.
    swept_at: usize,
    /// How often blocks were changed that only one map had.
    own_changes: u64,
}

/// Fewer blocks are not worth looking through.
const SWEPT_MIN: usize = 4_096;

/// A block that one map has for itself and changes is mostly changed again before another map could want it, or is like no other. So it is
/// gathered only once in so many times: of a thousand maps that come to the same, about so many keep a copy of their own.
const SHOWN_ONE_IN: u64 = 8;

thread_local! {
    static POOL: RefCell<Option<Pool>> = const { RefCell::new(None) };
}

/// While it lives, maps that are changed on this thread share their equal blocks.
#[must_use = "they do as long as it lives"]
#[derive(Debug)]
pub struct Gathered {
    /// Not for another thread.
    here: PhantomData<*const ()>,
}

impl Gathered {
    /// From now on.
    pub fn begin() -> Self {
        POOL.set(Some(Pool::default()));
        Self { here: PhantomData }
    }
}

impl Drop for Gathered {
    fn drop(&mut self) {
        POOL.set(None);
    }
}

/// The block that has this print, if a map has one.
fn gathered<K: Key, V: Value>(print: u128) -> Option<Arc<Block<K, V>>> {
    let found = POOL.with_borrow(|pool| pool.as_ref()?.blocks.get(&print)?.upgrade())?;
    found.downcast().ok()
}

/// Whether a block that one map has for itself is gathered this time.
fn is_shown() -> bool {
    POOL.with_borrow_mut(|pool| {
        pool.as_mut().is_some_and(|pool| {
            pool.own_changes += 1;
            mix(pool.own_changes).is_multiple_of(SHOWN_ONE_IN)
        })
    })
}

fn gather<K: Key, V: Value>(block: &Arc<Block<K, V>>) {
    POOL.with_borrow_mut(|pool| {
        let Some(pool) = pool else { return };
        if pool.blocks.len() >= pool.swept_at.max(SWEPT_MIN) {
            pool.blocks.retain(|_, block| block.strong_count() > 0);
            pool.swept_at = 2 * pool.blocks.len();
        }
        let weak: Weak<Block<K, V>> = Arc::downgrade(block);
        pool.blocks.insert(block.print, weak);
    });
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::id::NodeId;

    type Map = InternedMap<u64, u64>;

    fn blocks(map: &Map) -> Vec<*const Block<u64, u64>> {
        map.blocks.iter().map(|it| Arc::as_ptr(&it.block)).collect()
    }

    #[test]
    fn maps_that_heard_the_same_in_another_order_lie_in_memory_once() {
        let _gathered = Gathered::begin();
        let heard = || {
            let mut map = Map::default();
            (0..1_000).for_each(|key| assert_eq!(map.insert(key, key), None));
            map
        };
        // The first few may keep copies of their own.
        let _many: Vec<Map> = (0..100).map(|_| heard()).collect();
        let (mut one, mut other) = (heard(), Map::default());
        for key in 0..1_000 {
            other.insert(999 - key, 0);
            other.insert(999 - key, 999 - key);
        }
        assert!(one.blocks.len() > 10, "{} blocks", one.blocks.len());
        assert_eq!(blocks(&one), blocks(&other));
        other.insert(500, 7);
        let differ = blocks(&one).iter().zip(blocks(&other)).filter(|(one, other)| **one != *other).count();
        assert_eq!((differ, one.get(&500), other.get(&500)), (1, Some(&500), Some(&7)));
        one.insert(500, 7);
        assert_eq!(blocks(&one), blocks(&other));
    }

    /// Hashes, and keys that claim to be as even and are not.
    #[test]
    fn keys_are_found_wherever_they_were_guessed_to_be() {
        let crowded =
            |number: u32| NodeId(std::array::from_fn(|at| number.to_be_bytes().get(at).copied().unwrap_or(0)));
        let hashed = |number: u32| NodeId::of(&number.to_be_bytes());
        for key in [&crowded as &dyn Fn(u32) -> NodeId, &hashed] {
            let mut map = InternedMap::<NodeId, u64>::default();
            for number in (0..6_000).step_by(2) {
                map.insert(key(number), number.into());
            }
            assert!(map.keys().is_sorted());
            assert!(
                (0..6_000).all(|number| map.get(&key(number)).copied() == (number % 2 == 0).then_some(number.into()))
            );
        }
    }

    /// Nobody can choose keys that begin no block, and have others move a long list for each.
    #[test]
    fn blocks_are_bounded_whatever_the_keys_are() {
        let mut map = Map::default();
        for key in (0..100_000).filter(|key| !Map::begins_a_block(key)) {
            map.insert(key, 0);
        }
        assert!(map.blocks.iter().all(|it| it.len() <= BLOCK_MAX));
    }

    #[test]
    fn what_no_map_has_any_more_is_given_back() {
        let _gathered = Gathered::begin();
        let mut map = Map::default();
        for value in 0..100_000 {
            map.insert(value % 100, value);
        }
        let held = POOL.with_borrow(|pool| pool.as_ref().map(|pool| pool.blocks.len()));
        assert!(held.is_some_and(|held| held <= SWEPT_MIN), "{held:?}");
    }

    proptest! {
        /// As the standard library's map does, alone and together with another one.
        #[test]
        fn does_what_a_map_does(
            steps in prop::collection::vec((0..6_u8, 0..400_u64, 0..3_u64), 0..600),
            together in any::<bool>(),
        ) {
            let _gathered = together.then(Gathered::begin);
            let (mut map, mut model) = (Map::default(), BTreeMap::new());
            let mut copy = map.clone();
            for (what, key, value) in steps {
                match what {
                    0..3 => prop_assert_eq!(map.insert(key, value), model.insert(key, value)),
                    3 | 4 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    _ if key < 200 => {
                        let change = |before: Option<&u64>| before.unwrap_or(&2).checked_sub(value);
                        map.update(key, change);
                        match change(model.get(&key)) {
                            Some(after) => model.insert(key, after),
                            None => model.remove(&key),
                        };
                    }
                    _ => copy = map.clone(),
                }
                prop_assert_eq!((map.get(&key), map.len()), (model.get(&key), model.len()));
            }
            prop_assert!(map.iter().eq(&model) && map.keys().eq(model.keys()) && map.values().eq(model.values()));
            prop_assert!(map.range(50..=300).eq(model.range(50..=300)));
            prop_assert_eq!(map.len(), map.iter().count());
            prop_assert_eq!(copy.len(), copy.iter().count());
            let left_out = |key: &u64| (100..250).contains(key);
            let unequal = (0..400).filter(|key| !left_out(key) && map.get(key) != copy.get(key));
            let unequal: Vec<_> = unequal.map(|key| (key, map.get(&key))).collect();
            prop_assert_eq!(map.differences(&copy, left_out), unequal);
        }
    }
}
