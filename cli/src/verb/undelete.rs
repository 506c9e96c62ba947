//! `bocage undelete APP`: copies a deleted app or bucket into a new one, or brings back a deleted volume.

use bocage_api::deleted::DeletedApp;
use bocage_client::{
    authority::Owned,
    deleted,
    failure::{Exit, Failure},
    invocation::Invocation,
    restore::{self, Source},
    volumes::{choice::Wanted, replica::Replica},
};
use clap::Args;
use serde_json::json;

use super::backups;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage undelete shop
  bocage undelete shop --name shop2
  bocage undelete shop --volume uploads")]
pub(crate) struct Undelete {
    /// App or bucket name
    app: String,
    /// Bring it back under this name
    #[arg(long)]
    name: Option<String>,
    /// Which one, as listed by `bocage apps --deleted` [default: the newest]
    #[arg(long, value_name = "ID")]
    cell: Option<String>,
    /// Bring back this deleted volume of a live app
    #[arg(long, value_name = "NAME", conflicts_with_all = ["cell", "Placement"])]
    volume: Option<String>,
    #[command(flatten)]
    placement: restore::Placement,
}

impl Undelete {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        if let Some(volume) = &self.volume {
            let (cell, name) = (control.cell_of(tenant.id(), &self.app).await?, self.name.as_ref().unwrap_or(volume));
            Replica::find(&control, cell, Wanted::Current).await?.undelete(&tenant, volume, name).await?;
            let text =
                format!("Volume {name} is back. To mount it, add it to the manifest or compose file and deploy.");
            at.say.done(&json!({ "volume": name }), text);
            return Ok(());
        }
        let DeletedApp { app, cell, deleted_ms, may_be_incomplete, .. } =
            self.choose(deleted::list(&control, tenant.id(), Some(&self.app)).await?)?;
        let name = self.name.as_ref().unwrap_or(&app);
        at.say.step(format!("copying {app} (cell {}), deleted {}", cell.short(), say::time(deleted_ms.unwrap_or(0))));
        if may_be_incomplete {
            say::warning(
                "some of its nodes were too old to keep volumes and objects, so this fails if no copy is left",
            );
        }
        let (source, deleted) =
            (Box::pin(Source::of_app(&control, &tenant, cell, None)).await?, Owned::new(&control, &tenant, cell));
        let resume = async |copy: &Owned| backups::resume(at, &deleted, copy, &app, name).await;
        let live =
            Box::pin(restore::into_mesh_with(&control, &tenant, &source, Some(name), &self.placement, resume)).await?;
        at.say.result(&live, |live| format!("{}\n", live.url));
        at.say.step(format!(
            "The deleted copy stays until it expires. To erase it now: bocage rm {} --purge",
            cell.short()
        ));
        Ok(())
    }

    fn choose(&self, mut all: Vec<DeletedApp>) -> Result<DeletedApp, Failure> {
        all.retain(|it| self.cell.as_ref().is_none_or(|id| [it.cell.short(), it.cell.to_string()].contains(id)));
        let app = &self.app;
        // It may be the newest.
        if let Some(silent) = all.iter().find(|it| it.deleted_ms.is_none()) {
            let what = format!("no node of the deleted {app} (cell {}) answers", silent.cell.short());
            return Err(
                Failure::new(Exit::Failed, "unreachable", what).next("try again, or choose another with --cell")
            );
        }
        let erased = all.iter().find_map(|it| it.erased_ms);
        all.into_iter().find(|it| it.erased_ms.is_none()).ok_or_else(|| match erased {
            Some(at) => Failure::new(Exit::NotFound, "erased", format!("{app} was erased at {}", say::time(at)))
                .next("if it has backups, use: bocage backups restore"),
            None => Failure::new(Exit::NotFound, "not-found", format!("no deleted app matches {app:?}"))
                .next("list them with: bocage apps --deleted"),
        })
    }
}
