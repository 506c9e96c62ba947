//! Short simulations, each with what must come of it. All are one program: linking a machine for each of them took longer than they run.
#[path = "../common/mod.rs"]
mod common;

mod billing;
mod controllers;
mod rollouts;
mod round_trips;
mod converge;
mod countries;
mod crowd;
mod pauses;
mod placing_crowd;
mod cut;
mod dominance;
mod elastic;
mod engine;
mod experiments;
mod far;
mod faults;
mod ground;
mod homes;
mod hunts;
mod keys;
mod liars;
mod looked_at;
mod measures;
mod members;
mod mesh;
mod mixed;
mod overcharging;
mod bucketed;
mod shards;
#[cfg(any(debug_assertions, feature = "planted"))]
mod planted;
mod policies;
mod prices;
mod recover;
mod releases;
mod results;
mod scenarios;
mod secrets;
mod cached;
mod coded;
mod sleepers;
mod validate;
mod volumes;
mod reserves;

/// As that of the CLI: with the system's they take longer.
#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;
