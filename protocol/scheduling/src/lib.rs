//! Where work runs: offers, the capacity inventory and placement.
#![forbid(unsafe_code)]

pub mod capacity;
pub mod placement;
pub mod policies;
pub mod shares;
