//! The control API as both ends know it: its types, how they derive from an app's state, signed requests and key files.
//!
//! It has no server and starts no task. Other programs use these items through `bocage_node`. The paths in this crate
//! may change in any release.
#![forbid(unsafe_code)]
#![expect(clippy::must_use_candidate, reason = "most functions are public only for the daemon")]

// Files, keys and requests.
pub mod time;
pub mod directory;
pub mod durable;
mod owners;
pub mod keyfile;
pub mod sealing;
pub mod signing;
pub mod access;
pub mod sealed;
pub mod problem;

// What happened to an app, and how it is.
pub mod events;
pub mod cron;
pub mod billing;
pub mod wording;
pub mod evidence;
pub mod incidents;
pub mod health;

// The bodies of requests and responses.
pub mod app;
pub mod plan;
pub mod copies;
pub mod backups;
pub mod operations;
pub mod group_operations;
pub mod contracts;
pub mod rollout;
pub mod cache;
pub mod changes;
pub mod recover;
pub mod deleted;
pub mod domains;
pub mod addresses;
pub mod transfers;
pub mod volumes;
pub mod buckets;
pub mod bucket_keys;
pub mod bandwidth;
pub mod traffic;
pub mod samples;
pub mod visits;
pub mod node;
pub mod roll;
pub mod shares;
pub mod claims;
pub mod whatif;
pub mod words;

// What a backup holds beside an app's data.
pub mod settings;
pub mod backup_format;
