//! What happened to an app: its events, health, logs, metrics and the evidence of where it was held.
//!
//! The cell derives most events itself. `witness` and `crashes` add what only a daemon sees, and `webhook` delivers
//! them. `bocage_api` words them and judges health.

mod crashes;
pub mod logs;
pub(crate) mod visits;
pub(crate) mod log_copies;
pub(crate) mod samples;
pub(crate) mod webhook;
mod witness;
mod recorder;

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    cell::{
        Answer, Barrier, Description, Query,
        history::{Event, Incident},
    },
    command::{Command, Reply},
    id::CellId,
    refusal::{Code, Refusal},
};
use tokio::time::timeout;

use crate::{
    apps::Host,
    handle::{Ask, NodeHandle},
    outbound::Outbound,
    workloads::Workloads,
};

pub use bocage_api::evidence;

/// The time for a read from any one replica.
const READ_MAX: Duration = Duration::from_secs(10);

/// The background work, which never ends.
pub(crate) async fn run(workloads: Arc<Workloads>, outbound: Arc<Outbound>) {
    let host = &workloads.host;
    tokio::join!(
        witness::run(host),
        host.apps.control(Arc::new(recorder::Recorder)),
        crashes::run(host, &workloads.containers),
        webhook::run(host, outbound),
        visits::run(host),
        samples::run(&workloads),
        logs::run(host, &host.logs)
    );
}

/// Waits briefly for the event, and then keeps trying in the background. Older rules have no incidents.
pub(crate) async fn record_incident(host: &Arc<Host>, app: &Description, incident: Incident) {
    if app.rollout().is_some() {
        let (host, cell) = (host.clone(), app.cell);
        let recording = tokio::spawn(async move { host.apps.record(cell, incident.report()).await });
        let _ = timeout(Duration::from_secs(2), recording).await;
    }
}

/// Reads from one replica, this node's if it votes. It needs no quorum, and may be stale.
pub(crate) async fn read(node: &NodeHandle, cell: CellId, query: Query) -> Result<Answer, Refusal> {
    let read = Command::Read { cell, barrier: Barrier::AtLeast(0), queries: vec![query] };
    let Reply::Answered(mut answered) = node.ask(Ask::within(READ_MAX), read).await? else { return Err(unexpected()) };
    answered.answers.pop().ok_or_else(unexpected)
}

pub(crate) async fn events(node: &NodeHandle, cell: CellId, after: u64) -> Result<Vec<Event>, Refusal> {
    let Answer::Events(events) = read(node, cell, Query::Events(after)).await? else { return Err(unexpected()) };
    Ok(events)
}

fn unexpected() -> Refusal {
    Refusal::definite(Code::Unsupported, "unexpected response type from the app's replica")
}
