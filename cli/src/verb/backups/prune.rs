//! `bocage backups prune`.

use std::time::Duration;

use bocage_api::time::wall;
use bocage_backup::{Pruned, Retention};
use bocage_client::{
    confirm::{self, Answer},
    failure::{Exit, Failure},
    invocation::Invocation,
    vault,
};
use clap::Args;
use serde_json::json;

use super::{Opened, Which, list::Backup, warn_of_bucket_settings};
use crate::{
    quantity::Time,
    say::{self, Results as _, period},
};

#[derive(Debug, Args)]
#[command(after_help = "The newest backup always stays, as do those that the point-in-time window needs.
An app's nodes prune by themselves, unless their key may not delete.")]
pub(crate) struct Prune {
    #[command(flatten)]
    which: Which,
    /// Keep the backups that are younger than this [default: as set for the app]
    #[arg(long, value_name = "TIME")]
    keep: Option<Time>,
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before deleting backups under a --keep that is not the app's
    #[arg(long, short)]
    yes: bool,
}

impl Prune {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let Opened { reader, app, .. } = self.which.open(at).await?;
        let usual = app.map(|it| it.1);
        let keep = self.keep.map(|it| it.0).or(usual).ok_or_else(|| {
            Failure::new(Exit::Usage, "keep", "a target does not say how long to keep backups")
                .next("add, for example, --keep 30d")
        })?;
        let newest = vault::backups(&reader).await?.entries.last().map(vault::label).transpose()?;
        let window = newest.unwrap_or_default().window;
        let (retention, writer, now) = (Retention::new(keep, window), reader.writer(""), wall().0);
        if !self.yes && !self.dry_run && usual.is_none_or(|usual| keep < usual) {
            confirm_loss(writer.prune(&retention, now, true).await?.backups.len(), keep)?;
        }
        let pruned = writer.prune(&retention, now, self.dry_run).await?;
        warn_of_bucket_settings(&reader).await;
        let backups = pruned.backups.iter().map(Backup::of).collect::<Result<Vec<_>, _>>()?;
        let verb = if self.dry_run { "Would delete" } else { "Deleted" };
        let done =
            format!("{verb} {}, and {} in all.", say::counted(backups.len(), "backup"), say::in_bytes(pruned.bytes));
        if let Some(damage) = pruned.damaged.first() {
            return Err(
                Failure::new(Exit::Partial, "damaged", format!("{}. {done}", damage.error)).next(Pruned::ADVICE)
            );
        }
        let result =
            json!({ "backups": backups, "changes": pruned.journals, "bytes": pruned.bytes, "dry_run": self.dry_run });
        at.say.result(&result, |_| format!("{}{done}\n", Backup::table(&backups)));
        if !window.is_zero() {
            at.say.step(format!("All that the restore window of {} needs stays.", period(window)));
        }
        Ok(())
    }
}

pub(super) fn confirm_loss(count: usize, keep: Duration) -> Result<(), Failure> {
    let effect = format!("permanently deletes {} older than {}", say::counted(count, "backup"), period(keep));
    if count == 0 || confirm::ask(&format!("This {effect}. Type prune to confirm: "), "prune")? == Answer::Yes {
        return Ok(());
    }
    Err(Failure::new(Exit::Usage, "unconfirmed", format!("this {effect}; nothing was changed"))
        .next("choose a longer --keep, or confirm with --yes"))
}
