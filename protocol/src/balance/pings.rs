//! Turns the transport's pings into the round trips that this node reports, and briefly links to peers without any.
//!
//! It has no timer: pings drive it. With a driver that pings each link only once, it does nothing.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    id::NodeId,
    identity::Certified,
    placement::{Location, MEASURED_PEERS_MAX, Measurements, estimated_round_trip},
    time::Instant,
};

/// A link's first result is the least of this many pings, which leaves out queueing.
const FIRST_PINGS: u32 = 3;
/// Each later one is the least of this many.
const LATER_PINGS: u32 = 24;
/// A result is published again only if it changes by more than this many milliseconds, and by a quarter.
const CHANGE_MIN_MS: u16 = 2;
/// Measured peers of one operator, so that its nodes cannot displace all others.
const PER_OPERATOR_MAX: usize = 8;
/// Links that are wanted at once only to be measured.
const PROBES_MAX: usize = 8;
/// Such a link is given up after this long.
const PROBE_MAX: Duration = Duration::from_secs(30);
/// The pause after a failed probe. It doubles up to `REFRESH`.
const RETRY: Duration = Duration::from_mins(2);
/// A peer without a link is measured this often.
const REFRESH: Duration = Duration::from_hours(6);
/// An older result is withdrawn.
const RESULT_AGE_MAX: Duration = Duration::from_hours(24);

#[derive(Debug, Default)]
pub(super) struct Pings {
    /// One for each link.
    windows: BTreeMap<NodeId, Window>,
    peers: BTreeMap<NodeId, Peer>,
    next_choice: Instant,
    /// Links to open (`true`) and to let go.
    pub(super) links: Vec<(Location, bool)>,
}

#[derive(Debug)]
struct Window {
    missing: u32,
    least: Duration,
    /// Of the last full window.
    result_ms: Option<u16>,
}

#[derive(Debug)]
struct Peer {
    at: Location,
    /// In milliseconds, and when a ping last confirmed it.
    result: Option<(u16, Instant)>,
    is_probed: bool,
    /// When the probe ends, or the next begins.
    due: Instant,
    retry: Duration,
}

/// The peers most likely to share an app with `me`. The order is symmetric, so both ends tend to choose each other.
pub(super) fn choose<'a>(me: Location, nodes: impl Iterator<Item = &'a Certified>) -> Vec<Location> {
    let mut nodes: Vec<_> = nodes.filter(|it| it.certificate.node != me.0).collect();
    nodes.sort_by_cached_key(|it| {
        let xor: [u8; 32] = std::array::from_fn(|index| it.certificate.node.0[index] ^ me.0.0[index]);
        (estimated_round_trip(me.1, it.standing.jurisdiction).unwrap_or(Duration::MAX), xor)
    });
    let mut counts = BTreeMap::new();
    nodes.retain(|it| *counts.entry(it.operator).and_modify(|count| *count += 1).or_insert(1) <= PER_OPERATOR_MAX);
    nodes.iter().take(MEASURED_PEERS_MAX).map(|it| (it.certificate.node, it.standing.jurisdiction)).collect()
}

impl Pings {
    pub(super) fn measurements(&self) -> Measurements {
        self.peers.iter().filter_map(|(node, peer)| Some((*node, peer.result?.0))).collect()
    }

    pub(super) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    pub(super) fn unlinked(&mut self, node: NodeId) {
        self.windows.remove(&node);
    }

    /// Returns whether the measurements changed. `choice` gives the peers to measure, and how long that holds.
    pub(super) fn pinged(
        &mut self,
        now: Instant,
        (node, round_trip): (NodeId, Duration),
        choice: impl FnOnce() -> (Vec<Location>, Duration),
    ) -> bool {
        let first = Window { missing: FIRST_PINGS, least: Duration::MAX, result_ms: None };
        let Some(ms) = self.windows.entry(node).or_insert(first).add(round_trip) else { return false };
        let before = self.measurements();
        if now >= self.next_choice {
            let (chosen, lasts) = choice();
            self.next_choice = now + lasts;
            self.adopt(now, &chosen);
        }
        if let Some(peer) = self.peers.get_mut(&node) {
            let similar = peer.result.map(|it| it.0).filter(|old| old.abs_diff(ms) <= CHANGE_MIN_MS.max(old / 4));
            (peer.result, peer.due, peer.retry) = (Some((similar.unwrap_or(ms), now)), now + REFRESH, RETRY);
            self.links.extend(std::mem::take(&mut peer.is_probed).then_some((peer.at, false)));
        }
        self.probe(now);
        self.measurements() != before
    }

    fn adopt(&mut self, now: Instant, chosen: &[Location]) {
        let mut former = std::mem::take(&mut self.peers);
        for &at in chosen {
            let new = Peer { at, result: None, is_probed: false, due: now, retry: RETRY };
            self.peers.insert(at.0, former.remove(&at.0).unwrap_or(new));
        }
        self.links.extend(former.values().filter(|it| it.is_probed).map(|it| (it.at, false)));
    }

    fn probe(&mut self, now: Instant) {
        let mut probes = self.peers.values().filter(|it| it.is_probed).count();
        for peer in self.peers.values_mut() {
            peer.result.take_if(|(_, confirmed)| now.since(*confirmed) > RESULT_AGE_MAX);
            if now < peer.due {
                continue;
            }
            if peer.is_probed {
                (peer.is_probed, peer.due, peer.retry) = (false, now + peer.retry, (peer.retry * 2).min(REFRESH));
                self.links.push((peer.at, false));
            } else if probes < PROBES_MAX && !self.windows.contains_key(&peer.at.0) {
                (peer.is_probed, peer.due, probes) = (true, now + PROBE_MAX, probes + 1);
                self.links.push((peer.at, true));
            }
        }
    }
}

impl Window {
    fn add(&mut self, round_trip: Duration) -> Option<u16> {
        (self.missing, self.least) = (self.missing - 1, self.least.min(round_trip));
        if self.missing == 0 {
            let ms = u16::try_from(self.least.as_micros().div_ceil(1_000)).unwrap_or(u16::MAX);
            *self = Self { missing: LATER_PINGS, least: Duration::MAX, result_ms: Some(ms) };
        }
        self.result_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capacity::fixture::{TestNode, law};

    fn ping(pings: &mut Pings, second: u64, peer: u8, ms: u64, peers: u8) -> bool {
        let choice = || ((0..peers).map(|it| (NodeId([it; 32]), law("FR"))).collect(), RETRY);
        let now = Instant::START + Duration::from_secs(second);
        pings.pinged(now, (NodeId([peer; 32]), Duration::from_millis(ms)), choice)
    }

    #[test]
    fn only_a_lasting_change_is_published() {
        let mut pings = Pings::default();
        for (name, samples, changes, expected) in [
            ("too few pings", vec![90, 20], 0, None),
            ("the least of three", vec![300], 1, Some(20)),
            ("jitter and queueing", [24, 500, 23].repeat(16), 0, Some(20)),
            ("a new route", vec![60; 48], 1, Some(60)),
        ] {
            assert_eq!(samples.into_iter().filter(|ms| ping(&mut pings, 0, 0, *ms, 1)).count(), changes, "{name}");
            assert_eq!(pings.measurements(), expected.map(|ms| (NodeId([0; 32]), ms)).into_iter().collect(), "{name}");
        }
        assert_eq!(pings.links, []);
    }

    #[test]
    fn unreachable_peers_cost_few_links_and_their_results_expire() {
        let (mut pings, mut open, mut opened) = (Pings::default(), 0, 0);
        assert!((0..3).any(|_| ping(&mut pings, 0, 1, 9, 21)));
        pings.unlinked(NodeId([1; 32]));
        for second in (0..25 * 3_600).step_by(20) {
            ping(&mut pings, second, 0, 9, 21);
            for (_, is_wanted) in pings.links.drain(..) {
                (open, opened) = if is_wanted { (open + 1, opened + 1) } else { (open - 1, opened) };
                assert!(open <= PROBES_MAX);
            }
        }
        assert!((20 * 4..=20 * 12).contains(&opened), "{opened}");
        assert_eq!(pings.measurements(), [(NodeId([0; 32]), 9)].into_iter().collect());
    }

    #[test]
    fn one_operator_cannot_fill_the_choice() {
        let giant = (0..40).map(|it| TestNode::new("giant", &format!("g{it}"), "site", "FR"));
        let small = (0..40).map(|it| TestNode::new(&format!("s{it}"), &format!("s{it}"), "site", ["JP", "BE"][it % 2]));
        let nodes: Vec<_> = giant.chain(small).collect();
        let chosen = choose((nodes[0].id(), law("FR")), nodes.iter().map(|it| &**it.identity.certified()));
        assert_eq!(["FR", "BE", "JP"].map(|code| chosen.iter().filter(|it| it.1 == law(code)).count()), [8, 20, 4]);
    }
}
