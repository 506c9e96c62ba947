//! Chooses the node of an app that a request is for. Each function returns that node's prefix in the control API.

use std::time::{Duration, Instant};

use bocage_node::control::volumes::Volumes;
use bocage_protocol::id::CellId;

use crate::{
    changes::Changes,
    control::Control,
    failure::{Exit, Failure},
};

/// Covers an election, and the creation of a new app's volumes.
const REPLICA_WAIT_MAX: Duration = Duration::from_secs(30);

pub(crate) fn prefix(cell: CellId, node: &str) -> String {
    format!("/v1/cells/{cell}/nodes/{node}")
}

/// The node of the given instance, or of the newest running or parked one.
pub(crate) async fn of_container(control: &Control, cell: CellId, instance: Option<u64>) -> Result<String, Failure> {
    let status = control.app_status(cell).await?;
    if status.kind != "container" {
        return Err(Failure::new(Exit::Usage, "no-containers", format!("{} does not run containers", status.app)));
    }
    let chosen = status.instances.iter().rfind(|it| it.serves() && instance.is_none_or(|number| it.number == number));
    chosen.map(|it| prefix(cell, &it.node_id)).ok_or_else(|| {
        let which = instance.map(|number| format!(" {number}")).unwrap_or_default();
        Failure::new(Exit::NotFound, "not-running", format!("{} has no running instance{which}", status.app))
            .next(format!("see its instances: bocage status {}", status.app))
    })
}

/// A replica of the app's volumes that is up to date, and what it reports.
pub(crate) async fn of_volumes(control: &Control, cell: CellId) -> Result<(String, Volumes), Failure> {
    let (began, mut changes) = (Instant::now(), Changes::of_app(cell));
    loop {
        let status = control.app_status(cell).await?;
        let mut has_replica = false;
        let leaders = status.cells.iter().flat_map(|cell| &cell.leader);
        for node in leaders.chain(status.cells.iter().flat_map(|cell| &cell.replicas).map(|it| &it.node_id)) {
            let prefix = prefix(cell, node);
            let Some(volumes) = control.probe::<Volumes>(&format!("{prefix}/volumes")).await else { continue };
            has_replica = true;
            if volumes.current && status.volumes.iter().all(|name| volumes.volumes.iter().any(|it| it.name == *name)) {
                return Ok((prefix, volumes));
            }
        }
        if status.volumes.is_empty() && !has_replica {
            return Err(Failure::new(Exit::NotFound, "no-volumes", format!("{} has no volumes", status.app))
                .next("add [volumes.NAME] with a path to its manifest, or a named volume to its compose file"));
        }
        if began.elapsed() > REPLICA_WAIT_MAX {
            return Err(Failure::new(
                Exit::Failed,
                "unreachable",
                format!("the volumes of {} have no quorum", status.app),
            )
            .next("ask the operators in `bocage status` to check their runners"));
        }
        changes.wait_for_effect(control).await;
    }
}
