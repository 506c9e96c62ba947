//! A crowd: of each node only its membership runs, and says nothing of itself. What is left is the overlay and the broadcast that ship,
//! in a mesh of a hundred thousand nodes, who as whole nodes would all have to know each other.
//!
//! Its sites are dealt out to *sectors*, each with a calendar of its own. Nothing gets from one site to another sooner than the least delay
//! between any two, so for that long, a *window*, no sector can hear of what another does, and each goes on by itself, on any core. Then they
//! exchange their mail (D. M. Nicol, *The Cost of Conservative Synchronization in Parallel Discrete Event Simulations*, 1993):
//!
//! ```text
//!   sector a   ─ events ─┐ ┌─ events ─┐ ┌─ …
//!                        mail         mail         and between two windows, the crowd's own plans
//!   sector b   ─ events ─┘ └─ events ─┘ └─ …
//! ```
//!
//! Sectors and windows follow from the scenario, so the run is the same on any number of cores.
mod roster;
mod sector;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bocage_protocol::{
    codec::Blob,
    membership::Draft,
    random::Rng,
    record::{Kind, Scope, Subject},
};
use rayon::{ThreadBuilder, ThreadPool, ThreadPoolBuilder, prelude::*};

use self::{
    roster::Roster,
    sector::{Member, Sector},
};
use crate::{
    Cores, Report, Violation, alike,
    chance::seed_of,
    measure::{Measures, Samples, ms, ratio},
    network::Network,
    population::Population,
    queue::Queue,
    report::{Property, peak_rss_bytes},
    scenario::{Broadcast, Scenario},
    spectator::Spectator,
    trace::{Trace, Way},
    traffic::{Sent, Traffic},
    world::{Counts, SECOND},
};

/// More would keep more cores busy, and have less to do in a window.
const SECTORS: usize = 16;

/// Whoever looks on is asked after so many windows whether they stay.
const WINDOWS_UNASKED: usize = 32;

/// How often it is looked whether all have found a place.
const LOOK_EVERY: u64 = SECOND;

/// If they have not after so long, they never will.
const GATHERED_MAX: u64 = 300 * SECOND;

/// What is no sector's.
#[derive(Clone, Copy, Debug)]
enum Plan {
    Look,
    GoDark,
    Say { broadcast: u32 },
}

struct Crowd {
    /// All that was due before has happened.
    at: u64,
    /// How long a window is, in nanoseconds.
    window: u64,
    settings: Broadcast,
    /// From the first broadcast to the last, and from there to the end.
    lasts: u64,
    settles: u64,
    roster: Roster,
    sectors: Vec<Sector>,
    plans: Queue<Plan>,
    rng: Rng,
    /// All had neighbours then.
    stood: Option<u64>,
    over: bool,
}

/// Runs a scenario that has a `[broadcast]`; nothing if the spectator leaves.
pub(crate) fn run(
    scenario: &Scenario,
    settings: &Broadcast,
    seed: u64,
    cores: Cores,
    spectator: &mut dyn Spectator,
) -> Option<Report> {
    let began = Instant::now();
    let threads = match cores {
        Cores::Free => crate::cores::all().min(SECTORS),
        Cores::One => 1,
        Cores::Two => 2,
    };
    let work = |thread: ThreadBuilder| {
        let _gathered = alike::gathered(scenario.nodes());
        thread.run();
    };
    let run = |pool: &ThreadPool| {
        let mut crowd = pool.install(|| Crowd::new(scenario, settings.clone(), seed));
        while !crowd.over {
            spectator.stays(Duration::from_nanos(crowd.at)).then_some(())?;
            pool.install(|| (0..WINDOWS_UNASKED).for_each(|_| crowd.go_on()));
        }
        let report = crowd.report(scenario, seed, began.elapsed());
        // Giving back what a hundred thousand nodes held takes seconds.
        pool.install(|| crowd.sectors.into_par_iter().for_each(drop));
        Some(report)
    };
    ThreadPoolBuilder::new().num_threads(threads).build_scoped(work, run).expect("threads can be started")
}

impl Crowd {
    fn new(scenario: &Scenario, settings: Broadcast, seed: u64) -> Self {
        let seed = seed_of(seed);
        let population = Population::new(scenario, seed.split("population"));
        let mut network = Network::new(scenario.network.clone(), seed);
        network.stand(&scenario.population);
        // In an order of their own: neighbours in the file need not start together.
        let mut rng = seed.split("crowd").rng();
        let mut places = population.places.clone();
        rng.shuffle(&mut places);
        for place in &places {
            network.join(*place, |_, _| (false, false));
        }
        // Where sites hear each other at once, or there is only one, all are in one sector.
        let apart = network.least_delay_between_sites().filter(|delay| *delay > 0);
        let (count, window) = apart.map_or((1, LOOK_EVERY), |delay| (SECTORS, delay));
        let roster = Roster::new(&population, &places, count, seed);
        let mut sectors: Vec<Sector> = (0..count).map(|number| Sector::new(number, &roster, &network, seed)).collect();
        let between = settings.gather_s * SECOND / (places.len() as u64).max(1);
        for node in roster.nodes() {
            sectors[roster.seat(node).sector()].start_at(u64::from(node) * between, node);
        }
        let mut plans = Queue::default();
        // After the last start, even if all are at once.
        plans.push((settings.gather_s * SECOND).max(1), 0, Plan::Look);
        let (lasts, settles) = (scenario.duration_s * SECOND, scenario.settle_s * SECOND);
        Self { at: 0, window, settings, lasts, settles, roster, sectors, plans, rng, stood: None, over: false }
    }

    /// One window, or one plan.
    fn go_on(&mut self) {
        let Some(planned) = self.plans.next_at().filter(|_| !self.over) else { return };
        self.exchange_mail();
        if let Some(first) = self.sectors.iter_mut().filter_map(Sector::next_at).min().filter(|first| *first < planned)
        {
            self.at = planned.min(first + self.window);
            return self
                .sectors
                .par_iter_mut()
                .with_max_len(1)
                .for_each(|sector| sector.run_until(&self.roster, self.at));
        }
        self.at = planned;
        match self.plans.pop().expect("it was planned").2 {
            Plan::Look => self.look(),
            Plan::GoDark => self.go_dark(),
            Plan::Say { broadcast } => self.say(broadcast),
        }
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

    /// Nodes lose their power all at once.
    fn go_dark(&mut self) {
        self.roster.darken(|| self.rng.chance(self.settings.dark_per_mille));
        self.sectors.par_iter_mut().for_each(|sector| sector.miss_the_dark(&self.roster, self.at));
    }

    fn lit(&self) -> impl Iterator<Item = &Member> {
        self.sectors.iter().flat_map(|sector| &sector.members).filter(|member| !self.roster.seat(member.number).dark)
    }

    /// Once all have neighbours the broadcasts begin; once all have them all the run is over.
    fn look(&mut self) {
        let count = self.settings.count;
        if self.stood.is_none() && (self.lit().all(Member::has_a_neighbour) || self.at >= GATHERED_MAX) {
            self.stood = Some(self.at);
            self.sectors.iter_mut().for_each(|sector| sector.tally.traffic.forget());
            for broadcast in 0..count {
                let at = self.at + self.lasts / u64::from(count) * u64::from(broadcast);
                if broadcast == count / 2 {
                    self.plans.push(at, 0, Plan::GoDark);
                }
                self.plans.push(at, 0, Plan::Say { broadcast });
            }
        }
        let said = &self.roster.said;
        let last = said.values().map(|(_, at)| *at).max().unwrap_or(self.at);
        let heard_all = |member: &Member| member.heard.count_ones() == count;
        let is_done = said.len() == count as usize && (self.lit().all(heard_all) || self.at > last + self.settles);
        self.over = is_done || self.lit().next().is_none();
        self.plans.push(self.at + LOOK_EVERY, 0, Plan::Look);
    }

    /// A random node tells all others something.
    fn say(&mut self, broadcast: u32) {
        let lit: Vec<u32> = self.roster.nodes().filter(|node| !self.roster.seat(*node).dark).collect();
        let Some(node) = self.rng.index(lit.len()).map(|chosen| lit[chosen]) else { return };
        let mut content = vec![0; self.settings.size_bytes];
        self.rng.fill(&mut content);
        let subject = Subject::of(&broadcast.to_be_bytes());
        self.roster.said.insert(subject, (broadcast, self.at));
        let draft = Draft {
            kind: Kind::BINDING,
            scope: Scope::Mesh,
            subject,
            line: 0,
            generation: 0,
            lifetime: Duration::from_hours(1),
            content: Blob::from(content),
        };
        self.sectors[self.roster.seat(node).sector()].say_at(self.at, node, draft);
    }

    fn report(&self, scenario: &Scenario, seed: u64, took: Duration) -> Report {
        let (mut trace, mut traffic, mut delays) = (Trace::default(), Traffic::default(), Samples::default());
        let (mut counts, mut events, mut copies) = (Counts::new(), 0, 0);
        for (number, Sector { tally, .. }) in (0..).zip(&self.sectors) {
            trace.note(self.at, number, Way::Output, tally.trace.hash());
            tally.traffic.by_kind().into_iter().for_each(|(kind, sent)| traffic.sent(kind, sent));
            tally.delays.iter().for_each(|delay| delays.add(delay));
            for (what, count) in &tally.counts {
                *counts.entry(what).or_default() += count;
            }
            events += tally.events;
            copies += tally.copies;
        }
        let nodes = scenario.nodes();
        let stood = self.stood.unwrap_or(self.at);
        let node_s = u64::try_from(u128::from(self.at - stood) * u128::from(nodes) / u128::from(SECOND)).unwrap_or(0);
        let traffic = traffic.by_kind();
        let sent = |of: fn(&Sent) -> u64| ratio(traffic.values().map(of).sum(), node_s);
        let links: usize = self.lit().map(Member::links_wanted).sum();
        let mut measures = Measures::default();
        measures.note("broadcast_p50_ms", delays.percentile_ms(500));
        measures.note("broadcast_p99_ms", delays.percentile_ms(990));
        measures.note("broadcast_max_ms", delays.percentile_ms(1_000));
        measures.note("payload_redundancy", ratio(copies, delays.len() as u64));
        measures.note("links_per_node", ratio(links as u64, self.lit().count() as u64));
        measures.note("sent_frames_per_node_s", sent(|sent| sent.frames));
        measures.note("sent_bytes_per_node_s", sent(|sent| sent.bytes));
        measures.note("converged_after_ms", self.stood.map(ms));
        let violated = |property, at, what| Violation { property, at_s: ms(at) / 1_000.0, node: None, what };
        let lit = self.lit().count();
        let said = self.roster.said.values().filter_map(|(broadcast, at)| {
            let reached = self.lit().filter(|member| member.heard & (1 << broadcast) != 0).count();
            let what = format!("what was said to all came to {reached} of {lit} nodes");
            (reached < lit).then(|| violated(Property::Convergence, *at, what))
        });
        let expected = scenario.missed(&measures);
        let expected = expected.into_iter().map(|what| violated(Property::Expectation, self.at, what));
        let violations = said.chain(expected).collect();
        counts.insert("nodes_gone_dark", nodes - lit as u64);
        counts.extend([("nodes_ever", nodes), ("broadcasts", self.roster.said.len() as u64)]);
        Report {
            scenario: scenario.name.clone(),
            seed,
            trace_hash: format!("{:032x}", trace.hash()),
            events,
            simulated_s: ms(self.at) / 1_000.0,
            stood_s: self.stood.map(|at| ms(at) / 1_000.0),
            wall_s: took.as_secs_f64(),
            peak_rss_bytes: peak_rss_bytes(),
            violations,
            violations_left_out: 0,
            measures: measures.0,
            counts,
            traffic,
            remarks: BTreeMap::new(),
            faults: Vec::new(),
            liars: Vec::new(),
        }
    }
}
