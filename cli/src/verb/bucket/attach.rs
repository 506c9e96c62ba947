//! Gives an app the variables and the key for the `[bucket]` in its manifest.

use std::{collections::BTreeMap, time::Duration};

use bocage_node::hosting::buckets::{BUCKET_HOST, keys::Scope};
use bocage_protocol::{capacity::Capabilities, manifest::Attachment};

use super::Account;
use crate::{
    failure::{Exit, Failure},
    project::Package,
};

pub(crate) async fn attach(account: Account<'_>, bucket: &Attachment, package: &mut Package) -> Result<(), Failure> {
    let (manifest, endpoint) = (&mut package.manifest, format!("http://{BUCKET_HOST}"));
    let mut env: BTreeMap<_, _> = manifest.env.iter().cloned().collect();
    if env.insert("AWS_ENDPOINT_URL_S3".into(), endpoint.clone()).is_some() {
        return Err(Failure::new(Exit::Usage, "manifest", "both [env] and [bucket] set AWS_ENDPOINT_URL_S3")
            .next("remove one of them"));
    }
    let region = bocage_s3::REGION;
    for (name, value) in [
        ("AWS_REGION", region),
        ("AWS_DEFAULT_REGION", region),
        ("AWS_ENDPOINT_URL", &endpoint),
        ("BUCKET_NAME", &bucket.name),
    ] {
        env.entry(name.into()).or_insert_with(|| value.into());
    }
    manifest.env = env.into_iter().collect();
    manifest.policy.needs = Some(manifest.policy.instance_needs() | Capabilities::BUCKET_ACCESS);
    if account.tenant.delegation.is_some() {
        account.control.say.step("a deploy token cannot change bucket keys, so the app keeps its current one");
        return Ok(());
    }
    let (storage, label) = (account.bucket(&bucket.name).await?, format!("attached to {}", manifest.app));
    let existing = storage.keys().await?.keys.into_iter().find_map(|(id, key)| match key.scope {
        Scope::Bucket { bucket: name, secret } if key.name == label && name == bucket.name => Some((id, secret)),
        _ => None,
    });
    let (id, secret) = if let Some((id, secret)) = existing {
        storage
            .change_keys(|keys| _ = keys.keys.entry(id.clone()).and_modify(|key| key.read_only = bucket.read_only))
            .await?;
        (id, secret)
    } else {
        storage.add_key(&bucket.name, &label, bucket.read_only).await?
    };
    let secrets = [
        ("AWS_ACCESS_KEY_ID", id),
        ("AWS_SECRET_ACCESS_KEY", secret),
        ("BUCKET_PUBLIC_ENDPOINT", storage.endpoint(Duration::ZERO).await?),
    ];
    package.secrets.extend(secrets.map(|(name, value)| (name.into(), value.into())));
    Ok(())
}
