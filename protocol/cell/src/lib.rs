//! One app's Raft group: its replicated state, its replicas, its client, and the manifest that describes a release.
#![forbid(unsafe_code)]

pub mod cell;
pub mod caller;
pub mod text;
pub mod quantity;
pub mod network;
pub mod manifest;
