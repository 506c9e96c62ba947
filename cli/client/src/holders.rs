//! Finds a node that can send an app's state and data.

use bocage_api::backup_format::STATE;
use bocage_protocol::id::CellId;

use crate::{
    control::{Control, hosts},
    failure::{Exit, Failure},
    status, streams,
    volumes::{choice::Wanted, replica},
};

/// The prefix of the member that has the best copy of the app's data.
pub async fn holder(control: &Control, cell: CellId, at_ms: Option<u64>) -> Result<String, Failure> {
    let status = status::current(control, cell, true).await?.status;
    if !status.volumes.is_empty() || at_ms.is_some() {
        return Ok(replica::Replica::find(control, cell, at_ms.map_or(Wanted::Readable, Wanted::Covering)).await?.node);
    }
    if let Some(leader) = status.cells.iter().find_map(|cell| cell.leader.as_ref()) {
        return Ok(hosts::prefix(cell, leader));
    }
    let mut last = Failure::new(Exit::Failed, "unreachable", format!("no node of {} answers", status.app));
    for replica in status.cells.iter().flat_map(|cell| &cell.replicas) {
        let node = hosts::prefix(cell, &replica.node_id);
        match state_at(control, &node).await {
            Ok(_) => return Ok(node),
            Err(failure) => last = failure,
        }
    }
    Err(last)
}

/// An encoded capture with the CRDT stores.
pub async fn state_at(control: &Control, node: &str) -> Result<Vec<u8>, Failure> {
    streams::read_all(STATE, control.download(&format!("{node}/parts/{STATE}")).await?).await
}
