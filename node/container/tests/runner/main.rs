//! The runner with real runc. These tests need root, runc, iproute2, nftables, e2fsprogs, uidmap, tini and
//! busybox-static.
//!
//! Each test runs its runner in a new network namespace, so no packet can leave the test.

mod harness;

mod pods;
mod failures;
mod health;
mod options;
mod mounts;
mod layers;
mod exec;
mod isolation;
mod network;
mod hairpin;
mod volumes;
mod updates;
mod recovery;
mod rescue;
mod shutdown;
mod benchmark;
