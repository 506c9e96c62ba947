//! The protocol: deterministic state machines without I/O, clocks or randomness of their own. The daemon
//! (`bocage-node`) and the simulator (`bocage-simulator`) drive the same [`node::Node`].
//!
//! This crate composes the layers below it with connections, provisioning, leases and routing, and re-exports them:
//!
//! ```text
//! app → cell → scheduling → membership → base
//!       cell → store → base
//! ```
#![forbid(unsafe_code)]

pub use bocage_app as app;
pub use bocage_base::{
    agenda, codec, context, id, interned, machine, notice, outbound, planted, prefetch, property, random, refusal,
    resources, ties, time, wire,
};
use bocage_base::{flat, kept, status};
pub use bocage_cell::{caller, cell, manifest, network, quantity, text};
pub use bocage_membership::{attestation, charter, claims, identity, membership, record, vigil};
pub use bocage_scheduling::{capacity, placement, policies, shares};
pub use bocage_store::store;

pub mod reach;
pub mod lease;
pub mod birth;
pub mod route;
pub mod away;
pub mod converge;
pub mod departure;
pub mod survey;
pub mod metering;
mod balance;
mod recruit;
mod recruit_caches;
mod reserve;
pub mod bundle;

pub mod cells;
pub mod writes;

pub mod frame;
pub mod command;
pub mod io;
pub mod config;
pub mod node;
pub mod tape;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use bocage_cell::internal::*;
    pub use bocage_scheduling::internal::*;

    pub use crate::reserve::{FOR_RESERVES, Ledger};
}

#[cfg(test)]
mod vectors;
