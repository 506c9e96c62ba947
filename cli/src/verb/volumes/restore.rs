//! `bocage volumes restore`.

use bocage_api::{
    time::wall,
    volumes::{Snapshot, VolumeAction},
};
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
    restore,
    volumes::{choice::Wanted, replica::Replica},
};
use clap::Args;
use serde_json::json;

use super::Confirmed;
use crate::{
    say::{self, Results as _},
    verb::logs::Since,
};

#[derive(Debug, Args)]
#[command(mut_group("Placement", |group| group.requires("name")))]
#[command(after_help = "Examples:
  bocage volumes restore shop 3
  bocage volumes restore shop --at '2027-03-10 00:45:12'
  bocage volumes restore shop --at '10m ago' --name shop2")]
pub(crate) struct Restore {
    #[command(flatten)]
    of: Confirmed,
    /// Snapshot number
    #[arg(required_unless_present = "at")]
    snapshot: Option<u64>,
    /// A time within the app's restore.window, which is local unless it has a zone
    #[arg(long, value_name = "TIME", conflicts_with = "snapshot")]
    at: Option<Since>,
    /// Restore only this volume
    #[arg(long)]
    volume: Option<String>,
    /// Take the data from the replica at this operator or node
    #[arg(long, value_name = "OPERATOR", conflicts_with = "name")]
    replica: Option<String>,
    /// With --at: leave the app as it is, and create this one from its current release
    #[arg(long, value_name = "APP", conflicts_with_all = ["snapshot", "volume"])]
    name: Option<String>,
    #[command(flatten)]
    placement: restore::Placement,
}

impl Restore {
    pub(super) async fn run(&self, at: &Invocation) -> Result<(), Failure> {
        let (app, time) = (&self.of.app, self.at.map(past).transpose()?);
        let Owned { tenant, control, cell } = Owned::find(at, app).await?;
        if let Some((name, time)) = self.name.as_ref().zip(time) {
            at.say.step(format!("copying {app} with its data of {}", say::time_with_zone(time)));
            let live = restore::copy(&control, &tenant, cell, name, Some(time), &self.placement).await?;
            at.say.step(format!("It has no backups yet: bocage backups set {name} URL"));
            at.say.result(&live, |live| format!("{}\n", live.url));
            return Ok(());
        }
        let wanted = self.replica.as_deref().map(Wanted::Named).or(time.map(Wanted::Covering));
        let replica = Replica::find(&control, cell, wanted.unwrap_or(Wanted::Current)).await?;
        let before = if let Some(time) = time {
            self.of.confirm(&format!("replaces the data of {app} with that of {}", say::time_with_zone(time)))?;
            at.say.step(format!("restoring {app} as it was at {}", say::time_with_zone(time)));
            replica.rewind(time, self.volume.as_deref()).await?
        } else {
            let snapshot = self.snapshot.expect("a snapshot or a time is required");
            self.of.confirm(&format!("replaces the data of {app} with snapshot {snapshot}"))?;
            replica.act(&VolumeAction::Restore { snapshot, volume: self.volume.clone() }).await?
        };
        at.say.done(&json!({ "previous": before }), replaced(app, &before));
        Ok(())
    }
}

pub(crate) fn past(Since(time): Since) -> Result<u64, Failure> {
    if time <= wall().0 {
        return Ok(time);
    }
    Err(Failure::new(Exit::Usage, "time", format!("{} is in the future", say::time_with_zone(time)))
        .next("check the date, and add a zone such as UTC or +01:00 if the time is not local"))
}

pub(crate) fn replaced(app: &str, before: &Snapshot) -> String {
    format!("Done; {app} restarts. Snapshot {} has the previous contents.", before.id)
}
