//! The body of a response that reports an error.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An error, in the format of RFC 9457.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Names the kind of problem.
    pub r#type: String,
    /// A short summary.
    pub title: String,
    /// HTTP status.
    pub status: u16,
    /// The cause, for people. The wording may change.
    pub detail: String,
    /// A stable error code, for programs.
    pub code: String,
    /// `definite` if the operation was not applied and never will be, `indefinite` if it may take effect.
    pub certainty: String,
}
