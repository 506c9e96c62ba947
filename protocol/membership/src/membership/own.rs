//! What this node itself says: drafts become signed records here and nowhere else, are renewed before they end (`renewal`),
//! and held back while this node's clock is off, or too far behind its versions.
use std::time::Duration;

use bocage_base::{
    codec::{self, Blob},
    flat::FlatMap,
    id::NodeId,
    machine::Deadline,
    notice::Notice,
    time::{Instant, Now, Timestamp, millis},
};
use minicbor::{Decode, Encode};

use super::{
    Membership, Timer,
    broadcast::How,
    io::{Draft, Output, Presence},
    renewal::{Cadence, lifetime_among},
};
use crate::record::{AHEAD_MAX, Inserted, Kind, Known, Record, Scope, Shared, Subject, Tier};

/// How far ahead of the last version a floor is stored: so many milliseconds pass between two writes of it at least. A
/// restarted node goes on from the floor, so a node that crashes again and again runs ahead by this much each time; 25
/// crashes within one such time would bring it past the 60 s that readers tolerate.
const FLOOR_AHEAD_MS: u64 = 2_000;

/// Versions that are ahead of the clock by more were signed while it was wrong: nobody whose clock is right took them, even had it been as
/// far ahead as others tolerate.
const WRONG_AHEAD: Duration = Duration::from_mins(2);

/// Versions that were too far ahead are signed so much later than this node would take them: the clocks of its peers may be a little behind.
const CAUGHT_UP_BY: Duration = Duration::from_secs(5);

/// Key of [`Counters`] in the store.
pub(super) const COUNTERS: &str = "membership/own";

/// What must not go back when this node restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Counters {
    /// Of the presence.
    #[n(0)]
    pub(super) incarnation: u64,
    /// No version above it was ever signed.
    #[n(1)]
    pub(super) floor: u64,
}

type Slot = (Kind, Scope, Subject);

#[derive(Debug)]
struct Standing {
    draft: Draft,
    /// When it is signed (again).
    due: Instant,
    /// From then on it goes along with whatever else is signed.
    along: Instant,
    /// Signed once more, then forgotten.
    last: bool,
}

impl Standing {
    const fn new(due: Instant, draft: Draft, last: bool) -> Self {
        Self { draft, due, along: due, last }
    }
}

/// This node's own records.
#[derive(Debug, Default)]
pub(super) struct Own {
    stored: Counters,
    pub(super) incarnation: u64,
    version: u64,
    drafts: FlatMap<Slot, Standing>,
    /// Of the presence.
    cadence: Cadence,
    pub(super) clock_off: bool,
    /// This node's operator is not admitted: it only asks to be.
    pub(super) outside: bool,
    /// See [`Membership::stay_anonymous`].
    pub(super) anonymous: bool,
}

impl Own {
    pub(super) fn open(stored: Option<&Blob>) -> Self {
        let stored: Counters = stored.and_then(|bytes| codec::decode("own counters", bytes).ok()).unwrap_or_default();
        let incarnation = stored.incarnation.saturating_add(1);
        Self { stored, incarnation, version: stored.floor, ..Self::default() }
    }

    fn next_due(&self) -> Option<Instant> {
        if self.clock_off {
            return None;
        }
        self.sayable().map(|(_, standing)| standing.due).min()
    }

    /// How long it is until the next version can be signed. After a clock was set back by less than [`WRONG_AHEAD`] nobody would take it
    /// before, not even this node; and what is said only once, such as an app's binding, would be lost.
    fn too_early_by(&self, now: Now) -> Duration {
        Timestamp(self.version.saturating_add(1)).since(now.wall + AHEAD_MAX)
    }

    /// Whether what falls due is signed at once.
    pub(super) fn can_sign(&self, now: Now) -> bool {
        !self.clock_off && self.too_early_by(now).is_zero()
    }

    pub(super) fn all_due(&mut self, now: Instant) {
        for standing in self.drafts.values_mut() {
            (standing.due, standing.along) = (now, now);
        }
    }

    /// What this node may sign as things are.
    fn sayable(&self) -> impl Iterator<Item = (&Slot, &Standing)> {
        self.drafts.iter().filter(|((kind, ..), _)| !self.outside || *kind == Kind::OPERATOR)
    }
}

fn slot(draft: &Draft) -> Slot {
    (draft.kind, draft.scope, draft.subject)
}

impl Membership {
    /// Signs it now, and again before it ends, until it is [said otherwise](Self::publish_once) or given up.
    pub(super) fn publish(&mut self, now: Now, draft: Draft) {
        self.own.drafts.insert(slot(&draft), Standing::new(now.instant, draft, false));
        self.renew(now);
    }

    /// Publishes without standing by it: it is not renewed.
    pub(super) fn publish_once(&mut self, now: Now, draft: Draft) {
        self.own.drafts.insert(slot(&draft), Standing::new(now.instant, draft, true));
        self.renew(now);
    }

    /// Says where this node is.
    pub(super) fn publish_presence(&mut self, now: Now) {
        if self.own.anonymous {
            return;
        }
        let presence = Presence {
            incarnation: self.own.incarnation,
            addresses: self.addresses.clone(),
            disk: self.disk,
            boots: self.boots,
            relays: self.config.relays.then_some(true),
            draining: self.draining,
        };
        let draft = Draft {
            kind: Kind::PRESENCE,
            scope: Scope::Jurisdiction(self.home),
            subject: Subject(self.me.0),
            line: 0,
            generation: self.own.incarnation,
            lifetime: self.config.record_lifetime,
            content: codec::encode(&presence),
        };
        self.publish(now, draft);
    }

    /// Raises the incarnation above one that others hold against this node, and says so.
    pub(super) fn refute(&mut self, now: Now, incarnation: u64) {
        if incarnation < self.own.incarnation {
            return;
        }
        self.own.incarnation = incarnation.saturating_add(1);
        self.publish_presence(now);
    }

    /// A record by this node that it does not remember: its disk was set back. Goes on above it.
    pub(super) fn overtaken(&mut self, now: Now, record: &Known) {
        if self.is_a_double(now, record) {
            return;
        }
        let order = record.body.order;
        // Above what a wrong clock signed it would go back at once, and sign the version of this millisecond a second time.
        if order.version <= (now.wall + AHEAD_MAX).0 {
            self.own.version = self.own.version.max(order.version);
        }
        if record.body.kind == Kind::PRESENCE {
            self.refute(now, order.generation);
            return;
        }
        if let Some(standing) = self.own.drafts.get_mut(&(record.body.kind, record.body.scope, record.body.subject)) {
            (standing.due, standing.along) = (now.instant, now.instant);
        }
        self.renew(now);
    }

    /// Versions go back with a clock that was far ahead, and all that stands is said anew: others hold none of them, and would refuse
    /// whatever comes after them until it is as late.
    fn go_back(&mut self, now: Now) {
        if self.own.clock_off || self.own.version <= (now.wall + WRONG_AHEAD).0 {
            return;
        }
        let taken = self.set.take_back(self.me, now.wall.0);
        (self.own.version, self.own.stored.floor) = (now.wall.0, 0);
        for record in taken {
            match record.body.kind {
                Kind::OPERATOR | Kind::CHARTER | Kind::CLAIM => self.ended(now, record),
                _ => self.verdict_expired(now, &record),
            }
        }
        self.own.all_due(now.instant);
        self.outbox.push(Output::WentBack);
    }

    /// This node's clock was found to be off, or right again. What it signed while that was behind has ended for everybody else, and is said
    /// anew. Not otherwise: it is peers who say whether the clock is off, as often as they like.
    pub(super) fn on_clock(&mut self, now: Now, off: bool) {
        self.own.clock_off = off;
        let presence = self.set.find(Tier::Home, Kind::PRESENCE, Subject(self.me.0));
        let lasts_until = |due: Instant| presence.is_some_and(|it| it.body.expires > now.wall + due.since(now.instant));
        if self.own.next_due().is_some_and(|due| !lasts_until(due)) {
            self.own.all_due(now.instant);
        }
        self.renew(now);
    }

    /// Signs what is due, and what will be soon: together they travel in the same messages.
    pub(super) fn renew(&mut self, now: Now) {
        self.go_back(now);
        if self.own.can_sign(now) && self.own.sayable().any(|(_, it)| it.due <= now.instant) {
            let due: Vec<Slot> =
                self.own.sayable().filter(|(_, it)| it.along <= now.instant).map(|(slot, _)| *slot).collect();
            for slot in due {
                // Each takes a version.
                if self.own.can_sign(now) {
                    self.sign(now, slot);
                }
            }
        }
        let early = self.own.too_early_by(now);
        let not_before = if early.is_zero() { now.instant } else { now.instant + early + CAUGHT_UP_BY };
        let next = self.own.next_due().map(|at| Deadline { at: at.max(not_before), reason: "renew own records" });
        self.agenda.set(Timer::Renew, next);
    }

    fn sign(&mut self, now: Now, slot: Slot) {
        let heralded = self.heralded.map_or(0, |among| usize::try_from(among).unwrap_or(usize::MAX));
        let up = self.present.len().saturating_sub(self.tally.down()).max(heralded);
        let Some(standing) = self.own.drafts.get_mut(&slot) else { return };
        let mut draft = standing.draft.clone();
        if standing.last {
            self.own.drafts.remove(&slot);
        } else {
            draft.lifetime = lifetime_among(draft.kind, up, draft.lifetime);
            let half = draft.lifetime / 2;
            let cadence = (draft.kind == Kind::PRESENCE).then_some(&mut self.own.cadence);
            let among_many = cadence.and_then(|it| it.after(&mut self.rng, now.wall, draft.lifetime));
            let by_itself = || half.saturating_sub(self.rng.duration_below(half / 8));
            standing.due = now.instant + among_many.unwrap_or_else(by_itself);
            standing.along = now.instant + among_many.unwrap_or(half / 2);
        }
        self.own.version = now.wall.0.max(self.own.version.saturating_add(1));
        self.keep_counters();
        let body = draft.body(self.own.version, now.wall);
        let tier = self.set.tier(body.scope);
        let shown = body.kind == Kind::PRESENCE || tier != Tier::Home;
        let certificate = shown.then(|| self.identity.certified().signed.clone());
        let signed = self.identity.seal(&body);
        let mut record = Known::of(Record { signed, certificate }, body);
        record.share_certificate(self.identity.certified());
        let record = Shared::new(record);
        match self.set.insert(&record, now.wall) {
            inserted @ (Inserted::Fresh | Inserted::Newer(_)) => {
                self.learned(now, &record, self.renews(&inserted, &record), None, How::Own);
            }
            Inserted::Refused(reason) => self.refused(self.me, reason.to_string()),
            Inserted::Duplicate | Inserted::Stale | Inserted::Contradiction { .. } => {}
        }
    }

    pub(super) fn keep_counters(&mut self) {
        let Counters { incarnation, floor } = self.own.stored;
        if self.own.version <= floor && self.own.incarnation == incarnation {
            return;
        }
        let floor = if self.own.version <= floor { floor } else { self.own.version.saturating_add(FLOOR_AHEAD_MS) };
        self.own.stored = Counters { incarnation: self.own.incarnation, floor };
        let value = Some(codec::encode(&self.own.stored));
        self.outbox.push(Output::Keep { key: COUNTERS.into(), value });
    }

    pub(super) fn refused(&mut self, from: NodeId, reason: String) {
        self.outbox.push(Output::Notice(Notice::RecordRefused { from, reason }));
    }

    /// Wakes when the next record expires, by the wall clock; looks again every minute, for that may jump. It is asked at every
    /// step, and nearly always that record is the same as before.
    pub(super) fn schedule_expiry(&mut self, now: Now) {
        const AGAIN_MAX: Duration = Duration::from_mins(1);
        let next = self.set.next_expiry();
        if next == self.expiring {
            return;
        }
        self.expiring = next;
        let next = next.map(|at| {
            let wait = Duration::from_millis(millis(at.since(now.wall)).max(1)).min(AGAIN_MAX);
            Deadline { at: now.instant + wait, reason: "a record expires" }
        });
        self.agenda.set(Timer::Expire, next);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::identity::fixture;
    use bocage_base::{id::DiskId, machine::Machine as _, random::Seed};

    use super::*;
    use crate::membership::{Config, Input};

    const HOUR: Duration = Duration::from_hours(1);

    fn at(ms: u64, ahead: Duration) -> Now {
        let since = Duration::from_millis(ms);
        Now { instant: Instant::START + since, wall: fixture::WALL + since + ahead }
    }

    fn open(keyed: &BTreeMap<Blob, Blob>, now: Now) -> Membership {
        let identity = fixture::identity("ada", "one", "one", "FR");
        let mut membership = Membership::open(
            Config::default(),
            Seed([1; 32]),
            identity,
            fixture::mesh(),
            keyed,
            DiskId::default(),
            1,
            now,
        );
        membership.handle_timeout(now);
        membership
    }

    /// The version of what it says of itself.
    fn version(membership: &Membership) -> u64 {
        let presence = membership.records().find_any(Kind::PRESENCE, Subject(membership.me.0));
        presence.expect("a node says where it is").body.order.version
    }

    fn kept(membership: &mut Membership) -> BTreeMap<Blob, Blob> {
        let outputs = std::iter::from_fn(|| membership.poll_output());
        outputs
            .filter_map(|output| if let Output::Keep { key, value } = output { Some((key, value?)) } else { None })
            .collect()
    }

    /// Two presences of one version are a proof against it (hunts, seed 5700).
    #[test]
    fn what_it_signed_by_a_wrong_clock_makes_it_sign_no_version_twice() {
        let wrong = open(&BTreeMap::new(), at(0, HOUR));
        let offer = Draft {
            kind: Kind::OFFER,
            ..wrong.own.drafts.iter().next().expect("it stands by its presence").1.draft.clone()
        };
        let body = offer.body(at(0, HOUR).wall.0, at(0, HOUR).wall);
        let shown = Known::of(Record { signed: wrong.identity.seal(&body), certificate: None }, body);
        let now = at(9_000, Duration::ZERO);
        let mut membership = open(&BTreeMap::new(), now);
        let first = version(&membership);
        for later in 1..=2 {
            membership.overtaken(now, &shown);
            membership.publish_presence(now);
            assert_eq!(version(&membership), first + later);
        }
    }

    /// It refused its own binding, and the app was found at no other edge until that was renewed, twelve hours later (hunts, seed 2801).
    #[test]
    fn what_is_said_after_the_clock_was_set_back_waits_until_it_would_be_taken() {
        let mut membership = open(&BTreeMap::new(), at(0, Duration::from_secs(100)));
        let presence = membership.own.drafts.iter().next().expect("it stands by its presence").1.draft.clone();
        let hosts = [b"one", b"two"].map(|host| Subject::of(host));
        for subject in hosts {
            kept(&mut membership);
            let binding = Draft { kind: Kind::BINDING, scope: Scope::Mesh, subject, ..presence.clone() };
            membership.handle_input(at(1_000, Duration::ZERO), Input::Say(binding));
        }
        let mut said_by = |ms: u64| {
            kept(&mut membership);
            membership.handle_timeout(at(ms, Duration::ZERO));
            hosts.iter().filter(|host| membership.records().find_any(Kind::BINDING, **host).is_some()).count()
        };
        assert_eq!([39_000, 46_000].map(&mut said_by), [0, 2]);
    }

    /// It waited for its next renewal, and counted as down until then (hunts, seed 31223).
    #[test]
    fn a_node_whose_clock_was_an_hour_behind_speaks_once_it_is_right() {
        let mut membership = open(&BTreeMap::new(), at(0, Duration::ZERO));
        let mut version_once_right = |now: Now| {
            for off in [true, false] {
                kept(&mut membership);
                membership.handle_input(now, Input::ClockOff(off));
            }
            version(&membership)
        };
        assert_eq!(version_once_right(at(1_000, Duration::ZERO)), at(0, Duration::ZERO).wall.0, "peers erred");
        assert_eq!(version_once_right(at(9_000, HOUR)), at(9_000, HOUR).wall.0);
    }

    #[test]
    fn a_node_whose_clock_was_an_hour_ahead_is_heard_once_it_is_right() {
        let mut membership = open(&BTreeMap::new(), at(0, HOUR));
        assert_eq!(version(&membership), at(0, HOUR).wall.0);
        let disk = kept(&mut membership);
        // The clock is set right while it runs, or it starts again with the right one.
        membership.handle_input(at(5_000, HOUR), Input::ClockOff(true));
        membership.handle_input(at(9_000, Duration::ZERO), Input::ClockOff(false));
        assert_eq!(version(&membership), at(9_000, Duration::ZERO).wall.0 + 1);
        assert_eq!(version(&open(&disk, at(20_000, Duration::ZERO))), at(20_000, Duration::ZERO).wall.0 + 1);
        // A little ahead it goes on from there: others may have what it said.
        let mut early = open(&BTreeMap::new(), at(0, Duration::from_secs(50)));
        let disk = kept(&mut early);
        assert!(version(&open(&disk, at(2_000, Duration::ZERO))) > at(0, Duration::from_secs(50)).wall.0);
    }
}
