//! The long poll for changes.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The longest wait of one long poll. A node that forwards the request allows twice this.
pub const LONG_POLL_MAX: Duration = Duration::from_secs(10);

/// The result of a long poll.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Revision {
    /// An opaque value to send with the next request. It equals the request's cursor if the wait timed out.
    pub cursor: String,
}
