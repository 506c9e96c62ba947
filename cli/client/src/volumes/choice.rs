//! Chooses the replica that a command uses.

use std::time::{Duration, Instant};

use bocage_api::{app::AppStatus, volumes::FullVolumes};
use bocage_protocol::id::CellId;
use futures::{StreamExt as _, stream::FuturesOrdered};

use crate::{
    control::{Control, hosts},
    failure::{Exit, Failure},
    say, status,
};

/// Covers an election, and the creation of a new app's volumes.
const REPLICA_WAIT_MAX: Duration = Duration::from_secs(30);
/// After this long without a current replica, a read uses the newest copy.
const CURRENT_WAIT_MAX: Duration = Duration::from_secs(8);
const AGAIN: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
pub enum Wanted<'a> {
    Current,
    /// A current one, or else the newest.
    Readable,
    /// The one at this operator, or on this node.
    Named(&'a str),
    /// A current one whose history has this time.
    Covering(u64),
}

/// Returns the node's prefix in the control API, and what it reports.
pub async fn choose(control: &Control, cell: CellId, wanted: Wanted<'_>) -> Result<(String, FullVolumes), Failure> {
    let began = Instant::now();
    loop {
        let status =
            status::current(control, cell, matches!(wanted, Wanted::Readable | Wanted::Named(_))).await?.status;
        let ask = async |node: &str| {
            let path = hosts::prefix(cell, node);
            control
                .long_poll::<FullVolumes>(&format!("{path}/volumes"), Duration::ZERO)
                .await
                .map(|state| (path, state))
        };
        let (mut answers, mut stale) =
            (nodes(&status, wanted)?.into_iter().map(ask).collect::<FuturesOrdered<_>>(), Vec::new());
        let (asked, mut denials) = (answers.len(), Vec::new());
        while let Some(answer) = answers.next().await {
            let (path, state) = match answer {
                Ok(answer) => answer,
                Err(failure) => {
                    denials.extend((failure.exit == Exit::Unauthorised).then_some(failure));
                    continue;
                }
            };
            if state.seen.current
                && status.volumes.iter().all(|name| state.seen.volumes.iter().any(|it| it.name == *name))
                && !matches!(wanted, Wanted::Covering(time) if state.history.is_none_or(|it| it.from_ms > time))
            {
                return Ok((path, state));
            }
            stale.push((path, state));
        }
        // One node cannot lock the tenant out of the others.
        if denials.len() == asked
            && let Some(denial) = denials.pop()
        {
            return Err(denial);
        }
        if status.volumes.is_empty() && stale.is_empty() {
            return Err(Failure::new(Exit::NotFound, "no-volumes", format!("{} has no volumes", status.app))
                .next("add [volumes.NAME] with a path to its manifest, or a named volume to its compose file"));
        }
        if matches!(wanted, Wanted::Covering(_)) && stale.iter().any(|(_, state)| state.seen.current) {
            let current = stale.iter().filter(|(_, state)| state.seen.current);
            return Err(not_covered(
                &status.app,
                current.filter_map(|(_, state)| state.history).map(|it| it.from_ms).min(),
            ));
        }
        stale.retain(|(_, state)| {
            (!state.seen.volumes.is_empty() && state.copy.is_some())
                || (matches!(wanted, Wanted::Named(_)) && !state.retained.is_empty())
        });
        let newest = stale
            .into_iter()
            .max_by_key(|(_, state)| state.copy.as_ref().map(|it| (it.position, it.complete_until_ms)));
        match (wanted, newest) {
            (Wanted::Named(_), Some(copy)) => return Ok(copy),
            (Wanted::Named(name), None) => {
                return Err(Failure::new(
                    Exit::NotFound,
                    "no-copy",
                    format!("{name} has no readable copy, or does not answer"),
                )
                .next(format!("see the other replicas: bocage volumes list {}", status.app)));
            }
            (Wanted::Readable, Some(copy)) if began.elapsed() > CURRENT_WAIT_MAX => return Ok(copy),
            _ if began.elapsed() > REPLICA_WAIT_MAX => {
                return Err(Failure::new(
                    Exit::Failed,
                    "unreachable",
                    format!("the volumes of {} have no quorum", status.app),
                )
                .next(format!("see which copies are left: bocage recover {} --look", status.app)));
            }
            _ => tokio::time::sleep(AGAIN).await,
        }
    }
}

fn not_covered(app: &str, oldest_ms: Option<u64>) -> Failure {
    let what = match oldest_ms {
        Some(oldest) => {
            format!("the history of {app} begins at {}", say::time_with_zone(oldest.next_multiple_of(1_000)))
        }
        None => format!("{app} has no history, which takes restore.window in its manifest, or backups"),
    };
    Failure::new(Exit::NotFound, "not-covered", what)
        .next(format!("use a snapshot from `bocage volumes list {app}`, or `bocage backups restore {app}`"))
}

/// The leader first.
fn nodes<'a>(status: &'a AppStatus, wanted: Wanted<'_>) -> Result<Vec<&'a str>, Failure> {
    let mut replicas: Vec<_> = status.cells.iter().flat_map(|cell| &cell.replicas).collect();
    replicas.sort_by_key(|it| status.cells.iter().all(|cell| cell.leader.as_ref() != Some(&it.node_id)));
    if let Wanted::Named(name) = wanted {
        let all: Vec<_> = replicas.iter().map(|it| say::printable(&it.operator)).collect();
        replicas.retain(|it| it.operator == name || it.node_id == name || say::short(&it.node_id) == name);
        if replicas.is_empty() {
            return Err(Failure::new(
                Exit::NotFound,
                "not-found",
                format!("{} has no replica at {name:?}", status.app),
            )
            .next(format!("use one of: {}", all.join(", "))));
        }
    }
    Ok(replicas.into_iter().map(|it| &it.node_id[..]).collect())
}
