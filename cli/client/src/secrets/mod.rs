//! Reads and changes an app's secrets, which only this machine and the app's nodes see in the clear.

pub mod encryption;
pub mod reseal;

use std::collections::BTreeMap;

use bocage_api::{
    app::{Applied, Sealed},
    bucket_keys::SECRET as BUCKET_KEYS,
    sealing,
    words::Code,
};
use bocage_protocol::{
    cell::{Secrets as Encrypted, TenantAction, rollout::Intent},
    codec,
    id::{CellId, ContentHash},
};

use crate::{
    control::Control,
    failure::{Exit, Failure},
    project::Package,
    secrets::reseal::for_present_key,
    tenant::Tenant,
};

/// Attempts at an update that conflicts with concurrent ones.
pub(crate) const TRIES_MAX: u32 = 5;

pub type Values = BTreeMap<String, Vec<u8>>;

pub struct Updated {
    pub applied: Applied,
    /// The number of nodes that can decrypt the secrets.
    pub holders: usize,
    pub generation: u64,
}

/// Atomically replaces an app's secrets with the result of `change`, which runs again after a conflict.
pub async fn update(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    intent: Intent,
    mut change: impl FnMut(&Encrypted) -> Result<Values, Failure>,
) -> Result<Updated, Failure> {
    if tenant.role().is_some() {
        return Err(Failure::new(Exit::Unauthorised, "unauthorised", "a token cannot change secrets")
            .next("use the tenant's key"));
    }
    let mut tries = TRIES_MAX;
    loop {
        let sealed = encryption::sealed(control, cell).await?;
        let before = for_present_key(control, tenant, cell, encryption::before(&sealed)?).await;
        let values: Vec<_> = change(&before)?.into_iter().collect();
        tries -= 1;
        match encryption::seal(control, tenant, cell, &sealed, &values, intent.clone()).await {
            Err(failure) if failure.exit == Exit::Conflict && tries > 0 => {}
            result => return result,
        }
    }
}

/// Commits the same ciphertext as the next generation, which needs no key to it.
pub async fn repeat(control: &Control, tenant: &Tenant, cell: CellId, intent: Intent) -> Result<Updated, Failure> {
    let sealed = encryption::sealed(control, cell).await?;
    let before = encryption::before(&sealed)?;
    let generation = before.key_generation + 1;
    let action = TenantAction::Secrets(Encrypted { key_generation: generation, ..before });
    let applied = control.submit(cell, &tenant.change(Some(cell), action, intent)).await?;
    Ok(Updated { applied, holders: sealed.holders.len(), generation })
}

/// Tries the tenant's current key, then its retired ones.
pub fn decrypt(tenant: &Tenant, app: &str, secrets: &Encrypted) -> Result<Values, Failure> {
    let opened = tenant.keypairs().map(|keys| sealing::open_all(secrets, &keys)).reduce(Result::or);
    opened.expect("a tenant has a key").map(Values::from_iter).map_err(|error| {
        Failure::new(Exit::Unauthorised, Code::Sealed, format!("cannot decrypt the existing secrets of {app}: {error}"))
            .next(advice(app, secrets))
    })
}

/// A bucket's secrets are its access keys, which nobody can set again.
pub fn advice(app: &str, secrets: &Encrypted) -> String {
    let retry = format!(
        "try again when one of its nodes is reachable and upgraded (bocage status {app}), or put your earlier key \
         beside the present one as KEY_FILE.retired-0"
    );
    if holds_bucket_keys(secrets) {
        return retry;
    }
    format!("{retry}. If you know all the values, replace them: bocage secrets import {app} FILE --anew")
}

fn holds_bucket_keys(secrets: &Encrypted) -> bool {
    secrets.values.iter().any(|(name, _)| name == BUCKET_KEYS)
}

/// The names that `--anew` deletes, which are never a bucket's usable access keys.
pub fn discard(tenant: &Tenant, app: &str, secrets: &Encrypted) -> Result<Vec<String>, Failure> {
    if holds_bucket_keys(secrets) && decrypt(tenant, app, secrets).is_ok() {
        let what = format!("--anew would erase the access keys of the bucket {app}; nothing was changed");
        return Err(Failure::new(Exit::Conflict, "conflict", what).next(format!(
            "to encrypt them again for its nodes: bocage restart {app}; to revoke one: bocage bucket keys revoke ID"
        )));
    }
    Ok(secrets.values.iter().map(|(name, _)| name.clone()).collect())
}

/// Sets the package's secrets, unless they already have these values.
pub async fn merge(control: &Control, tenant: &Tenant, cell: CellId, app: &str, new: &Package) -> Result<(), Failure> {
    if !new.has_secrets() {
        return Ok(());
    }
    let current = current(control, tenant, cell, app).await?;
    if new.secrets_over(current.clone()) != current {
        update(control, tenant, cell, Intent::default(), |before| Ok(new.secrets_over(decrypt(tenant, app, before)?)))
            .await?;
    }
    Ok(())
}

/// As [`merge`], but they take effect only with the release that names the returned hash.
pub async fn stage(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    app: &str,
    new: &Package,
    is_settled: bool,
) -> Result<Option<ContentHash>, Failure> {
    if !new.has_secrets() {
        return Ok(None);
    }
    let sealed = encryption::sealed(control, cell).await?;
    let current = decrypt(tenant, app, &for_present_key(control, tenant, cell, encryption::before(&sealed)?).await)?;
    let values = new.secrets_over(current.clone());
    // During a rollout, equal values could be reverted before the release arrives.
    if is_settled && values == current {
        return Ok(None);
    }
    stage_values(control, tenant, cell, &sealed, values).await.map(Some)
}

pub async fn stage_values(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    sealed: &Sealed,
    values: Values,
) -> Result<ContentHash, Failure> {
    let (secrets, mut intent) = (encryption::encrypt(tenant, sealed, &Vec::from_iter(values))?, Intent::default());
    let hash = ContentHash::of(&codec::encode(&secrets));
    intent.stages = true;
    control.submit(cell, &tenant.change(Some(cell), TenantAction::Secrets(secrets), intent)).await?;
    control.say.detail("the secrets are staged");
    Ok(hash)
}

pub async fn current(control: &Control, tenant: &Tenant, cell: CellId, app: &str) -> Result<Values, Failure> {
    decrypt(tenant, app, &fetch(control, tenant, cell).await?)
}

pub async fn fetch(control: &Control, tenant: &Tenant, cell: CellId) -> Result<Encrypted, Failure> {
    let stored = encryption::before(&encryption::sealed(control, cell).await?)?;
    Ok(for_present_key(control, tenant, cell, stored).await)
}

#[cfg(test)]
mod tests {
    use bocage_api::keyfile::{KeyFile, Kind};
    use bocage_protocol::time::Timestamp;

    use super::*;

    #[test]
    fn no_advice_and_no_flag_erases_a_buckets_usable_keys() {
        let [own, other] = ["own", "other"]
            .map(|name| Tenant::of("/nonexistent/key".into(), KeyFile::generate(Kind::Tenant, name, Timestamp(1))));
        let sealed = |name: &str| sealing::seal_all(1, &own.key.keys, &[], &[(name.to_owned(), vec![1])]);
        let (bucket, app) = (sealed(BUCKET_KEYS), sealed("TOKEN"));
        let advice = |secrets| decrypt(&other, "shop", secrets).unwrap_err().next.unwrap();
        assert!(!advice(&bucket).contains("--anew"));
        assert!(advice(&app).contains("secrets import shop FILE --anew"));
        assert_eq!(discard(&own, "shop", &bucket).unwrap_err().exit, Exit::Conflict);
        assert_eq!(discard(&own, "shop", &app).unwrap(), ["TOKEN"]);
        assert_eq!(discard(&other, "shop", &bucket).unwrap(), [BUCKET_KEYS], "keys that nobody can read");
    }
}
