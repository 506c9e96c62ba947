//! `bocage volumes`: an app's replicated directories and their snapshots.

mod restore;
mod save;
mod trash;

use std::{fmt::Write as _, fs::File, path::PathBuf};

use bocage_api::{volumes::VolumeAction, words::CopyState};
use bocage_client::{
    confirm::{self, Answer},
    control::Control,
    copies,
    failure::{Exit, Failure},
    invocation::Invocation,
    volumes::{choice::Wanted, download, replica::Replica},
};
use bocage_protocol::id::CellId;
use clap::{Args, Subcommand};
use serde_json::json;

use self::save::save;
use super::logs::Since;
use crate::{
    quantity,
    say::{self, Results as _},
    terminal,
};

pub(crate) use restore::{past, replaced};

#[derive(Debug, Subcommand)]
pub(crate) enum Volumes {
    /// List an app's volumes, their replicas and their snapshots
    List {
        #[command(flatten)]
        of: Whose,
        /// Show what the replica at this operator or node holds
        #[arg(long, value_name = "OPERATOR")]
        replica: Option<String>,
    },
    /// Enlarge a volume without a restart
    Extend {
        #[command(flatten)]
        of: Whose,
        /// Volume name
        volume: String,
        /// New size, such as 10GiB
        size: quantity::Bytes,
    },
    /// Take a snapshot of all of an app's volumes
    Snapshot(Whose),
    /// Replace an app's volumes with a snapshot or an earlier moment, and restart it
    Restore(restore::Restore),
    /// Download a volume as a tar archive
    Export {
        #[command(flatten)]
        of: Whose,
        /// Volume name
        volume: String,
        /// Output file, or - for stdout
        #[arg(default_value = "-")]
        file: PathBuf,
        /// Export this snapshot and not the current contents
        #[arg(long, value_name = "N")]
        snapshot: Option<u64>,
        /// Export the contents at this time, within the app's restore.window
        #[arg(long, value_name = "TIME", conflicts_with_all = ["snapshot", "retained"])]
        at: Option<Since>,
        /// Read the copy at this operator or node, even if it is out of date
        #[arg(long, value_name = "OPERATOR")]
        replica: Option<String>,
        /// Read the copy on the node given by --node, which may have left the app in a recovery
        #[arg(long, conflicts_with = "replica")]
        retained: bool,
    },
    /// Replace a volume with a tar archive, and restart the app
    Import {
        #[command(flatten)]
        of: Confirmed,
        /// Volume name
        volume: String,
        /// Uncompressed tar archive, or - for stdin
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Reset a volume to the release's initial files, keeping its contents in a snapshot
    Empty {
        #[command(flatten)]
        of: Confirmed,
        /// Volume name [default: all mounted volumes]
        volume: Option<String>,
    },
    /// Delete a volume that is no longer mounted, or a snapshot
    Rm {
        #[command(flatten)]
        of: Confirmed,
        /// Volume name
        #[arg(required_unless_present = "snapshot")]
        volume: Option<String>,
        /// Snapshot number
        #[arg(long, value_name = "N", conflicts_with = "volume")]
        snapshot: Option<u64>,
        /// Erase the volume now instead of in 7 days, even if it is already deleted
        #[arg(long, conflicts_with = "snapshot")]
        purge: bool,
        /// Go through the replica at this operator or node, which retains the snapshot
        #[arg(long, value_name = "OPERATOR", conflicts_with = "volume")]
        replica: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Whose {
    /// App name
    app: String,
}

#[derive(Debug, Args)]
pub(crate) struct Confirmed {
    /// App name
    pub(super) app: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
}

impl Confirmed {
    pub(super) fn confirm(&self, effect: &str) -> Result<(), Failure> {
        if self.yes
            || matches!(
                confirm::ask(&format!("This {effect}. Type the app's name to confirm: "), &self.app)?,
                Answer::Yes
            )
        {
            return Ok(());
        }
        Err(Failure::new(Exit::Usage, "unconfirmed", format!("this {effect}; nothing was changed"))
            .next("confirm with --yes"))
    }
}

impl Volumes {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = match &self {
            Self::List { of, .. } | Self::Snapshot(of) | Self::Extend { of, .. } | Self::Export { of, .. } => &of.app,
            Self::Restore(restore) => return Box::pin(restore.run(at)).await,
            Self::Import { of, .. } | Self::Empty { of, .. } | Self::Rm { of, .. } => &of.app,
        };
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        if let Self::Export { volume, file, snapshot, retained: true, .. } = &self {
            // An app without any reachable member can be named by its cell.
            let cell = control.cell_of(tenant.id(), app).await.or_else(|failure| app.parse().or(Err(failure)))?;
            return save(file, async |to| download::retained(&control, cell, volume, *snapshot, to).await).await;
        }
        let wanted = match &self {
            Self::List { replica: Some(name), .. }
            | Self::Rm { replica: Some(name), .. }
            | Self::Export { replica: Some(name), .. } => Wanted::Named(name),
            Self::Export { at: Some(time), .. } => Wanted::Covering(past(*time)?),
            Self::List { .. } | Self::Export { .. } => Wanted::Readable,
            _ => Wanted::Current,
        };
        let replica = Replica::find(&control, control.cell_of(tenant.id(), app).await?, wanted).await?;
        let replaced = |before: bocage_api::volumes::Snapshot| {
            at.say.done(&json!({ "previous": before }), replaced(app, &before));
        };
        match &self {
            Self::List { .. } => {
                trash::list(&replica).await;
                replica.warn_of_unmounted(app);
            }
            Self::Extend { volume, size: quantity::Bytes(size), .. } => {
                replica.extend(&tenant, volume, *size).await?;
                at.say.done(
                    &json!({ "volume": volume, "size_bytes": size }),
                    format!("{volume} now has {}.", say::in_bytes(*size)),
                );
            }
            Self::Snapshot(_) => at.say.result(&replica.snapshot().await?, |it| format!("snapshot {}\n", it.id)),
            Self::Restore(_) => unreachable!("it has returned above"),
            Self::Export { volume, file, at: Some(time), .. } => {
                save(file, async |to| replica.export_at(volume, time.0, to).await).await?;
            }
            Self::Export { volume, file, snapshot, .. } => {
                save(file, async |to| replica.export(volume, *snapshot, to).await).await?;
            }
            Self::Import { of, volume, file } => {
                if file.is_dir() {
                    return Err(Failure::new(
                        Exit::Usage,
                        "import",
                        format!("{} is a directory, not an archive", file.display()),
                    )
                    .next("pack its contents first: tar -cf data.tar -C DIRECTORY ."));
                }
                let source = if file == "-" { terminal::standard_input() } else { File::open(file) };
                let source = source.map_err(|error| Failure::io(file.display(), &error))?;
                of.confirm(&format!("replaces everything in volume {volume} of {app}"))?;
                replaced(replica.import(volume, tokio::fs::File::from(source)).await?);
            }
            Self::Empty { of, volume } => {
                let mounted = replica.state.seen.volumes.iter().filter(|it| it.mounted).map(|it| &it.name[..]);
                let names: Vec<_> = volume.as_deref().map_or_else(|| mounted.collect(), |name| vec![name]);
                let Some((first, others)) = names.split_first() else {
                    return Err(
                        Failure::new(Exit::Usage, "no-volumes", format!("{app} mounts no volume")).next("name one")
                    );
                };
                of.confirm(&format!("takes a snapshot, then deletes everything in {} of {app}", names.join(" and ")))?;
                let before = replica.empty(first).await?;
                for name in others {
                    replica.empty(name).await?;
                }
                replaced(before);
            }
            Self::Rm { of, volume: Some(volume), purge: true, .. } => {
                trash::purge(&replica, &tenant, of, volume).await?;
            }
            Self::Rm { of, volume: Some(volume), .. } => trash::delete(&replica, &tenant, of, volume).await?,
            Self::Rm { of, snapshot, .. } => {
                let snapshot = snapshot.expect("a volume or a snapshot is required");
                of.confirm(&format!("deletes snapshot {snapshot} of {app}"))?;
                replica.act::<()>(&VolumeAction::DeleteSnapshot { snapshot }).await?;
                at.say.done(&json!({ "deleted": snapshot }), format!("Deleted snapshot {snapshot}."));
            }
        }
        Ok(())
    }
}

fn shown(
    bocage_api::volumes::FullVolumes { seen: state, copies, history, retained, .. }: &bocage_api::volumes::FullVolumes,
) -> String {
    let volumes =
        state.volumes.iter().map(|it| [it.name.clone(), say::in_bytes(it.size_bytes), say::in_bytes(it.used_bytes)]);
    let replicas = state.replicas.iter().map(|it| {
        let copy = copies.iter().rfind(|copy| copy.node_id == it.node_id);
        let reported = copies::state(copies, &it.node_id);
        let state = match copy.zip(reported.as_deref()) {
            _ if it.current => "up to date",
            Some((copy, reported)) if copy.state() != CopyState::Current => reported,
            _ if state.snapshots.is_empty() => "behind or unreachable",
            _ => "copying snapshots, behind or unreachable",
        };
        [it.role.clone(), it.operator.as_deref().unwrap_or("(leaving)").into(), say::short(&it.node_id), state.into()]
    });
    let mut text = say::table(["VOLUME", "SIZE", "USED"], volumes)
        + "\n"
        + &say::table(["REPLICA", "OPERATOR", "NODE", "STATE"], replicas);
    let tables = [("SNAPSHOT", &state.snapshots), ("RETAINED SNAPSHOT", retained)];
    for (title, snapshots) in tables.into_iter().filter(|it| !it.1.is_empty()) {
        let rows = snapshots.iter().map(|it| {
            [
                it.id.to_string(),
                say::time(it.taken_ms),
                say::in_bytes(it.size_bytes),
                if it.automatic { "automatic" } else { "manual" }.into(),
            ]
        });
        let _ = write!(text, "\n{}", say::table([title, "TAKEN", "SIZE", "KIND"], rows));
    }
    if let Some(history) = history {
        let _ = writeln!(
            text,
            "\nThe volumes can be restored to any second since {}.",
            say::time(history.from_ms.next_multiple_of(1_000))
        );
    }
    text
}

/// For after a rollback, which may go to a release from before a volume.
pub(super) async fn warn_of_unmounted(control: &Control, cell: CellId, app: &str) {
    if control.app_status(cell).await.is_ok_and(|status| !status.volumes.is_empty())
        && let Ok(replica) = Replica::find(control, cell, Wanted::Current).await
    {
        replica.warn_of_unmounted(app);
    }
}
