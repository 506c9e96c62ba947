//! All of a tenant's apps and buckets, live and deleted, in every mesh that it has logged in to.

use bocage_api::words::Code;

use crate::{
    authority::Owned, control::Control, deleted, invocation::Invocation, logins, target::Target, tenant::Tenant,
};

/// Apps that a command on all of them works on concurrently.
pub const APPS_AT_ONCE: usize = 8;

pub struct Holding {
    pub name: String,
    pub app: Owned,
    pub is_deleted: bool,
}

/// `first`, and one way into each of the tenant's other meshes.
pub async fn meshes(at: &Invocation, tenant: &Tenant, first: Option<Control>) -> Vec<Control> {
    let mut logins = logins::available();
    logins.retain(|login| login.tenant == tenant.id());
    if let Some(first) = &first {
        logins.retain(|login| Target::mesh(&login.access) != first.target);
        if !logins.is_empty()
            && let Ok(node) = first.status().await
        {
            logins.retain(|login| login.access.mesh.to_string() != node.mesh);
        }
    }
    let others = logins.iter().map(|login| at.control_at(Target::mesh(&login.access), Some(tenant.signer())));
    first.into_iter().chain(others).collect()
}

/// Leaves out erased apps. Also returns the reasons why the list may be incomplete.
pub async fn list(tenant: &Tenant, meshes: &[Control]) -> (Vec<Holding>, Vec<String>) {
    let (mut all, mut problems) = (Vec::new(), Vec::new());
    for control in meshes {
        let holding = |name, cell, is_deleted| Holding { name, app: Owned::new(control, tenant, cell), is_deleted };
        match control.apps(tenant.id(), None).await {
            Ok(live) => {
                all.extend(live.into_iter().filter_map(|app| Some(holding(app.app, app.cell.parse().ok()?, false))));
            }
            Err(failure) => {
                problems.push(format!("cannot list your apps at {}: {}", control.target, failure.what));
                continue;
            }
        }
        match deleted::list(control, tenant.id(), None).await {
            Ok(deleted) => {
                let kept = deleted.into_iter().filter(|app| app.erased_ms.is_none());
                all.extend(kept.map(|app| holding(app.app, app.cell, true)));
            }
            Err(failure) if failure.code() == Code::TooOld => {}
            Err(failure) => {
                problems.push(format!("cannot list your deleted apps at {}: {}", control.target, failure.what));
            }
        }
    }
    (all, problems)
}
