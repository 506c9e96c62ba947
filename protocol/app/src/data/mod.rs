//! Decisions about volumes and buckets that are not the leader's: when to report, which copy to recover from, and when
//! a former member may delete its own. See `docs/design/data.md`.

mod reporter;
mod survivors;
mod departure;
#[cfg(test)]
mod tests;

pub use departure::{Departure, Testimony, witnesses_needed};
pub use reporter::DataReporter;
pub use survivors::{Survivor, has_lost_quorum, rank};
