//! `bocage rm APP`: deletes an app or a bucket, or erases it at once.

use bocage_api::{
    app::Applied,
    deleted::{DeletedApp, DeletedCopy},
    time::wall,
    words::{AppKind, Code},
};
use bocage_client::{
    authority::Owned,
    confirm::{self, Answer},
    control::Control,
    deleted,
    deletion::{TOO_OLD, confirmations, removable_buckets},
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
    old_nodes,
    regroup::removal,
};
use bocage_protocol::{
    cell::{REMOVAL_GRACE, state::RULES_OF_DELETION},
    id::{CellId, TenantId},
};
use clap::Args;
use serde::Serialize;

use crate::say::{self, Results as _};

#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// App name or cell ID
    pub(super) app: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Erase its data now instead of in 7 days, even if it is already deleted
    #[arg(long)]
    pub(super) purge: bool,
}

#[derive(Serialize)]
struct Removed {
    #[serde(flatten)]
    applied: Applied,
    app: String,
    cell: CellId,
    buckets: Vec<String>,
    /// The tiers that were deleted with it.
    parts: Vec<String>,
    purged: bool,
    /// Null after a purge, and if its nodes are too old to keep it.
    kept_until_ms: Option<u64>,
    /// Only after a purge.
    nodes: Vec<DeletedCopy>,
}

impl Rm {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        self.remove(at, false).await
    }

    pub(super) async fn remove(self, at: &Invocation, only_bucket: bool) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let cell = self.find(&control, tenant.id()).await?;
        let status = control.app_status(cell).await?;
        let (app, is_bucket, is_live) =
            (status.app.clone(), status.kind() == AppKind::Bucket, status.removed_ms.is_none());
        let is_kept = old_nodes::has_rules(&status, RULES_OF_DELETION);
        if only_bucket && !is_bucket {
            return Err(Failure::new(Exit::NotFound, "not-found", format!("you have no bucket {app:?}"))
                .next("see `bocage bucket list` and `bocage apps --deleted`"));
        }
        if self.purge && !is_kept {
            return Err(Failure::new(
                Exit::Conflict,
                Code::TooOld,
                format!("some nodes of {app} are too old to purge it"),
            )
            .next("ask their operators to upgrade, or delete it without --purge"));
        }
        let buckets = if is_bucket { removable_buckets(&control, cell, &app, is_kept).await? } else { Vec::new() };
        let owned = Owned::new(&control, &tenant, cell);
        Group::reject_tier(&owned, "rm").await?;
        let tiers = removal::dependants(&owned, self.purge).await?;
        let parts: Vec<_> = tiers.iter().map(|it| it.name.clone()).collect();
        let what = match &buckets[..] {
            [] if !parts.is_empty() => format!("{app} with {}", parts.join(", ")),
            [] => app.clone(),
            [only] if *only == app => format!("bucket {app}"),
            all => format!("{app} with {} ({})", say::counted(all.len(), "bucket"), say::printable(&all.join(", "))),
        };
        self.confirm(&what, is_kept)?;
        let kept_until_ms = (is_kept && !self.purge).then(|| (wall() + REMOVAL_GRACE).0);
        let applied = Box::pin(removal::delete(&owned, &tiers, self.purge)).await?;
        if is_live {
            bocage_client::billing::books::keep_final(&control, tenant.id(), &app).await;
        }
        let nodes = if self.purge { confirmations(&control, cell).await } else { Vec::new() };
        let removed = Removed { applied, app, cell, buckets, parts, purged: self.purge, kept_until_ms, nodes };
        at.say.done(&removed, removed.shown(&what));
        Ok(())
    }

    /// A purge cannot be undone, so it never chooses between apps that share a name.
    async fn find(&self, control: &Control, tenant: TenantId) -> Result<CellId, Failure> {
        let live = control.cell_of(tenant, &self.app).await;
        if !self.purge || live.as_ref().is_err_and(|failure| failure.exit != Exit::NotFound) {
            return live;
        }
        let deleted = deleted::list(control, tenant, Some(&self.app)).await?;
        let when = |it: &DeletedApp| format!("deleted {}", it.deleted_ms.map_or_else(|| "earlier".into(), say::time));
        let kept = deleted.iter().filter(|it| it.erased_ms.is_none()).map(|it| (it.cell, when(it)));
        let running = live.iter().filter(|cell| deleted.iter().all(|it| it.cell != **cell));
        match &running.map(|cell| (*cell, "live".to_owned())).chain(kept).collect::<Vec<_>>()[..] {
            [] => deleted.first().map_or(live, |erased| Ok(erased.cell)),
            [(cell, _)] => Ok(*cell),
            all => {
                let all: Vec<_> = all.iter().map(|(cell, state)| format!("{} ({state})", cell.short())).collect();
                let what = format!("several apps are named {}: {}; nothing was changed", self.app, all.join(", "));
                Err(Failure::new(Exit::Usage, "ambiguous", what).next("name one by its cell: bocage rm CELL --purge"))
            }
        }
    }

    fn confirm(&self, what: &str, is_kept: bool) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        let (effect, flag) = match (self.purge, is_kept) {
            (true, _) => ("All its data is erased now, and that cannot be undone.", " --purge"),
            (false, true) => ("It stops now, and its data is kept for 7 days.", ""),
            (false, false) => (TOO_OLD, ""),
        };
        let app = &self.app;
        let problem = match confirm::ask(&format!("This deletes {what}. {effect}\nType {app} to confirm: "), app)? {
            Answer::Yes => return Ok(()),
            Answer::Other => "the name does not match".into(),
            Answer::Nobody => format!("deleting {what} needs confirmation, but stdin is not a terminal"),
        };
        Err(Failure::new(Exit::Usage, "unconfirmed", format!("{problem}; nothing was changed"))
            .next(format!("to skip confirmation: bocage rm {app} --yes{flag}")))
    }
}

impl Removed {
    fn shown(&self, what: &str) -> String {
        let (app, cell) = (&self.app, self.cell.short());
        if let Some(until) = self.kept_until_ms.map(say::time) {
            let data = match &self.buckets[..] {
                [] => "release, secrets, stores and volumes",
                [only] if only == app => "objects and keys",
                _ => "tenant-wide keys are revoked. Its objects",
            };
            return format!(
                "Deleted {what}. Its {data} are kept for 7 days, until {until}, and count against your disk quota.\n\
                 To bring it back: bocage undelete {app}\nTo erase it now: bocage rm {cell} --purge"
            );
        }
        if !self.purged {
            return format!("Deleted {what}. {TOO_OLD}");
        }
        let nodes = self.nodes.iter().map(|it| {
            let state = it.erased_ms.map_or("has not confirmed yet, and erases it when it can", |_| "has erased it");
            format!("  {} (node {}) {state}", say::printable(&it.operator), it.node_id.short())
        });
        format!(
            "Purged {what}.\n{}Backups outside the mesh and export files are not touched.\n\
             For the signed confirmations, within 30 days: bocage evidence {cell}",
            say::lines(&nodes.collect::<Vec<_>>())
        )
    }
}
