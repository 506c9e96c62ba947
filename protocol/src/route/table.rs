//! The table that edges read, and what to do with one request. Pure: the same table and request give the same decision.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    id::{CellId, InstanceId, NodeId, TenantId},
    placement::HttpPolicy,
    refusal::{Certainty, Code, Refusal},
};

/// Where requests may go. Edges keep a copy, changed by [`RouteDelta`]s only.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    hosts: BTreeMap<Arc<str>, CellId>,
    apps: BTreeMap<CellId, Arc<AppRoute>>,
}

/// One app's instances.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct AppRoute {
    /// Its cell 0.
    pub cell: CellId,
    /// Whose.
    pub tenant: TenantId,
    /// Its name.
    pub app: String,
    /// Hosts that it answers for.
    pub hosts: Vec<Arc<str>>,
    /// Best first: local, then by round trip.
    pub targets: Vec<Target>,
    /// Its tenant lets no instance run, so none is worth waiting for.
    pub is_stopped: bool,
    /// Its time-outs and retries.
    pub http: HttpPolicy,
    /// Numbers of the instances outside its home, whose reads may be stale.
    pub remote: Vec<u64>,
    /// Its voters, which hold its TLS keys even without an instance. Listed only on public nodes, and for apps with a cache.
    pub voters: Vec<NodeId>,
}

/// An instance that may serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Which instance.
    pub instance: InstanceId,
    /// Under which generation of its lease.
    pub generation: u64,
    /// Where.
    pub node: NodeId,
    /// On this very node.
    pub local: bool,
    /// The link to it is up, as this node sees it now.
    pub up: bool,
    /// Of the link.
    pub round_trip: Duration,
}

/// A change of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouteDelta {
    /// This app is routed so from now on.
    Put(Arc<AppRoute>),
    /// This app is not routed any more.
    Remove(CellId),
}

/// What `decide` needs to know of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestFacts<'a> {
    /// Lower case, without port.
    pub host: &'a str,
    /// GET, HEAD, OPTIONS, PUT, DELETE by their definition, or any method with an `Idempotency-Key` if the app opts in.
    pub repeatable: bool,
    /// Time since the request came in.
    pub waited: Duration,
}

/// What happened to it so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    /// Instances that were tried and failed.
    pub tried: Vec<InstanceId>,
    /// The machine was asked to resolve the host.
    pub resolved: bool,
    /// The machine was asked to refresh the route.
    pub refreshed: bool,
    /// Bytes of the request may have reached an instance that did not answer.
    pub perhaps_done: bool,
}

/// What the edge does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Send it there.
    Go(Target),
    /// Ask the machine to resolve the host, then decide again.
    Resolve,
    /// The route may be out of date: ask the machine to resolve the host, and decide again whatever it answers.
    Refresh,
    /// Wait for a change of the table, at most so long, then decide again.
    Hold {
        /// At most.
        at_most: Duration,
        /// Why, for the log.
        reason: HoldReason,
    },
    /// Answer this.
    Refuse(Refusal),
}

/// Why a request waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldReason {
    /// No instance is up; one is being started or a stand-in sought.
    NoInstance,
    /// All that are up were tried.
    AllTried,
}

/// A request waits at most so long for an instance.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// A request that has found no instance for so long, or has tried all that it may, has the route refreshed: the update that names one may have been lost.
const REFRESH_AFTER: Duration = Duration::from_secs(1);

/// A request for an app that is stopped has the route refreshed at once, and waits so long for the answer: the app may have been started.
const STOPPED_HOLD_MAX: Duration = Duration::from_secs(1);

/// A request goes to at most so many instances.
const ATTEMPTS_MAX: usize = 4;
/// An instance counts as near if its round trip exceeds the nearest one's by at most this.
const DETOUR_MAX: Duration = Duration::from_millis(50);
/// The nearest instance is preferred until it has this many more requests in flight, because forwarding has a cost.
const LOAD_MARGIN: usize = 4;

impl Attempt {
    /// The edge does what was decided. After a wait all instances may be tried again.
    pub fn follows(&mut self, decision: &Decision) {
        match decision {
            Decision::Resolve => self.resolved = true,
            Decision::Refresh => self.refreshed = true,
            Decision::Hold { .. } => self.tried.clear(),
            Decision::Go(_) | Decision::Refuse(_) => {}
        }
    }

    /// No refusal is certain of a request that an instance may have done.
    #[must_use]
    pub fn ends_with(&self, refusal: Refusal) -> Refusal {
        if self.perhaps_done { Refusal { certainty: Certainty::Indefinite, ..refusal } } else { refusal }
    }
}

impl Table {
    /// Takes a change in.
    pub fn change(&mut self, delta: RouteDelta) {
        match delta {
            RouteDelta::Put(route) => {
                self.unhost(route.cell);
                for host in &route.hosts {
                    self.hosts.insert(host.clone(), route.cell);
                }
                self.apps.insert(route.cell, route);
            }
            RouteDelta::Remove(cell) => {
                self.unhost(cell);
                self.apps.remove(&cell);
            }
        }
    }

    fn unhost(&mut self, cell: CellId) {
        for host in self.apps.get(&cell).map(|route| route.hosts.clone()).unwrap_or_default() {
            if self.hosts.get(&host) == Some(&cell) {
                self.hosts.remove(&host);
            }
        }
    }

    /// The route of a host.
    #[must_use]
    pub fn route(&self, host: &str) -> Option<&AppRoute> {
        self.apps.get(self.hosts.get(host)?).map(|route| &**route)
    }

    /// The route of a cell.
    #[must_use]
    pub fn of_cell(&self, cell: CellId) -> Option<&Arc<AppRoute>> {
        self.apps.get(&cell)
    }

    /// All routes, by cell.
    pub fn routes(&self) -> impl Iterator<Item = &AppRoute> {
        self.apps.values().map(|route| &**route)
    }

    /// What to do with a request that came so far.
    ///
    /// A request that may have been done and may not be repeated is refused *indefinite*; anything else goes to the best
    /// instance not tried yet, waits for one, or is refused in the end: *definite* unless an instance may have done it.
    #[must_use]
    pub fn decide(&self, request: &RequestFacts<'_>, attempt: &Attempt) -> Decision {
        self.decide_by_load(request, attempt, |_| 0)
    }

    /// As [`Table::decide`], but picks the least loaded of the near instances. `load` counts requests in flight.
    #[must_use]
    pub fn decide_by_load(
        &self,
        request: &RequestFacts<'_>,
        attempt: &Attempt,
        load: impl Fn(InstanceId) -> usize,
    ) -> Decision {
        if attempt.perhaps_done && !request.repeatable {
            let detail = "the instance stopped responding, and the request may or may not have run";
            return Decision::Refuse(Refusal::indefinite(Code::Unreachable, detail));
        }
        let Some(route) = self.route(request.host) else {
            if !attempt.resolved {
                return Decision::Resolve;
            }
            let detail = format!("no app serves {} in this mesh", request.host);
            return Decision::Refuse(attempt.ends_with(Refusal::definite(Code::NotFound, detail)));
        };
        let untried = |target: &&Target| target.up && !attempt.tried.contains(&target.instance);
        if attempt.tried.len() < ATTEMPTS_MAX
            && let Some(nearest) = route.targets.iter().find(untried)
        {
            if route.targets.len() == 1 {
                return Decision::Go(nearest.clone());
            }
            // Load alone never sends a request to a remote instance, which could answer from stale state.
            let near = |target: &&Target| {
                target.round_trip <= nearest.round_trip + DETOUR_MAX && !route.remote.contains(&target.instance.number)
            };
            let idlest = route.targets.iter().filter(untried).filter(near).min_by_key(|target| load(target.instance));
            let better = idlest.filter(|target| load(target.instance) + LOAD_MARGIN <= load(nearest.instance));
            return Decision::Go(better.unwrap_or(nearest).clone());
        }
        let is_spent = attempt.tried.len() >= ATTEMPTS_MAX;
        if !attempt.refreshed && (request.waited >= REFRESH_AFTER || is_spent || route.is_stopped) {
            return Decision::Refresh;
        }
        let left = if route.is_stopped { STOPPED_HOLD_MAX } else { HOLD_MAX }.saturating_sub(request.waited);
        if left.is_zero() || is_spent {
            let detail = if route.is_stopped {
                format!("{} is stopped: it was scaled to zero instances, or suspended", route.app)
            } else {
                format!("no instance of {} answered in time; try again", route.app)
            };
            return Decision::Refuse(attempt.ends_with(Refusal::definite(Code::Unreachable, detail)));
        }
        let reason = if attempt.tried.is_empty() { HoldReason::NoInstance } else { HoldReason::AllTried };
        Decision::Hold { at_most: left.min(Duration::from_millis(100)), reason }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What becomes of one request for an app without instances, each time that it has waited so long.
    fn decisions(is_stopped: bool, waited: [Duration; 3]) -> [Decision; 3] {
        let (cell, tenant, hosts) = (CellId::of(b"cell"), TenantId::of(b"tenant"), vec!["app".into()]);
        let route =
            AppRoute { cell, tenant, app: "app".into(), hosts, targets: vec![], is_stopped, ..AppRoute::default() };
        let (mut table, mut attempt) = (Table::default(), Attempt::default());
        table.change(RouteDelta::Put(Arc::new(route)));
        waited.map(|waited| {
            let decision = table.decide(&RequestFacts { host: "app", repeatable: true, waited }, &attempt);
            attempt.follows(&decision);
            decision
        })
    }

    #[test]
    fn load_spreads_over_near_home_instances_only() {
        let target = |(number, millis)| Target {
            instance: InstanceId { cell: CellId::default(), number },
            generation: 1,
            node: NodeId::default(),
            local: millis == 0,
            up: true,
            round_trip: Duration::from_millis(millis),
        };
        let targets = (0..).zip([0, 5, 10, 20, 200]).map(target).collect();
        let route = AppRoute { hosts: vec!["app".into()], targets, remote: vec![1], ..AppRoute::default() };
        let mut table = Table::default();
        table.change(RouteDelta::Put(Arc::new(route)));
        let request = RequestFacts { host: "app", repeatable: true, waited: Duration::ZERO };
        let index = |instance: InstanceId| usize::try_from(instance.number).unwrap();
        let mut load = [0; 5];
        for _ in 0..192 {
            let decision = table.decide_by_load(&request, &Attempt::default(), |instance| load[index(instance)]);
            let Decision::Go(target) = decision else { panic!("{decision:?}") };
            load[index(target.instance)] += 1;
        }
        assert_eq!(load, [66, 0, 63, 63, 0]);
    }

    #[test]
    fn a_request_that_finds_no_instance_for_a_second_has_the_route_refreshed_once() {
        let decided = decisions(false, [Duration::ZERO, REFRESH_AFTER, REFRESH_AFTER * 2]);
        assert!(matches!(decided, [Decision::Hold { .. }, Decision::Refresh, Decision::Hold { .. }]), "{decided:?}");
    }

    /// It waited ten seconds, and was told to try again.
    #[test]
    fn a_request_for_an_app_that_is_stopped_waits_only_to_hear_whether_it_still_is() {
        let decided = decisions(true, [Duration::ZERO, Duration::ZERO, STOPPED_HOLD_MAX]);
        let [Decision::Refresh, Decision::Hold { .. }, Decision::Refuse(refusal)] = &decided else {
            panic!("{decided:?}")
        };
        assert!(refusal.detail.contains("is stopped"), "{refusal:?}");
    }

    #[test]
    fn a_request_that_may_have_been_done_is_never_refused_for_certain() {
        let request = RequestFacts { host: "gone.example", repeatable: true, waited: HOLD_MAX };
        for (perhaps_done, certainty) in [(false, Certainty::Definite), (true, Certainty::Indefinite)] {
            let decision =
                Table::default().decide(&request, &Attempt { perhaps_done, resolved: true, ..Attempt::default() });
            assert!(matches!(&decision, Decision::Refuse(refusal) if refusal.certainty == certainty), "{decision:?}");
        }
    }
}
