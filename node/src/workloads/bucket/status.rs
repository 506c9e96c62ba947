//! The state of a cell's buckets, replicas and gateways.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    cell::{
        Description, Member,
        shards::{Holder, SHARDS_NEEDED, SLOTS},
    },
    id::NodeId,
};
use bocage_s3::{Health, Message, Reply, Summary};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::{Buckets, cell::Cell, peers::Request, size_limit};

/// A bucket's node that takes longer is shown as unreachable.
const STATUS_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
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
    fn of(app: &Description) -> Option<Self> {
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

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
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

impl Buckets {
    pub(crate) async fn status(self: &Arc<Self>, app: &Description, prefix: &str) -> bocage_s3::Result<Status> {
        let replicas: Vec<_> = app.members.iter().map(|member| self.replica_status(app, member)).collect();
        let gateways: Vec<_> = app.leases.iter().map(|lease| self.is_current(app, lease.node)).collect();
        let flushes: Vec<_> = app.leases.iter().map(|lease| self.flush_problem(app, lease.node)).collect();
        let (buckets, replicas, gateways, flushes) = tokio::join!(
            bocage_s3::summarise(Cell::new(self, app, None), prefix),
            join_all(replicas),
            join_all(gateways),
            join_all(flushes)
        );
        Ok(Status {
            buckets: buckets?,
            size_limit_bytes: size_limit(app),
            replicas,
            settled: !gateways.contains(&false),
            shards: ShardStatus::of(app),
            index_problem: flushes.into_iter().flatten().next(),
        })
    }

    async fn flush_problem(self: &Arc<Self>, app: &Description, gateway: NodeId) -> Option<String> {
        timeout(STATUS_MAX, self.ask_value(gateway, Request::FlushProblem(app.cell))).await.ok()?.ok()?
    }

    async fn is_current(self: &Arc<Self>, app: &Description, gateway: NodeId) -> bool {
        let served = timeout(STATUS_MAX, self.ask_value::<(u64, u64)>(gateway, Request::Revision(app.cell))).await;
        matches!(served, Ok(Ok((release, keys))) if release >= app.current && keys >= app.secrets.key_generation)
    }

    async fn replica_status(self: &Arc<Self>, app: &Description, member: &Member) -> ReplicaStatus {
        let reply = timeout(STATUS_MAX, self.ask_peer(member.node, Request::Member(app.cell, Message::Health))).await;
        let health = if let Ok(Ok(Reply::Health(health))) = reply { Some(health) } else { None };
        let has_segments =
            app.shards().is_some_and(|it| it.reports.get(&member.node).is_some_and(|it| it.fewest.is_some()));
        let is_returning = has_segments && app.cold_after().is_none();
        let data = app.data().unwrap_or_default();
        let report = data.of(member.replica);
        let state = match health {
            None => "unreachable",
            Some(it) if it.is_full || report.is_some_and(super::refuses_uploads) => "full",
            Some(it) if it.missing_chunks > 0 || !member.votes || is_returning => "repairing",
            Some(it) if it.doubts > 0 => "checking",
            Some(_) => "complete",
        };
        let Health { stored_bytes, missing_chunks, repaired_chunks, .. } = health.unwrap_or_default();
        ReplicaStatus {
            node_id: member.node.to_string(),
            operator: member.operator_name.clone(),
            jurisdiction: member.jurisdiction.to_string(),
            state: state.into(),
            stored_bytes,
            missing_chunks,
            repaired_chunks,
            snapshot_problem: report.and_then(|report| report.snapshot_problem.clone()),
        }
    }
}
