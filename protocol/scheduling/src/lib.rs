//! Where work runs: offers, the capacity inventory and placement.
#![forbid(unsafe_code)]

pub mod capacity;
pub mod placement;
pub mod policies;
pub mod shares;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        capacity::{
            obstacle::Obstacle,
            reserve::{Domains, Reserve, without_cpu},
        },
        placement::successor::{CEILING_FACTOR, growth_as_successor, needs_successor, successor_in},
    };
}
