//! Each operator's share of the work that is placed, and the charter's cap on it.
//!
//! Nodes publish [`Holdings`], [`tally`] combines them, and [`Shares`] compares the result with the cap.

mod cap;
mod holdings;
mod providers;
mod tally;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bocage_membership::{claims::Claims, identity::Certified};

pub(crate) use self::holdings::MeasuredHoldings;
pub use self::{
    cap::Shares,
    holdings::{Counts, Holdings, Measure, ROWS_MAX, Row, UNIT},
    providers::{OPERATORS_MIN, Providers},
    tally::tally,
};
use crate::capacity::Offer;

/// What one node knows of the whole mesh.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MeshView {
    /// The charter's cap in thousandths. `None` while no charter is known.
    pub cap_permille: Option<u32>,
    /// Nodes that host something, and in a small mesh the others too.
    pub nodes: Vec<Reporter>,
    /// In whole placements, by jurisdiction and operator.
    pub rows: Vec<Row>,
    pub claims: Arc<Claims>,
}

/// A node whose [`Holdings`] are known.
#[derive(Clone, Debug, PartialEq)]
pub struct Reporter {
    pub by: Arc<Certified>,
    pub offer: Option<Offer>,
    /// Known for nodes in the viewer's jurisdiction and for those that share an app with it.
    pub is_down: bool,
}
