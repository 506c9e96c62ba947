//! Gives a replica this daemon's own view of its app, and acts on what the replica finds.

use std::{sync::Arc, time::Duration};

use bocage_protocol::{
    attestation::Proof,
    cell::{Description, HostAction, Member, history::Incident, state::RULES_OF_INTEGRITY},
    codec,
    id::CellId,
};
use bocage_volume::{Desired, Error, GroupId, Guard, Node, Notice};
use tokio::{sync::Semaphore, time::sleep};

use super::{super::runner::EPOCHS_PER_LEASE, AGAIN, Volumes};
use crate::{apps::Host, control::warrant::Warrant, history::record_incident, runtime::BoxError};

/// Proofs and events that are being submitted. Every replica that sees a fault reports it.
const REPORTS_MAX: usize = 256;
/// The pause between two attempts to commit a proof doubles up to this.
const PAUSE_MAX: Duration = Duration::from_mins(10);

impl Volumes {
    pub(super) async fn configure_replica(
        &self,
        app: &Description,
        desired: Desired,
        has_left: bool,
    ) -> Result<(), Error> {
        let group = GroupId(app.cell.0);
        // Older rules do not publish the leases and copies that a guard needs.
        if has_left || app.data().is_some() {
            let mut guard = self.guard(app);
            guard.has_left = has_left;
            match self.client.configure_guarded(group, desired.clone(), guard).await {
                // An older service has no such call.
                Err(Error::Invalid(_)) => {}
                result => return result,
            }
        }
        self.client.configure(group, desired).await
    }

    fn guard(&self, app: &Description) -> Guard {
        let (mut guard, plan, data) =
            (Guard::new(&self.host.apps.keys), app.volume_plan(), app.data().unwrap_or_default());
        let desired =
            || app.members.iter().filter(|it| plan.voters.contains(&it.node) || plan.learners.contains(&it.node));
        guard.operators = desired().map(|it| (Node(it.node.0), it.operator.0)).collect();
        let holds = |member: &&Member| {
            data.of(member.replica).is_some_and(|it| it.votes && it.position.is_some_and(|at| at.0 == plan.epoch))
        };
        guard.holders = desired().filter(holds).map(|it| Node(it.node.0)).collect();
        let epoch = |lease: u64| lease.saturating_mul(EPOCHS_PER_LEASE);
        for lease in &app.leases {
            guard.writers.push((Node(lease.node.0), epoch(lease.instance.number)..=epoch(lease.instance.number)));
        }
        if app.policy.scale.max == 0 {
            let rescues = epoch(data.last_lease)..=epoch(data.last_lease).saturating_add(app.applied);
            guard.writers.extend(app.voters().map(|node| (Node(node.0), rescues.clone())));
        }
        guard
    }

    pub(super) async fn follow_notices(&self) {
        let reports = Arc::new(Semaphore::new(REPORTS_MAX));
        loop {
            match self.client.notice().await {
                Ok((group, Notice::Warrant(warrant))) => {
                    if let Err(error) = self.check_warrant(group, &warrant).await {
                        tracing::debug!(?group, %error, "cannot accept a peer's request to change volumes");
                    }
                }
                Ok((group, notice)) => {
                    let (host, Ok(place)) = (self.host.clone(), reports.clone().try_acquire_owned()) else { continue };
                    tokio::spawn(async move {
                        report(&host, CellId(group.0), notice).await;
                        drop(place);
                    });
                }
                Err(_) => sleep(AGAIN).await,
            }
        }
    }

    async fn check_warrant(&self, group: GroupId, warrant: &[u8]) -> Result<(), BoxError> {
        let app = self.host.apps.get(CellId(group.0)).await.ok_or("this node has left the app")?;
        let order = codec::decode::<Warrant>("warrant", warrant)?.verify(&app, &self.host.apps.node.keyring())?;
        // One replica with a hanging disk must not hold up the others.
        Ok(tokio::time::timeout(AGAIN, self.client.authorise(group, order)).await??)
    }
}

/// A proof that the cell does not take becomes an event that names nobody.
async fn report(host: &Arc<Host>, cell: CellId, notice: Notice) {
    let mut pause = AGAIN;
    while let Some(app) = host.apps.get(cell).await {
        let proof = match &notice {
            Notice::Proof(proof) if pause < PAUSE_MAX && app.rules >= RULES_OF_INTEGRITY => proof.clone(),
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
        sleep(pause).await;
        pause *= 2;
    }
}
