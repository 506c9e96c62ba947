//! Splits mounting from serving, so that only an unprivileged process parses what peers send.
//!
//! The service enters a `sandbox` and `serve`s one socket in the runner's directory. Over it the runner's `mounter`
//! passes the daemon's listening socket, and a FUSE device for each volume. The runner does not trust the answers.

mod sandbox;
mod serve;
mod mounter;
pub(crate) mod wire;

pub use mounter::{Mounter, Mounts};
pub use sandbox::Sandbox;

/// In the runner's directory.
const SOCKET: &str = "volumes.sock";
