//! What voters tell the cell about a bucket's shards, and what a holder of shards believes about its bucket. See
//! `docs/design/shards.md`.

mod reporter;
mod standing;
#[cfg(test)]
mod tests;

pub use reporter::{Findings, Seen, ShardReporter};
pub use standing::{Standing, Verdict};
