//! The segment store: a crash-safe log of Raft entries, snapshots and keyed state, as a state machine without I/O.
#![forbid(unsafe_code)]

pub mod store;
