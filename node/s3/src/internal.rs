//! For Bocage's own crates. It may change in any release.

pub use crate::archive::missing::{Missing, watch_for_missing};
