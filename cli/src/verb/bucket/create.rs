//! `bocage bucket create` and `update`. A bucket is deployed like an app, with a release that only holds settings.

use std::{str::FromStr, time::Duration};

use bocage_api::{
    buckets::{INDEX_DISK_BYTES, POOL, SIZE_VARIABLE},
    words::Code,
};
use bocage_blob::{Builder, Owner};
use bocage_client::{
    addresses,
    buckets::storage::{Account, Storage, taken},
    deployment,
    failure::{Exit, Failure},
    project::manifest,
    upload::Content,
};
use bocage_protocol::{
    capacity::Capabilities,
    cell::{Release, TenantAction, rollout::Intent, shards::COLD_AFTER_VARIABLE},
    placement::{HttpPolicy, Policy},
};
use clap::Args;

use super::keys;
use crate::{
    quantity::{Bytes, Time},
    say::Results as _,
};

/// A server-side copy of 5 GiB sends the client nothing until it ends.
const IDLE_TIMEOUT: Duration = Duration::from_mins(15);
const UNPLACEABLE: &str = "a bucket needs three operators with room: widen --home, or ask for more quota, or accept \
                           fewer copies with --allow-degraded";

#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// The bucket's name: 3 to 63 lowercase letters, digits and hyphens
    pub(super) name: String,
    /// The jurisdictions that may store it, such as FR,DE,BE or EU; a new bucket's default is any
    #[arg(long, value_name = "CODES", value_delimiter = ',')]
    pub(super) home: Vec<String>,
    /// Refuse uploads beyond this total size, such as 50GiB; 0B removes the limit
    #[arg(long, value_name = "SIZE")]
    pub(super) size: Option<Bytes>,
    /// Accept fewer than three copies while the mesh has too few operators; =false turns it off again
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) allow_degraded: Option<bool>,
    /// Keep objects older than this, such as 30d, as encrypted shards at half the size; off returns to three copies
    #[arg(long, value_name = "AGE", allow_negative_numbers = true)]
    pub(super) cold_after: Option<ColdAfter>,
}

/// `None` for `off`.
#[derive(Clone, Copy, Debug)]
pub(super) struct ColdAfter(pub(super) Option<Duration>);

impl FromStr for ColdAfter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if ["off", "never", "none"].iter().any(|word| text.trim().eq_ignore_ascii_case(word)) {
            return Ok(Self(None));
        }
        text.parse().map(|Time(age)| Self(Some(age))).map_err(|error| format!("{error}; or write off"))
    }
}

impl Settings {
    pub(super) async fn create(self, account: Account<'_>) -> Result<(), Failure> {
        let name = &self.name;
        let pool = account.check_name(name).await?;
        let storage = self.found(account).await?;
        self.explain_coding(account);
        let (id, secret) = storage.add_key(name, "default", false, None).await?;
        keys::show(
            account.control.say,
            storage.endpoint(addresses::FIRST_CERTIFICATE_MAX).await?,
            Some(name),
            &id,
            &secret,
        );
        match pool {
            Some(pool) => bocage_client::buckets::keys::link(&pool, &[storage]).await,
            None => Ok(()),
        }
    }

    fn explain_coding(&self, account: Account<'_>) {
        if let Some(ColdAfter(Some(_))) = self.cold_after {
            account.control.say.step(format!(
                "Coding needs seven operators at seven sites in the bucket's home. Check with: bocage bucket status {}",
                self.name
            ));
        }
    }

    pub(super) async fn found<'a>(&self, account: Account<'a>) -> Result<Storage<'a>, Failure> {
        let (Account { control, tenant }, app) = (account, self.name.clone());
        let mut marker = Builder::new(Owner(tenant.id().0));
        marker.add_bytes(".bocage/bucket", "1".into())?;
        let content = Content::Site(marker.finish());
        let mut policy = Policy { needs: Some(Capabilities::BLOBS | Capabilities::BUCKET), ..Policy::default() };
        policy.http.get_or_insert_with(HttpPolicy::default).idle_timeout = IDLE_TIMEOUT;
        (policy.scale.max, policy.scale.target_concurrency) = (1, 1_000);
        let release = self.applied_to(Release {
            app: app.clone(),
            workload: content.workload(),
            env: Vec::new(),
            policy,
            domains: Vec::new(),
        })?;
        if control.app(tenant.id(), &app).await?.is_some() {
            return Err(taken(&app));
        }
        content
            .upload(&bocage_client::control::Control {
                say: crate::say::Say { quiet: true, ..control.say },
                ..control.clone()
            })
            .await?;
        let deployed = deployment::found(control, tenant, &app, &content, release, Intent::default()).await.map_err(
            |failure| match failure.code() {
                Code::Unplaceable => failure.next(UNPLACEABLE),
                _ => failure,
            },
        )?;
        deployment::tell_voters(control, &deployed).await;
        let cell = deployed.cell.parse().expect("a node names cells by their ids");
        deployment::until_running(control, cell, deployed.release).await?;
        Ok(Storage { account, app, cell, host: deployed.host })
    }

    pub(super) async fn update(self, account: Account<'_>) -> Result<(), Failure> {
        let (Account { control, tenant }, name) = (account, &self.name);
        if self.home.is_empty() && self.size.is_none() && self.allow_degraded.is_none() && self.cold_after.is_none() {
            return Err(Failure::new(Exit::Usage, "bucket", "there is nothing to change")
                .next("pass --home or --size, or --allow-degraded or --cold-after"));
        }
        let storage = account.bucket(name).await?;
        if storage.app != *name {
            return Err(Failure::new(
                Exit::Usage,
                "bucket",
                format!("{name} shares its settings with all buckets made with CreateBucket"),
            )
            .next(format!("change them together: bocage bucket update {POOL}")));
        }
        let release = self.applied_to(control.current_release(storage.cell).await?)?;
        let applied = control.submit(storage.cell, &tenant.command(Some(storage.cell), release)).await?;
        storage.settle().await?;
        self.explain_coding(account);
        control.say.done(&applied, format!("Updated {name}. To see its copies, run: bocage bucket status {name}"));
        Ok(())
    }

    fn applied_to(&self, mut release: Release) -> Result<TenantAction, Failure> {
        if !self.home.is_empty() {
            release.policy.home = manifest::home_flag(&self.home)?;
        }
        let size = self.size.map(|Bytes(size)| (SIZE_VARIABLE, Some(size).filter(|size| *size > 0)));
        let cold_after = self.cold_after.map(|ColdAfter(age)| (COLD_AFTER_VARIABLE, age.map(|it| it.as_secs())));
        for (name, value) in size.into_iter().chain(cold_after) {
            release.env.retain(|(other, _)| other != name);
            release.env.extend(value.map(|value| (name.into(), value.to_string())));
        }
        release.env.sort();
        release.policy.allow_degraded = self.allow_degraded.unwrap_or(release.policy.allow_degraded);
        release.policy.replica.disk_bytes = INDEX_DISK_BYTES;
        Ok(TenantAction::Release(Box::new(release)))
    }
}
