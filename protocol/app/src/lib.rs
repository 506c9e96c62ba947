//! What the nodes of one app agree on beyond the cell's commands: typed [`Record`]s, and the pure [`Controller`]s that
//! change them. The daemon and the simulator run the same controllers. See `docs/design/apps.md`.
#![forbid(unsafe_code)]

mod kind;
mod record;
mod controller;

pub mod release_command;
pub mod failure;
pub mod rollout;
pub mod health;
pub mod data;
pub mod shards;
pub mod cron;
pub mod certificates;
pub mod webhook;
pub mod backup;
pub mod contract;
pub mod subdomains;
pub mod ports;
mod operation;
mod group_operation;
mod pause;
mod cache;

#[cfg(test)]
mod testing;

pub use controller::{Action, Bug, Controller, RETRY, View};
pub use kind::Kind;
pub use record::{Record, Write};

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    use bocage_base::time::Timestamp;
    use bocage_cell::cell::Description;

    use crate::backup::{self, Plan};
    pub use crate::ports::ledger::{Inherited, inherit_ports, port_holders};

    /// Remote caches.
    pub mod cache {
        pub use crate::cache::{Answer, Assignment, CheckIns, Next, Position, Warden, Warrant};
    }

    /// The endpoints that need a port, in the order in which their allotter takes the ports.
    #[must_use]
    pub fn endpoints_without_ports(app: &Description) -> Vec<String> {
        crate::ports::lacking_targets(app)
    }
    pub use crate::{
        backup::lag::{Lag, LagWatch},
        group_operation::{Conductor, Errand, ErrandResult},
        operation::{Copier, CopyFacts},
        pause::{Exposure, Hindrance, Hosted, Pauser, Progress, exposure, hindrance},
    };

    /// Makes `plan` the next backup plan of `app`, which continues its archive if the target is the same.
    pub fn succeed_backup_plan(plan: &mut Plan, app: &Description, now: Timestamp) {
        backup::succeed(plan, app, now);
    }
}
