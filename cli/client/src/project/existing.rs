//! What a deploy would replace.

use bocage_api::rollout::{Contents, FullStatus};
use bocage_protocol::{cell::Release, id::CellId};

use crate::{
    control::Control, failure::Failure, group::Group, old_nodes::unless_too_old, project::Project, tenant::Tenant,
};

pub struct Existing {
    pub cell: CellId,
    pub full: FullStatus,
    /// With the scale in force. `None`, like `contents`, if the node is too old to show it to this caller.
    pub release: Option<Release>,
    pub contents: Option<Contents>,
}

impl Existing {
    pub async fn find(control: &Control, tenant: &Tenant, project: &Project) -> Result<Option<Self>, Failure> {
        let Some(app) = Self::without_contents(control, tenant, &project.manifest().app).await? else {
            return Ok(None);
        };
        let path = format!("/v1/cells/{}/contents", app.cell);
        // A manifest replaces the contents, so it can be deployed even if those are lost.
        let contents = match control.probe(&path).await {
            None if !project.has_manifest() => unless_too_old(control.get(&path).await)?,
            // A compose file's defaults depend on them, so one lost answer is not enough.
            None if project.images().next().is_some() => control.get(&path).await.ok(),
            found => found,
        };
        Ok(Some(Self { contents, ..app }))
    }

    pub async fn without_contents(control: &Control, tenant: &Tenant, name: &str) -> Result<Option<Self>, Failure> {
        let Some(app) = control.app(tenant.id(), name).await? else { return Ok(None) };
        let cell: CellId = app.cell.parse().expect("a node names cells by their ids");
        let full = control.full_status(cell).await?;
        Ok(Some(Self { cell, full, release: unless_too_old(control.current_release(cell).await)?, contents: None }))
    }

    /// Adds the tiers' services to the contents, so that a compose file's defaults do not depend on how it is split.
    pub async fn include_tiers(&mut self, group: &Group) {
        let Some(Contents { containers: Some(app), options, .. }) = &mut self.contents else { return };
        let options = options.get_or_insert_default();
        for tier in group.listed() {
            let contents = tier.app.control.get(&format!("/v1/cells/{}/contents", tier.app.cell)).await;
            let Ok(Contents { containers: Some(mut other), options: Some(theirs), .. }) = contents else { continue };
            other.services.retain(|it| app.service(&it.name).is_none());
            app.services.extend(other.services);
            app.ingress = app.ingress.take().or(other.ingress);
            app.release_command = app.release_command.take().or(other.release_command);
            options.services.extend(theirs.services);
            options.values.extend(theirs.values);
            options.templates.extend(theirs.templates);
        }
    }
}
