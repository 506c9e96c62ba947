//! The state of a cell's buckets, replicas and shards.

use bocage_formats::bucket::Summary;
use bocage_protocol::cell::{
    Description,
    shards::{Holder, SHARDS_NEEDED, SLOTS},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The app whose cell has a tenant's tenant-wide keys and the buckets they create. It is too short for a bucket's name.
pub const POOL: &str = "s3";

/// In the release's environment: the most bytes that the tenant wants stored.
pub const SIZE_VARIABLE: &str = "SIZE_BYTES";

/// What each replica reserves for the index and its log. The cell adds the objects' size.
pub const INDEX_DISK_BYTES: u64 = 128 << 20;

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = BucketStatus)]
#[non_exhaustive]
pub struct Status {
    #[schema(value_type = Vec<Object>)]
    pub buckets: Vec<Summary>,
    pub size_limit_bytes: Option<u64>,
    pub replicas: Vec<ReplicaStatus>,
    /// Every gateway serves the current release and keys.
    pub settled: bool,
    /// Null unless the tenant wants cold objects coded, or some still are.
    #[serde(default)]
    pub shards: Option<ShardStatus>,
    /// Why a gateway cannot move the index to disk.
    #[serde(default)]
    pub index_problem: Option<String>,
}

/// A bucket's cold data, as a quorum of its voters has reported it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = BucketShards)]
#[non_exhaustive]
pub struct ShardStatus {
    /// The age from which an object is coded. Null while the data returns to the replicas.
    pub cold_after_seconds: Option<u64>,
    /// The data in the shards, including deleted objects that have not been collected.
    pub coded_bytes: u64,
    /// The size of all six slots' shards.
    pub stored_bytes: u64,
    /// The fewest available shards of any data, of six. Four are needed. Null while nothing is coded.
    pub fewest: Option<u8>,
    pub holders: Vec<HolderStatus>,
    /// Why nothing is coded, or a faulty holder stays.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = BucketHolder)]
#[non_exhaustive]
pub struct HolderStatus {
    /// From 1 to 6. A slot has a second holder while the first is being replaced.
    pub slot: u8,
    pub node_id: String,
    pub operator: String,
    pub jurisdiction: String,
    /// `complete`, `filling` or `unconfirmed`, or a fault: `leaving`, `misplaced`, `full`, `unreachable`, `missing` or
    /// `altered`.
    pub state: String,
}

impl ShardStatus {
    #[doc(hidden)]
    pub fn of(app: &Description) -> Option<Self> {
        let (cold_after, voters) = (app.cold_after(), app.voters().collect::<Vec<_>>());
        let shards = app.shards().unwrap_or_default();
        let holder = |it: &Holder| {
            let confirms =
                voters.iter().filter_map(|by| shards.reports.get(by)).filter(|by| by.complete.contains(&it.number));
            let state = match shards.fault(it, &voters, &app.policy) {
                Some(fault) => fault.name(),
                None if confirms.count() > voters.len() / 2 => "complete",
                None if shards.is_successor(it) => "filling",
                None => "unconfirmed",
            };
            HolderStatus {
                slot: it.slot + 1,
                node_id: it.at.node.to_string(),
                operator: it.at.operator.clone(),
                jurisdiction: it.at.jurisdiction.to_string(),
                state: state.into(),
            }
        };
        let mut holders: Vec<_> = shards.holders.iter().map(holder).collect();
        holders.sort_by_key(|it| it.slot);
        let problem = if app.shards().is_none() {
            Some("nothing is coded until all of the bucket's voters are upgraded")
        } else if holders.is_empty() {
            Some("nothing is coded until seven operators at seven sites within the bucket's home have room")
        } else {
            let is_vacant = !shards.vacancies(&voters, &app.policy).is_empty();
            is_vacant.then_some("a holder awaits a successor. If that lasts, the bucket's home needs another operator")
        };
        (cold_after.is_some() || !holders.is_empty()).then(|| Self {
            cold_after_seconds: cold_after.map(|it| it.as_secs()),
            coded_bytes: shards.slot_bytes.saturating_mul(SHARDS_NEEDED.into()),
            stored_bytes: shards.slot_bytes.saturating_mul(SLOTS.into()),
            fewest: shards.fewest(&voters),
            holders,
            problem: problem.map(Into::into),
        })
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = BucketReplica)]
#[non_exhaustive]
pub struct ReplicaStatus {
    pub node_id: String,
    pub operator: String,
    pub jurisdiction: String,
    /// `complete`, `checking`, `repairing`, `full` or `unreachable`.
    pub state: String,
    /// Bytes on disk, including garbage.
    pub stored_bytes: u64,
    /// Chunks of which it found no copy.
    pub missing_chunks: u64,
    /// Chunks repaired since the node started.
    pub repaired_chunks: u64,
    /// What is wrong with its snapshots.
    pub snapshot_problem: Option<String>,
}
