//! What a deploy would replace.

use bocage_node::control::rollout::{Contents, FullStatus};
use bocage_protocol::{cell::Release, id::CellId};

use crate::{
    control::Control,
    failure::{Exit, Failure},
    project::Project,
    tenant::Tenant,
};

pub(crate) struct Existing {
    pub(crate) cell: CellId,
    pub(crate) full: FullStatus,
    /// With the scale in force. `None`, like `contents`, if the node is too old to show it to this caller.
    pub(crate) release: Option<Release>,
    pub(crate) contents: Option<Contents>,
}

impl Existing {
    pub(crate) async fn find(control: &Control, tenant: &Tenant, project: &Project) -> Result<Option<Self>, Failure> {
        let Some(app) = control.app(tenant.id(), &project.manifest().app).await? else { return Ok(None) };
        let cell: CellId = app.cell.parse().expect("a node names cells by their ids");
        let (full, path) = (control.full_status(cell).await?, format!("/v1/cells/{cell}/contents"));
        // A manifest replaces the contents, so it can be deployed even if those are lost.
        let contents = match control.probe(&path).await {
            None if !project.has_manifest() => unless_too_old(control.get(&path).await)?,
            // A compose file's defaults depend on them, so one lost answer is not enough.
            None if project.images().next().is_some() => control.get(&path).await.ok(),
            found => found,
        };
        Ok(Some(Self { cell, full, release: unless_too_old(control.current_release(cell).await)?, contents }))
    }
}

fn unless_too_old<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.code == "no-control" || failure.exit == Exit::Unauthorised => Ok(None),
        result => result.map(Some),
    }
}
