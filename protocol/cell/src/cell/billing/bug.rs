//! Bugs that the simulator injects, to show that its checks find them.

use std::{cell::Cell, marker::PhantomData};

/// It has no effect in a release build without the feature `planted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BillingBug {
    /// A statement is billed on its signers' word that they are the voters.
    UnconfirmedBilled,
    /// A bucket is billed by the size that its gateway writes.
    GatewaySize,
    /// A bucket is billed by the largest size that a voter reports.
    LargestSize,
    /// A meter accrues the longest time that a voter reports.
    LongestTime,
}

thread_local! {
    static PLANTED: Cell<Option<BillingBug>> = const { Cell::new(None) };
}

/// While it lives, this thread's machines and controllers have the bug.
#[derive(Debug)]
#[must_use = "the bug ends with it"]
pub struct PlantedBillingBug(Option<BillingBug>, PhantomData<*const ()>);

impl PlantedBillingBug {
    pub fn new(bug: Option<BillingBug>) -> Self {
        Self(PLANTED.replace(bug), PhantomData)
    }
}

impl Drop for PlantedBillingBug {
    fn drop(&mut self) {
        PLANTED.set(self.0);
    }
}

impl BillingBug {
    #[must_use]
    pub fn is_planted(self) -> bool {
        cfg!(any(debug_assertions, feature = "planted")) && PLANTED.get() == Some(self)
    }
}
