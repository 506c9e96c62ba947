//! Chooses the node of an app that a request is for. Each function returns that node's prefix in the control API.

use bocage_api::words::{AppKind, Code};
use bocage_protocol::id::CellId;

use crate::{
    control::Control,
    failure::{Exit, Failure},
};

/// Nodes that are asked at once.
pub const PARALLEL_MAX: usize = 16;

pub fn prefix(cell: CellId, node: &str) -> String {
    format!("/v1/cells/{cell}/nodes/{node}")
}

/// The node of the given instance, or of the newest running or parked one.
pub async fn of_container(control: &Control, cell: CellId, instance: Option<u64>) -> Result<String, Failure> {
    let status = control.app_status(cell).await?;
    if status.kind() != AppKind::Container {
        return Err(Failure::new(Exit::Usage, "no-containers", format!("{} does not run containers", status.app)));
    }
    let chosen = status.instances.iter().rfind(|it| it.serves() && instance.is_none_or(|number| it.number == number));
    chosen.map(|it| prefix(cell, &it.node_id)).ok_or_else(|| {
        let which = instance.map(|number| format!(" {number}")).unwrap_or_default();
        Failure::new(Exit::NotFound, Code::NotRunning, format!("{} has no running instance{which}", status.app))
            .next(format!("see its instances: bocage status {}", status.app))
    })
}
