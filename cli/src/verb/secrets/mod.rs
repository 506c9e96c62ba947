//! `bocage secrets`: what only the app and its tenant may read. Sealed on this machine, to the nodes that hold the app;
//! the mesh carries bytes that it cannot open.
pub(crate) mod set;
mod import;
mod unset;
mod list;
mod get;
mod reseal;

use std::collections::BTreeMap;

use bocage_node::{
    control::api::{Applied, Sealed},
    hosting::buckets::keys::SECRET as BUCKET_KEYS,
    sealing,
};
use bocage_protocol::{
    cell::{Secrets as Encrypted, TenantAction, rollout::Intent},
    codec,
    id::{CellId, ContentHash},
};
use clap::Subcommand;

pub(crate) use self::reseal::for_present_key;
use crate::{
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
    project::Package,
    tenant::Tenant,
};

/// Attempts at an update that conflicts with concurrent ones.
const TRIES_MAX: u32 = 5;

pub(crate) type Values = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Subcommand)]
pub(crate) enum Secrets {
    /// Set a secret; its value is read from stdin, never from the command line
    Set(set::Set),
    /// Set the secrets in a .env file
    Import(import::Import),
    /// Delete secrets
    Unset(unset::Unset),
    /// List the names of an app's secrets
    List(list::List),
    /// Print the value of a secret
    Get(get::Get),
}

impl Secrets {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        match self {
            Self::Set(set) => set.run(at).await,
            Self::Import(import) => import.run(at).await,
            Self::Unset(unset) => unset.run(at).await,
            Self::List(list) => list.run(at).await,
            Self::Get(get) => get.run(at).await,
        }
    }
}

pub(crate) struct Updated {
    pub(super) applied: Applied,
    /// The number of nodes that can decrypt the secrets.
    holders: usize,
    pub(crate) generation: u64,
}

/// Atomically replaces an app's secrets with the result of `change`, which runs again after a conflict.
pub(crate) async fn update(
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
        let sealed = set::sealed(control, cell).await?;
        let before = for_present_key(control, tenant, cell, set::before(&sealed)?).await;
        let values: Vec<_> = change(&before)?.into_iter().collect();
        tries -= 1;
        match set::seal(control, tenant, cell, &sealed, &values, intent.clone()).await {
            Err(failure) if failure.exit == Exit::Conflict && tries > 0 => {}
            result => return result,
        }
    }
}

/// Commits the same ciphertext as the next generation, which needs no key to it.
pub(super) async fn repeat(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    intent: Intent,
) -> Result<Updated, Failure> {
    let sealed = set::sealed(control, cell).await?;
    let before = set::before(&sealed)?;
    let generation = before.key_generation + 1;
    let action = TenantAction::Secrets(Encrypted { key_generation: generation, ..before });
    let applied = control.submit(cell, &tenant.change(Some(cell), action, intent)).await?;
    Ok(Updated { applied, holders: sealed.holders.len(), generation })
}

/// Tries the tenant's current key, then its retired ones.
pub(super) fn decrypt(tenant: &Tenant, app: &str, secrets: &Encrypted) -> Result<Values, Failure> {
    let opened = tenant.keypairs().map(|keys| sealing::open_all(secrets, &keys)).reduce(Result::or);
    opened.expect("a tenant has a key").map(Values::from_iter).map_err(|error| {
        Failure::new(Exit::Unauthorised, "sealed", format!("cannot decrypt the existing secrets of {app}: {error}"))
            .next(advice(app, secrets))
    })
}

/// A bucket's secrets are its access keys, which nobody can set again.
fn advice(app: &str, secrets: &Encrypted) -> String {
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
fn discard(tenant: &Tenant, app: &str, secrets: &Encrypted) -> Result<Vec<String>, Failure> {
    if holds_bucket_keys(secrets) && decrypt(tenant, app, secrets).is_ok() {
        let what = format!("--anew would erase the access keys of the bucket {app}; nothing was changed");
        return Err(Failure::new(Exit::Conflict, "conflict", what).next(format!(
            "to encrypt them again for its nodes: bocage restart {app}; to revoke one: bocage bucket keys revoke ID"
        )));
    }
    Ok(secrets.values.iter().map(|(name, _)| name.clone()).collect())
}

/// Sets the package's secrets, unless they already have these values.
pub(super) async fn merge(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    app: &str,
    new: &Package,
) -> Result<(), Failure> {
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
pub(super) async fn stage(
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
    let sealed = set::sealed(control, cell).await?;
    let current = decrypt(tenant, app, &for_present_key(control, tenant, cell, set::before(&sealed)?).await)?;
    let values = new.secrets_over(current.clone());
    // During a rollout, equal values could be reverted before the release arrives.
    if is_settled && values == current {
        return Ok(None);
    }
    stage_values(control, tenant, cell, &sealed, values).await.map(Some)
}

pub(crate) async fn stage_values(
    control: &Control,
    tenant: &Tenant,
    cell: CellId,
    sealed: &Sealed,
    values: Values,
) -> Result<ContentHash, Failure> {
    let (secrets, mut intent) = (set::encrypt(tenant, sealed, &Vec::from_iter(values))?, Intent::default());
    let hash = ContentHash::of(&codec::encode(&secrets));
    intent.stages = true;
    control.submit(cell, &tenant.change(Some(cell), TenantAction::Secrets(secrets), intent)).await?;
    control.say.detail("the secrets are staged");
    Ok(hash)
}

pub(crate) async fn current(control: &Control, tenant: &Tenant, cell: CellId, app: &str) -> Result<Values, Failure> {
    decrypt(tenant, app, &fetch(control, tenant, cell).await?)
}

pub(crate) async fn fetch(control: &Control, tenant: &Tenant, cell: CellId) -> Result<Encrypted, Failure> {
    let stored = set::before(&set::sealed(control, cell).await?)?;
    Ok(for_present_key(control, tenant, cell, stored).await)
}

#[cfg(test)]
mod tests {
    use bocage_node::keyfile::{KeyFile, Kind};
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
