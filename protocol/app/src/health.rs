//! Replicates what lease holders observe, and records changes of an app's health in its timeline.

use std::{convert::Infallible, time::Duration};

use bocage_base::time::Instant;
use bocage_cell::cell::{
    history::Incident,
    rollout::{Observation, Observations, Phase},
};

use crate::{Action, Controller, Record as _, View, record::record};

/// A change of health that is over sooner makes no event.
const LASTING: Duration = Duration::from_secs(5);
/// The summary in a health event.
const SUMMARY_BYTES_MAX: usize = 800;

record!(Observations, Observations::KEY, cbor);
record!(Incident, Incident::HEALTH_KEY, cbor);

/// Runs on each lease holder. An instance that starts promptly and stays well causes no write.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Reporter;

impl Controller for Reporter {
    /// Of the instance on this node.
    type Facts = Option<Observation>;
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, seen: &Option<Observation>) -> Action<Infallible> {
        let lease = view.app.leases.iter().find(|lease| lease.node == view.me);
        let (Some(seen), Some(lease), Some(rollout)) = (seen, lease, view.app.rollout()) else { return Action::Idle };
        let is_awaited = rollout.needs_observation && rollout.phase != Phase::Healthy;
        let serial = match view.app.observations().instances.get(&lease.instance.number) {
            Some((serial, known)) if known != seen => serial.saturating_add(1),
            None if is_awaited || seen.trouble.is_some() || seen.starting.is_some() => 1,
            _ => return Action::Idle,
        };
        let mut own = Observations::default();
        own.instances.insert(lease.instance.number, (serial, seen.clone()));
        Action::Write(own.replacing(view.app))
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}

/// Runs on the leader. It records when an app that has served stops serving or is degraded, and when that is over.
#[derive(Debug, Default)]
pub struct Journal {
    differs_since: Option<Instant>,
}

impl Controller for Journal {
    /// The state and the summary, as `status` shows them.
    type Facts = (String, String);
    type Task = Infallible;
    type Outcome = Infallible;

    fn step(&mut self, view: &View<'_>, (state, summary): &(String, String)) -> Action<Infallible> {
        let is_bad = |state: &str| matches!(state, "degraded" | "down" | "starting");
        let is_news = match Incident::read(view.app) {
            Some(Incident::Health { state: last, .. }) if is_bad(&last) => last != *state && state != "starting",
            _ if state == "starting" => view.app.rollout().is_some_and(|it| !it.is_first),
            _ => is_bad(state),
        };
        if !is_news || !view.is_leader() || view.app.removed.is_some() || view.app.rollout().is_none() {
            self.differs_since = None;
            return Action::Idle;
        }
        let now = view.now.instant;
        let left = LASTING.saturating_sub(now.since(*self.differs_since.get_or_insert(now)));
        if !left.is_zero() {
            return Action::Wait(left);
        }
        let summary = summary[..summary.floor_char_boundary(SUMMARY_BYTES_MAX)].into();
        view.if_current(|| Action::Write(Incident::Health { state: state.clone(), summary }.replacing(view.app)))
    }

    fn finished(&mut self, outcome: Infallible) {
        match outcome {}
    }
}

#[cfg(test)]
mod tests {
    use bocage_cell::cell::rollout::{Rollout, Severity, Trouble};

    use super::*;
    use crate::testing::World;

    fn world() -> World {
        let mut world = World::new();
        world.put(&Rollout::default());
        world
    }

    #[test]
    fn only_trouble_and_its_end_are_written() {
        let (mut world, mut seen) = (world(), Observation::default());
        for (is_down, serial) in [(false, None), (true, Some(1)), (true, Some(1)), (false, Some(2)), (false, Some(2))] {
            seen.trouble = is_down.then(|| Trouble::new(Severity::Down, "it exited"));
            assert_eq!(world.settle(&mut Reporter, &Some(seen.clone())), Action::Idle);
            assert_eq!(world.app.observations().instances.remove(&0), serial.map(|it| (it, seen.clone())));
        }
    }

    #[test]
    fn only_lasting_trouble_and_its_end_are_events() {
        let (mut world, mut journal) = (world(), Journal::default());
        for (second, state, expected) in [
            (0, "down", None),
            (4, "healthy", None),
            (20, "down", None),
            (25, "down", Some("down")),
            (30, "starting", Some("down")),
            (40, "healthy", Some("down")),
            (45, "healthy", Some("healthy")),
            (50, "idle", Some("healthy")),
            (60, "idle", Some("healthy")),
            (70, "starting", Some("healthy")),
            (75, "starting", Some("starting")),
        ] {
            world.second = second;
            world.settle(&mut journal, &(state.into(), String::new()));
            let expected = expected.map(|it| Incident::Health { state: it.into(), summary: String::new() });
            assert_eq!(Incident::read(&world.app), expected, "second {second}");
        }
    }
}
