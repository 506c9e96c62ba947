//! For Bocage's own crates. It may change in any release.

pub use bocage_formats::missing::{Missing, watch_for_missing};
