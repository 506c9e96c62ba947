//! The clocks by which requests and data are dated.

use bocage_node_core::clock;
use bocage_protocol::time::{Timestamp, millis};
use bocage_task::internal::agreed;

/// The wall clock.
#[must_use]
pub fn wall() -> Timestamp {
    Timestamp(millis(clock::wall()))
}

/// The time with which to date data. See [`agreed::now_ms`].
#[doc(hidden)]
pub fn now() -> Timestamp {
    Timestamp(agreed::now_ms())
}

/// The time by which to delete data. See [`agreed::passed_ms`].
#[must_use]
pub fn passed() -> Timestamp {
    Timestamp(agreed::passed_ms())
}
