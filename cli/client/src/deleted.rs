//! Finds a tenant's deleted apps.

use bocage_api::deleted::DeletedApp;
use bocage_protocol::id::{CellId, TenantId};

use crate::{
    control::{Control, encode},
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
};

/// Newest first. `app` is a name or a cell ID.
pub async fn list(control: &Control, tenant: TenantId, app: Option<&str>) -> Result<Vec<DeletedApp>, Failure> {
    let app = app.map(|app| format!("&app={}", encode(app))).unwrap_or_default();
    control.get(&format!("/v1/deleted?tenant={tenant}{app}")).await.map_err(explain_old_node)
}

/// The live app of this name or cell ID, or else the newest deleted one.
pub async fn cell_of(control: &Control, tenant: TenantId, app: &str) -> Result<CellId, Failure> {
    find(control, tenant, app, |_| true).await
}

/// Like [`cell_of`], but a deleted app that still has its data comes before a newer one that was erased.
pub async fn kept_cell_of(control: &Control, tenant: TenantId, app: &str) -> Result<CellId, Failure> {
    find(control, tenant, app, |deleted| deleted.erased_ms.is_none()).await
}

async fn find(
    control: &Control,
    tenant: TenantId,
    app: &str,
    is_preferred: fn(&DeletedApp) -> bool,
) -> Result<CellId, Failure> {
    match control.cell_of(tenant, app).await {
        Err(failure) if failure.exit == Exit::NotFound => {
            let all = list(control, tenant, Some(app)).await.unwrap_or_default();
            all.iter().find(|deleted| is_preferred(deleted)).or(all.first()).map(|deleted| deleted.cell).ok_or(failure)
        }
        found => found,
    }
}
