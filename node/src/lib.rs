//! The daemon. It gives the protocol a clock, connections, a disk, runtimes and an edge.
//!
//! A module imports only from those declared before it, which `.ci/modules.py` checks. `ARCHITECTURE.md` has the map.

pub use bocage_api::{durable, keyfile, sealing};
pub use bocage_edge as edge;
use bocage_node_core::idle;
pub use bocage_node_core::{clock, handle, leaving, sources};

// The state machine and what it acts through.
pub mod inbox;
pub mod transport;
pub mod effects;
mod vigils;
pub mod driver;
pub mod tape;
pub mod disk;
mod owners;
mod uploads;
mod trees;
pub mod transfer;
pub mod content;
pub mod runtime;

// The node's directory and ports.
pub mod settings;
mod time;
pub mod machine;
pub mod sockets;
pub mod ports;

// Running apps.
pub mod traffic;
mod apps;
mod instances;
mod network;
mod workloads;
pub mod hosting;

// Services for tenants and the hoster.
mod outbound;
pub mod public;
mod caching;
pub mod history;
mod erasure;
pub mod backups;
pub mod billing;
pub mod contracts;
mod shares;
pub mod hoster;
mod customers;
pub mod control;
pub mod daemon;

/// For Bocage's own crates. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        apps::booking::Booking,
        control::hoster::NewPause,
        hoster::pause::{Pause, PauseState, Remark},
    };
}
