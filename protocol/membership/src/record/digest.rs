//! What two nodes compare to find what one of them lacks: bucket sums first, then headers of the buckets that differ.
//!
//! Records that are still under way in the broadcast, and those about to expire, are left out: both sides would
//! otherwise differ all the time, and dead records would be passed round.
use std::{cmp::Ordering, time::Duration};

use bocage_base::{
    prefetch::prefetch,
    time::{Timestamp, millis},
};
use minicbor::{Decode, Encode};

use super::{
    Kind, Known, Order, RecordSet, Shared, Subject,
    set::{Key, Tier},
};

/// Buckets of a tier, by the first bits of the subject. More: longer digests of equal sets; fewer: longer lists of
/// unequal ones.
pub const BUCKETS: u8 = 64;

/// Younger records (by the version, which is at least their signer's wall clock) are left to the broadcast.
const YOUNG: Duration = Duration::from_secs(3);

/// Versions are further ahead of the clock only where that was set back, or after many restarts. They say nothing of a record's age then,
/// and it is not left to a broadcast that may be long over.
const SELDOM_AHEAD: Duration = Duration::from_secs(10);

/// Records that expire sooner are left to die.
const DYING: Duration = Duration::from_secs(10);

/// Records that are younger than this are known as such, so that a comparison finds those that it leaves out. Longer than [`YOUNG`] by
/// what clocks may differ: whoever compares says by his own what is young.
const YOUNG_KNOWN: Duration = Duration::from_secs(30);

/// Those that are young no more are forgotten together, once in so long.
const AGED_APART_MS: u64 = 16_000;

/// So many changes of young records are known; of more the older half is forgotten. Where more than half as many come within [`YOUNG`],
/// comparisons read all records.
const YOUNG_MAX: usize = 256;

/// Behind all others.
const LAST: Key = Key { tier: Tier::Asked, kind: Kind(u16::MAX), subject: Subject([u8::MAX; 32]) };

/// The sums of all records of the tiers that are compared, kept as records come and go: comparing equal sets costs the same however
/// many records there are.
#[derive(Clone, Debug, Default)]
pub(super) struct Totals {
    /// By tier; empty until there is a record.
    sums: [Vec<u64>; 2],
    /// By version, what records that are later than `young_from` did to the sums as they came and went.
    young: Vec<Change>,
    /// It never goes back: after a clock that was ahead is put right, sets are read whole until its time has come.
    young_from: u64,
}

/// What was added to the sum of a bucket.
#[derive(Clone, Copy, Debug)]
struct Change {
    version: u64,
    term: u64,
    tier: Tier,
    bucket: u8,
}

/// Names one version of one record, in some 30 bytes. Prefixes suffice: a collision delays repair by one record, and
/// what is fetched is checked in full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Header {
    /// Of which tier.
    #[n(0)]
    pub tier: Tier,
    /// What it is about.
    #[n(1)]
    pub kind: Kind,
    /// First eight bytes of the subject.
    #[n(2)]
    pub subject: u64,
    /// Which version.
    #[n(3)]
    pub order: Order,
    /// First eight bytes of the hash.
    #[n(4)]
    pub hash: u64,
}

/// What both sides of a comparison look at, by the asking side's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Settled {
    /// Later versions are left to the broadcast, unless they are far ahead.
    #[n(0)]
    newest: u64,
    /// What expires by then is left to die.
    #[n(1)]
    dying: Timestamp,
}

/// How this set stands to a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has none, or an older one.
    Lacking,
    /// It has this very one.
    Same,
    /// It has, or had, a newer one.
    Ahead,
}

fn prefix(bytes: &[u8; 32]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&bytes[..8]);
    u64::from_be_bytes(first)
}

impl Settled {
    /// For a repair at `wall`.
    #[must_use]
    pub fn at(wall: Timestamp) -> Self {
        Self { newest: (wall - YOUNG).0, dying: wall + DYING }
    }

    /// Whether what expires then is left out.
    pub(crate) fn is_dying(self, expires: Timestamp) -> bool {
        expires <= self.dying
    }

    /// Leaves out only what is dying: for two nodes that have just met, whom no broadcast reached before.
    #[must_use]
    pub fn with_young(wall: Timestamp) -> Self {
        Self { newest: u64::MAX, dying: wall + DYING }
    }

    fn is_young(self, version: u64) -> bool {
        version > self.newest && version - self.newest <= millis(YOUNG + SELDOM_AHEAD)
    }

    fn includes(self, known: &Known) -> bool {
        !self.is_young(known.body.order.version) && !self.is_dying(known.body.expires)
    }
}

impl Header {
    /// Of a record in a tier.
    #[must_use]
    pub fn of(tier: Tier, known: &Known) -> Self {
        let body = &known.body;
        let (subject, hash) = (prefix(&body.subject.0), prefix(&known.hash));
        Self { tier, kind: body.kind, subject, order: body.order, hash }
    }

    /// The same record, whatever its version.
    #[must_use]
    pub const fn slot(&self) -> (Tier, Kind, u64) {
        (self.tier, self.kind, self.subject)
    }

    /// Newer, or in force among equals: there the lower hash is.
    #[must_use]
    pub fn outranks(&self, other: &Self) -> bool {
        self.order.cmp(&other.order).then(other.hash.cmp(&self.hash)) == Ordering::Greater
    }
}

fn bucket(subject: &Subject) -> u8 {
    subject.0[0] / (u8::MAX / BUCKETS + 1)
}

/// What a record adds to the sum of its bucket.
fn term(known: &Known) -> u64 {
    bocage_base::random::mix(prefix(&known.hash))
}

/// Adds a term to the sum of a bucket.
fn count(sums: &mut [u64], bucket: u8, term: u64) {
    let sum = &mut sums[usize::from(bucket)];
    *sum = sum.wrapping_add(term);
}

impl Totals {
    /// A record is in force from now on.
    pub(super) fn add(&mut self, key: Key, known: &Known) {
        self.change(key, known.body.order.version, term(known));
    }

    /// It is in force no more.
    pub(super) fn remove(&mut self, key: Key, known: &Known) {
        self.change(key, known.body.order.version, term(known).wrapping_neg());
    }

    fn change(&mut self, Key { tier, subject, .. }: Key, version: u64, term: u64) {
        let Some(sums) = self.sums.get_mut(tier as usize) else { return };
        sums.resize(usize::from(BUCKETS), 0);
        count(sums, bucket(&subject), term);
        if self.young.len() == YOUNG_MAX {
            self.forget_up_to(self.young[YOUNG_MAX / 2].version);
        }
        if version > self.young_from {
            let later = self.later_than(version).count();
            self.young.insert(self.young.len() - later, Change { version, term, tier, bucket: bucket(&subject) });
        }
    }

    /// Time goes on.
    pub(super) fn age(&mut self, wall: Timestamp) {
        let from = (wall - YOUNG_KNOWN).0;
        if from >= self.young_from.saturating_add(AGED_APART_MS) {
            self.forget_up_to(from);
            self.young.shrink_to(2 * self.young.len());
        }
    }

    fn forget_up_to(&mut self, version: u64) {
        self.young_from = version;
        self.young.retain(|change| change.version > version);
    }

    /// The latest first.
    fn later_than(&self, version: u64) -> impl Iterator<Item = &Change> {
        self.young.iter().rev().take_while(move |change| change.version > version)
    }

    pub(super) fn prefetch(&self) {
        self.sums.iter().for_each(|sums| prefetch(sums.as_slice()));
        self.young.last().into_iter().for_each(prefetch);
    }
}

impl RecordSet {
    /// The sum of each bucket of a tier. Equal sets have equal sums.
    #[must_use]
    pub fn digest(&self, tier: Tier, settled: Settled) -> Vec<u64> {
        let kept = self.totals.sums.get(tier as usize).filter(|sums| !sums.is_empty());
        let kept = kept.filter(|_| settled.newest >= self.totals.young_from).cloned();
        let Some((mut sums, dying)) = kept.zip(self.expiry.until(settled.dying)) else {
            return self.summed(tier, settled);
        };
        for young in self
            .totals
            .later_than(settled.newest)
            .filter(|change| change.tier == tier && settled.is_young(change.version))
        {
            count(&mut sums, young.bucket, young.term.wrapping_neg());
        }
        let dying = dying.filter(|key| key.tier == tier).flat_map(|key| self.range(key..=key));
        for (key, known) in dying.filter(|(_, known)| !settled.is_young(known.body.order.version)) {
            count(&mut sums, bucket(&key.subject), term(known).wrapping_neg());
        }
        sums
    }

    /// The same by reading all records.
    pub(super) fn summed(&self, tier: Tier, settled: Settled) -> Vec<u64> {
        let mut sums = vec![0; usize::from(BUCKETS)];
        let included = self.of_tier(tier).filter(|known| settled.includes(known));
        included.for_each(|known| count(&mut sums, bucket(&known.body.subject), term(known)));
        sums
    }

    /// A digest is about to be made: see [`bocage_base::prefetch`].
    pub(crate) fn prefetch_for_digest(&self) {
        self.totals.prefetch();
    }

    /// The records of some buckets of a tier.
    pub fn of_buckets<'a>(
        &'a self,
        tier: Tier,
        buckets: &'a [u8],
        settled: Settled,
    ) -> impl Iterator<Item = &'a Shared> + 'a {
        let all = self.range(Key { tier, kind: Kind(0), subject: Subject([0; 32]) }..=Key { tier, ..LAST });
        let is_meant =
            move |(key, known): &(&Key, &Shared)| buckets.contains(&bucket(&key.subject)) && settled.includes(known);
        all.filter(is_meant).map(|(_, known)| known)
    }

    /// The record in force in a header's slot.
    #[must_use]
    pub fn in_slot(&self, header: &Header) -> Option<&Shared> {
        self.slots(header).next().map(|(_, known)| known)
    }

    /// Whether this set needs what a header names.
    #[must_use]
    pub fn standing(&self, header: &Header) -> Standing {
        if let Some((key, known)) = self.slots(header).next() {
            let ours = Header::of(key.tier, known);
            return match () {
                () if ours.order == header.order && ours.hash == header.hash => Standing::Same,
                () if header.outranks(&ours) => Standing::Lacking,
                () => Standing::Ahead,
            };
        }
        let gone = self.floor_of(header.slot_range()).is_some_and(|floor| header.order <= floor);
        if gone { Standing::Ahead } else { Standing::Lacking }
    }

    fn slots(&self, header: &Header) -> impl Iterator<Item = (&Key, &Shared)> {
        self.range(header.slot_range())
    }
}

impl Header {
    fn slot_range(&self) -> std::ops::RangeInclusive<Key> {
        let key = |fill: u8| {
            let mut subject = [fill; 32];
            subject[..8].copy_from_slice(&self.subject.to_be_bytes());
            Key { tier: self.tier, kind: self.kind, subject: Subject(subject) }
        };
        key(0)..=key(u8::MAX)
    }
}
