//! Tests through real FUSE mounts. They need root and `/dev/fuse`.
mod cluster;
mod files;
mod replication;
mod backups;
mod databases;
mod benchmarks;
