//! What the `bocage` command does, without its output: connections, logins, projects, operations and their watcher.
//!
//! It prints nothing, and reports through the [`terminal`] that a program attaches. A module imports only from those
//! declared before it, which `.ci/modules.py` checks. This crate is for the CLI, and may change in any release.
#![doc(hidden)]
#![forbid(unsafe_code)]
#![expect(clippy::must_use_candidate, clippy::return_self_not_must_use, reason = "it is public only for the CLI")]

// Reports, failures and files.
pub mod terminal;
pub mod say;
pub mod mistake;
pub mod failure;
pub mod confirm;
pub mod progress;
pub mod folders;
pub mod dotenv;

// Connections, logins and keys.
pub mod connection;
pub mod demos;
pub mod logins;
pub mod remote;
pub mod target;
pub mod control;
pub mod old_nodes;
pub mod endpoints;
pub mod streams;
pub mod changes;
pub mod upload;
pub mod kit;
pub mod tenant;
pub mod invocation;
pub mod whose;
pub mod authority;

// Reading an app.
pub mod away;
pub mod copies;
pub mod difference;
pub mod recovery;
pub mod status;
pub mod services;
pub mod addresses;
pub mod deleted;
pub mod holdings;
pub mod kit_upkeep;
pub mod billing;
pub mod group;
pub mod volumes;
pub mod holders;

// Projects.
pub mod catalog;
pub mod project;
pub mod ceiling;

// Changing an app.
pub mod rollout;
pub mod secrets;
pub mod deployment;
pub mod buckets;
pub mod deletion;
pub mod bundle;
pub mod vault;
pub mod regroup;
pub mod restore;
mod group_rollback;
mod domain_moves;
pub mod review;
