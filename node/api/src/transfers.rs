//! The results of requests that move an app's content or state.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An export snapshot, which the cell's leader holds for 30 s after the last read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Captured {
    /// The snapshot's hash, which identifies it in reads.
    pub content: String,
    /// The snapshot's size.
    pub size_bytes: u64,
}

/// How far other nodes are in fetching a tree from this one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Copied {
    pub done_bytes: u64,
    pub total_bytes: u64,
    pub errors: Vec<String>,
}
