//! A crowd: of each node only some machines run, so that there may be a hundred thousand. What it is put through is a *programme*:
//! `broadcast` or `placement`.
//!
//! Its sites are dealt out to *sectors*, each with a calendar of its own. Nothing gets from one sector to another sooner than the least delay
//! between any two, so for that long, a *window*, none can hear of what another does, and each goes on by itself, on any core. Then they
//! exchange their mail (D. M. Nicol, *The Cost of Conservative Synchronization in Parallel Discrete Event Simulations*, 1993):
//!
//! ```text
//!   sector a   ─ events ─┐ ┌─ events ─┐ ┌─ …
//!                        mail         mail         and between two windows, a step of the programme
//!   sector b   ─ events ─┘ └─ events ─┘ └─ …
//! ```
//!
//! Sectors and windows follow from the scenario, so the run is the same on any number of cores.
mod machines;
mod member;
mod roster;
mod sector;
mod broadcast;
mod fate;
mod warm;
mod placement;

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bocage_protocol::random::Seed;
use rayon::{ThreadBuilder, ThreadPool, ThreadPoolBuilder, prelude::*};

use self::{
    broadcast::Broadcasts,
    fate::Fate,
    member::Member,
    placement::Placements,
    roster::Roster,
    sector::{Death, Event, News, Sector, Tally},
};
use crate::{
    Cores, Options, Report, Violation, alike,
    chance::seed_of,
    measure::{Level, Measures, ms, ratio},
    network::Network,
    observe::Observer,
    population::Population,
    report::{FaultShown, Property, peak_rss_bytes},
    results::Measured,
    scenario::Scenario,
    seating::Place,
    spectator::Spectator,
    trace::{Trace, Way},
    traffic::{Sent, Traffic},
    world::{Counts, MILLI, SECOND, VIOLATIONS_MAX},
};

/// More would keep more cores busy, and have less to do in a window.
const SECTORS: usize = 16;

/// Whoever looks on is asked after so many windows whether they stay.
const WINDOWS_UNASKED: usize = 32;

/// How often it is looked whether all have found a place.
const LOOK_EVERY: u64 = SECOND;

/// If they have not after so long, they never will.
const GATHERED_MAX: u64 = 300 * SECOND;

/// What a crowd is put through. It takes its steps while all sectors stand still.
trait Programme: Send {
    /// When the next one is due. Without one the run is over.
    fn next_at(&mut self) -> Option<u64>;

    fn step(&mut self, crowd: &mut Crowd);

    /// Asked once, in the end.
    fn findings(&mut self, crowd: &mut Crowd) -> Findings;
}

/// A programme's share of the report.
#[derive(Default)]
struct Findings {
    measures: Measures,
    counts: Counts,
    faults: Vec<FaultShown>,
    violations: Vec<Violation>,
    violations_left_out: u64,
}

struct Crowd {
    /// All that was due before has happened.
    at: u64,
    /// How long a window is, in nanoseconds.
    window: u64,
    /// So many nodes are there from the beginning.
    first: u32,
    roster: Roster,
    sectors: Vec<Sector>,
    stood: Option<u64>,
    /// How many run.
    running: Level,
    observer: Option<Observer>,
}

/// Runs a scenario that [has a crowd](Scenario::is_a_crowd); nothing if the spectator leaves.
pub(crate) fn run(
    scenario: &Scenario,
    seed: u64,
    options: &Options,
    spectator: &mut dyn Spectator,
) -> Option<Measured> {
    let began = Instant::now();
    let threads = match options.cores {
        Cores::Free => crate::cores::all().min(SECTORS),
        Cores::One => 1,
        Cores::Two => 2,
    };
    let work = |thread: ThreadBuilder| {
        let _gathered = alike::gathered(scenario.nodes());
        thread.run();
    };
    let run = |pool: &ThreadPool| {
        let (mut crowd, mut programme) = pool.install(|| begin(scenario, seed_of(seed)));
        crowd.observer = options.measured.then(|| Observer::new(seed, scenario.measure.every_ms * MILLI));
        while programme.next_at().is_some() {
            spectator.stays(Duration::from_nanos(crowd.at)).then_some(())?;
            pool.install(|| (0..WINDOWS_UNASKED).for_each(|_| crowd.go_on(&mut *programme)));
        }
        let found = programme.findings(&mut crowd);
        let mut report = crowd.report(scenario, found, seed, began.elapsed());
        let operator = |node| crowd.roster.certificate(node).certificate.operator.name.clone();
        let (rows, rows_left_out) = crowd.observer.take().map(|it| it.into_rows(operator)).unwrap_or_default();
        match options.allocated {
            Some(allocated) => {
                report.measures.extend(crowd.weigh(allocated).map(|bytes| ("membership_bytes_per_node", bytes)));
            }
            // Giving back what a hundred thousand nodes held takes seconds.
            None => pool.install(|| crowd.sectors.into_par_iter().for_each(drop)),
        }
        Some(Measured { report, rows, rows_left_out })
    };
    ThreadPoolBuilder::new().num_threads(threads).build_scoped(work, run).expect("threads can be started")
}

fn begin(scenario: &Scenario, seed: Seed) -> (Crowd, Box<dyn Programme + '_>) {
    let population = Population::new(scenario, seed.split("population"));
    let mut rng = seed.split("crowd").rng();
    if let Some(settings) = &scenario.broadcast {
        // In an order of their own: neighbours in the file need not start together.
        let mut places = population.seating.places.clone();
        rng.shuffle(&mut places);
        let mut crowd = Crowd::new(scenario, &population, &places, seed);
        let programme = Broadcasts::begin(&mut crowd, scenario, settings.clone(), rng);
        return (crowd, Box::new(programme));
    }
    let fate = Fate::new(scenario, &population.seating, seed);
    let mut crowd = Crowd::new(scenario, &population, &fate.places, seed);
    let programme = Placements::begin(&mut crowd, scenario, fate, rng);
    (crowd, Box::new(programme))
}

impl Findings {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn violated(&mut self, property: Property, at: u64, node: Option<u32>, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation { property, at_s: ms(at) / 1_000.0, node, what });
        } else {
            self.violations_left_out += 1;
        }
    }
}

impl Crowd {
    /// Of nodes at these places, of which none runs yet.
    fn new(scenario: &Scenario, population: &Population, places: &[Place], seed: Seed) -> Self {
        let mut network = Network::new(scenario.network.clone(), seed);
        network.stand(&scenario.population);
        for place in places {
            network.join(*place, |_, _| (false, false));
        }
        // Where sectors would hear each other at once, or there is only one, all are in one sector.
        let apart = network.least_delay_between(roster::dealt(places, SECTORS)).filter(|delay| *delay > 0);
        let (count, window) = apart.map_or((1, LOOK_EVERY), |delay| (SECTORS, delay));
        let roster = Roster::new(scenario, population, places, count, seed);
        let sectors = (0..count).map(|number| Sector::new(number, &roster, &network, seed)).collect();
        let first = u32::try_from(scenario.nodes()).expect("nodes are fewer than numbers");
        Self { at: 0, window, first, roster, sectors, stood: None, running: Level::default(), observer: None }
    }

    /// One window, or one step.
    fn go_on(&mut self, programme: &mut dyn Programme) {
        let Some(planned) = programme.next_at() else { return };
        self.exchange_mail();
        if let Some(first) = self.sectors.iter_mut().filter_map(Sector::next_at).min().filter(|first| *first < planned)
        {
            self.at = planned.min(first + self.window);
            return self.run_window();
        }
        self.at = planned;
        programme.step(self);
    }

    /// Each core has its share of the sectors and begins with the one that took longest last time: a flood lasts for some windows, and the
    /// core that does not have it takes over the others.
    fn run_window(&mut self) {
        let share = self.sectors.len().div_ceil(rayon::current_num_threads());
        let mut sectors: Vec<&mut Sector> = self.sectors.iter_mut().collect();
        sectors.chunks_mut(share).for_each(|share| share.sort_by_key(|sector| Reverse(sector.took)));
        sectors.into_par_iter().with_max_len(1).for_each(|sector| {
            let began = Instant::now();
            sector.run_until(&self.roster, self.at);
            sector.took = began.elapsed();
        });
    }

    fn exchange_mail(&mut self) {
        for from in 0..self.sectors.len() {
            for to in 0..self.sectors.len() {
                if let Some(mail) = self.sectors[from].mail_for(to) {
                    self.sectors[to].receive(mail);
                }
            }
        }
    }

    /// Something happens to a node then.
    fn befall(&mut self, at: u64, node: u32, event: Event) {
        self.sectors[self.roster.seat(node).sector()].plan(at, node, event);
    }

    /// The first nodes start one after the other, from then on and within so long. When all have.
    fn gather(&mut self, from: u64, within: u64) -> u64 {
        let between = within / u64::from(self.first);
        (0..self.first).for_each(|node| self.start(from + u64::from(node) * between, node));
        from + within.max(1)
    }

    fn start(&mut self, at: u64, node: u32) {
        self.running.set(self.at, self.running.get() + 1);
        self.roster.turn(node);
        self.befall(at, node, Event::Start { life: self.roster.seat(node).life });
    }

    /// A node will start as this, and not with nothing.
    fn seat(&mut self, member: Member) {
        let seat = self.roster.seat(member.number);
        self.sectors[seat.sector()].members[seat.member as usize] = Some(member);
    }

    fn stop(&mut self, node: u32, death: Death) {
        self.sectors[self.roster.seat(node).sector()].stop(&self.roster, self.at, node, death);
        self.running.set(self.at, self.running.get() - 1);
        self.roster.turn(node);
    }

    /// Traffic counts from now on.
    fn stand(&mut self) {
        self.stood = Some(self.at);
        self.running.begin(self.at);
        self.observer.iter_mut().for_each(|observer| observer.begin(self.at));
        self.sectors.iter_mut().for_each(|sector| sector.tally.traffic.forget());
    }

    /// Those that run.
    fn members(&self) -> impl Iterator<Item = &Member> {
        self.sectors.iter().flat_map(|sector| &sector.members).flatten()
    }

    fn tallies(&self) -> impl Iterator<Item = &Tally> {
        self.sectors.iter().map(|sector| &sector.tally)
    }

    /// All since this was last asked: when, of which node, what.
    fn news(&mut self) -> Vec<(u64, u32, News)> {
        let mut news: Vec<_> = self.sectors.iter_mut().flat_map(|sector| sector.tally.news.drain(..)).collect();
        news.sort_by_key(|(at, node, _)| (*at, *node));
        news
    }

    /// What the memberships of all nodes take, over their number. All else is dropped first, so whatever they share with it counts.
    fn weigh(self, allocated: fn() -> usize) -> Option<f64> {
        drop(self.roster);
        let members = self.sectors.into_iter().flat_map(|sector| sector.members).flatten();
        let memberships: Box<[_]> = members.map(|member| member.machines.membership).collect();
        let (nodes, before) = (memberships.len(), allocated());
        drop(memberships);
        ratio(before.saturating_sub(allocated()) as u64, nodes as u64)
    }

    fn report(&self, scenario: &Scenario, mut found: Findings, seed: u64, took: Duration) -> Report {
        let (mut trace, mut traffic) = (Trace::default(), Traffic::default());
        for (number, tally) in (0..).zip(self.tallies()) {
            trace.note(self.at, number, Way::Output, tally.trace.hash());
            tally.traffic.by_kind().into_iter().for_each(|(kind, sent)| traffic.sent(kind, sent));
            for (what, count) in &tally.counts {
                *found.counts.entry(what).or_default() += count;
            }
        }
        let traffic = traffic.by_kind();
        let sent = |of: fn(&Sent) -> u64| self.running.rate(self.at, traffic.values().map(of).sum());
        let links = || self.members().map(|member| member.links() as u64);
        found.measures.note("links_per_node", ratio(links().sum(), links().count() as u64));
        found.measures.note("sent_frames_per_node_s", sent(|sent| sent.frames));
        found.measures.note("sent_bytes_per_node_s", sent(|sent| sent.bytes));
        found.counts.extend([("nodes_ever", self.roster.len() as u64), ("links_max", links().max().unwrap_or(0))]);
        for what in scenario.missed(&found.measures) {
            found.violated(Property::Expectation, self.at, None, what);
        }
        let Findings { measures, counts, faults, violations, violations_left_out } = found;
        Report {
            scenario: scenario.name.clone(),
            seed,
            trace_hash: format!("{:032x}", trace.hash()),
            events: self.tallies().map(|tally| tally.events).sum(),
            simulated_s: ms(self.at) / 1_000.0,
            stood_s: self.stood.map(|at| ms(at) / 1_000.0),
            wall_s: took.as_secs_f64(),
            peak_rss_bytes: peak_rss_bytes(),
            violations,
            violations_left_out,
            measures: measures.0,
            counts,
            traffic,
            remarks: BTreeMap::new(),
            faults,
            liars: Vec::new(),
            operators: Vec::new(),
            availability: Vec::new(),
        }
    }
}
