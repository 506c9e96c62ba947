//! Whether linked peers live. Whoever drives a node keeps this beside it, so that a quiet mesh wakes no machine: all that the node hears
//! is that a peer fell silent, or is heard again.
//!
//! ```text
//!   node ── Vigil ──→ driver ─┬─ look ─→ ──── Probe ────→ the peer's driver
//!     ↑                       ├←────────── Alive ────────────────╯
//!     └─ Silent, Heard ───────╯
//! ```
//!
//! Whoever was not heard for a while is asked, and a question says as much as an answer: of two that rely on each other one asks for both.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::time::Instant;

/// Looks after which somebody who was not heard is asked, and then at each.
pub const ASKED_AFTER: u32 = 2;

/// Looks after which somebody who was not heard is silent: two questions were not answered.
pub const SILENT_AFTER: u32 = 4;

/// Who is silent is asked once in so many looks.
const ASKED_AGAIN: u32 = 4;

/// What is to be done after a look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<K> {
    /// Ask a peer whether it lives: `Message::Probe`, which its node answers.
    Ask(K),
    /// The node is to hear that a peer is silent.
    Silent(K),
}

/// What is known of one peer.
#[derive(Clone, Copy, Debug)]
struct Vigil {
    heard: Instant,
    asked: Instant,
    silent: bool,
}

/// The peers that one node relies on, by whatever its driver knows them by.
#[derive(Clone, Debug)]
pub struct Vigils<K> {
    /// How often to look.
    every: Duration,
    kept: BTreeMap<K, Vigil>,
    next: Option<Instant>,
}

impl<K: Copy + Ord> Vigils<K> {
    /// Of nobody. The driver looks so often: [`Config::probe`](crate::membership::Config::probe).
    #[must_use]
    pub const fn new(every: Duration) -> Self {
        Self { every, kept: BTreeMap::new(), next: None }
    }

    /// The node relies on a linked peer from now on, or no longer.
    pub fn keep(&mut self, now: Instant, peer: K, kept: bool) {
        if kept {
            self.kept.entry(peer).or_insert(Vigil { heard: now, asked: now, silent: false });
            self.next.get_or_insert(now + self.every);
        } else {
            self.kept.remove(&peer);
            self.next = self.next.filter(|_| !self.kept.is_empty());
        }
    }

    /// When to look next.
    #[must_use]
    pub const fn next_look(&self) -> Option<Instant> {
        self.next
    }

    /// Whether the node relies on this peer.
    #[must_use]
    pub fn keeps(&self, peer: K) -> bool {
        self.kept.contains_key(&peer)
    }

    /// Those whom the node relies on, in order.
    pub fn kept(&self) -> impl Iterator<Item = K> {
        self.kept.keys().copied()
    }

    /// Whether the node was told that this peer is silent.
    #[must_use]
    pub fn is_silent(&self, peer: K) -> bool {
        self.kept.get(&peer).is_some_and(|vigil| vigil.silent)
    }

    /// Whether it was told so of anybody.
    #[must_use]
    pub fn is_anybody_silent(&self) -> bool {
        self.kept.values().any(|vigil| vigil.silent)
    }

    /// Something came from a peer. True if it was silent: then the node is to hear of it before anything else.
    #[must_use]
    pub fn heard(&mut self, now: Instant, from: K) -> bool {
        let Some(vigil) = self.kept.get_mut(&from) else { return false };
        vigil.heard = vigil.heard.max(now);
        std::mem::take(&mut vigil.silent)
    }

    /// What is due now.
    #[must_use]
    pub fn look(&mut self, now: Instant) -> Vec<Step<K>> {
        let Some(due) = self.next.filter(|due| *due <= now) else { return Vec::new() };
        self.next = Some(now + self.every);
        if now.since(due) >= self.every {
            // This node stood still: what came meanwhile waits to be read.
            self.kept.values_mut().for_each(|vigil| vigil.heard = now);
        }
        let mut steps = Vec::new();
        for (peer, vigil) in &mut self.kept {
            let unheard = now.since(vigil.heard);
            if unheard >= self.every * SILENT_AFTER && !std::mem::replace(&mut vigil.silent, true) {
                steps.push(Step::Silent(*peer));
            }
            let asked_again = !vigil.silent || now.since(vigil.asked) >= self.every * ASKED_AGAIN;
            if unheard >= self.every * ASKED_AFTER && asked_again {
                vigil.asked = now;
                steps.push(Step::Ask(*peer));
            }
        }
        steps
    }

    /// Nobody has looked for a while, for all answered: each was last heard when `heard` says, and the next look is at `next`. For
    /// simulations, which leave out what changes nothing.
    pub fn resume(&mut self, next: Instant, heard: impl Fn(K) -> Instant) {
        self.next = self.next.map(|_| next);
        for (peer, vigil) in self.kept.iter_mut().filter(|(_, vigil)| !vigil.silent) {
            vigil.heard = heard(*peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOK: Duration = Duration::from_millis(500);
    const HERE: u8 = 1;
    const THERE: u8 = 2;

    fn at(ms: u64) -> Instant {
        Instant::START + Duration::from_millis(ms)
    }

    /// Two peers that hear each other 10 ms later, unless the second is dead. How often each asked, and what the first was told, when.
    struct Pair {
        vigils: [Vigils<u8>; 2],
        asked: [usize; 2],
        told: Vec<(u64, bool)>,
    }

    impl Pair {
        fn new(kept: [bool; 2]) -> Self {
            let mut vigils = [Vigils::new(LOOK), Vigils::new(LOOK)];
            vigils[0].keep(at(0), THERE, kept[0]);
            vigils[1].keep(at(300), HERE, kept[1]);
            Self { vigils, asked: [0; 2], told: Vec::new() }
        }

        fn run(&mut self, from_ms: u64, to_ms: u64, dead: bool) {
            for ms in (from_ms..to_ms).step_by(10) {
                for side in (0..2).filter(|side| !dead || *side == 0) {
                    for step in self.vigils[side].look(at(ms)) {
                        match step {
                            Step::Silent(_) => self.told.push((ms, false)),
                            Step::Ask(_) => {
                                self.asked[side] += 1;
                                let answered = [(1 - side, ms + 10), (side, ms + 20)];
                                answered.into_iter().filter(|_| !dead).for_each(|(side, ms)| self.hears(side, ms));
                            }
                        }
                    }
                }
            }
        }

        fn hears(&mut self, side: usize, ms: u64) {
            if self.vigils[side].heard(at(ms), if side == 0 { THERE } else { HERE }) {
                self.told.push((ms, true));
            }
        }
    }

    #[test]
    fn one_of_two_asks_for_both_once_in_a_second_or_two() {
        let mut pair = Pair::new([true, true]);
        pair.run(0, 60_000, false);
        assert_eq!(pair.told, []);
        let asked: usize = pair.asked.iter().sum();
        assert!((40..=60).contains(&asked), "{asked}");
    }

    #[test]
    fn who_relies_on_nobody_only_answers() {
        let mut pair = Pair::new([true, false]);
        pair.run(0, 20_000, false);
        assert_eq!(pair.told, []);
        assert!((12..=16).contains(&pair.asked[0]) && pair.asked[1] == 0, "{:?}", pair.asked);
        assert_eq!(pair.vigils[1].next_look(), None);
    }

    #[test]
    fn who_dies_is_silent_within_two_and_a_half_seconds_and_heard_when_it_is_back() {
        for died_ms in (10_000..12_000).step_by(250) {
            let mut pair = Pair::new([true, true]);
            pair.run(0, died_ms, false);
            pair.run(died_ms, 30_000, true);
            let [(silent_ms, false)] = pair.told[..] else { panic!("{:?}", pair.told) };
            assert!((died_ms + 500..=died_ms + 2_500).contains(&silent_ms), "died {died_ms}, silent {silent_ms}");
            assert!(pair.vigils[0].is_silent(THERE) && pair.vigils[0].is_anybody_silent());
            pair.run(30_000, 40_000, false);
            let [_, (heard_ms, true)] = pair.told[..] else { panic!("{:?}", pair.told) };
            assert!(heard_ms <= 32_100, "{heard_ms}");
        }
    }

    #[test]
    fn who_stood_still_itself_blames_nobody() {
        let mut pair = Pair::new([true, true]);
        pair.run(0, 10_000, false);
        assert_eq!(pair.vigils[0].look(at(15_000)), []);
    }

    #[test]
    fn whom_nobody_relies_on_any_more_is_forgotten() {
        let mut vigils = Vigils::new(LOOK);
        vigils.keep(at(0), HERE, true);
        assert_eq!(vigils.next_look(), Some(at(500)));
        vigils.keep(at(1), HERE, false);
        assert_eq!(vigils.next_look(), None);
        assert_eq!(vigils.look(at(5_000)), []);
        assert!(!vigils.heard(at(5_000), HERE));
    }
}
