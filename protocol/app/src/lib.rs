//! What the nodes of one app agree on beyond the cell's commands: typed [`Record`]s, and the pure [`Controller`]s that
//! change them. The daemon and the simulator run the same controllers. See `docs/design/apps.md`.
#![forbid(unsafe_code)]

mod kind;
mod record;
mod controller;

pub mod release_command;
pub mod failure;
pub mod rollout;
pub mod health;
pub mod data;
pub mod shards;
pub mod cron;
pub mod certificates;
pub mod webhook;
pub mod backup;
pub mod contract;
pub mod subdomains;
pub mod ports;

#[cfg(test)]
mod testing;

pub use controller::{Action, Bug, Controller, RETRY, View};
pub use kind::Kind;
pub use record::{Record, Write};
