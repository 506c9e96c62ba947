//! What a replica does about wrong clocks. A leader that doubts its own stamps nothing. A follower does not listen to one whose stamps are
//! far ahead, so that another is elected; if nobody else can be, it gives in. Where cell time has got far ahead all the same, each voter says
//! so in the log until it is set back: see `cell::state`'s `set_back`.
use std::time::Duration;

use bocage_base::time::{Instant, Now, Timestamp};

use super::Replica;
use crate::cell::{Command, state::RULES_OF_SET_BACK};

/// A wall clock that gains so much on the steady one from one step to the next was set.
const SET_AHEAD_MIN: Duration = Duration::from_secs(1);
/// Within so long its node has held a clock that was set against those of its peers.
const JUDGED_WITHIN: Duration = Duration::from_secs(1);
/// Who has refused leader after leader for so long takes what earlier ones stamped. Whoever holds such an entry has the longer log, and in a
/// bare majority nobody else can be elected.
const REFUSED_MAX: Duration = Duration::from_secs(15);
/// A word that the state does not show is said again after so long.
const AGAIN: Duration = Duration::from_secs(5);

/// What a replica knows of its own clock, and of its leaders'.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    /// This node's is off its peers'. It takes in no offers then, and could replace nobody.
    pub(super) off: bool,
    /// It was set ahead, and is not believed before.
    doubted_until: Instant,
    /// The time just before the wall clock was set back. It is forgotten once the peers agree with the clock.
    set_back_from: Option<Now>,
    distrusted: Option<Distrust>,
    /// That cell time is far ahead is not said again before.
    quiet_until: Instant,
}

/// A leader whose clock is too far ahead.
#[derive(Clone, Copy, Debug)]
struct Distrust {
    leader: u64,
    term: u64,
    until: Instant,
    /// When the first of those was refused that came one after the other.
    since: Instant,
}

impl Clocks {
    /// Does not listen to a leader in its term for a while: whose clock is wrong, its or ours, others decide by electing or not.
    pub(super) fn distrust(&mut self, leader: u64, term: u64, now: Instant, lasts: Duration) {
        let since = self.refuses_since(now).unwrap_or(now);
        self.distrusted = Some(Distrust { leader, term, until: now + lasts, since });
    }

    pub(super) fn distrusts(&self, leader: u64, term: u64, now: Instant) -> bool {
        self.distrusted.is_some_and(|it| it.leader == leader && it.term == term && now < it.until)
    }

    pub(super) fn distrusts_anybody(&self, now: Instant) -> bool {
        self.distrusted.is_some_and(|it| now < it.until)
    }

    fn refuses_since(&self, now: Instant) -> Option<Instant> {
        self.distrusted.filter(|it| now < it.until + REFUSED_MAX).map(|it| it.since)
    }
}

impl Replica {
    /// If the wall clock was set ahead since the last step, leases look older than they are: their holders get the time to renew them.
    pub(super) fn mind_clock(&mut self, now: Now) {
        if now.wall.since(self.now.wall) > now.instant.since(self.now.instant) + SET_AHEAD_MIN {
            self.clocks.doubted_until = now.instant + JUDGED_WITHIN;
            self.leading.woke(now.instant);
        }
        let clocks = &mut self.clocks;
        clocks.set_back_from.take_if(|it| !clocks.off && now.instant > it.instant + JUDGED_WITHIN);
        let expected = self.now.wall + now.instant.since(self.now.instant);
        if expected > now.wall + SET_AHEAD_MIN {
            clocks.set_back_from.get_or_insert(Now { instant: now.instant, wall: expected });
        }
    }

    /// The wall clock, or what it would show had it not been set back. No peer can move it.
    pub(super) fn steady_wall(&self) -> Timestamp {
        let continued = self.clocks.set_back_from.map(|it| it.wall + self.now.instant.since(it.instant));
        continued.map_or(self.now.wall, |it| it.max(self.now.wall))
    }

    /// This node's clock is off, or right again. Cell time has stood still meanwhile, if it leads.
    pub(super) fn judged_clock(&mut self, off: bool) {
        if std::mem::replace(&mut self.clocks.off, off) && !off {
            self.leading.woke(self.now.instant);
        }
        self.leading.stirred = true;
    }

    /// Of an entry that is proposed now. Not cell time where that is later: behind the entry that sets it back, it would take it ahead again.
    pub(super) fn stamp(&self) -> Timestamp {
        let doubts = self.clocks.off || self.now.instant < self.clocks.doubted_until;
        if doubts { Timestamp::default() } else { self.now.wall }
    }

    /// Whether it takes entries of earlier terms whatever their stamps.
    pub(super) fn gives_in(&self) -> bool {
        let now = self.now.instant;
        self.clocks.refuses_since(now).is_some_and(|since| now.since(since) >= REFUSED_MAX)
            && self.state.as_ref().is_some_and(|state| state.rules() >= RULES_OF_SET_BACK)
    }

    /// Says so if cell time is far ahead.
    pub(super) fn tick_clock(&mut self) {
        let now = self.now;
        if self.clocks.off || now.instant < self.clocks.quiet_until {
            return;
        }
        let Some(word) = self.state.as_ref().and_then(|state| state.set_back_due(self.id, now.wall)) else { return };
        let Some(leader) = self.leader() else { return };
        self.clocks.quiet_until = now.instant + AGAIN;
        self.tell_leader(leader, Command::SetBack(self.identity.seal(&word)));
    }
}
