//! Whose clock is right. Peers say theirs when they introduce themselves; a machine that sets its own later notices by its steady clock.
use std::time::Duration;

use super::{Output, Reach};
use crate::{
    frame::Hello,
    notice::Notice,
    time::{Now, millis},
};

/// A clock farther off than this from the median of its peers' is wrong, and its node signs nothing.
pub const CLOCK_OFF_MAX: Duration = Duration::from_secs(30);

/// A median of fewer peers says nothing.
const CLOCK_PEERS_MIN: usize = 2;

/// Among fewer operators one wrong clock would be half of the voices.
const CLOCK_OPERATORS_MIN: usize = 3;

/// A clock that moves by less against the steady one is not set, only corrected.
const CLOCK_SET_MIN: Duration = Duration::from_secs(1);

/// Peers are told of a clock that was set, or seems ahead, after so many seconds: a frame may be lost.
const TOLD_AFTER_S: [u64; 6] = [0, 4, 16, 64, 128, 512];

impl Reach {
    /// This node's clock less the median of its peers', in milliseconds. A member goes by members only, for anybody can be many strangers;
    /// and among three operators or more each has one voice. This node's own clock breaks a tie.
    #[must_use]
    pub fn clock_off_ms(&self) -> i64 {
        let is_member = self.admitted.counts(&self.identity.certificate().operator_id());
        let believed = self.introduced().filter(|peer| !is_member || self.admitted.counts(&peer.operator));
        let mut said: Vec<_> = believed.filter_map(|peer| Some((peer.operator, peer.clock_off_ms?))).collect();
        if said.is_empty() || (said.len() < CLOCK_PEERS_MIN && is_member) {
            return 0;
        }
        said.sort_unstable();
        let by_operator = said.chunk_by(|one, other| one.0 == other.0);
        let mut voices: Vec<i64> = by_operator.map(|his| his[his.len() / 2].1).collect();
        if voices.len() < CLOCK_OPERATORS_MIN {
            voices = said.iter().map(|(_, off_ms)| *off_ms).collect();
        }
        voices.sort_unstable();
        let (lower, upper) = (voices[(voices.len() - 1) / 2], voices[voices.len() / 2]);
        0.clamp(lower, upper).saturating_neg()
    }

    /// Whether the wall clock was set since this part's last step, so that what it knows of its peers' is outdated.
    pub(crate) fn has_missed_clock_step(&self, now: Now) -> bool {
        self.own_clock_ms.is_some_and(|known| known.abs_diff(wall_less_steady_ms(now)) >= millis(CLOCK_SET_MIN))
    }

    pub(super) fn judge_clock(&mut self, now: Now) {
        let off_ms = self.clock_off_ms();
        let off = off_ms.unsigned_abs() > millis(CLOCK_OFF_MAX);
        if off == self.clock_off {
            return;
        }
        self.clock_off = off;
        self.outbox.push(Output::ClockOff(off));
        if off {
            let by = Duration::from_millis(off_ms.unsigned_abs());
            self.outbox.push(Output::Notice(Notice::ClockOff { by, ahead: off_ms > 0 }));
        }
        // Who stood still reads introductions late, and would take his clock for ahead as long as the links last.
        if off && off_ms > 0 {
            self.tell_clock_from(now);
        }
    }

    /// Peers are told this node's clock at the next step, and some more times.
    fn tell_clock_from(&mut self, now: Now) {
        self.tells_clock = TOLD_AFTER_S.iter().rev().map(|after| now.instant + Duration::from_secs(*after)).collect();
    }

    /// Says `Hello` on all links, if that is due.
    fn tell_clock(&mut self, now: Now) {
        if self.tells_clock.pop_if(|at| *at <= now.instant).is_none() {
            return;
        }
        let asks_the_time = (self.clock_off && self.clock_off_ms() > 0).then_some(true);
        for to in self.with_a_link() {
            let hello = Hello { asks_the_time, ..self.hello(now, to) };
            self.greet_with(now, to, hello);
        }
    }

    /// This machine's clock was set: what was known of its peers' differs by as much. So does what they know of this one, and they are told:
    /// else, where all are set together, each would take its own for wrong as long as its links last.
    pub(super) fn mind_own_clock(&mut self, now: Now) {
        let is = wall_less_steady_ms(now);
        let set_by = is.saturating_sub(*self.own_clock_ms.get_or_insert(is));
        if set_by.unsigned_abs() >= millis(CLOCK_SET_MIN) {
            self.own_clock_ms = Some(is);
            for off_ms in self.peers.values_mut().filter_map(|peer| peer.clock_off_ms.as_mut()) {
                *off_ms = off_ms.saturating_sub(set_by);
            }
            self.judge_clock(now);
            self.tell_clock_from(now);
        }
        self.tell_clock(now);
    }
}

fn wall_less_steady_ms(now: Now) -> i64 {
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(now.wall.0).saturating_sub(signed(millis(now.instant.as_duration())))
}
