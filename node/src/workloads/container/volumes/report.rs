//! Turns the condition of the runner's replica into a data report.

use std::time::Duration;

use bocage_protocol::{
    cell::{
        Description,
        data::{DataReport, DataState},
    },
    time::Timestamp,
};
use bocage_volume::{Client, Condition, Error, GroupId, ReplicaState, Status};
use tokio::time::timeout;

use super::super::Runner;

use bocage_api::copies::RUNNER_SILENT;

/// A runner that takes longer to describe a replica counts as unavailable.
const CONDITION_MAX: Duration = Duration::from_secs(3);
/// A write of this size is refused whole, so a small volume is full before its last per cent.
const WRITE_BYTES: u64 = 256 << 10;
const SERVICE_SILENT: &str = "its volume service does not answer";

pub(crate) async fn of(runner: Option<&Runner>, app: &Description) -> DataReport {
    let Some(Runner { volumes, liveness, .. }) = runner else { return unavailable(None) };
    let mut report = tokio::select! {
        biased;
        () = liveness.volume_service.silence() => unavailable(Some(SERVICE_SILENT)),
        report = of_replica(&volumes.client, app) => report,
    };
    if liveness.runner.is_silent() && !report.state.is_broken() {
        (report.state, report.problem) = (DataState::Unavailable, Some(RUNNER_SILENT.into()));
    }
    report
}

/// With a `problem`, the reporter commits it at once.
fn unavailable(problem: Option<&str>) -> DataReport {
    let mut report = DataReport::default();
    (report.state, report.problem) = (DataState::Unavailable, problem.map(str::to_owned));
    report
}

async fn of_replica(client: &Client, app: &Description) -> DataReport {
    let ask = async {
        let group = GroupId(app.cell.0);
        let condition = match client.condition(group).await {
            Err(Error::Invalid(_)) => client.status(group).await.map(|status| of_old_runner(status, app)),
            condition => condition,
        };
        if matches!(condition, Err(Error::NotFound(_))) { Some(Condition::default()) } else { condition.ok() }
    };
    let Ok(Some(it)) = timeout(CONDITION_MAX, ask).await else { return unavailable(None) };
    let mut report = DataReport::default();
    let it = in_epoch(it, app.volume_epoch());
    report.state = match it.state {
        ReplicaState::Current => DataState::Current,
        ReplicaState::Behind => DataState::Behind,
        ReplicaState::Copying => DataState::Copying,
        ReplicaState::Full => DataState::Full,
        _ => DataState::Failed,
    };
    let time = |seconds: u64| Timestamp(seconds.saturating_mul(1_000));
    (report.problem, report.snapshot_problem) = (it.problem, it.snapshot_problem);
    (report.position, report.copied_permille, report.free_bytes) = (it.position, it.copied_permille, it.free_bytes);
    (report.votes, report.has_leader, report.writer_leads) = (it.votes, it.has_leader, it.writer_leads);
    (report.current_at, report.newest_snapshot) = (it.current_at.map(time), it.newest_snapshot.map(time));
    for volume in it.volumes {
        report.stored_bytes += volume.used;
        let is_full = volume.size.saturating_sub(volume.used) < WRITE_BYTES.min(volume.size / 10);
        let percent = if is_full { 100 } else { volume.used.saturating_mul(100) / volume.size.max(1) };
        report.used_percent.insert(volume.name, percent.min(100) as u8);
    }
    report
}

/// Replicas that return after a recovery can form a quorum of the old epoch, and take themselves to be current.
pub(super) fn in_epoch(mut it: Condition, epoch: u64) -> Condition {
    if it.position.is_some_and(|position| position.0 < epoch) {
        (it.votes, it.has_leader, it.writer_leads, it.current_at) = (false, false, false, None);
        if it.state == ReplicaState::Current {
            it.state = ReplicaState::Behind;
        }
    }
    it
}

/// A runner that has not been restarted since release 0.2.0 has only a status, without the position of its log.
fn of_old_runner(status: Status, app: &Description) -> Condition {
    let mut it = Condition::default();
    it.position = (!status.replicas.is_empty()).then(|| (app.volume_epoch(), 0, 0));
    it.state = match it.position {
        Some(_) if status.caught_up => ReplicaState::Current,
        Some(_) => ReplicaState::Behind,
        None => ReplicaState::Copying,
    };
    it.votes = status.replicas.iter().any(|replica| replica.voter && !status.peers.contains(&replica.node));
    (it.has_leader, it.volumes) = (status.leader.is_some(), status.volumes);
    it
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_from_before_a_recovery_is_never_current() {
        let mut copy = Condition::default();
        (copy.state, copy.position, copy.has_leader, copy.current_at) =
            (ReplicaState::Current, Some((1, 5, 90)), true, Some(7));
        for (epoch, expected) in [(1, (ReplicaState::Current, true, Some(7))), (2, (ReplicaState::Behind, false, None))]
        {
            let seen = in_epoch(copy.clone(), epoch);
            assert_eq!((seen.state, seen.has_leader, seen.current_at), expected);
        }
    }
}
