//! What happens when: a calendar of events in the total order (time, node, sequence).
//!
//! Near events lie in a ring of buckets, unsorted until their bucket's turn; far ones by the round of the ring that they are
//! due in. So an event costs about the same with a thousand pending or a million (R. Brown, *Calendar Queues*, 1988; the
//! fixed bucket width is ours, for a mesh's delays all lie between microseconds and seconds).
use std::{
    cmp::Ordering,
    collections::{BTreeMap, BinaryHeap},
    mem,
};

/// A bucket is 2¹⁷ ns wide: 131 µs, well below a link's delay, so a bucket holds few events.
const WIDTH_BITS: u32 = 17;

/// So many buckets lie ahead: 0.54 s, a round of the ring. What is due later waits for its round.
const BUCKETS: u64 = 64 * WORDS as u64;

/// So many words have a bit for each bucket.
const WORDS: usize = 64;

/// Room for more events is given back when their bucket is done: else each bucket would in time have as much as the fullest.
const SPARE_MAX: usize = 16;

/// Among fewer events an early one is put in its place, behind more it waits aside.
const FEW: usize = 192;

/// One event with its place in the order.
#[derive(Debug)]
struct Entry<E> {
    at: u64,
    node: u32,
    sequence: u64,
    event: E,
}

/// The calendar.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    /// The bucket whose turn it is, and those before it that are not done, the earliest last.
    current: Vec<Entry<E>>,
    /// Pushed for the current bucket, or for one before, when it held many.
    late: BinaryHeap<Entry<E>>,
    ring: Vec<Vec<Entry<E>>>,
    /// Buckets of the ring that hold events, a bit each: in a small mesh most are empty.
    filled: [u64; WORDS],
    /// The room of buckets that are done. The last of them is still in the processor's cache, and taken first.
    spare: Vec<Vec<Entry<E>>>,
    /// By round; of later ones than the current.
    far: BTreeMap<u64, Vec<Entry<E>>>,
    /// The number of the current bucket since the start of time.
    turn: u64,
    sequence: u64,
    /// That of the event that was taken last.
    taken: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        let ring = (0..BUCKETS).map(|_| Vec::new()).collect();
        Self {
            current: Vec::new(),
            late: BinaryHeap::new(),
            ring,
            filled: [0; WORDS],
            spare: Vec::new(),
            far: BTreeMap::new(),
            turn: 0,
            sequence: 0,
            taken: 0,
        }
    }
}

impl<E> Queue<E> {
    /// Adds an event of `node` at `at` nanoseconds, behind those of the same time and node.
    pub(crate) fn push(&mut self, at: u64, node: u32, event: E) {
        self.sequence += 1;
        let entry = Entry { at, node, sequence: self.sequence, event };
        let bucket = at >> WIDTH_BITS;
        if bucket <= self.turn && self.current.len() < FEW {
            let place = self.current.partition_point(|other| *other < entry);
            self.current.insert(place, entry);
        } else if bucket <= self.turn {
            self.late.push(entry);
        } else if bucket < self.turn + BUCKETS {
            self.lay(entry);
        } else {
            self.far.entry(bucket / BUCKETS).or_default().push(entry);
        }
    }

    /// The earliest event with its time and node.
    pub(crate) fn pop(&mut self) -> Option<(u64, u32, E)> {
        self.fill()?;
        // Both are ordered so that the earlier is the greater.
        let entry = if self.late.peek() > self.current.last() { self.late.pop() } else { self.current.pop() }?;
        self.taken = entry.sequence;
        Some((entry.at, entry.node, entry.event))
    }

    /// Events are numbered from 1 up as they are added: the number of the one that was taken last, and of the one that was added last.
    pub(crate) const fn numbers(&self) -> (u64, u64) {
        (self.taken, self.sequence)
    }

    /// When the earliest event is due.
    pub(crate) fn next_at(&mut self) -> Option<u64> {
        self.fill()?;
        self.late.peek().max(self.current.last()).map(|entry| entry.at)
    }

    /// Goes on until the earliest event is at hand, if there is any.
    fn fill(&mut self) -> Option<()> {
        while self.current.is_empty() && self.late.is_empty() {
            self.advance()?;
        }
        Some(())
    }

    /// Puts so many of the next events in their order, if there are as many in this round.
    pub(crate) fn foresee(&mut self, count: usize) {
        while self.current.len() < count && self.next_filled().is_some() {
            self.advance();
        }
    }

    /// The event that comes after `ahead` others, as far as they are in order, with its time and node.
    pub(crate) fn upcoming(&self, ahead: usize) -> Option<(u64, u32, &E)> {
        let entry = self.current.get(self.current.len().checked_sub(ahead + 1)?)?;
        let comes = self.late.peek().is_none_or(|late| late < entry);
        comes.then_some((entry.at, entry.node, &entry.event))
    }

    fn index(bucket: u64) -> usize {
        usize::try_from(bucket % BUCKETS).expect("there are fewer buckets than addresses")
    }

    fn lay(&mut self, entry: Entry<E>) {
        let index = Self::index(entry.at >> WIDTH_BITS);
        let bucket = &mut self.ring[index];
        if bucket.is_empty() {
            self.filled[index / 64] |= 1 << (index % 64);
            *bucket = self.spare.pop().unwrap_or_default();
        }
        bucket.push(entry);
    }

    /// The first bucket of the ring that holds events, by its number since the start of time.
    fn next_filled(&self) -> Option<u64> {
        let mut number = self.turn;
        while number < self.turn + BUCKETS {
            match self.filled[Self::index(number) / 64] >> (number % 64) {
                0 => number = (number + 1).next_multiple_of(64),
                bits => return Some(number + u64::from(bits.trailing_zeros())),
            }
        }
        None
    }

    /// Goes on to the next bucket with events or the next round, or straight to the first round with one when the ring is empty.
    fn advance(&mut self) -> Option<()> {
        let next_round = (self.turn / BUCKETS + 1) * BUCKETS;
        self.turn = match self.next_filled() {
            Some(filled) => next_round.min(filled),
            None => self.far.keys().next()? * BUCKETS,
        };
        if self.turn.is_multiple_of(BUCKETS)
            && let Some(due) = self.far.remove(&(self.turn / BUCKETS))
        {
            for entry in due {
                self.lay(entry);
            }
        }
        let index = Self::index(self.turn);
        let mut bucket = mem::take(&mut self.ring[index]);
        if bucket.is_empty() {
            return Some(());
        }
        self.filled[index / 64] &= !(1 << (index % 64));
        bucket.sort_unstable();
        if self.current.is_empty() {
            mem::swap(&mut self.current, &mut bucket);
        } else {
            // What is there already is due sooner.
            self.current.splice(..0, bucket.drain(..));
        }
        if bucket.capacity() <= SPARE_MAX {
            self.spare.push(bucket);
        }
        Some(())
    }
}

impl<E> Ord for Entry<E> {
    /// Reversed: the earliest is the greatest, which std's heap gives first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.node, other.sequence).cmp(&(self.at, self.node, self.sequence))
    }
}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<E> Eq for Entry<E> {}

#[cfg(test)]
mod tests {
    use bocage_protocol::random::Seed;

    use super::*;

    #[test]
    fn events_come_in_the_order_of_time_then_node_then_sequence() {
        let mut rng = Seed([3; 32]).rng();
        let mut queue = Queue::default();
        let mut expected = Vec::new();
        for number in 0..20_000_u64 {
            let reach = [1_000, 200_000, 30_000_000, 900_000_000_000][rng.index(4).unwrap()];
            let (at, node) = (rng.below(reach), u32::try_from(rng.below(3)).unwrap());
            queue.push(at, node, number);
            expected.push((at, node, number));
        }
        expected.sort_unstable();
        let popped: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(popped, expected);
    }

    #[test]
    fn what_is_foreseen_comes_next_unless_something_is_pushed_before_it() {
        let mut rng = Seed([5; 32]).rng();
        let mut queue = Queue::default();
        (0..5_000_u64).for_each(|number| queue.push(rng.below(3_000_000_000), 0, number));
        let (mut left, mut seen) = (5_000, 0);
        while left > 0 {
            queue.foresee(4);
            let next: Vec<u64> = (0..4).map_while(|ahead| queue.upcoming(ahead)).map(|(.., number)| *number).collect();
            seen += next.len();
            for expected in next {
                assert_eq!(queue.pop().map(|(.., number)| number), Some(expected));
                left -= 1;
            }
            if let Some((at, ..)) = queue.pop() {
                queue.push(at, 0, 5_000);
                queue.foresee(4);
                assert_eq!(queue.pop(), Some((at, 0, 5_000)), "behind none of another time");
                left -= 1;
            }
        }
        assert!(seen > 2_000, "{seen}");
    }

    #[test]
    fn what_is_pushed_while_popping_keeps_its_place() {
        let mut rng = Seed([4; 32]).rng();
        let mut queue = Queue::default();
        queue.push(0, 0, ());
        let (mut last, mut popped) = (0, 0);
        while let Some((at, _, ())) = queue.pop() {
            assert!(last <= at, "time never goes backwards");
            last = at;
            popped += 1;
            for _ in 0..rng.below(3) {
                if popped < 5_000 {
                    queue.push(at + rng.below(2_000_000_000), 0, ());
                }
            }
        }
        assert!(popped > 1);
    }
}
