//! Ordered maps and sets in one piece of memory, for what a node looks into at every frame: its links, neighbours and contacts.
//!
//! A node sleeps between two frames, and what it knows leaves the processor's cache meanwhile. So a look-up costs what it has to fetch, not
//! what it has to compare. Ids are hashes and keys, spread evenly: one says by itself where in a sorted list it stands, give or take a few
//! places (W. W. Peterson, *Addressing for Random-Access Storage*, 1957). That is one fetch, where a B-tree takes several.
//!
//! Finding costs O(log n) whatever the keys are. Adding and removing move what lies behind: these are for maps that are bounded by a few
//! thousand small entries, and of which no frame changes many.
use std::{cmp::Ordering, fmt};

use crate::prefetch::prefetch;

/// So many places are tried one after the other from where a key should be, before the rest is halved.
const NEAR: usize = 8;

/// A key that knows where among others it is likely to stand.
pub trait Spread: Ord + Copy {
    /// 0: first; `u16::MAX`: last. A bad guess costs time, and changes no answer.
    fn guess(&self) -> u16 {
        0
    }
}

impl<A: Ord + Copy, B: Ord + Copy> Spread for (A, B) {}

impl<A: Ord + Copy, B: Ord + Copy, C: Ord + Copy> Spread for (A, B, C) {}

/// See the module. What it has of a `BTreeMap`'s methods does the same.
#[derive(Clone, PartialEq, Eq)]
pub struct FlatMap<K, V>(Vec<(K, V)>);

/// See the module. What it has of a `BTreeSet`'s methods does the same.
#[derive(Clone, PartialEq, Eq)]
pub struct FlatSet<K>(FlatMap<K, ()>);

impl<K: Spread, V> FlatMap<K, V> {
    /// Where a key is, or would be.
    fn find(&self, key: &K) -> Result<usize, usize> {
        let (mut first, mut end) = (0, self.0.len());
        let mut at = (usize::from(key.guess()) * end) >> u16::BITS;
        let mut tried = 0;
        while first < end {
            match self.0[at].0.cmp(key) {
                Ordering::Equal => return Ok(at),
                Ordering::Less => (first, at) = (at + 1, at + 1),
                Ordering::Greater => (end, at) = (at, at.saturating_sub(1)),
            }
            tried += 1;
            if tried >= NEAR {
                at = first.midpoint(end);
            }
        }
        Err(first)
    }

    /// Grows by a quarter: most of these stay as large as they are.
    fn put(&mut self, at: usize, key: K, value: V) {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(2 + self.0.len() / 4);
        }
        self.0.insert(at, (key, value));
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_ok()
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(key).ok().map(|at| &self.0[at].1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.find(key).ok().map(|at| &mut self.0[at].1)
    }

    /// The value of a key, made now if there was none.
    pub fn get_or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        let at = self.find(&key).unwrap_or_else(|at| {
            self.put(at, key, make());
            at
        });
        &mut self.0[at].1
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(at) => Some(std::mem::replace(&mut self.0[at].1, value)),
            Err(at) => {
                self.put(at, key, value);
                None
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.find(key).ok().map(|at| self.0.remove(at).1)
    }

    pub fn retain(&mut self, mut stays: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| stays(key, value));
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// See [`crate::prefetch`].
    pub fn prefetch(&self) {
        prefetch(self.0.as_slice());
    }

    /// The key that has so many before it.
    #[must_use]
    pub fn nth_key(&self, nth: usize) -> Option<K> {
        self.0.get(nth).map(|(key, _)| *key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.0.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }
}

impl<K: Spread> FlatSet<K> {
    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    pub fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    pub fn remove(&mut self, key: &K) -> bool {
        self.0.remove(key).is_some()
    }

    pub fn retain(&mut self, mut stays: impl FnMut(&K) -> bool) {
        self.0.retain(|key, ()| stays(key));
    }

    pub fn iter(&self) -> impl Iterator<Item = &K> + Clone {
        self.0.keys()
    }

    pub fn prefetch(&self) {
        self.0.prefetch();
    }
}

impl<K: Spread> FromIterator<K> for FlatSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut entries: Vec<(K, ())> = keys.into_iter().map(|key| (key, ())).collect();
        entries.sort_unstable();
        entries.dedup();
        entries.shrink_to_fit();
        Self(FlatMap(entries))
    }
}

impl<K, V> IntoIterator for FlatMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<K, V> Default for FlatMap<K, V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K> Default for FlatSet<K> {
    fn default() -> Self {
        Self(FlatMap::default())
    }
}

impl<K: Spread + fmt::Debug, V: fmt::Debug> fmt::Debug for FlatMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Spread + fmt::Debug> fmt::Debug for FlatSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    impl Spread for u16 {
        fn guess(&self) -> u16 {
            *self
        }
    }

    proptest! {
        /// With keys that are spread evenly, and with such as somebody crowded at either end.
        #[test]
        fn does_what_a_map_does(
            steps in prop::collection::vec((0..4_u8, 0..256_u16, any::<u8>()), 0..600),
            (least, apart) in prop::sample::select(vec![(0, 257), (0, 1), (u16::MAX - 255, 1)]),
        ) {
            let (mut map, mut model) = (FlatMap::default(), BTreeMap::new());
            for (what, key, value) in steps {
                let key = least + key * apart;
                prop_assert_eq!(map.get(&key), model.get(&key));
                match what {
                    0 | 1 => prop_assert_eq!(map.insert(key, value), model.insert(key, value)),
                    2 => prop_assert_eq!(map.get_or_insert_with(key, || value), model.entry(key).or_insert(value)),
                    _ => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                }
            }
            prop_assert!(map.iter().eq(&model));
            let twice: FlatSet<u16> = model.keys().rev().chain(model.keys()).copied().collect();
            prop_assert!(twice.iter().eq(model.keys()));
        }
    }
}
