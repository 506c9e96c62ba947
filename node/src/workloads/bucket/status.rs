//! The state of a cell's buckets, replicas and gateways.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    cell::{Description, Member},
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
        let (buckets, replicas, gateways) = tokio::join!(
            bocage_s3::summarise(Cell::new(self, app, None), prefix),
            join_all(replicas),
            join_all(gateways)
        );
        Ok(Status {
            buckets: buckets?,
            size_limit_bytes: size_limit(app),
            replicas,
            settled: !gateways.contains(&false),
        })
    }

    async fn is_current(self: &Arc<Self>, app: &Description, gateway: NodeId) -> bool {
        let served = timeout(STATUS_MAX, self.ask_value::<(u64, u64)>(gateway, Request::Revision(app.cell))).await;
        matches!(served, Ok(Ok((release, keys))) if release >= app.current && keys >= app.secrets.key_generation)
    }

    async fn replica_status(self: &Arc<Self>, app: &Description, member: &Member) -> ReplicaStatus {
        let reply = timeout(STATUS_MAX, self.ask_peer(member.node, Request::Member(app.cell, Message::Health))).await;
        let health = if let Ok(Ok(Reply::Health(health))) = reply { Some(health) } else { None };
        let state = match health {
            None => "unreachable",
            Some(it) if it.is_full => "full",
            Some(it) if it.missing_chunks > 0 || !member.votes => "repairing",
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
            snapshot_problem: app.data().and_then(|data| data.of(member.replica)?.snapshot_problem.clone()),
        }
    }
}
