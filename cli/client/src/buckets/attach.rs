//! Gives an app the variables and the key for the `[bucket]` in its manifest.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_api::bucket_keys::{Key, Scope};
use bocage_formats::bucket::BUCKET_HOST;
use bocage_protocol::{
    capacity::Capabilities,
    id::CellId,
    manifest::{Attachment, Manifest},
};

use crate::{
    buckets::storage::{Account, Storage},
    failure::{Exit, Failure},
    project::Package,
    say, secrets,
};

pub const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
/// What an app gets with its bucket.
pub const SECRETS: [&str; 3] = [KEY_ID, "AWS_SECRET_ACCESS_KEY", "BUCKET_PUBLIC_ENDPOINT"];
pub const NAME_VARIABLE: &str = "BUCKET_NAME";

pub fn add_variables(bucket: &Attachment, manifest: &mut Manifest) -> Result<(), Failure> {
    let endpoint = format!("http://{BUCKET_HOST}");
    let mut env: BTreeMap<_, _> = manifest.env.iter().cloned().collect();
    if env.insert("AWS_ENDPOINT_URL_S3".into(), endpoint.clone()).is_some() {
        return Err(Failure::new(Exit::Usage, "manifest", "both [env] and [bucket] set AWS_ENDPOINT_URL_S3")
            .next("remove one of them"));
    }
    let region = bocage_formats::bucket::REGION;
    for (name, value) in [
        ("AWS_REGION", region),
        ("AWS_DEFAULT_REGION", region),
        ("AWS_ENDPOINT_URL", &endpoint),
        (NAME_VARIABLE, &bucket.name),
    ] {
        env.entry(name.into()).or_insert_with(|| value.into());
    }
    // It also makes a change of access show in `plan` and `releases`.
    if bucket.read_only {
        env.entry("BUCKET_READ_ONLY".into()).or_insert_with(|| "true".into());
    }
    manifest.env = env.into_iter().collect();
    manifest.policy.needs = Some(manifest.policy.instance_needs() | Capabilities::BUCKET_ACCESS);
    Ok(())
}

/// A change of `read_only` gets another key, so that the running release keeps its own until the new one has started.
pub async fn attach(account: Account<'_>, bucket: &Attachment, package: &mut Package) -> Result<(), Failure> {
    add_variables(bucket, &mut package.manifest)?;
    if account.tenant.delegation.is_some() {
        account.control.say.step("a deploy token cannot change bucket keys, so the app keeps its current one");
        return Ok(());
    }
    let (storage, label) = (find(account, bucket, &package.manifest).await?, label(&package.manifest.app));
    let existing = storage.keys().await?.keys.into_iter().find_map(|(id, key)| match key.scope {
        Scope::Bucket { bucket: name, secret }
            if key.name == label && name == bucket.name && key.read_only == bucket.read_only =>
        {
            Some((id, secret))
        }
        _ => None,
    });
    let (id, secret) = match existing {
        Some(key) => key,
        None => storage.add_key(&bucket.name, &label, bucket.read_only, None).await?,
    };
    let values = [id, secret, storage.endpoint(Duration::ZERO).await?];
    package.secrets.extend(SECRETS.into_iter().zip(values).map(|(name, value)| (name.into(), value.into())));
    Ok(())
}

/// Finds the bucket, and warns if the app's uploads would leave its home.
pub async fn find<'a>(account: Account<'a>, bucket: &Attachment, app: &Manifest) -> Result<Storage<'a>, Failure> {
    let (storage, home) = (account.bucket(&bucket.name).await?, &app.policy.home);
    if !home.is_empty() {
        let status = account.control.app_status(storage.cell).await?;
        let places = status.cells.iter().flat_map(|cell| &cell.replicas).map(|replica| &replica.jurisdiction[..]);
        let outside: BTreeSet<_> = places.filter(|place| home.iter().all(|own| own.to_string() != *place)).collect();
        if !outside.is_empty() {
            let (name, places) = (&bucket.name, Vec::from_iter(outside).join(", "));
            say::warning(format!("the bucket {name} has copies in {places}, outside the home of {}", app.app));
        }
    }
    Ok(storage)
}

/// Once a rollout has ended, revokes the key that the app no longer holds.
pub async fn revoke_unused(account: Account<'_>, bucket: &str, app: &str, cell: CellId) -> Result<(), Failure> {
    let storage = account.bucket(bucket).await?;
    let is_attached = |key: &Key| {
        key.name == label(app) && matches!(&key.scope, Scope::Bucket { bucket: name, .. } if name == bucket)
    };
    if storage.keys().await?.keys.values().filter(|key| is_attached(key)).count() < 2 {
        return Ok(());
    }
    if account.control.full_status(cell).await?.rollout.is_some_and(|it| it.can_revert) {
        say::warning(format!(
            "the app's previous key stays valid until the next deploy: see bocage bucket keys list {bucket}"
        ));
        return Ok(());
    }
    let held = secrets::current(account.control, account.tenant, cell, app).await?.remove(KEY_ID).unwrap_or_default();
    storage.change_keys(|keys| keys.keys.retain(|id, key| !is_attached(key) || id.as_bytes() == held)).await
}

pub async fn is_revoked(account: Account<'_>, bucket: &str, key_id: &[u8]) -> Result<bool, Failure> {
    Ok(account.bucket(bucket).await?.keys().await?.keys.keys().all(|id| id.as_bytes() != key_id))
}

fn label(app: &str) -> String {
    format!("attached to {app}")
}
