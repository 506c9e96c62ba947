//! Whether linked peers live, as drivers find out. The code that ships looks twice a second; what two drivers say to each other travels
//! here without being an event, for it is most of what a quiet mesh says.
//!
//! Nobody looks who would hear all its peers in time: in a calm network only who relies on the dead, or on somebody beyond a cut.
use std::time::Duration;

use bocage_protocol::{
    id::NodeId,
    io::{Input, LinkChange},
    random::mix,
    vigil::{ASKED_AFTER, Step, Vigils},
};

use super::{Event, SECOND, World};
use crate::{host::Host, traffic::Sent};

/// What befalls somebody is over for those who look after so long: links that broke by it are gone.
const AMISS_FOR: u64 = 30 * SECOND;

/// Whoever stands still for longer, or is held up for longer by a burst, answers the next question after it.
const BUSY_MAX: u64 = SECOND / 5;

/// A frame that says only that somebody lives, or asks.
const PULSE_BYTES: u64 = 6;

impl World {
    /// A node relies on a peer from now on, or no longer.
    pub(super) fn keep_vigil(&mut self, node: u32, peer: NodeId, kept: bool) {
        let Some(peer) = self.numbers.get(&peer).copied() else { return };
        let at = self.at;
        let host = self.host(node);
        let now = host.clock.now(at).instant;
        if host.vigils.keeps(peer) == kept {
            return;
        }
        host.vigils.keep(now, peer, kept);
        self.pair(node, peer, kept);
        if self.is_amiss() || (kept && !self.would_answer(peer, node)) {
            self.look_on(node);
        }
    }

    /// The process of a node is gone: it relies on nobody, and who relies on it will miss it.
    pub(super) fn end_vigils(&mut self, node: u32) {
        let every = Duration::from_nanos(self.look_every);
        for peer in std::mem::replace(&mut self.host(node).vigils, Vigils::new(every)).kept() {
            self.pair(node, peer, false);
        }
        self.have_look(|host| !host.looks && host.vigils.keeps(node));
    }

    /// One of two nodes begins or ends to rely on the other: unless that one does too, they begin or end to ask and answer.
    fn pair(&mut self, node: u32, peer: u32, kept: bool) {
        if !self.hosts[peer as usize].vigils.keeps(node) {
            for end in [node, peer] {
                let pairs = &mut self.hosts[end as usize].pairs;
                pairs.set(self.at, if kept { pairs.get() + 1 } else { pairs.get() - 1 });
            }
        }
    }

    /// Who was not heard for a while is asked at the next look, half of their distance later on the average.
    fn heard_every(&self) -> u64 {
        self.look_every * u64::from(ASKED_AFTER) + self.look_every / 2
    }

    /// Counts what drivers have asked and answered until then.
    pub(super) fn count_pulses(&mut self, until: u64) {
        let heard_every = self.heard_every();
        for (node, host) in (0..).zip(&mut self.hosts) {
            let frames = host.pairs.take(until, heard_every);
            let sent = Sent { frames, bytes: frames * PULSE_BYTES };
            self.tally.sent_many("vigil", sent);
            self.observer.iter_mut().for_each(|observer| observer.sent(node, sent));
        }
    }

    /// Something happens that may keep nodes from hearing each other, or ends.
    pub(super) fn is_amiss_now(&mut self) {
        // If the last one is not over, everybody looks already.
        let was_amiss = self.at < self.amiss_until;
        self.amiss_until = self.at + AMISS_FOR;
        if !was_amiss {
            self.have_look(|_| true);
        }
    }

    fn have_look(&mut self, who: impl Fn(&Host) -> bool) {
        for node in 0..u32::try_from(self.hosts.len()).expect("nodes are fewer than numbers") {
            if who(&self.hosts[node as usize]) {
                self.look_on(node);
            }
        }
    }

    /// Whether anybody's answer may be lost or late.
    fn is_amiss(&self) -> bool {
        self.at < self.amiss_until || self.slow_nodes > 0 || !self.network.is_calm()
    }

    /// Whether a peer would answer a node, while nothing is amiss.
    fn would_answer(&self, peer: u32, node: u32) -> bool {
        self.runs(peer) && self.network.is_up_at(peer, node) && self.network.linked(node, peer)
    }

    /// Whether a node misses somebody, or may soon.
    fn has_cause_to_look(&self, node: u32) -> bool {
        let vigils = &self.hosts[node as usize].vigils;
        self.is_amiss() || vigils.is_anybody_silent() || vigils.kept().any(|peer| !self.would_answer(peer, node))
    }

    /// Has a node look from now on, if it does not yet: each at its own moment of a second.
    fn look_on(&mut self, node: u32) {
        let at = self.at;
        let (look_every, heard_every) = (self.look_every, self.heard_every());
        let host = &mut self.hosts[node as usize];
        if host.looks || host.vigils.next_look().is_none() {
            return;
        }
        host.looks = true;
        // Two peers last heard each other at a moment of theirs, and each node looks at one of its own. They are others with each seed and
        // each time, or the deaths of some nodes would be noticed sooner than those of others, by their numbers.
        let phases = mix(self.phases ^ at);
        let moment =
            |a: u32, b: u32, every: u64| mix(phases ^ (u64::from(a.min(b)) << 32 | u64::from(a.max(b)))) % every;
        let last = |peer: u32| at.saturating_sub(moment(node, peer, heard_every));
        let next = at + 1 + moment(node, node, look_every);
        let clock = host.clock;
        host.vigils.resume(clock.now(next).instant, |peer| clock.now(last(peer)).instant);
        let life = host.life;
        self.queue.push(next, node, Event::Look { life });
    }

    /// A driver looks whether its peers live.
    pub(super) fn look_at_peers(&mut self, node: u32, life: u32) {
        if self.hosts[node as usize].life != life {
            return;
        }
        let (at, goes_on) = (self.at, self.has_cause_to_look(node));
        let host = self.host(node);
        if !goes_on {
            host.looks = false;
            return;
        }
        let now = host.clock.now(at).instant;
        for step in host.vigils.look(now) {
            match step {
                Step::Silent(peer) => {
                    let peer = self.hosts[peer as usize].id;
                    self.give(node, Input::Link { peer, change: LinkChange::Silent });
                }
                Step::Ask(peer) => {
                    if let Some(after) = self.pulse(node, peer, 0) {
                        self.pulse(peer, node, after);
                    }
                }
            }
        }
        let host = self.host(node);
        if host.life != life {
            return;
        }
        let next = host.vigils.next_look().map(|next| host.clock.world_time(next));
        host.looks = next.is_some();
        if let Some(next) = next {
            self.queue.push(next, node, Event::Look { life });
        }
    }

    /// One driver asks or answers another, so long from now. How long from now it is heard, if it is.
    fn pulse(&mut self, from: u32, to: u32, after: u64) -> Option<u64> {
        let at = self.at;
        let up = self.network.is_up_at(to, from);
        let busy = self.hosts[to as usize].stalled_until.saturating_sub(at);
        if !up || !self.runs(to) || busy > BUSY_MAX || self.network.loses(from, to) {
            return None;
        }
        let late = self.network.held_up(from, to, at).filter(|late| *late <= BUSY_MAX)?;
        let after = after + busy + late + self.network.delay(from, to);
        let host = self.host(to);
        let now = host.clock.now(at + after).instant;
        if host.vigils.heard(now, from) {
            self.is_heard_again(to, from, after);
        }
        Some(after)
    }

    fn is_heard_again(&mut self, node: u32, peer: u32, after: u64) {
        let peer = self.hosts[peer as usize].id;
        self.later(node, after, Input::Link { peer, change: LinkChange::Heard });
    }

    /// Whether a node was told that a peer is silent. As long as one is, its driver goes on looking.
    pub(super) fn is_silent_to(&self, node: u32, peer: u32) -> bool {
        let host = &self.hosts[node as usize];
        host.looks && host.vigils.is_silent(peer)
    }

    /// A frame came: its sender lives. Whoever was told otherwise hears that first.
    pub(super) fn hears_by_frame(&mut self, node: u32, from: u32) {
        let at = self.at;
        let host = self.host(node);
        if host.looks && host.vigils.heard(host.clock.now(at).instant, from) {
            let peer = self.hosts[from as usize].id;
            self.give(node, Input::Link { peer, change: LinkChange::Heard });
        }
    }
}
