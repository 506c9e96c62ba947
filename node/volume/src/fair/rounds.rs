//! Deficit round robin (Shreedhar and Varghese, 1995): parties that always have work get the same number of bytes,
//! whatever the size and number of their items.
use std::collections::{BTreeMap, VecDeque};

use super::Party;

/// What a party may use in each round.
const QUANTUM_BYTES: usize = 36 << 10;
/// Charged for each item, so that many small operations also use up a share.
const OPERATION_BYTES: usize = 4 << 10;

pub(super) struct Rounds<T> {
    /// Only the parties that have items.
    queues: BTreeMap<Party, Queue<T>>,
    /// The first one has its turn.
    order: VecDeque<Party>,
}

struct Queue<T> {
    /// With their costs.
    items: VecDeque<(usize, T)>,
    deficit: usize,
}

impl<T> Default for Rounds<T> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), order: VecDeque::new() }
    }
}

impl<T> Rounds<T> {
    pub(super) fn push(&mut self, party: Party, bytes: usize, item: T) {
        let queue = self.queues.entry(party).or_insert_with(|| {
            self.order.push_back(party);
            Queue { items: VecDeque::new(), deficit: QUANTUM_BYTES }
        });
        queue.items.push_back((bytes + OPERATION_BYTES, item));
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        loop {
            let party = *self.order.front()?;
            let queue = self.queues.get_mut(&party).expect("a party in the order has a queue");
            let Some((cost, item)) = queue.items.pop_front_if(|(cost, _)| *cost <= queue.deficit) else {
                queue.deficit += QUANTUM_BYTES;
                self.order.rotate_left(1);
                continue;
            };
            queue.deficit -= cost;
            if queue.items.is_empty() {
                self.queues.remove(&party);
                self.order.pop_front();
            }
            return Some(item);
        }
    }

    pub(super) fn has(&self, party: Party) -> bool {
        self.queues.contains_key(&party)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parties_get_equal_shares_of_bytes_and_operations() {
        let (mut rounds, sizes) = (Rounds::default(), [0, 32 << 10, 512 << 10]);
        for (party, bytes) in (0..).zip(sizes) {
            (0..4000).for_each(|_| rounds.push(Party::Tenant([party; 32]), bytes, usize::from(party)));
        }
        let mut used = [0; 3];
        while used[0] < 10 << 20 {
            let party = rounds.pop().unwrap();
            used[party] += sizes[party] + OPERATION_BYTES;
        }
        assert!(used.iter().all(|bytes| bytes.abs_diff(used[0]) < 600 << 10), "{used:?}");
    }
}
