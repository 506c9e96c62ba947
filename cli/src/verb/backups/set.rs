//! `bocage backups set` and `unset`.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{backup_format::Access, time::wall, words::Code};
use bocage_backup::{Kind, Reader, internal::with_credentials};
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
    vault::{
        self, Keys, Location,
        access::{for_nodes, install, limited_target, put},
    },
};
use bocage_protocol::{
    app::{
        backup::{EVERY_MIN, PERIOD_MAX, Plan},
        certificates::SealedKey,
    },
    codec::Blob,
    quantity::{self, QuantityError},
    time::Timestamp,
};
use clap::Args;
use serde_json::json;

use super::{Recovery, containment::must_be_outside, now, prune::confirm_loss, warn_of_bucket_settings};
use crate::{
    quantity::Time,
    say::{self, Results as _, period},
};

const DAY: Duration = Duration::from_hours(24);

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage backups set shop s3://vault/shop
  bocage backups set shop s3://vault/shop --every 6h --keep 90d

The service comes from AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. To give the app's
nodes a key with fewer rights, also set BOCAGE_BACKUP_ACCESS_KEY_ID and BOCAGE_BACKUP_SECRET_ACCESS_KEY.")]
pub(crate) struct Set {
    /// App or bucket name
    app: String,
    /// An existing bucket and a prefix for this app alone, such as `s3://vault/shop`
    url: String,
    /// Time between backups [default: as before, or 1d]
    #[arg(long, value_name = "TIME", value_parser = interval)]
    every: Option<Duration>,
    /// How long to keep each backup [default: as before, or 30d]
    #[arg(long, value_name = "TIME")]
    keep: Option<Time>,
    /// Do not wait for the first backup
    #[arg(long)]
    detach: bool,
    /// Do not ask before a shorter --keep expires existing backups
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    keys: Recovery,
}

#[derive(Debug, Args)]
pub(crate) struct Unset {
    /// App or bucket name
    app: String,
}

impl Set {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (location, limited) = (Location::from_env(&self.url)?, limited_target(&self.url)?);
        let app = Owned::find(at, &self.app).await?;
        let before = app.backup_plan().await?;
        let every = self.every.or(before.as_ref().map(|it| it.every)).unwrap_or(DAY);
        let keep = self.keep.map(|it| it.0).or(before.as_ref().map(|it| it.keep)).unwrap_or(DAY * 30);
        if [every, keep].iter().any(|it| !(EVERY_MIN..=PERIOD_MAX).contains(it)) {
            return Err(Failure::new(Exit::Usage, "schedule", "--every or --keep is out of range")
                .next("use a minute to 100 years"));
        }
        let location = location.located().await?;
        must_be_outside(&app, &self.app, &location.target).await?;
        let reader = vault::create(&location, &app.tenant, &Keys::load(at, &self.keys.files)?).await?;
        must_be_unshared(&reader, &app, &self.app).await?;
        if !self.yes && before.is_none_or(|it| keep < it.keep || it.target != location.target.to_string()) {
            let backups = reader.list(Kind::Backup, ..).await?.entries;
            confirm_loss(backups.iter().filter(|it| wall().since(Timestamp(it.time_ms)) > keep).count(), keep)?;
        }
        if keep < every {
            say::warning(format!("{} is less than the time between backups, so few will be kept", period(keep)));
        }
        // The probe deletes an object. Only the nodes' key must be able to write, which is checked below.
        let _ = reader.writer("").probe().await;
        warn_of_bucket_settings(&reader).await;
        let mut access = Access::new(location.target, reader.writer_key(), location.roots, keep);
        access.limited = limited.map(|limited| with_credentials(&access.target, limited));
        Location::from(for_nodes(&access)).connect()?.writer(access.key.clone(), "").probe().await?;
        install(&app, &self.app, access, every).await?;
        let others = match app.tenant.genesis.recovery.len() {
            0 => String::new(),
            1 => " or recovery key".into(),
            count => format!(" or {} of your {}", app.tenant.genesis.threshold, say::counted(count, "recovery key")),
        };
        at.say.step(say::bold(&format!(
            "Only your tenant key{others} can decrypt them, so keep a recovery kit away from this machine."
        )));
        now::wait(&app, &self.app, (!self.detach).then_some(0)).await
    }
}

impl Unset {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = Owned::find(at, &self.app).await?;
        let target = say::printable(&app.backup_plan().await?.ok_or_else(|| vault::not_set(&self.app))?.target);
        put(&app, None).await?;
        let done = format!("{} is no longer backed up. Its backups stay at {target}, and no longer expire.", self.app);
        at.say.done(&json!({ "target": target }), done);
        Ok(())
    }
}

/// Gives an undeleted app the backups that it had. Under another name it needs a prefix of its own.
///
/// If they cannot be made, the app still gets their plan, and so is degraded until the tenant sets them again.
pub(crate) async fn resume(
    at: &Invocation,
    deleted: &Owned,
    app: &Owned,
    old_name: &str,
    name: &str,
) -> Result<(), Failure> {
    let warn =
        |why: &str| say::warning(format!("{name} is not backed up ({why}). To start: bocage backups set {name} URL"));
    let Ok(Some(plan)) = deleted.backup_plan().await.inspect_err(|failure| warn(&failure.what)) else { return Ok(()) };
    if name != old_name {
        warn(&format!("{} is for {old_name}", say::printable(&plan.target)));
        return Ok(());
    }
    match Box::pin(checked_access(at, deleted, name)).await {
        Ok(access) => install(app, name, access, plan.every).await,
        Err(failure) => {
            warn(&failure.what);
            let no_access = SealedKey::new(Blob::default(), BTreeMap::new());
            put(app, Some(Plan::new(plan.target, plan.every, plan.keep, no_access, Blob::default()))).await
        }
    }
}

/// The access of a deleted app, unless its target shows that the repository is gone or no longer the tenant's.
async fn checked_access(at: &Invocation, deleted: &Owned, name: &str) -> Result<Access, Failure> {
    let mut access = deleted.backup_access(name).await?;
    match Location::from(access.clone()).open(&Keys::load(at, &[])?).await {
        Ok(reader) => access.key = reader.writer_key(),
        // The nodes keep trying, and the app's health shows it meanwhile.
        Err(failure) if matches!(failure.code(), Code::TargetUnreachable | Code::TargetDenied | Code::Backup) => {
            say::warning(format!("the backups of {name} continue once their target accepts them: {}", failure.what));
        }
        Err(failure) => return Err(failure),
    }
    Ok(access)
}

/// Otherwise "the newest backup" would be ambiguous, and each app would expire the other's.
async fn must_be_unshared(reader: &Reader, app: &Owned, name: &str) -> Result<(), Failure> {
    let Some(newest) = reader.list(Kind::Backup, ..).await?.entries.pop().filter(|it| it.series != app.cell.0) else {
        return Ok(());
    };
    let owner = say::printable(&vault::label(&newest)?.app);
    if owner == name {
        say::warning(format!(
            "the target holds backups of an earlier {name}, which expire like the new ones. To restore the last of \
             them, you will need --backup {}",
            newest.id
        ));
        return Ok(());
    }
    Err(Failure::new(
        Exit::Conflict,
        "exists",
        format!("that target holds the backups of {owner}; nothing was changed"),
    )
    .next(format!("give each app its own prefix, such as s3://BUCKET/{name}")))
}

fn interval(text: &str) -> Result<Duration, QuantityError> {
    match &text.trim().to_lowercase()[..] {
        "hour" | "hourly" => Ok(DAY / 24),
        "day" | "daily" => Ok(DAY),
        "week" | "weekly" => Ok(DAY * 7),
        _ => quantity::duration(text),
    }
}
