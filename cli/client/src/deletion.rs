//! Deletes an app, or a part of a group.

use std::time::{Duration, Instant};

use bocage_api::{
    app::{AppStatus, Applied},
    buckets::Status,
    deleted::{DeletedApp, DeletedCopy},
    words::{AppKind, Code},
};
use bocage_protocol::{
    cell::{TenantAction, rollout::Intent},
    id::CellId,
};

use crate::{
    authority::Owned,
    billing::books,
    control::Control,
    deployment,
    failure::{Exit, Failure},
    old_nodes, say,
    tenant::Tenant,
};

/// The wait for an app's nodes to confirm a purge.
const CONFIRMATIONS_MAX: Duration = Duration::from_secs(10);

pub const TOO_OLD: &str = "Some of its nodes are too old to keep a deleted app: they erase volumes and objects at once, \
                       and the rest after 7 days. You may not be able to undelete it.";

/// Erases an app without any output. Nodes that are too old for that only delete it.
pub async fn purge(control: &Control, tenant: &Tenant, cell: CellId) -> Result<(), Failure> {
    submit(control, tenant, cell, true).await.map(drop)
}

/// Deletes a tier without any output.
pub async fn part(app: &Owned, purges: bool) -> Result<(), Failure> {
    let Owned { control, tenant, cell } = app;
    let status = control.app_status(*cell).await?;
    if status.removed_ms.is_some() {
        return submit(control, tenant, *cell, purges).await.map(drop);
    }
    prepare(app, &status).await?;
    submit(control, tenant, *cell, purges).await?;
    books::keep_final(control, tenant.id(), &status.app).await;
    Ok(())
}

pub async fn submit(control: &Control, tenant: &Tenant, cell: CellId, purges: bool) -> Result<Applied, Failure> {
    let mut intent = Intent::default();
    intent.purges = purges;
    control.submit(cell, &tenant.change(Some(cell), TenantAction::Remove, intent)).await
}

pub async fn prepare(owned: &Owned, status: &AppStatus) -> Result<(), Failure> {
    let Owned { control, tenant, cell } = owned;
    // Other nodes find a deleted app only through its tenant's claim.
    if matches!(owned.authority().await, Ok(None)) {
        deployment::claim(control, tenant, *cell, status).await;
    }
    // The link belongs to the cell that answers for the name.
    if status.kind() == AppKind::Bucket && control.cell_of(tenant.id(), &status.app).await? == *cell {
        Box::pin(crate::buckets::storage::Account { control, tenant }.unlink(&status.app)).await?;
    }
    Ok(())
}

/// The cell refuses a locked bucket too, but by then the tenant-wide keys would have lost it.
pub async fn removable_buckets(
    control: &Control,
    cell: CellId,
    app: &str,
    knows_locks: bool,
) -> Result<Vec<String>, Failure> {
    let path = format!("/v1/cells/{cell}/buckets");
    let buckets = match control.get::<Status>(&path).await {
        Err(erased) if erased.exit == Exit::NotFound => Vec::new(),
        status => status?.buckets,
    };
    if buckets.iter().any(|it| it.object_lock) {
        if !knows_locks {
            let what = format!("{app} uses object lock, and some of its nodes are too old to check for locked objects");
            return Err(Failure::new(Exit::Conflict, Code::TooOld, what).next("ask their operators to upgrade"));
        }
        let lock: Option<String> = control.get(&format!("{path}/lock")).await.map_err(old_nodes::explain_old_node)?;
        if let Some(lock) = lock {
            return Err(Failure::new(
                Exit::Conflict,
                "locked",
                format!("cannot delete {app}: {}", say::printable(&lock)),
            )
            .next("delete it after that time, when its last lock ends"));
        }
    }
    Ok(buckets.into_iter().map(|it| it.bucket).collect())
}

pub async fn confirmations(control: &Control, cell: CellId) -> Vec<DeletedCopy> {
    let (began, mut nodes) = (Instant::now(), Vec::<DeletedCopy>::new());
    while (nodes.is_empty() || nodes.iter().any(|it| it.erased_ms.is_none())) && began.elapsed() < CONFIRMATIONS_MAX {
        tokio::time::sleep(Duration::from_millis(200)).await;
        nodes = control.probe(&format!("/v1/cells/{cell}/deletion")).await.map_or(nodes, |it: DeletedApp| it.nodes);
    }
    nodes
}
