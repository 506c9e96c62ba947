//! For Bocage's own crates. These items are outside the promise of compatibility.
use crate::Guard;

/// The groups of one tenant get one share of a node's disk and links between them.
pub fn set_tenant(guard: &mut Guard, tenant: [u8; 32]) {
    guard.tenant = Some(tenant);
}
