//! What the daemon's crates share: the handle to the node's state machine, the interface between the edge and the
//! runtimes, graceful shutdown and connection limits. It links neither wasmtime nor libp2p.
#![forbid(unsafe_code)]

pub mod clock;
pub mod handle;
pub mod runtime;
pub mod leaving;
pub mod sources;
pub mod idle;
