//! Acts on what this node's volume replicas find: it verifies their peers' warrants, and commits proofs.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    attestation::Proof,
    cell::{HostAction, history::Incident, state::RULES_OF_INTEGRITY},
    codec,
    id::CellId,
    internal::operation::Operation,
    time::Timestamp,
};
use bocage_task::internal::Backoff;
use bocage_volume::{Client, GroupId, Notice};
use tokio::{sync::Semaphore, time::sleep};

use super::warrant::Warrant;
use crate::{
    apps::Host, backups::operation::permit::Permit, history::record_incident, runtime::BoxError, workloads::Workloads,
};

const AGAIN: Duration = Duration::from_secs(2);
/// Proofs and events that are being submitted. Every replica that sees a fault reports it.
const REPORTS_MAX: usize = 256;
/// The pause between two attempts to commit a proof doubles up to this.
const PAUSE_MAX: Duration = Duration::from_mins(10);

pub(crate) async fn run(workloads: Arc<Workloads>) {
    let Ok(runner) = workloads.containers.runner() else { return std::future::pending().await };
    let (host, client) = (&workloads.host, &runner.volumes.client);
    let reports = Arc::new(Semaphore::new(REPORTS_MAX));
    loop {
        match client.notice().await {
            Ok((group, Notice::Warrant(warrant))) => {
                if let Err(error) = check_warrant(host, client, group, &warrant).await {
                    tracing::debug!(?group, %error, "cannot accept a peer's request to change volumes");
                }
            }
            Ok((group, notice)) => {
                let (host, Ok(place)) = (host.clone(), reports.clone().try_acquire_owned()) else { continue };
                tokio::spawn(async move {
                    report(&host, CellId(group.0), notice).await;
                    drop(place);
                });
            }
            Err(_) => sleep(AGAIN).await,
        }
    }
}

async fn check_warrant(host: &Host, client: &Client, group: GroupId, warrant: &[u8]) -> Result<(), BoxError> {
    let app = host.apps.get(CellId(group.0)).await.ok_or("this node has left the app")?;
    let order = if let Ok(permit) = codec::decode::<Permit>("permit", warrant) {
        Operation::of(&app).and_then(|operation| permit.order(app.cell, &operation)).ok_or("no such operation runs")?
    } else {
        codec::decode::<Warrant>("warrant", warrant)?.verify(&app, &host.apps.node.keyring())?
    };
    // One replica with a hanging disk must not hold up the others.
    Ok(tokio::time::timeout(AGAIN, client.authorise(group, order)).await??)
}

/// A proof that the cell does not take becomes an event that names nobody.
async fn report(host: &Arc<Host>, cell: CellId, notice: Notice) {
    let mut backoff = Backoff::new(AGAIN, PAUSE_MAX);
    while let Some(app) = host.apps.get(cell).await {
        let proof = match &notice {
            Notice::Proof(proof) if backoff.pause() < PAUSE_MAX && app.rules >= RULES_OF_INTEGRITY => proof.clone(),
            Notice::HistoryLost { before_ms, reason } => {
                let lost = Incident::HistoryLost { before: Timestamp(*before_ms), reason: reason.clone() };
                return record_incident(host, &app, lost).await;
            }
            _ => return record_incident(host, &app, Incident::VolumesDiverged).await,
        };
        match host
            .apps
            .report(&app, HostAction::Annotate { key: Proof::KEY.into(), expected: 0, value: proof.into() })
            .await
        {
            Ok(()) => return,
            Err(error) => tracing::warn!(%cell, %error, "cannot commit the proof of a volume replica's fault"),
        }
        backoff.wait().await;
    }
}
