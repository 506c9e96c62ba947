//! For Bocage's own crates. It may change in any release.

pub use crate::{
    address::{hostnames, locate},
    hazard::{Hazard, hazards},
    read::plan::ReadPlan,
    target::{bucket_and_key_id, with_credentials},
    write::continuing,
};

/// Bounds what one prune deletes, for one that no person has confirmed.
#[must_use]
pub const fn gradual(retention: crate::Retention) -> crate::Retention {
    retention.gradual()
}
