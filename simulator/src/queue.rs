//! What happens when: a calendar of events in the total order (time, node, sequence).
//!
//! Near events lie in a ring of buckets, unsorted until their bucket's turn; far ones by the round of the ring that they are
//! due in. So an event costs about the same with a thousand pending or a million (R. Brown, *Calendar Queues*, 1988; the
//! fixed bucket width is ours, for a mesh's delays all lie between microseconds and seconds).
//!
//! With a million pending, what an event costs is the memory that it waits for. So a bucket is a list of small pages, which are used again
//! while the processor still has them, and nothing is copied when it grows.
use std::{
    cmp::Ordering,
    collections::{BTreeMap, BinaryHeap},
    mem,
};

use bocage_protocol::prefetch::prefetch;

/// A bucket is 2¹⁷ ns wide: 131 µs, well below a link's delay, so a bucket holds few events.
const WIDTH_BITS: u32 = 17;

/// So many buckets lie ahead: 0.54 s, a round of the ring. What is due later waits for its round.
const BUCKETS: u64 = 64 * WORDS as u64;

/// So many words have a bit for each bucket.
const WORDS: usize = 64;

/// So many events lie side by side.
const PAGE: usize = 32;

/// So many empty pages are kept. The room of more is given back, or a calendar would for ever be as large as in its busiest moment.
const SPARE_MAX: usize = 256;

/// A bucket is dealt out to so many piles at most; those of a larger one are higher.
const PILES_MAX: usize = 1 << 10;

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

/// At most [`PAGE`] events.
type Page<E> = Vec<Entry<E>>;

/// The events of a stretch of time, in no order.
#[derive(Debug)]
struct Bucket<E> {
    /// Empty only if the bucket is.
    open: Page<E>,
    full: Vec<Page<E>>,
}

/// The calendar.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    /// The bucket whose turn it is, and those before it that are not done, the earliest last.
    current: Vec<Entry<E>>,
    /// Pushed for the current bucket, or for one before, when it held many.
    late: BinaryHeap<Entry<E>>,
    ring: Vec<Bucket<E>>,
    /// Buckets of the ring that hold events, a bit each: in a small mesh most are empty.
    filled: [u64; WORDS],
    /// The pages of buckets that are done. The last of them is still in the processor's cache, and taken first.
    spare: Vec<Page<E>>,
    /// Where a large bucket is dealt out by time, to be sorted; empty but for that moment.
    piles: Vec<Vec<Entry<E>>>,
    /// By round; of later ones than the current.
    far: BTreeMap<u64, Bucket<E>>,
    /// The number of the current bucket since the start of time.
    turn: u64,
    sequence: u64,
    /// That of the event that was taken last.
    taken: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        let ring = (0..BUCKETS).map(|_| Bucket::default()).collect();
        Self {
            current: Vec::new(),
            late: BinaryHeap::new(),
            ring,
            filled: [0; WORDS],
            spare: Vec::new(),
            piles: Vec::new(),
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
            self.far.entry(bucket / BUCKETS).or_default().push(entry, &mut self.spare);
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
        self.filled[index / 64] |= 1 << (index % 64);
        self.ring[index].push(entry, &mut self.spare);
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
            self.empty(due, Self::lay);
        }
        let index = Self::index(self.turn);
        self.filled[index / 64] &= !(1 << (index % 64));
        let (bucket, sooner) = (mem::take(&mut self.ring[index]), self.current.len());
        if bucket.full.is_empty() {
            self.empty(bucket, |this, entry| this.current.push(entry));
            self.current[sooner..].sort_unstable();
        } else {
            self.deal(bucket);
        }
        // What was there already is due sooner.
        self.current.rotate_left(sooner);
        Some(())
    }

    /// Appends a large bucket to the current events, in order. Its times are spread evenly, as a rule: dealt out by them, two to four
    /// events are left to be compared with each other.
    fn deal(&mut self, bucket: Bucket<E>) {
        let bits = (bucket.full.len() * PAGE / 2).min(PILES_MAX).ilog2();
        self.piles.resize_with(self.piles.len().max(1 << bits), Vec::new);
        self.empty(bucket, |this, entry| {
            let within = (entry.at % (1 << WIDTH_BITS)) as usize;
            this.piles[within >> (WIDTH_BITS - bits)].push(entry);
        });
        for pile in self.piles[..1 << bits].iter_mut().rev() {
            pile.sort_unstable();
            self.current.append(pile);
            // Thousands may be due at the very same time.
            pile.shrink_to(PAGE);
        }
    }

    /// Puts each event of a bucket somewhere else, and keeps its pages.
    fn empty(&mut self, Bucket { open, mut full }: Bucket<E>, put: impl Fn(&mut Self, Entry<E>)) {
        let mut next = Some(open);
        while let Some(mut page) = next {
            next = full.pop().inspect(|page| prefetch(page.as_slice()));
            page.drain(..).for_each(|entry| put(self, entry));
            if page.capacity() > 0 && self.spare.len() < SPARE_MAX {
                self.spare.push(page);
            }
        }
    }
}

impl<E> Default for Bucket<E> {
    fn default() -> Self {
        Self { open: Vec::new(), full: Vec::new() }
    }
}

impl<E> Bucket<E> {
    fn push(&mut self, entry: Entry<E>, spare: &mut Vec<Page<E>>) {
        if self.open.len() == PAGE {
            self.full.push(mem::take(&mut self.open));
        }
        if self.open.is_empty() {
            self.open = spare.pop().unwrap_or_default();
        }
        self.open.push(entry);
        // The next one here would wait for its place, and all that follows it.
        self.open.spare_capacity_mut().first().into_iter().for_each(prefetch);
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
    use std::cmp::Reverse;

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

    /// From a bucket within one page to one with more than its piles are meant for; spread out, and all at three moments.
    #[test]
    fn a_crowded_calendar_says_what_a_heap_says() {
        let mut rng = Seed([6; 32]).rng();
        for pending in [PAGE, PAGE + 1, 2 * PAGE, 1_000, 20 * PILES_MAX] {
            for (moments, apart) in [(1 << WIDTH_BITS, 1), (400_000, 1), (3, 1), (3, 700_000_000)] {
                let (mut queue, mut heap) = (Queue::default(), BinaryHeap::<Reverse<(u64, u32, usize)>>::new());
                let mut now = 1 << WIDTH_BITS;
                for number in 0..4 * pending {
                    if number >= pending {
                        queue.foresee(rng.index(2 * PAGE).unwrap());
                        let Reverse(expected) = heap.pop().unwrap();
                        assert_eq!(queue.pop(), Some(expected), "of {pending} at {moments} moments");
                        now = expected.0;
                    }
                    if number < 3 * pending {
                        let (at, node) = (now + rng.below(moments) * apart, u32::try_from(rng.below(3)).unwrap());
                        queue.push(at, node, number);
                        heap.push(Reverse((at, node, number)));
                    }
                }
                assert_eq!(queue.pop(), None);
                let kept: usize = queue.spare.iter().chain(&queue.piles).map(Vec::capacity).sum();
                assert!(kept <= (SPARE_MAX + queue.piles.len()) * PAGE, "room for {kept} is kept");
            }
        }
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
