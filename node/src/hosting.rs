//! The parts of the workloads that other programs use.

pub use crate::workloads::container::runner;

/// Buckets' keys, settings and status.
pub mod buckets {
    pub use bocage_container::BUCKET_HOST;

    pub use crate::workloads::bucket::{
        HolderStatus, INDEX_DISK_BYTES, POOL, ReplicaStatus, SIZE_VARIABLE, ShardStatus, Status, keys,
    };
}

/// Scheduled jobs.
pub mod cron {
    pub use bocage_api::cron::Schedule;
}
