//! Links between nodes: who reaches whom, how long a frame takes, and what a crash or cut does to a link.
//!
//! A link behaves like the daemon's long-lived streams: frames arrive in the order they were sent or not at all, and those
//! under way are lost when it goes down. Each end learns by itself, and late, that it went down.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_protocol::{
    random::{Rng, Seed, mix},
    resources::Jurisdiction,
};
use rustc_hash::FxHashMap;

use crate::{scenario, seating::Place};

mod ground;
mod lanes;
mod bursts;
mod lossy;
mod transfers;

use bursts::{Bursts, Fate};
use ground::Ground;
pub(crate) use lanes::Flow;
use lanes::Lanes;

const MILLI: u64 = 1_000_000;

/// The network of a world.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    settings: scenario::Network,
    places: Arc<Vec<Place>>,
    /// Cities and lines, if any node stands in one or has one.
    ground: Option<Arc<Ground>>,
    /// What waits at lines, if any node has one or is throttled.
    lanes: Option<Box<Lanes>>,
    bursts: Option<Box<Bursts>>,
    /// There are lines or bursts: a frame asks for them.
    shaped: bool,
    /// Which frames come twice.
    twice: Rng,
    links: FxHashMap<(u32, u32), Link>,
    /// Some link is relayed, or was: a frame asks for its way.
    has_relays: bool,
    cuts: Vec<Cut>,
    losses: Vec<Loss>,
    late: Vec<Late>,
    rng: Rng,
}

/// A link of two nodes. Index 0 is the node with the lower number.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    /// Raised by each dial: events of an older one are stale.
    pub(crate) epoch: u32,
    /// This end believes in it.
    pub(crate) up: [bool; 2],
    /// This end will hear that it is up.
    pub(crate) coming: [bool; 2],
    /// This node carries it.
    pub(crate) relay: Option<u32>,
    /// When the last frame from this end arrives: a later one arrives no earlier.
    last: [u64; 2],
}

/// Frames from `from` do not reach `to`.
#[derive(Clone, Debug)]
struct Cut {
    fault: usize,
    from: Vec<bool>,
    to: Vec<bool>,
    one_way: bool,
    /// Of all pairs, only so many of 1,000, drawn by this number.
    part: Option<(u64, u64)>,
    /// It flaps, and lets everything through just now.
    pauses: bool,
}

/// How a cut cuts.
#[derive(Clone, Debug)]
pub(crate) struct Cutting {
    pub(crate) from: Vec<bool>,
    pub(crate) to: Vec<bool>,
    pub(crate) one_way: bool,
    pub(crate) part: Option<(u64, u64)>,
}

/// Frames between these take longer.
#[derive(Clone, Debug)]
struct Late {
    fault: usize,
    from: Vec<bool>,
    to: Vec<bool>,
    nanos: u64,
    /// So many did.
    frames: u64,
}

/// What becomes of a frame that a node hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// It arrives then.
    Arrives(u64),
    /// It arrives then at the far end of the receiver's line.
    AtLine(u64),
    /// A burst swallowed it.
    Lost,
    /// There was no room for it.
    QueueFull,
}

impl Sent {
    /// No sooner than the last one on its link, which it is from now on.
    pub(crate) fn behind(mut self, last: &mut u64) -> Self {
        if let Self::Arrives(at) | Self::AtLine(at) = &mut self {
            *last = (*last).max(*at);
            *at = *last;
        }
        self
    }
}

/// Some frames from or to these do not get through.
#[derive(Clone, Debug)]
struct Loss {
    fault: usize,
    whom: Vec<bool>,
    per_mille: u64,
    /// So many did not.
    frames: u64,
}

impl Network {
    pub(crate) fn new(settings: scenario::Network, seed: Seed) -> Self {
        let bursts = settings.burst.clone().map(|burst| Box::new(Bursts::new(burst, seed.split("bursts").rng())));
        Self {
            places: Arc::default(),
            ground: None,
            lanes: None,
            shaped: bursts.is_some(),
            bursts,
            twice: seed.split("duplicates").rng(),
            links: FxHashMap::default(),
            has_relays: false,
            cuts: Vec::new(),
            losses: Vec::new(),
            late: Vec::new(),
            rng: seed.split("network").rng(),
            settings,
        }
    }

    /// The same network for some of its nodes alone, with random streams of their own.
    pub(crate) fn with_draws_of(&self, seed: Seed) -> Self {
        let mut this = Self { twice: seed.split("duplicates").rng(), rng: seed.split("network").rng(), ..self.clone() };
        this.bursts.iter_mut().for_each(|bursts| bursts.rng = seed.split("bursts").rng());
        this
    }

    /// Nodes stand in cities and have lines, as the population says.
    pub(crate) fn stand(&mut self, population: &[scenario::Population]) {
        self.ground = Ground::new(population, &self.settings).map(Arc::new);
        if population.iter().any(|group| group.access.is_some()) {
            self.lanes = Some(Box::default());
            self.shaped = true;
        }
    }

    /// A node joins at a place, its number being the count of nodes before it. `sides` says for each cut by its fault
    /// whether the node stands on the cut-off side, on the other, or on neither.
    pub(crate) fn join(&mut self, place: Place, sides: impl Fn(usize, &Place) -> (bool, bool)) {
        for cut in &mut self.cuts {
            let (from, to) = sides(cut.fault, &place);
            cut.from.push(from);
            cut.to.push(to);
        }
        for loss in &mut self.losses {
            loss.whom.push(sides(loss.fault, &place).0);
        }
        for late in &mut self.late {
            let (from, to) = sides(late.fault, &place);
            late.from.push(from);
            late.to.push(to);
        }
        let line = self.ground.as_mut().and_then(|ground| Arc::make_mut(ground).join(&place));
        self.lanes.iter_mut().for_each(|lanes| lanes.join(line, |fault| sides(fault, &place).0));
        Arc::make_mut(&mut self.places).push(place);
    }

    pub(crate) fn place(&self, node: u32) -> &Place {
        &self.places[node as usize]
    }

    /// Begins a cut; gives back the pairs of nodes that have a link across it.
    pub(crate) fn cut(&mut self, fault: usize, cutting: Cutting) -> Vec<(u32, u32)> {
        let Cutting { from, to, one_way, part } = cutting;
        self.cuts.push(Cut { fault, from, to, one_way, part, pauses: false });
        self.across(fault)
    }

    /// A cut that flaps lets everything through, or no longer; gives back the pairs of nodes that have a link across it.
    pub(crate) fn flap(&mut self, fault: usize, pauses: bool) -> Vec<(u32, u32)> {
        self.cuts.iter_mut().filter(|cut| cut.fault == fault).for_each(|cut| cut.pauses = pauses);
        self.across(fault)
    }

    fn across(&self, fault: usize) -> Vec<(u32, u32)> {
        let Some(cut) = self.cuts.iter().find(|cut| cut.fault == fault) else { return Vec::new() };
        let across = |(a, b): (u32, u32)| cut.stops(a, b) || cut.stops(b, a);
        let mut pairs: Vec<(u32, u32)> =
            self.links.iter().filter(|(pair, link)| link.is_alive() && across(**pair)).map(|(pair, _)| *pair).collect();
        // In order of the nodes, not of the map.
        pairs.sort_unstable();
        pairs
    }

    /// Frames of these nodes begin to get lost.
    pub(crate) fn lose(&mut self, fault: usize, whom: Vec<bool>, per_mille: u64) {
        self.losses.push(Loss { fault, whom, per_mille, frames: 0 });
    }

    /// Frames between these nodes begin to take longer.
    pub(crate) fn delay_between(&mut self, fault: usize, from: Vec<bool>, to: Vec<bool>, nanos: u64) {
        self.late.push(Late { fault, from, to, nanos, frames: 0 });
    }

    /// By how many nanoseconds faults that befall this node hold up its frames.
    pub(crate) fn lateness(&self, node: u32) -> u64 {
        self.late.iter().filter(|late| late.from[node as usize]).map(|late| late.nanos).sum()
    }

    /// These nodes carry no more than so much from now on.
    pub(crate) fn throttle(&mut self, fault: usize, whom: Vec<bool>, mbit: u64, at: u64) {
        self.lanes().throttle(fault, whom, mbit, at);
        self.shaped = true;
    }

    /// Where no node has a line they are made when they are first needed.
    fn lanes(&mut self) -> &mut Lanes {
        self.lanes.get_or_insert_with(|| {
            let mut lanes = Box::<Lanes>::default();
            self.places.iter().for_each(|_| lanes.join(None, |_| false));
            lanes
        })
    }

    /// How many frames a fault that lasts has lost, delayed or throttled.
    pub(crate) fn touched(&self, fault: usize) -> u64 {
        let lost = self.losses.iter().filter(|loss| loss.fault == fault).map(|loss| loss.frames);
        let late = self.late.iter().filter(|late| late.fault == fault).map(|late| late.frames);
        lost.chain(late).chain(self.lanes.as_ref().map(|lanes| lanes.throttled(fault))).sum()
    }

    /// What the fault did to the network is over.
    pub(crate) fn heal(&mut self, fault: usize, at: u64) {
        self.cuts.retain(|cut| cut.fault != fault);
        self.losses.retain(|loss| loss.fault != fault);
        self.late.retain(|late| late.fault != fault);
        self.lanes.iter_mut().for_each(|lanes| lanes.unthrottle(fault, at));
    }

    /// Whether a frame from one node gets to another now.
    pub(crate) fn reaches(&self, from: u32, to: u32) -> bool {
        !self.cuts.iter().any(|cut| cut.stops(from, to))
    }

    /// Whether nothing is cut or loses frames now.
    pub(crate) fn is_whole(&self) -> bool {
        self.cuts.is_empty() && self.losses.is_empty()
    }

    /// Whether every frame that no cut stops gets through, and in time.
    pub(crate) const fn is_calm(&self) -> bool {
        self.losses.is_empty() && self.late.is_empty() && self.settings.loss_per_mille == 0 && self.bursts.is_none()
    }

    /// Whether a node believes in its link to a peer.
    pub(crate) fn is_up_at(&self, node: u32, peer: u32) -> bool {
        self.known(node, peer).is_some_and(|link| link.up[end(node, peer)])
    }

    /// Whether a cut has a node on the side that it cuts off.
    pub(crate) fn is_cut_off(&self, node: u32) -> bool {
        self.cuts.iter().any(|cut| cut.from[node as usize])
    }

    /// The two sides of each cut that cuts now: whether a node stands there, by its number.
    pub(crate) fn sides_of_cuts(&self) -> impl Iterator<Item = [&[bool]; 2]> {
        self.cuts.iter().filter(|cut| !cut.pauses).map(|cut| [&*cut.from, &*cut.to])
    }

    /// Whether two nodes can talk now.
    pub(crate) fn linked(&self, a: u32, b: u32) -> bool {
        self.reaches(a, b) && self.reaches(b, a)
    }

    /// The faults that cut two nodes apart now.
    pub(crate) fn cuts_between(&self, a: u32, b: u32) -> Vec<usize> {
        self.cuts.iter().filter(|cut| cut.stops(a, b) || cut.stops(b, a)).map(|cut| cut.fault).collect()
    }

    /// Who carries what two nodes say to each other, if it does not go straight.
    fn relay(&self, a: u32, b: u32) -> Option<u32> {
        self.has_relays.then(|| self.known(a, b).filter(|link| link.is_alive())?.relay)?
    }

    /// Whether this one frame is dropped though the link is up.
    pub(crate) fn loses(&mut self, from: u32, to: u32) -> bool {
        self.loses_by(from, self.relay(from, to), to)
    }

    fn loses_by(&mut self, from: u32, relay: Option<u32>, to: u32) -> bool {
        !self.reaches(from, to) || legs(from, relay, to).any(|(from, to)| self.leg_loses(from, to))
    }

    /// On the straight way between two nodes, bursts aside.
    fn loss_per_mille(&self, from: u32, to: u32) -> u64 {
        let of_faults = self.losses.iter().filter(|loss| loss.befalls(from, to)).map(|loss| loss.per_mille);
        of_faults.fold(self.settings.loss_per_mille, u64::max)
    }

    fn leg_loses(&mut self, from: u32, to: u32) -> bool {
        let worst = self.loss_per_mille(from, to);
        let is_lost = worst > 0 && self.rng.chance(worst);
        for loss in self.losses.iter_mut().filter(|loss| is_lost && loss.per_mille == worst && loss.befalls(from, to)) {
            loss.frames += 1;
        }
        is_lost
    }

    /// How long a datagram takes that leaves at `at`; none if it is lost. It goes straight, and is sent once.
    pub(crate) fn datagram_delay(&mut self, from: u32, to: u32, at: u64) -> Option<u64> {
        let is_lost = !self.reaches(from, to)
            || self.leg_loses(from, to)
            || self.bursts_between(from, to).is_some_and(|bursts| bursts.swallows(from, to, at));
        (!is_lost).then(|| self.leg_delay_now(from, to))
    }

    /// By how much a burst holds up a frame that leaves at `at`; none if it is lost for good.
    pub(crate) fn held_up(&mut self, from: u32, to: u32, at: u64) -> Option<u64> {
        let Some(round_trip) = self.bursts.as_ref().map(|_| self.delay(from, to) + self.delay(to, from)) else {
            return Some(0);
        };
        match self.bursts_between(from, to).map(|bursts| bursts.fate(from, to, at, round_trip)) {
            Some(Fate::Late(late)) => Some(late),
            Some(Fate::Lost) => None,
            None => Some(0),
        }
    }

    /// There are none within a site.
    fn bursts_between(&mut self, a: u32, b: u32) -> Option<&mut Bursts> {
        let is_apart = self.place(a).site != self.place(b).site;
        self.bursts.as_deref_mut().filter(|_| is_apart)
    }

    /// The delay from one node to another without jitter, in nanoseconds.
    pub(crate) fn delay(&self, from: u32, to: u32) -> u64 {
        legs(from, self.relay(from, to), to).map(|(from, to)| self.leg_delay(from, to)).sum()
    }

    fn leg_delay(&self, from: u32, to: u32) -> u64 {
        let delay = self.delay_over_ground(from, to);
        if self.late.is_empty() {
            return delay;
        }
        delay + self.late.iter().filter(|late| late.lies_between(from, to)).map(|late| late.nanos).sum::<u64>()
    }

    /// Nothing gets from one sector to another sooner, in nanoseconds; `None` if only one has nodes. No site is in two.
    pub(crate) fn least_delay_between(&self, sector_of: impl Fn(&Place) -> usize) -> Option<u64> {
        // One node stands for all of its sector that are like it.
        let kind = |place: &Place| (sector_of(place), place.jurisdiction, place.city, place.access);
        let some: BTreeMap<_, u32> = self.places.iter().map(kind).zip(0..).collect();
        let pairs = some.iter().flat_map(|from| some.iter().map(move |to| (from, to)));
        pairs.filter(|((from, _), (to, _))| from.0 != to.0).map(|((_, from), (_, to))| self.delay(*from, *to)).min()
    }

    /// Nothing gets from one site to another sooner, in nanoseconds, whoever joins later.
    pub(crate) fn least_delay_between_sites(&self) -> u64 {
        let scenario::Network { inside_ms, delay_ms, between, .. } = &self.settings;
        let by_law = between.iter().map(|between| between.delay_ms).fold(*inside_ms.min(delay_ms), u64::min) * MILLI;
        self.ground.as_ref().and_then(|ground| ground.least_delay()).map_or(by_law, |least| least.min(by_law))
    }

    fn delay_over_ground(&self, from: u32, to: u32) -> u64 {
        let (here, there) = (from, to);
        let (from, to) = (self.place(from), self.place(to));
        if from.site == to.site {
            return self.settings.site_us * 1_000;
        }
        match &self.ground {
            None => self.delay_by_law(from, to),
            Some(ground) => {
                let lines = ground.lines_delay(here, there);
                lines + ground.delay(here, there).unwrap_or_else(|| self.delay_by_law(from, to))
            }
        }
    }

    fn delay_by_law(&self, from: &Place, to: &Place) -> u64 {
        if from.jurisdiction == to.jurisdiction {
            return self.settings.inside_ms * MILLI;
        }
        let pair = |[a, b]: [Jurisdiction; 2]| {
            (a == from.jurisdiction && b == to.jurisdiction) || (b == from.jurisdiction && a == to.jurisdiction)
        };
        let between = self.settings.between.iter().find(|between| pair(between.jurisdictions));
        between.map_or(self.settings.delay_ms, |between| between.delay_ms) * MILLI
    }

    /// The delay of one frame, with jitter: mostly little, seldom all of it.
    pub(crate) fn delay_now(&mut self, from: u32, to: u32) -> u64 {
        self.delay_now_by(from, self.relay(from, to), to)
    }

    /// The same, through a relay or straight.
    pub(crate) fn delay_now_by(&mut self, from: u32, relay: Option<u32>, to: u32) -> u64 {
        legs(from, relay, to).map(|(from, to)| self.leg_delay_now(from, to)).sum()
    }

    fn leg_delay_now(&mut self, from: u32, to: u32) -> u64 {
        self.late.iter_mut().filter(|late| late.lies_between(from, to)).for_each(|late| late.frames += 1);
        let delay = self.leg_delay(from, to);
        let right_skewed = self.rng.below(self.late_max(from, to, delay) + 1);
        delay + self.rng.below(right_skewed + 1)
    }

    /// The same, of a request or an answer that leaves at `at`: whatever is lost of it is sent again.
    pub(crate) fn delay_on_a_stream(&mut self, from: u32, to: u32, at: u64) -> u64 {
        let round_trip = self.delay(from, to) + self.delay(to, from);
        self.sent_again(from, self.relay(from, to), to, at, round_trip) + self.delay_now(from, to)
    }

    /// By how much a frame is late on the average, in nanoseconds: of two even draws, one below the other, that is a quarter.
    pub(crate) fn late_on_average(&self, from: u32, to: u32) -> u64 {
        self.late_max(from, to, self.delay(from, to)) / 4
    }

    fn late_max(&self, from: u32, to: u32, delay: u64) -> u64 {
        match &self.ground {
            None => delay * self.settings.jitter_percent / 100,
            Some(ground) => self.most_late(ground, from, to, delay),
        }
    }

    /// By how much a frame may be late where there are cities and lines. A quarter of it on the average.
    fn most_late(&self, ground: &Ground, from: u32, to: u32, delay: u64) -> u64 {
        let of_way = || delay.saturating_sub(ground.lines_delay(from, to)) * self.settings.jitter_percent / 100;
        let same_site = self.place(from).site == self.place(to).site;
        if same_site {
            return delay * self.settings.jitter_percent / 100;
        }
        let mean_of_lines = ground.lines_jitter(from, to);
        ground.jitter(from, to).map_or_else(of_way, |mean| 4 * mean) + 4 * mean_of_lines
    }

    /// What a ping between two nodes says.
    pub(crate) fn round_trip(&self, a: u32, b: u32) -> Duration {
        Duration::from_nanos(self.delay(a, b) + self.delay(b, a))
    }

    /// When a frame arrives that leaves at `at`.
    fn arrival(&mut self, from: u32, to: u32, at: u64) -> u64 {
        at + self.delay_now(from, to) + self.settings.frame_us * 1_000
    }

    /// What becomes of a frame of so many bytes that is handed over at `at`, on an open link.
    pub(crate) fn sent(&mut self, from: u32, to: u32, at: u64, size_bytes: u64) -> Sent {
        self.sent_alone(from, to, at, size_bytes).behind(&mut self.link(from, to).last[end(from, to)])
    }

    /// What would become of it, were no other on its link before it.
    pub(crate) fn sent_alone(&mut self, from: u32, to: u32, at: u64, size_bytes: u64) -> Sent {
        if !self.shaped || self.place(from).site == self.place(to).site {
            return Sent::Arrives(self.arrival(from, to, at));
        }
        let left = self.lanes.as_mut().map_or(Some(at), |lanes| lanes.leaves(from, at, size_bytes));
        let Some(left) = left else { return Sent::QueueFull };
        let Some(late) = self.held_up(from, to, left) else { return Sent::Lost };
        let arrival = self.arrival(from, to, left + late);
        let bounded = self.lanes.as_ref().is_some_and(|lanes| lanes.bounds(to));
        if bounded { Sent::AtLine(arrival) } else { Sent::Arrives(arrival) }
    }

    /// When a frame that came to the far end of a node's line has come through, and whether it was held back.
    pub(crate) fn through_line(&mut self, node: u32, at: u64, size_bytes: u64) -> (u64, bool) {
        self.lanes.as_mut().map_or((at, false), |lanes| lanes.comes(node, at, size_bytes))
    }

    /// Whether a frame comes a second time.
    pub(crate) fn comes_twice(&mut self) -> bool {
        let per_mille = self.settings.duplicates_per_mille;
        per_mille > 0 && self.twice.chance(per_mille)
    }

    /// A dial at `at` gets through, with these delays there and back: when the link is up at the end that dialled, and at the other.
    pub(crate) fn handshake(&self, at: u64, [there, back]: [u64; 2]) -> [u64; 2] {
        let here_at = at + self.settings.handshake_round_trips.max(1) * (there + back);
        [here_at, here_at + there]
    }

    /// Opens a link by a [handshake](Self::handshake): its epoch, and when it is up at each end.
    pub(crate) fn open(
        &mut self,
        from: u32,
        relay: Option<u32>,
        to: u32,
        at: u64,
        delays: [u64; 2],
    ) -> (u32, [u64; 2]) {
        self.has_relays |= relay.is_some();
        let [here_at, there_at] = self.handshake(at, delays);
        let link = self.link(from, to);
        link.epoch += 1;
        link.coming = [true; 2];
        link.relay = relay;
        // No frame comes before its receiver has the link.
        link.last[end(from, to)] = there_at;
        link.last[end(to, from)] = here_at;
        (link.epoch, [here_at, there_at])
    }

    /// How long until silence is noticed.
    pub(crate) fn silence_noticed(&mut self) -> u64 {
        self.draw(self.settings.silence_noticed_ms)
    }

    /// How long until the death of a process is noticed.
    pub(crate) fn crash_noticed(&mut self) -> u64 {
        self.draw(self.settings.crash_noticed_ms)
    }

    /// One of the two: `silently`, the machine went with its process.
    pub(crate) fn death_noticed(&mut self, silently: bool) -> u64 {
        if silently { self.silence_noticed() } else { self.crash_noticed() }
    }

    /// How long until a dial gives up.
    pub(crate) const fn dial_max(&self) -> u64 {
        self.settings.dial_ms_max * MILLI
    }

    fn draw(&mut self, [least, most]: [u64; 2]) -> u64 {
        least * MILLI + self.rng.below((most - least) * MILLI + 1)
    }

    /// The link of two nodes, if there ever was one.
    pub(crate) fn known(&self, a: u32, b: u32) -> Option<&Link> {
        self.links.get(&(a.min(b), a.max(b)))
    }

    /// The link of two nodes, new if there was none.
    pub(crate) fn link(&mut self, a: u32, b: u32) -> &mut Link {
        self.links.entry((a.min(b), a.max(b))).or_default()
    }
}

impl Link {
    fn is_alive(&self) -> bool {
        self.up != [false; 2] || self.coming != [false; 2]
    }
}

impl Loss {
    fn befalls(&self, from: u32, to: u32) -> bool {
        self.whom[from as usize] || self.whom[to as usize]
    }
}

impl Late {
    fn lies_between(&self, from: u32, to: u32) -> bool {
        let (a, b) = (from as usize, to as usize);
        (self.from[a] && self.to[b]) || (self.to[a] && self.from[b])
    }
}

impl Cut {
    fn stops(&self, from: u32, to: u32) -> bool {
        let (a, b) = (from as usize, to as usize);
        let between = (self.from[a] && self.to[b]) || (!self.one_way && self.to[a] && self.from[b]);
        between && !self.pauses && self.part.is_none_or(|part| Self::takes(part, from, to))
    }

    /// Whether a pair of nodes is of the part that is cut.
    const fn takes((base, per_mille): (u64, u64), a: u32, b: u32) -> bool {
        let (low, high) = if a < b { (a, b) } else { (b, a) };
        mix(base ^ mix(((low as u64) << 32) | high as u64)) % 1_000 < per_mille
    }
}

/// The way from one node to another: straight, or to a relay and on.
fn legs(from: u32, relay: Option<u32>, to: u32) -> impl Iterator<Item = (u32, u32)> {
    std::iter::once((from, relay.unwrap_or(to))).chain(relay.map(|relay| (relay, to)))
}

/// Which end of their link `node` is.
pub(crate) fn end(node: u32, peer: u32) -> usize {
    usize::from(node > peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn network() -> Network {
        let mut network = Network::new(scenario::Network::default(), Seed([1; 32]));
        for (number, jurisdiction) in ["FR", "FR", "DE"].into_iter().enumerate() {
            let number = u32::try_from(number).unwrap();
            let jurisdiction = jurisdiction.parse().unwrap();
            network.join(
                Place { jurisdiction, operator: number, site: number, at_home: false, city: None, access: None },
                |_, _| (false, false),
            );
        }
        network
    }

    #[test]
    fn a_two_way_cut_stops_both_ways_and_a_one_way_cut_one() {
        let mut network = network();
        network.link(0, 2).up = [true; 2];
        network.link(0, 1).up = [true; 2];
        let (fr, de) = (vec![true, true, false], vec![false, false, true]);
        let cutting = |one_way| Cutting { from: fr.clone(), to: de.clone(), one_way, part: None };
        assert_eq!(network.cut(7, cutting(false)), [(0, 2)]);
        assert!(!network.reaches(0, 2) && !network.reaches(2, 0) && network.linked(0, 1));
        network.heal(7, 0);
        assert!(network.linked(0, 2));
        network.cut(8, cutting(true));
        assert!(!network.reaches(0, 2) && network.reaches(2, 0));
    }

    #[test]
    fn a_cut_that_flaps_lets_through_now_and_then_and_a_partial_one_some_pairs() {
        let mut network = network();
        network.link(0, 2).up = [true; 2];
        let (fr, de) = (vec![true, true, false], vec![false, false, true]);
        network.cut(7, Cutting { from: fr.clone(), to: de.clone(), one_way: false, part: None });
        assert_eq!(network.flap(7, true), []);
        assert!(network.linked(0, 2));
        assert_eq!(network.flap(7, false), [(0, 2)]);
        assert!(!network.linked(0, 2));
        network.heal(7, 0);
        let cut_pairs = (0..1_000).filter(|base| {
            network.cut(8, Cutting { from: fr.clone(), to: de.clone(), one_way: false, part: Some((*base, 300)) });
            let cut = !network.reaches(0, 2);
            assert_eq!(cut, !network.reaches(2, 0), "a pair is cut both ways or not at all");
            network.heal(8, 0);
            cut
        });
        let cut_pairs = cut_pairs.count();
        assert!((250..350).contains(&cut_pairs), "{cut_pairs}");
    }

    #[test]
    fn a_delay_of_a_fault_lies_between_those_it_names_only() {
        let mut network = network();
        let before = (network.delay(0, 2), network.delay(0, 1));
        network.delay_between(3, vec![true, true, false], vec![false, false, true], 450 * MILLI);
        assert_eq!(network.delay(0, 2), before.0 + 450 * MILLI);
        assert_eq!(network.delay(2, 0), before.0 + 450 * MILLI);
        assert_eq!(network.delay(0, 1), before.1);
        network.heal(3, 0);
        assert_eq!(network.delay(0, 2), before.0);
    }

    #[test]
    fn a_relayed_link_has_the_delays_and_losses_of_both_legs() {
        let mut network = network();
        network.open(0, Some(2), 1, 0, [0; 2]);
        assert_eq!(network.round_trip(0, 1), Duration::from_millis(80), "to DE and back, twice");
        assert!(network.delay_now(1, 0) >= 40 * MILLI);
        network.lose(3, vec![false, false, true], 1_000);
        assert!(network.loses(0, 1));
        network.open(0, None, 1, 0, [0; 2]);
        assert_eq!((network.round_trip(0, 1), network.loses(0, 1)), (Duration::from_millis(16), false));
    }

    #[test]
    fn bursts_swallow_datagrams_and_hold_up_what_is_sent_again() {
        let mut network = network();
        let burst = scenario::Burst { every_s: 10, lasts_ms: 5_000, loss_per_mille: 1_000, dropped: false };
        network.bursts = Some(Box::new(Bursts::new(burst, Seed([2; 32]).rng())));
        let mut lost = 0;
        for at in (0..3_000).map(|second| second * 1_000 * MILLI) {
            let is_lost = network.datagram_delay(0, 2, at).is_none();
            assert_eq!(is_lost, network.held_up(0, 2, at) > Some(0));
            lost += u32::from(is_lost);
        }
        assert!((800..1_200).contains(&lost), "a third: {lost}");
    }

    #[test]
    fn a_request_that_is_lost_comes_a_round_trip_later() {
        let mut network = network();
        network.lose(3, vec![true, false, false], 500);
        let late = (0..1_000).filter(|_| network.delay_on_a_stream(0, 2, 0) > 60 * MILLI).count();
        assert!((430..570).contains(&late), "{late}");
        assert!(network.delay_on_a_stream(1, 2, 0) <= 25 * MILLI);
        assert!(network.touched(3) >= late as u64);
    }

    #[test]
    fn frames_of_a_link_arrive_in_order_and_never_too_soon() {
        let mut network = network();
        let mut last = 0;
        for sent in (0..1_000_000_000).step_by(100_000) {
            let Sent::Arrives(arrival) = network.sent(0, 2, sent, 1) else { panic!("nothing is lost here") };
            assert!(arrival >= last && arrival >= sent + 20 * MILLI && arrival <= sent + 25 * MILLI + MILLI);
            last = arrival;
        }
        assert_eq!(network.round_trip(0, 1), Duration::from_millis(16));
    }
}
