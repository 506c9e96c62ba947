//! For Bocage's own crates. It may change in any release.

mod supervision;
mod schedule;
mod thread;
pub mod agreed;

pub use self::{
    schedule::{Backoff, Interval},
    supervision::{Failures, Tasks, attempt, restarting, spawn_part},
    thread::on_own_thread,
};
