//! Attestors' claims about operators.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An attestor's latest statement on one topic. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Claim {
    /// Unchanged by renewal and revocation.
    pub id: String,
    pub operator: String,
    pub operator_id: String,
    /// Null if it covers all of the operator's sites.
    pub site: Option<String>,
    /// `owner`, `owner-jurisdiction` or `certification`.
    pub kind: String,
    pub value: String,
    /// Null if the charter does not name the attestor.
    pub attestor: Option<String>,
    pub attestor_id: String,
    /// `valid`, `expired` or `revoked`.
    pub state: String,
    pub issued_ms: u64,
    pub expires_ms: u64,
    /// The CBOR of the unsigned `Attestation`, in base64.
    pub document: String,
}
