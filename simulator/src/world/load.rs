//! Open-loop load. Requests are routed, metered and scaled for by the code that ships. Only an instance's work is a
//! model: a queue in front of workers that each need a fixed time. The requests touch no store and use no bandwidth.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bocage_protocol::{
    command::Command,
    id::InstanceId,
    io::{Input, InstanceChange},
    lease::Meter,
    random::Rng,
    route::{Attempt, Decision, RequestFacts, Target},
    time::{Instant, millis},
};

use super::{Beat, Event, MILLI, SECOND, WORLD, Waiting, World, watch::ASK_MAX};
use crate::{
    chance::exponential,
    measure::{Measures, Samples, ms, ratio},
    scenario::Load,
    slab::Slab,
};

/// An instance refuses a request that would queue for longer.
const QUEUED_MAX: u64 = 10 * SECOND;
/// Between an edge's question for a route and its next decision.
const RESOLVE: u64 = 250 * MILLI;
/// Between two looks of a request that is held for a parked instance.
const HELD_EVERY: u64 = 5 * MILLI;
const CENSUS_EVERY: u64 = 100 * MILLI;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The rate changes.
    Rate {
        app: u32,
    },
    Arrive {
        app: u32,
    },
    Route {
        slot: u32,
    },
    Serve {
        slot: u32,
    },
    Finish {
        slot: u32,
    },
    Sample(Place),
    Census,
}

/// An instance in one life of its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    app: u32,
    node: u32,
    life: u32,
    number: u64,
}

#[derive(Debug)]
struct Request {
    app: u32,
    edge: u32,
    began: u64,
    attempt: Attempt,
    place: Option<Place>,
}

#[derive(Debug, Default)]
struct Server {
    meter: Meter,
    /// When each worker is free, earliest first.
    free_at: VecDeque<u64>,
}

#[derive(Debug)]
pub(super) struct Loads {
    rng: Rng,
    requests: Slab<Request>,
    servers: BTreeMap<Place, Server>,
    /// By edge and instance.
    in_flight: BTreeMap<(u32, InstanceId), usize>,
    latencies: Samples,
    failed: u64,
    /// Running instances of the apps with load, at each census.
    counts: Vec<u64>,
    overloaded_at: Option<u64>,
    first_growth: Option<u64>,
}

impl Loads {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            rng,
            requests: Slab::default(),
            servers: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            latencies: Samples::default(),
            failed: 0,
            counts: Vec::new(),
            overloaded_at: None,
            first_growth: None,
        }
    }

    pub(super) fn measure(&self, measures: &mut Measures) {
        let Some(last) = self.counts.last() else { return };
        let mut directions: Vec<_> =
            self.counts.windows(2).map(|it| it[1].cmp(&it[0])).filter(|it| it.is_ne()).collect();
        directions.dedup();
        measures.note("load_p50_ms", self.latencies.percentile_ms(500));
        measures.note("load_p99_ms", self.latencies.percentile_ms(990));
        measures.note("load_failed_percent", ratio(self.failed * 100, self.failed + self.latencies.len() as u64));
        measures.note("first_growth_ms", self.first_growth.map(ms));
        measures.note("instances_max", self.counts.iter().max().and_then(|most| ratio(*most, 1)));
        measures.note("instances_mean", ratio(self.counts.iter().sum(), self.counts.len() as u64));
        measures.note("instances_at_end", ratio(*last, 1));
        measures.note("scale_reversals", ratio(directions.len().saturating_sub(1) as u64, 1));
    }
}

fn nanos(seconds: f64) -> Option<u64> {
    Duration::try_from_secs_f64(seconds).ok()?.as_nanos().try_into().ok()
}

/// The mean time between requests, if there are any, and when the rate changes next.
fn pace(load: &Load, elapsed: u64) -> (Option<u64>, Option<u64>) {
    let start = |[time, _]: &[f64; 2]| nanos(time / load.faster);
    let (past, future) =
        load.rates.split_at(load.rates.partition_point(|it| start(it).is_some_and(|at| at <= elapsed)));
    (past.last().and_then(|[_, rate]| nanos(1.0 / (rate * load.times))), future.first().and_then(start))
}

impl World {
    pub(super) fn plan_load(&mut self) {
        let loaded: Vec<u32> =
            (0..).zip(&self.apps).filter(|(_, it)| it.load().is_some()).map(|(app, _)| app).collect();
        if !loaded.is_empty() {
            self.load_later(0, Step::Census);
        }
        for app in loaded {
            self.plan_arrival(app);
        }
    }

    pub(super) fn load_step(&mut self, step: Step) {
        match step {
            Step::Rate { app } => self.plan_arrival(app),
            Step::Arrive { app } => {
                self.tally.count("load_requests");
                match self.loads.rng.index(self.up.len()).map(|index| self.up[index]) {
                    Some(edge) => self.route_request(Request {
                        app,
                        edge,
                        began: self.at,
                        attempt: Attempt::default(),
                        place: None,
                    }),
                    None => self.loads.failed += 1,
                }
                self.plan_arrival(app);
            }
            Step::Route { slot } => {
                let request = self.loads.requests.take(slot);
                self.route_request(request);
            }
            Step::Serve { slot } => self.serve_request(slot),
            Step::Finish { slot } => self.finish_request(slot, true),
            Step::Sample(place) => {
                let sample = self.loads.servers.entry(place).or_default().meter.sample(Instant::from_nanos(self.at));
                self.report_load(place, sample);
            }
            Step::Census => self.count_instances(),
        }
    }

    /// A `[workload]` client wakes an instance and keeps it from parking, but is too light to count as load.
    pub(super) fn note_visit(&mut self, app: u32, node: u32, id: InstanceId, generation: u64) {
        let place = Place { app, node, life: self.hosts[node as usize].life, number: id.number };
        if self.apps[app as usize].parks() && self.loads.servers.get(&place).is_none_or(|it| it.meter.is_idle()) {
            for change in [Meter::IN_USE, 0].map(InstanceChange::Load) {
                self.give(node, Input::Instance { id, generation, change });
            }
        }
    }

    fn load_later(&mut self, after: u64, step: Step) {
        self.queue.push(self.at + after, WORLD, Event::Beat(Beat::Load(step)));
    }

    fn plan_arrival(&mut self, app: u32) {
        let Some(load) = self.apps[app as usize].load() else { return };
        let (elapsed, end) = (self.at - self.time_of_faults().start, self.scenario.duration_s * SECOND);
        let (mean, changes) = pace(load, elapsed);
        let until = changes.map_or(end, |at| at.min(end));
        match mean.map(|mean| exponential(self.loads.rng.next(), mean)) {
            Some(gap) if gap < until - elapsed => self.load_later(gap, Step::Arrive { app }),
            _ if until < end => self.load_later(until - elapsed, Step::Rate { app }),
            _ => {}
        }
    }

    fn route_request(&mut self, mut request: Request) {
        let (edge, host) = (request.edge, &self.apps[request.app as usize].host);
        let facts = RequestFacts { host, repeatable: true, waited: Duration::from_nanos(self.at - request.began) };
        let load = |instance| self.loads.in_flight.get(&(edge, instance)).copied().unwrap_or(0);
        let decision = self.hosts[edge as usize].table.decide_by_load(&facts, &request.attempt, load);
        request.attempt.follows(&decision);
        let after = match decision {
            _ if !self.runs(edge) => return self.loads.failed += 1,
            Decision::Go(target) => return self.send_request(request, &target),
            Decision::Refuse(_) => return self.loads.failed += 1,
            Decision::Hold { at_most, .. } => millis(at_most).max(1) * MILLI,
            Decision::Resolve | Decision::Refresh => {
                request.attempt.resolved = facts.waited >= ASK_MAX;
                let command = Command::Resolve { host: host.clone() };
                self.ask(edge, Waiting::Visited, None, command, ASK_MAX);
                RESOLVE
            }
        };
        let slot = self.loads.requests.put(request);
        self.load_later(after, Step::Route { slot });
    }

    fn send_request(&mut self, mut request: Request, target: &Target) {
        request.attempt.tried.push(target.instance);
        let Some(&node) = self.numbers.get(&target.node).filter(|node| self.network.linked(request.edge, **node))
        else {
            return self.route_request(request);
        };
        let place =
            Place { app: request.app, node, life: self.hosts[node as usize].life, number: target.instance.number };
        *self.loads.in_flight.entry((request.edge, self.instance_at(place))).or_default() += 1;
        if self.loads.servers.entry(place).or_default().meter.begin(Instant::from_nanos(self.at)) {
            self.report_load(place, Meter::IN_USE);
        }
        let slot = self.loads.requests.put(Request { place: Some(place), ..request });
        self.serve_request(slot);
    }

    fn serve_request(&mut self, slot: u32) {
        let &Request { place: Some(place), began, .. } = self.loads.requests.see(slot) else { return };
        let Some(&Load { service_ms, workers, .. }) = self.apps[place.app as usize].load() else { return };
        match self.hosts[place.node as usize].instances.get(&self.instance_at(place)) {
            Some(it) if it.serves => {}
            Some(it) if it.parked && self.at < began + QUEUED_MAX => {
                return self.load_later(HELD_EVERY, Step::Serve { slot });
            }
            _ => return self.finish_request(slot, false),
        }
        let free_at = &mut self.loads.servers.entry(place).or_default().free_at;
        let is_full = free_at.len() >= workers as usize;
        let queued = if is_full { free_at[0].saturating_sub(self.at) } else { 0 };
        if queued > QUEUED_MAX {
            return self.finish_request(slot, false);
        }
        if is_full {
            free_at.pop_front();
        }
        free_at.push_back(self.at + queued + service_ms * MILLI);
        self.load_later(queued + service_ms * MILLI, Step::Finish { slot });
    }

    fn finish_request(&mut self, slot: u32, was_served: bool) {
        let request = self.loads.requests.take(slot);
        let Some(place) = request.place else { return };
        let instance = self.instance_at(place);
        self.loads.servers.entry(place).or_default().meter.end(Instant::from_nanos(self.at));
        *self.loads.in_flight.entry((request.edge, instance)).or_default() -= 1;
        let host = &self.hosts[place.node as usize];
        if !was_served || host.life != place.life {
            self.route_request(request);
        } else if host.instances.get(&instance).is_some_and(|it| it.serves) {
            self.loads.latencies.add(self.at - request.began);
        } else {
            // It was stopped before it had drained.
            self.loads.failed += 1;
        }
    }

    fn instance_at(&self, place: Place) -> InstanceId {
        InstanceId { cell: self.apps[place.app as usize].cell.unwrap_or_default(), number: place.number }
    }

    fn report_load(&mut self, place: Place, sample: u32) {
        let id = self.instance_at(place);
        if let Some(running) = self.hosts[place.node as usize].instances.get(&id) {
            let slot = self.later.put(Input::Instance {
                id,
                generation: running.generation,
                change: InstanceChange::Load(sample),
            });
            self.queue.push(self.at, place.node, Event::Later { life: place.life, slot });
        }
        if sample > 0 {
            self.load_later(millis(Meter::EVERY) * MILLI, Step::Sample(place));
        }
    }

    fn count_instances(&mut self) {
        let running = self.hosts.iter().flat_map(|host| &host.instances).filter(|(_, it)| it.serves);
        let apps = running.filter_map(|(id, _)| Some(&self.apps[*self.by_cell.get(&id.cell)? as usize]));
        let (count, target) = apps
            .filter(|app| app.load().is_some())
            .fold((0, 0), |(count, sum), app| (count + 1, sum + app.target_concurrency() as usize));
        let loads = &mut self.loads;
        loads.in_flight.retain(|_, requests| *requests > 0);
        let in_flight: usize = loads.in_flight.values().sum();
        if loads.counts.last().is_some_and(|before| count > *before) {
            loads.first_growth = loads.first_growth.or(loads.overloaded_at.map(|since| self.at - since));
        }
        loads.overloaded_at = (count > 0 && in_flight > target).then(|| loads.overloaded_at.unwrap_or(self.at));
        loads.counts.push(count);
        self.load_later(CENSUS_EVERY, Step::Census);
    }
}
