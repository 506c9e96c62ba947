//! Runs in which the nodes also execute the [app controllers](bocage_protocol::app), as daemons do.

use std::time::Instant;

use bocage_protocol::{app::Bug, node::Node};

use crate::{Cores, Options, Report, Scenario, alike, host, spectator::Nobody, world::World};

/// Gives every app of a scenario a release command, a job that is due every 10 s, a certificate that lasts 90 s, a
/// webhook and backups. The CA, the webhook and the target fail now and then until the scenario's faults are over.
///
/// Violations are reported as [`Always`](crate::Property::Always) or [`Eventually`](crate::Property::Eventually).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Controllers {
    pub bug: Option<Bug>,
    /// Tenants keep changing releases and secrets until the faults are over, and most of those changes do not start.
    /// The scenario itself must then change neither.
    pub rollouts: bool,
    /// A billing hoster keeps holding and releasing the apps until the faults are over.
    pub holds: bool,
    /// The apps keep asking for public TCP ports and dropping them, and each node has only a few to give.
    pub ports: bool,
    /// Tenants keep restoring their apps in place until the faults are over.
    #[doc(hidden)]
    pub restores: bool,
    /// The apps are one group, whose tenant keeps changing it as under `rollouts`, which must be off.
    #[doc(hidden)]
    pub groups: bool,
    /// The backup target takes no changes until the faults are over.
    #[doc(hidden)]
    pub target_outage: bool,
}

impl Controllers {
    /// Like [`run`](crate::run). Allow a `settle_s` of 90 or more, because the controllers back off.
    ///
    /// # Panics
    /// If the scenario is a crowd, which has no cells.
    #[must_use]
    pub fn run(&self, scenario: &Scenario, seed: u64) -> Report {
        assert!(!scenario.is_a_crowd(), "controllers need whole nodes: remove `parts` and `[broadcast]`");
        let (began, _gathered) = (Instant::now(), alike::gathered(scenario.nodes()));
        let options = Options { cores: Cores::One, ..Options::default() };
        let mut world = World::new(host::open::<Node>, scenario, seed, &options);
        world.add_controllers(self.bug);
        if self.rollouts {
            world.add_rollouts();
        }
        if self.holds {
            world.add_holds();
        }
        if self.ports {
            world.add_ports();
        }
        if self.restores {
            world.add_restores();
        }
        if self.groups {
            world.add_groups();
        }
        if self.target_outage {
            world.add_target_outage();
        }
        world.run_before(&mut Nobody);
        world.report(seed, began.elapsed()).0
    }
}
