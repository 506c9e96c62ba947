//! `bocage backups`: copies of an app at an S3 service outside the mesh.

mod set;
mod containment;
mod now;
mod list;
mod verify;
mod prune;
mod restore;

use std::{fmt::Write as _, path::PathBuf, time::Duration};

use bocage_api::{backups::BackupStatus, words::Code};
use bocage_backup::Reader;
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
    vault::{Keys, Location},
};
use clap::{Args, Subcommand};

use crate::say::{self, period};

pub(super) use self::set::resume;

#[derive(Debug, Subcommand)]
pub(crate) enum Backups {
    /// Back an app or bucket up on a schedule, starting now
    Set(set::Set),
    /// Stop making backups, and leave those that exist
    Unset(set::Unset),
    /// Make a backup, and wait for it
    Now(now::Now),
    /// List the backups at a target
    #[command(alias = "ls")]
    List(Which),
    /// Download, decrypt and check all backups
    Verify(Which),
    /// Delete the backups that have expired
    Prune(prune::Prune),
    /// Restore a backup as a new app, in place, or into a directory
    Restore(restore::Restore),
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// An app or bucket, or its target: `s3://BUCKET/PREFIX`, which needs the AWS_* variables and no mesh
    #[arg(value_name = "APP|URL")]
    of: String,
    #[command(flatten)]
    keys: Recovery,
}

#[derive(Debug, Args)]
#[group(skip)]
struct Recovery {
    /// Decrypt with this recovery kit, recovery key or earlier tenant key (repeatable)
    #[arg(long = "recovery-key", value_name = "FILE")]
    files: Vec<PathBuf>,
}

struct Opened {
    reader: Reader,
    target: String,
    roots: Option<bocage_protocol::codec::Blob>,
    /// If an app was named: that app, and how long its backups are kept.
    app: Option<(Owned, Duration)>,
}

impl Backups {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Set(set) => set.run(at).await,
            Self::Unset(unset) => unset.run(at).await,
            Self::Now(now) => now.run(at).await,
            Self::List(which) => list::run(at, which.open(at).await?).await,
            Self::Verify(which) => verify::run(at, which.open(at).await?).await,
            Self::Prune(prune) => prune.run(at).await,
            Self::Restore(restore) => Box::pin(restore.run(at)).await,
        }
    }
}

impl Which {
    async fn open(&self, at: &Invocation) -> Result<Opened, Failure> {
        let keys = Keys::load(at, &self.keys.files)?;
        let (location, app) = if self.of.contains([':', '/']) {
            (Location::from_env(&self.of)?.located().await?, None)
        } else {
            let found = async {
                let app = Owned::find(at, &self.of).await?;
                Ok((app.backup_access(&self.of).await?, app))
            };
            let (access, app) = Box::pin(found).await.map_err(|failure: Failure| match failure.exit {
                Exit::Unauthorised => failure,
                _ if failure.code() == Code::NoBackups => {
                    failure.next("switch them on with `bocage backups set`, or name the URL of earlier ones")
                }
                _ => {
                    failure.next("name the target instead, which needs neither the app nor a mesh: s3://BUCKET/PREFIX")
                }
            })?;
            let keep = access.keep;
            (access.into(), Some((app, keep)))
        };
        let target = location.target.to_string();
        let reader = location.open(&keys).await.map_err(|failure| match &app {
            Some(_) if failure.code() == Code::TargetDenied => failure.next(format!(
                "the app's stored credentials were used. Set the AWS_* variables, and replace them: bocage backups set \
                 {} {target}",
                self.of
            )),
            _ => failure,
        })?;
        if let Some(present) = at.tenant().ok().and_then(|tenant| keys.present_only(&tenant))
            && location.open(&present).await.is_err_and(|failure| failure.code() == Code::WrongKey)
        {
            say::warning(format!(
                "your present key does not open these backups. To add it: bocage backups set APP {target}"
            ));
        }
        Ok(Opened { reader, target, roots: location.roots, app })
    }
}

/// Call it after any deletion, which may be the only sign that the bucket keeps versions.
async fn warn_of_bucket_settings(reader: &Reader) {
    for hazard in bocage_backup::internal::hazards(reader).await {
        say::warning(hazard);
    }
}

/// One line for `status`. Any problem is part of the app's health.
pub(super) fn describe(status: &BackupStatus) -> String {
    let [every, keep] = [status.every_seconds, status.keep_seconds].map(|it| period(Duration::from_secs(it)));
    let mut text = format!("{}, to {} every {every}, kept for {keep}", status.state, status.target);
    if let Some(last) = &status.last {
        let _ = write!(text, "; the newest is from {}", say::time(last.time_ms));
        if let Some(until) = status.archived_until_ms.filter(|until| *until > last.time_ms) {
            let _ = write!(text, ", with changes until {}", say::time(until));
        }
    }
    say::printable(&text)
}
