//! What a tenant sets for an app outside its release and secrets, so that a restore or undelete brings it back.

use std::time::Duration;

use bocage_protocol::{cell::Description, resources::Money};
use minicbor::{Decode, Encode};

/// The part that a node serves them as.
pub const SETTINGS: &str = "settings";

/// A test in `protocol/cell` lists every part of a cell's state as captured or left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Settings {
    #[n(0)]
    pub budget: Option<Money>,
    /// How long a bucket keeps its snapshots.
    #[n(1)]
    pub bucket_retention: Option<Duration>,
}

impl Settings {
    #[doc(hidden)]
    pub fn of(app: &Description) -> Self {
        Self {
            budget: app.account().and_then(|account| account.budget),
            bucket_retention: app.bucket_retention().map(|retention| retention.period),
        }
    }
}
