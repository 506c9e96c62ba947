//! Claims: what attestors sign about operators and their sites, and what tenants require of them.
//!
//! ```text
//! Attestation ─► Publication ─► Registry ─► Claims ─► objection(Requirements, place)
//!  (attestor)      (a node)    (gossip, disk)  (snapshot)
//! ```
//!
//! Every node stores every claim. Trust is decided on use, because each app can name its own attestors.
mod attestation;
mod publication;
mod registry;
mod requirements;
mod snapshot;
#[cfg(test)]
mod tests;

pub use attestation::{Attestation, Fact, LABEL_BYTES_MAX, Rejection, VALIDITY_MAX, is_label};
pub use publication::{Publication, rule};
pub use registry::{CLAIMS_MAX, Input, Output, Registry, Trust, UNLISTED_PER_PUBLISHER_MAX};
pub use requirements::{REQUIREMENTS_MAX, Requirements};
pub use snapshot::{Attested, Claims, Validity};
