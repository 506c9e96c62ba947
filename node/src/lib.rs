//! What a hoster runs. Gives the protocol a clock, links, a disk, runtimes and an edge; decides nothing by itself.
//!
//! Read in this order: the loop that owns the machine (`driver`, `clock`, `inbox`; `tape` records it) and what everybody else holds of it
//! (`handle`); what it acts through (`sources`, `transport`, `transfer`, `disk`, `content`, `runtime`); where requests come in, and how
//! they end (`sockets`, `leaving`, `edge`, `control`); a node's folder (`settings`, `keyfile`, `sealing`); and the whole of it (`daemon`).
//! `ports` is for those who run many nodes on one machine.

pub use bocage_edge as edge;
use bocage_node_core::idle;
pub use bocage_node_core::{clock, handle, leaving, sources};

pub mod effects;
pub mod inbox;
mod vigils;
pub mod driver;
pub mod tape;
pub mod transport;
pub mod traffic;
pub mod transfer;
pub mod disk;
pub mod content;
pub mod runtime;
pub mod hosting;
pub mod hoster;
pub mod billing;
pub mod history;
pub mod public;
pub mod sockets;
pub mod control;
pub mod durable;
pub mod keyfile;
pub mod sealing;
pub mod settings;
pub mod daemon;
pub mod ports;
