//! Publishes this node's holdings and round trips, and moves work that exceeds the dominance cap or has lost a
//! required claim.

mod census;
mod pings;
mod review;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use self::{pings::Pings, review::Review};
use crate::{
    capacity::{Capabilities, Capacity, Health, Market, Offer},
    cell::{Description, Objection, Objections},
    cells::Cells,
    claims::Claims,
    codec::Blob,
    id::{CellId, NodeId, ReplicaId},
    identity::{Certified, NodeIdentity},
    internal::{Reserve, pause::Pauses},
    interned::InternedMap,
    lease::Leases,
    machine::Deadline,
    membership::{Draft, last_multiple},
    placement::{Location, Measurements, RoundTrips},
    random::{Rng, Seed},
    record::{Kind, Scope, Shared, Subject, lifetime_max},
    shares::{Holdings, MeshView, Providers, Reporter, Shares, tally},
    time::{Instant, Now, millis},
};

/// A node reports changes at most once per period. It grows with the mesh, which bounds each node's traffic.
const PERIOD_PER_NODE: Duration = Duration::from_millis(500);
/// The period in a small mesh.
const PERIOD_MIN: Duration = Duration::from_secs(5);
/// The period in a very large one.
const PERIOD_MAX: Duration = Duration::from_mins(20);
/// A report lives for this many periods.
const LIFETIME_PERIODS: u32 = 60;
/// Moves for the cap begin in rounds of this length, doubled until a round spans three periods.
const ROUND_MIN: Duration = Duration::from_secs(30);
/// In a mesh of up to this many nodes, those that host nothing report too.
const SMALL_MESH_MAX: u32 = 64;
/// Placements are checked this long after a change to their cell or to claims, and until an objection commits.
const RECHECK: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) enum Event {
    Learned(Shared),
    Expired(Shared),
    Cell(CellId),
    Claims(Arc<Claims>),
    /// The charter, this node's offer or the set of live nodes changed.
    Mesh,
    /// This node's records may have been dropped.
    Republish,
    Pinged(NodeId, Duration),
    Unlinked(NodeId),
    /// Raise this objection to one of this node's own placements, if its app is settled.
    GiveUp(CellId, Objection),
}

#[derive(Debug)]
pub(crate) enum Action {
    Publish(Draft),
    Object(Arc<Description>, Objections),
    Transfer(CellId, ReplicaId),
}

/// The other parts of the node that this one reads.
#[derive(Clone, Copy)]
pub(crate) struct Parts<'a> {
    pub(crate) identity: &'a NodeIdentity,
    pub(crate) market: &'a Market,
    pub(crate) cells: &'a Cells,
    pub(crate) leases: &'a Leases,
}

impl Parts<'_> {
    fn mesh_size(self) -> u32 {
        let sizes: BTreeMap<_, _> = self.market.summaries().map(|it| (it.jurisdiction, it.nodes)).collect();
        sizes.into_values().fold(0, u32::saturating_add)
    }

    fn period(self) -> Duration {
        (PERIOD_PER_NODE * self.mesh_size()).clamp(PERIOD_MIN, PERIOD_MAX)
    }

    /// A power of two times the shortest, so that nodes agree on it although their views differ slightly.
    fn round_ms(self) -> u64 {
        millis(self.period() * 3).div_ceil(millis(ROUND_MIN)).next_power_of_two() * millis(ROUND_MIN)
    }

    /// The shares leave out a node that is down, so its reboot would put others above the cap.
    fn has_pause(self) -> bool {
        let mut apps = self.cells.ids().filter_map(|cell| self.cells.description(cell));
        apps.any(|app| Pauses::of(&app).under_way().is_some())
    }

    fn is_local(self, node: &Certified) -> bool {
        node.standing.jurisdiction == self.identity.certificate().jurisdiction
    }

    fn is_down(self, node: &Certified) -> bool {
        let (inventory, id) = (self.market.inventory(), node.certificate.node);
        inventory.is_down(id) || (self.is_local(node) && !inventory.is_present(id))
    }
}

#[derive(Debug)]
pub(crate) struct Balance {
    rng: Rng,
    /// Bounded by the record set.
    reports: InternedMap<NodeId, Shared>,
    claims: Arc<Claims>,
    /// `None` when outdated.
    shares: Option<Arc<Shares>>,
    /// `None` when outdated.
    round_trips: Option<Arc<RoundTrips>>,
    pings: Pings,
    /// The whole mesh is on this machine, as in a demo. It then goes by the countries that its nodes claim.
    pub(crate) is_on_loopback: bool,
    /// The last report, and when to renew it.
    published: Option<(Blob, Instant)>,
    report_due: Option<Instant>,
    /// Until then, a node that has just started may lack the others' reports, and overrate its own share.
    informed_from: Instant,
    /// When the next round begins, and its number.
    round_due: Option<(Instant, u64)>,
    recheck: BTreeSet<CellId>,
    recheck_due: Option<Instant>,
    /// Until the next review.
    gives_up: Option<(CellId, Objection)>,
}

impl Balance {
    pub(crate) fn new(seed: Seed, now: Now) -> Self {
        Self {
            rng: seed.rng(),
            reports: InternedMap::default(),
            claims: Arc::default(),
            shares: None,
            round_trips: None,
            pings: Pings::default(),
            is_on_loopback: false,
            published: None,
            // Late enough for the mesh's size to be known.
            report_due: Some(now.instant + PERIOD_MIN),
            informed_from: now.instant + PERIOD_MIN * 2,
            round_due: None,
            recheck: BTreeSet::new(),
            recheck_due: None,
            gives_up: None,
        }
    }

    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    pub(crate) fn view(&self, parts: Parts<'_>) -> MeshView {
        let live = self.reports().filter(|(by, _)| !parts.is_down(by));
        let nodes = self.reports().map(|(by, it)| Reporter {
            by: by.clone(),
            offer: it.offer.clone(),
            is_down: parts.is_down(by),
        });
        MeshView {
            cap_permille: parts.market.inventory().dominance_cap(),
            nodes: nodes.collect(),
            rows: tally(live.map(|(by, holdings)| (by.operator, holdings))),
            claims: self.claims.clone(),
        }
    }

    pub(crate) fn reserves(&self) -> BTreeMap<NodeId, Reserve> {
        let read = |record: &Shared| Some((NodeId(record.signer().0), Reserve::reported_in(&record.body.content)?));
        self.reports.values().filter_map(read).collect()
    }

    /// Whether a node has a current report, and is not known to be down. Every node that hosts anything reports.
    pub(crate) fn is_alive(&self, node: NodeId, parts: Parts<'_>) -> bool {
        let by = self.reports.get(&node).and_then(|record| record.certificate().ok()?);
        by.is_some_and(|by| !parts.is_down(by))
    }

    pub(crate) fn shares(&mut self, parts: Parts<'_>) -> Arc<Shares> {
        let shares = self.shares.take().unwrap_or_else(|| Arc::new(Shares::of(&self.view(parts))));
        self.shares.insert(shares).clone()
    }

    pub(crate) fn round_trips(&mut self) -> Arc<RoundTrips> {
        let read = || {
            let mut all = RoundTrips::default();
            for record in self.reports.values() {
                if let (Ok(Some(by)), Some(measured)) = (record.certificate(), Measurements::read(&record.body.content))
                {
                    all.insert(by.certificate.node, self.claims.owner(None, by.operator), measured);
                }
            }
            Arc::new(all)
        };
        self.round_trips.get_or_insert_with(read).clone()
    }

    /// Links to open (`true`) and to let go, for measuring.
    pub(crate) fn take_links(&mut self) -> Vec<(Location, bool)> {
        std::mem::take(&mut self.pings.links)
    }

    fn pinged(&mut self, now: Now, ping: (NodeId, Duration), parts: Parts<'_>) {
        // A node that publishes no holdings could not report the results.
        let measures = !self.is_on_loopback && self.published.is_some() && is_measured(parts.market.published());
        if !measures && !self.pings.has_peers() {
            return;
        }
        let mut pings = std::mem::take(&mut self.pings);
        let has_changed = pings.pinged(now.instant, ping, || {
            let me = (parts.identity.node(), parts.identity.certificate().jurisdiction);
            let nodes = self.reports().filter(|(_, it)| measures && is_measured(it.offer.as_ref()));
            (pings::choose(me, nodes.map(|(by, _)| &**by)), parts.period())
        });
        self.pings = pings;
        if has_changed {
            self.report_soon(now, parts);
        }
    }

    pub(crate) fn handle(&mut self, now: Now, event: Event, parts: Parts<'_>) {
        let mut may_differ = true;
        match event {
            Event::Cell(cell) => {
                if parts.cells.description(cell).is_some_and(|app| review::may_object(&app, &self.claims)) {
                    self.recheck(now, cell);
                }
                return self.report_soon(now, parts);
            }
            Event::Learned(record) => {
                let before = self.reports.insert(NodeId(record.signer().0), record.clone());
                if before.as_ref().is_some_and(|it| it.body.content == record.body.content) {
                    return;
                }
                // A new node may bring work under the cap.
                may_differ = before.is_none() && !parts.cells.is_empty();
            }
            Event::Expired(record) => {
                let node = NodeId(record.signer().0);
                if self.reports.get(&node).is_some_and(|held| held.hash == record.hash) {
                    self.reports.remove(&node);
                }
            }
            Event::Claims(claims) => {
                self.claims = claims;
                parts.cells.ids().for_each(|cell| self.recheck(now, cell));
            }
            Event::Mesh => {}
            Event::Republish => self.published = None,
            Event::Pinged(peer, round_trip) => return self.pinged(now, (peer, round_trip), parts),
            Event::Unlinked(peer) => return self.pings.unlinked(peer),
            Event::GiveUp(cell, objection) => {
                self.gives_up = Some((cell, objection));
                return self.recheck(now, cell);
            }
        }
        (self.shares, self.round_trips) = (None, None);
        self.await_round(now, parts);
        if may_differ {
            self.report_soon(now, parts);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Now, parts: Parts<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        let renews = self.published.take_if(|(_, renewal)| *renewal <= now.instant).is_some();
        if self.report_due.take_if(|due| *due <= now.instant).is_some() || renews {
            actions.extend(self.report(now, parts).map(Action::Publish));
        }
        if let Some((_, round)) = self.round_due.take_if(|(due, _)| *due <= now.instant)
            && self.shares(parts).has_excess()
        {
            if now.instant >= self.informed_from && !parts.has_pause() {
                actions.extend(self.review(now, parts, parts.cells.ids().collect(), Some(round)));
            }
            self.await_round(now, parts);
        }
        if self.recheck_due.take_if(|due| *due <= now.instant).is_some() {
            let cells = std::mem::take(&mut self.recheck);
            actions.extend(self.review(now, parts, cells, None));
        }
        actions
    }

    pub(crate) fn poll_timeout(&self) -> Option<Deadline> {
        let renewal = self.published.as_ref().map(|(_, at)| *at);
        let due = [self.report_due, renewal, self.round_due.map(|(at, _)| at), self.recheck_due];
        due.into_iter().flatten().min().map(|at| Deadline { at, reason: "report and balance shares" })
    }

    fn reports(&self) -> impl Iterator<Item = (&Arc<Certified>, &Holdings)> {
        self.reports.values().filter_map(|record| Some((record.certificate().ok()??, record.says()?)))
    }

    fn providers<'a>(&'a self, parts: Parts<'_>, local: &'a [Capacity]) -> Providers<'a> {
        let local = local.iter().filter(|it| it.health != Health::Down).map(|it| (&it.by.standing, &*it.offer));
        let remote = self.reports().filter(|(by, _)| !parts.is_local(by) && !parts.is_down(by));
        Providers::new(
            local.chain(remote.filter_map(|(by, it)| Some((&by.standing, it.offer.as_ref()?)))),
            &self.claims,
        )
    }

    fn report_soon(&mut self, now: Now, parts: Parts<'_>) {
        if self.report_due.is_none() {
            let half = parts.period() / 2;
            self.report_due = Some(together(now, half + self.rng.duration_below(half)));
        }
    }

    fn report(&mut self, now: Now, parts: Parts<'_>) -> Option<Draft> {
        let mut apps = parts.leases.descriptions(None).peekable();
        let is_idle = apps.peek().is_none();
        if is_idle && self.published.is_none() && parts.mesh_size() > SMALL_MESH_MAX {
            return None;
        }
        let local = if is_idle { Vec::new() } else { parts.market.inventory().candidates() };
        let rows = census::rows(parts.identity.certified(), apps, &self.providers(parts, &local));
        let holdings = Holdings { rows, offer: parts.market.bookable() };
        let content = parts.market.reserve().report(holdings, self.pings.measurements());
        if self.published.as_ref().is_some_and(|(before, _)| *before == content) {
            return None;
        }
        let lifetime = (parts.period() * LIFETIME_PERIODS).min(lifetime_max(Kind::HOLDINGS));
        let subject = Subject(parts.identity.node().0);
        self.published = Some((content.clone(), together(now, lifetime * 3 / 4)));
        Some(Draft { kind: Kind::HOLDINGS, scope: Scope::Mesh, subject, line: 0, generation: 0, lifetime, content })
    }

    /// Rounds follow the wall clock, so that a cell's voters draw the same placements at the same time.
    fn await_round(&mut self, now: Now, parts: Parts<'_>) {
        if self.round_due.is_none() && !parts.cells.is_empty() {
            let length = parts.round_ms();
            // The margin keeps a slow wall clock from repeating the round that just began.
            let next = (now.wall + RECHECK).0 / length + 1;
            self.round_due = Some((now.instant + Duration::from_millis(next * length - now.wall.0), next));
        }
    }

    fn recheck(&mut self, now: Now, cell: CellId) {
        self.recheck.insert(cell);
        self.recheck_due.get_or_insert(now.instant + RECHECK);
    }

    fn review(&mut self, now: Now, parts: Parts<'_>, cells: BTreeSet<CellId>, round: Option<u64>) -> Vec<Action> {
        let shares = self.shares(parts);
        let local = if round.is_some() { parts.market.inventory().candidates() } else { Vec::new() };
        let providers = self.providers(parts, &local);
        let (me, linked) = (parts.identity.node(), parts.cells.linked());
        let gives_up = self.gives_up.clone().filter(|(cell, _)| cells.contains(cell));
        let review = Review {
            me,
            linked,
            gives_up: gives_up.as_ref(),
            shares: &shares,
            providers: &providers,
            round,
            now: now.wall,
        };
        let (mut actions, mut open) = (Vec::new(), Vec::new());
        for app in cells.into_iter().filter_map(|cell| parts.cells.description(cell)) {
            let action = review.action(&app);
            if action.is_some() || review.awaits_move(&app) {
                open.push(app.cell);
            }
            actions.extend(action);
        }
        self.gives_up.take_if(|_| gives_up.is_some());
        for cell in open {
            self.recheck(now, cell);
        }
        actions
    }
}

/// Round trips matter only for containers and their volumes.
fn is_measured(offer: Option<&Offer>) -> bool {
    let offered = offer.and_then(|it| it.capabilities).unwrap_or_default();
    [Capabilities::AMD64, Capabilities::ARM64, Capabilities::VOLUME].into_iter().any(|it| offered.contains(it))
}

/// Ends a long wait on a full minute, when other records are renewed too, so that they share frames.
fn together(now: Now, wait: Duration) -> Instant {
    const MINUTE: Duration = Duration::from_mins(1);
    now.instant + if wait > MINUTE { last_multiple(now.wall, wait, MINUTE) } else { wait }
}
