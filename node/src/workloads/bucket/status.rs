//! The state of a cell's buckets, replicas and gateways.

use std::{sync::Arc, time::Duration};

use bocage_formats::fill;
use bocage_protocol::{
    cell::{Description, Member},
    id::NodeId,
};
use bocage_s3::{Health, Message, Reply};
use futures::future::join_all;
use tokio::time::timeout;

use super::{Buckets, cell::Cell, peers::Request, size_limit};

pub use bocage_api::buckets::{HolderStatus, ReplicaStatus, ShardStatus, Status};

/// A bucket's node that takes longer is shown as unreachable.
const STATUS_MAX: Duration = Duration::from_secs(3);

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
        Ok(fill!(Status {
            buckets: buckets?,
            size_limit_bytes: size_limit(app),
            replicas,
            settled: !gateways.contains(&false),
            shards: ShardStatus::of(app),
            index_problem: flushes.into_iter().flatten().next(),
        }))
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
        fill!(ReplicaStatus {
            node_id: member.node.to_string(),
            operator: member.operator_name.clone(),
            jurisdiction: member.jurisdiction.to_string(),
            state: state.into(),
            stored_bytes,
            missing_chunks,
            repaired_chunks,
            snapshot_problem: report.and_then(|report| report.snapshot_problem.clone()),
        })
    }
}
