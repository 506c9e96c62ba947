//! Tests of the public API, on real directories and streams.

mod common;
mod tree;
mod store;
mod collect;
mod set;
mod transfer;
mod slow;
