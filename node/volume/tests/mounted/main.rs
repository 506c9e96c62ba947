//! Tests through real FUSE mounts. They need root and `/dev/fuse`.
mod cluster;
mod files;
mod xattrs;
mod sparse;
mod replication;
mod backups;
mod restores;
mod history;
mod replays;
mod trash;
mod disks;
mod seeding;
mod sharing;
mod guarded;
mod tamper;
mod databases;
mod benchmarks;
