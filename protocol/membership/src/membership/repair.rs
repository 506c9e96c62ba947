//! Repair: now and then two neighbours compare sums of what they hold, then headers where those differ, and each gets
//! what it lacks. It finds what broadcasts lost, brings newcomers up to date, and mends both sides of a healed cut.
//!
//! After a cut between groups of jurisdictions every node has its neighbours abroad on its own side, and misses none. But links come back
//! that observers, cells and bootstrap need. So now and then a node compares over one of those, and who holds otherwise there becomes a neighbour.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_base::{
    id::NodeId,
    planted::{self, Planted},
    time::Now,
};

use super::{
    Membership, Timer,
    broadcast::GIVEN_MAX,
    verdict::Verdict,
    wire::{HEADERS_MAX, Message, Parcel, Sums},
};
use crate::record::{BUCKETS, Header, Kind, Settled, Shared, Standing, Subject, Tier};

/// A peer has a tier read for it once in so long, on average.
const READ_APART: Duration = Duration::from_millis(100);

impl Membership {
    /// Whether a message is no question about records, or its peer has not asked too much lately. Who gets no answer compares again.
    pub(super) fn has_time_for(&mut self, now: Now, from: NodeId, message: &Message) -> bool {
        let reads_a_tier = matches!(message, Message::Digest { .. } | Message::Have { .. });
        if !reads_a_tier && !matches!(message, Message::Fetch(_)) {
            return true;
        }
        let takes = if reads_a_tier { READ_APART } else { Duration::ZERO };
        self.links.get_mut(&from).is_some_and(|link| link.answers.admits(now.instant, takes))
    }

    /// Compares with one random neighbour, or with one of those who watch this node or are watched by it: whoever surrounds
    /// it in the overlay has not chosen these. After one abroad it is a compatriot's turn: nobody else holds what belongs to the jurisdiction.
    pub(super) fn repair(&mut self, now: Now) {
        let drawn = self.watch.drawn.iter().filter(|node| self.links.contains_key(node));
        let neighbours: BTreeSet<NodeId> = self.overlay.active.keys().chain(drawn).copied().collect();
        let mut neighbours: Vec<NodeId> = neighbours.into_iter().collect();
        let stranger = self.any_stranger().or_else(|| self.anybody_if_alone());
        neighbours.extend(stranger);
        let is_compatriot = |node: &NodeId| self.shares(Tier::Home, *node);
        if self.compared_abroad && neighbours.iter().any(is_compatriot) {
            neighbours.retain(is_compatriot);
        }
        if let Some(chosen) = self.rng.index(neighbours.len()).map(|chosen| neighbours[chosen]) {
            self.compared_abroad = !self.shares(Tier::Home, chosen);
            self.compared_stranger = stranger.filter(|stranger| *stranger == chosen);
            self.compare(chosen, Settled::at(now.wall));
            self.ask_again(chosen);
        }
        let wait = self.at_leisure(now, self.config.repair);
        self.wake(Timer::Repair, now.instant + wait, "compare with a neighbour");
    }

    /// Any linked node of a jurisdiction where this one has no neighbour. An outsider has none at home either, and may have missed its admission.
    fn any_stranger(&mut self) -> Option<NodeId> {
        let is_near =
            |law| (law == self.home && !self.own.outside) || self.overlay.active.values().any(|it| *it == law);
        let far: Vec<NodeId> =
            self.member_links().filter(|(_, link)| !is_near(link.jurisdiction)).map(|(node, _)| *node).collect();
        self.rng.index(far.len()).map(|chosen| far[chosen])
    }

    /// Whom this node holds a verdict against and hears all the same: he does not know that he is accused, or what he answered was lost.
    /// He can refute what he is shown, and shows what is newer. He is given the verdicts that no comparison covers: abroad all, at home those
    /// that are about to end.
    pub(super) fn compare_with_the_accused(&mut self, now: Now) {
        let accused: Vec<NodeId> = self.accused_and_heard().collect();
        let Some(node) = self.rng.index(accused.len()).map(|chosen| accused[chosen]) else { return };
        let compared = self.shares(Tier::Home, node).then(|| Settled::at(now.wall));
        let is_left_out = |verdict: &&Shared| compared.is_none_or(|settled| settled.is_dying(verdict.body.expires));
        let verdicts = self.tally.votes_about(node).filter(is_left_out);
        self.send_found(node, verdicts.map(|it| Parcel(self.with_certificate(it))).collect());
        if let Some(settled) = compared {
            self.compare(node, settled);
        }
    }

    /// The other side of that, abroad: whoever shows this node verdicts that it has refuted has missed its presence, and whoever shows some
    /// that were taken back has missed that.
    pub(super) fn show_what_is_newer(&mut self, to: NodeId, shown: &[Parcel]) {
        let newer = |record: &Shared| {
            let verdict = Verdict::read(record).filter(|it| it.about == self.me)?;
            if verdict.incarnation < self.own.incarnation {
                return self.set.find(Tier::Home, Kind::PRESENCE, Subject(self.me.0));
            }
            self.set
                .find(Tier::Home, Kind::VERDICT, record.body.subject)
                .filter(|ours| ours.body.order > record.body.order)
        };
        let newer: BTreeMap<_, _> = shown.iter().filter_map(|it| newer(&it.0)).map(|it| (it.hash, it)).collect();
        if !newer.is_empty() && !self.shares(Tier::Home, to) {
            let parcels = newer.into_values().map(|it| Parcel(self.with_certificate(it))).collect();
            self.send_found(to, parcels);
        }
    }

    /// Starts a repair with a peer, unless a herald tells both of them everything.
    pub(super) fn compare(&mut self, with: NodeId, settled: Settled) {
        if self.heralded.is_some() {
            return;
        }
        let sums = [Tier::Mesh, Tier::Home]
            .into_iter()
            .filter(|tier| self.shares(*tier, with))
            .map(|tier| Sums { tier, buckets: self.set.digest(tier, settled) })
            .collect();
        self.send(with, Message::Digest { settled, sums });
    }

    /// Answers with the headers of the buckets that differ.
    pub(super) fn on_digest(&mut self, from: NodeId, settled: Settled, sums: &[Sums]) {
        for Sums { tier, buckets: theirs } in sums {
            if planted::has(Planted::NoRepair) || !self.shares(*tier, from) {
                continue;
            }
            let ours = self.set.digest(*tier, settled);
            let differ: Vec<u8> =
                (0..BUCKETS).filter(|it| ours[usize::from(*it)] != theirs[usize::from(*it)]).collect();
            if differ.is_empty() {
                continue;
            }
            let (buckets, headers) = self.headers_of(*tier, differ, settled);
            self.send(from, Message::Have { settled, tier: *tier, buckets, headers });
        }
    }

    /// As many of these buckets as fit into one message, each whole. Which, chance says: one that was stuffed must not stand before the
    /// others for ever.
    fn headers_of(&mut self, tier: Tier, mut buckets: Vec<u8>, settled: Settled) -> (Vec<u8>, Vec<Header>) {
        loop {
            let all = self.set.of_buckets(tier, &buckets, settled);
            let headers: Vec<Header> = all.map(|known| Header::of(tier, known)).collect();
            if headers.len() <= HEADERS_MAX {
                return (buckets, headers);
            }
            self.rng.shuffle(&mut buckets);
            buckets.truncate(buckets.len() / 2);
        }
    }

    /// Gives what the peer lacks, fetches what this node lacks.
    pub(super) fn on_have(
        &mut self,
        now: Now,
        from: NodeId,
        settled: Settled,
        tier: Tier,
        buckets: &[u8],
        headers: &[Header],
    ) {
        if !self.shares(tier, from) {
            return;
        }
        if self.set.is_outsider(&from) {
            return self.fetch_papers(from, headers);
        }
        if tier == Tier::Mesh && self.compared_stranger == Some(from) {
            self.court_across(now, from);
        }
        let theirs: BTreeMap<_, &Header> =
            headers.iter().filter(|header| header.tier == tier).map(|header| (header.slot(), header)).collect();
        let lacked = |header: &Header| theirs.get(&header.slot()).is_none_or(|theirs| header.outranks(theirs));
        let mut lacking: Vec<&Shared> =
            self.set.of_buckets(tier, buckets, settled).filter(|known| lacked(&Header::of(tier, known))).collect();
        if lacking.len() > GIVEN_MAX {
            // The first ones may be such as he refuses.
            self.rng.shuffle(&mut lacking);
            lacking.truncate(GIVEN_MAX);
            // Presences first: they bring the certificates by which the rest is read.
            lacking.sort_by_key(|known| known.body.kind);
        }
        let given: Vec<Parcel> = lacking.into_iter().map(|known| Parcel(known.clone())).collect();
        let wanted: Vec<Header> =
            theirs.values().filter(|it| self.set.standing(it) == Standing::Lacking).map(|it| **it).collect();
        self.send_found(from, given);
        if !wanted.is_empty() {
            self.send(from, Message::Fetch(wanted));
        }
    }
}
