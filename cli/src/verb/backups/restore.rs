//! `bocage backups restore`.

use std::path::PathBuf;

use bocage_api::operations::OperationState;
use bocage_backup::EntryId;
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
    restore::{self, InPlace, Source, directory, operation},
    vault::{Point, When},
};
use clap::Args;
use serde_json::{Value, json};

use super::Which;
use crate::{
    say::{self, Results as _},
    verb::{
        logs::Since,
        volumes::{self, Confirmed},
    },
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage backups restore s3://vault/shop                       the latest state, into this mesh
  bocage backups restore shop --name shop2 --at '2027-03-10 00:45'
  bocage backups restore shop --in-place --at '10m ago'
  bocage backups restore s3://vault/shop --to out --path volumes/data/config.json")]
pub(crate) struct Restore {
    #[command(flatten)]
    which: Which,
    /// The app to create, or to change with --in-place [default: the name in the backup]
    #[arg(long, value_name = "APP", conflicts_with = "to")]
    name: Option<String>,
    /// Restore this time, which is local unless it has a zone [default: the latest]
    #[arg(long, value_name = "TIME")]
    at: Option<Since>,
    /// Restore exactly this backup, without later changes
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    backup: Option<EntryId>,
    /// Replace the volumes of an existing app, and restart it
    #[arg(long, conflicts_with_all = ["to", "Placement"])]
    in_place: bool,
    /// Replace only this volume
    #[arg(long, value_name = "NAME", requires = "in_place", conflicts_with_all = ["to", "bucket"])]
    volume: Option<String>,
    /// With --in-place: also give the app's secrets the values that they have in the backup
    #[arg(long, requires = "in_place")]
    with_secrets: bool,
    /// Cancel the app's restore in place, unless it has finished
    #[arg(long, conflicts_with_all = ["name", "at", "backup", "to", "bucket", "Placement"])]
    cancel: bool,
    /// From a backup of `s3`: restore only this bucket, into a cell of its own
    #[arg(long, value_name = "NAME", conflicts_with_all = ["to", "in_place"])]
    bucket: Option<String>,
    #[command(flatten)]
    placement: restore::Placement,
    /// Unpack into this new or empty directory, without a mesh
    #[arg(long, value_name = "DIR", conflicts_with = "Placement")]
    to: Option<PathBuf>,
    /// Unpack only this file or directory, such as volumes/data/uploads (repeatable)
    #[arg(long, value_name = "PATH", requires = "to", conflicts_with_all = ["name", "in_place", "bucket"])]
    path: Vec<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Restore {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        if self.cancel {
            return self.cancel(at).await;
        }
        let when = self.at.map(volumes::past).transpose()?.map(When::At).or(self.backup.map(When::Backup));
        let opened = self.which.open(at).await?;
        let mut point = Point::find(opened.reader, when.unwrap_or(When::Latest)).await?;
        point.roots = opened.roots;
        let written_by = point.writing_release()?;
        if !self.in_place
            && let Some(mismatch) = point.newer_release().await?
        {
            say::warning(mismatch);
        }
        let (backup, time_ms) = (point.backup.id.to_string(), point.time_ms);
        let source = Source::of_backup(point).await?.only_bucket(self.bucket.clone())?;
        let original = say::printable(&source.capture.release.app);
        at.say
            .step(format!("restoring {original} as it was at {}, from backup {backup}", say::time_with_zone(time_ms)));
        let (mut result, shown) = if let Some(to) = &self.to {
            directory::unpack(&source, &self.path, to, at.say).await?;
            (json!({ "directory": to.to_string_lossy() }), to.display().to_string())
        } else if self.in_place {
            // A node wrote the name in the backup, so the one that was typed comes first.
            let app = self.name.clone().or(opened.app.map(|_| self.which.of.clone())).unwrap_or(original);
            self.replace_volumes(at, &source, app, time_ms, written_by).await?
        } else {
            let tenant = at.tenant_at_first_use()?;
            let live =
                restore::into_mesh(&at.control(&tenant)?, &tenant, &source, self.name.as_deref(), &self.placement)
                    .await?;
            at.say.step(format!("It has no backups yet: bocage backups set {} URL", live.app));
            (json!(live), live.url)
        };
        (result["backup"], result["time_ms"]) = (backup.into(), time_ms.into());
        at.say.result(&result, |_| format!("{shown}\n"));
        Ok(())
    }

    async fn replace_volumes(
        &self,
        at: &Invocation,
        source: &Source,
        name: String,
        time_ms: u64,
        written_by: u64,
    ) -> Result<(Value, String), Failure> {
        if source.capture.release.policy.volumes.is_empty() {
            return Err(Failure::new(
                Exit::Usage,
                "no-volumes",
                "only volumes are restored in place, and the backup has none",
            )
            .next("restore it as a new app: --name APP"));
        }
        let app = Owned::find(at, &name).await?;
        let (volume, with_secrets) = (self.volume.as_deref(), self.with_secrets);
        let restore = InPlace { app: &app, name: &name, source, time_ms, volume, with_secrets };
        let changed = restore.changed_secrets().await?;
        if !changed.is_empty() && !self.with_secrets {
            say::warning(format!(
                "these secrets have changed since the backup: {}. A database will expect its old password.\n\
                 To restore them too, add --with-secrets",
                changed.join(", ")
            ));
        }
        restore.other_release(written_by).await?.iter().for_each(say::warning);
        let effect = format!("replaces the data of {name} with that of {}", say::time_with_zone(time_ms));
        Confirmed { app: name.clone(), yes: self.yes }.confirm(&effect)?;
        let before = Box::pin(restore.run()).await?;
        if self.with_secrets && !changed.is_empty() {
            at.say.step(format!("restored the secrets {}", changed.join(", ")));
        }
        Ok((json!({ "previous": before }), volumes::replaced(&name, &before)))
    }

    async fn cancel(&self, at: &Invocation) -> Result<(), Failure> {
        let (app, name) = (Owned::find(at, &self.which.of).await?, &self.which.of);
        let running = operation::status(&app).await?.filter(|operation| operation.state != OperationState::Done);
        if running.is_none() {
            return Err(Failure::new(Exit::NotFound, "not-found", format!("{name} has no unfinished restore"))
                .next(format!("see what has happened: bocage events {name}")));
        }
        operation::close(&app).await?;
        let done = format!("Cancelled. If it was about to finish, `bocage events {name}` shows that it did.");
        at.say.done(&json!({ "app": name }), done);
        Ok(())
    }
}
