//! A cell calls a revision healthy once one instance has started it. A group's step also waits for the others.

use std::time::Duration;

use bocage_base::time::Instant;
use bocage_cell::{
    cell::{Description, InstanceState, LeaseInfo, rollout::Phase},
    internal::group_operation::Finding,
};

use crate::{failure, rollout::leases};

/// A step passes without the remaining instances if none of them has been updated for this long.
const STRAGGLING_MAX: Duration = Duration::from_mins(10);

/// Watches the instances that still serve an earlier revision.
#[derive(Debug, Default)]
pub(super) struct Stragglers {
    /// The lowest count so far, and when it was first seen.
    fewest: Option<(usize, Instant)>,
}

impl Stragglers {
    /// `None` while the step has to wait.
    pub(super) fn judge(&mut self, app: &Description, now: Instant) -> Option<Finding> {
        let count = count(app);
        if count == 0 {
            return Some(Finding::Passed);
        }
        if failure::message(app).is_some() {
            return Some(Finding::Failed("one of its instances did not start".into()));
        }
        self.fewest.take_if(|(fewest, _)| count < *fewest);
        let (_, since) = *self.fewest.get_or_insert((count, now));
        (now.since(since) >= STRAGGLING_MAX).then_some(Finding::Passed)
    }
}

fn count(app: &Description) -> usize {
    let Some(rollout) = app.rollout().filter(|rollout| rollout.phase == Phase::Healthy) else { return 0 };
    let observations = app.observations();
    let is_behind = |lease: &&LeaseInfo| {
        let has_old_release = lease.served.as_ref().is_some_and(|served| served.release != rollout.target.release);
        let started = observations.of(lease.instance.number).and_then(|seen| seen.started);
        let has_old_secrets = rollout.needs_observation && started.is_some_and(|started| started != rollout.target);
        lease.state == InstanceState::Running && (has_old_release || has_old_secrets)
    };
    leases(app).filter(is_behind).count()
}

#[cfg(test)]
mod tests {
    use bocage_cell::cell::{
        Served,
        rollout::{Observation, Observations, Revision},
    };

    use super::*;
    use crate::testing::{Case, World};

    /// Release 2 is healthy, and all three instances run it.
    fn updated() -> World {
        let mut world = World::new();
        world.app.current = 2;
        aim(&mut world, Revision::new(2, 0));
        serve(&mut world, [2, 2, 2]);
        world
    }

    fn aim(world: &mut World, target: Revision) {
        let mut rollout = world.app.rollout().unwrap_or_default();
        rollout.needs_observation = rollout.target.release == target.release;
        (rollout.target, rollout.phase) = (target, Phase::Healthy);
        world.put(&rollout);
    }

    fn serve(world: &mut World, releases: [u64; 3]) {
        for (lease, release) in world.app.leases.iter_mut().zip(releases) {
            lease.served = Some(Served { release, stuck: None });
        }
    }

    fn crash(world: &mut World) {
        let by = world.node(1);
        failure::add(&world.app, 2, 0, "it exited").apply(&mut world.app, by, 1);
    }

    /// The secrets change to generation 1, and instance 1 reports this one.
    fn report_secrets(world: &mut World, generation: u64) {
        aim(world, Revision::new(2, 1));
        let (mut all, mut observation) = (Observations::default(), Observation::default());
        observation.started = Some(Revision::new(2, generation));
        all.instances.insert(1, (1, observation));
        world.put(&all);
    }

    #[test]
    #[rustfmt::skip]
    fn a_step_passes_once_every_serving_instance_has_its_revision() {
        let cases: [Case<Option<bool>>; 7] = [
            ("all are updated", |_| {}, Some(true)),
            ("one has the old release", |it| serve(it, [2, 1, 2]), None),
            ("it crashes", |it| { serve(it, [2, 1, 2]); crash(it) }, Some(false)),
            ("a new instance crashes", crash, Some(true)),
            ("it does not serve", |it| { serve(it, [2, 1, 2]); it.app.leases[1].state = InstanceState::Starting }, Some(true)),
            ("one has the old secrets", |it| report_secrets(it, 0), None),
            ("it has the new secrets", |it| report_secrets(it, 1), Some(true)),
        ];
        for (case, change, passes) in cases {
            let mut world = updated();
            change(&mut world);
            let finding = Stragglers::default().judge(&world.app, Instant::START);
            assert_eq!(finding.map(|finding| finding == Finding::Passed), passes, "{case}");
        }
    }

    #[test]
    fn the_wait_restarts_with_each_update_and_then_ends() {
        let (mut world, mut stragglers) = (updated(), Stragglers::default());
        for (minute, releases, expected) in
            [(0, [2, 1, 1], None), (9, [2, 2, 1], None), (18, [2, 2, 1], None), (19, [2, 2, 1], Some(Finding::Passed))]
        {
            serve(&mut world, releases);
            assert_eq!(
                stragglers.judge(&world.app, Instant::START + Duration::from_mins(minute)),
                expected,
                "{minute}"
            );
        }
    }
}
