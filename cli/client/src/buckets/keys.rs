//! Adds, links and revokes the keys of a tenant's buckets.

use bocage_api::{
    bucket_keys::{self, Key, Keyring, Scope},
    buckets::POOL,
};
use bocage_formats::rights::Rights;

use crate::{
    buckets::storage::{Account, Storage},
    failure::Failure,
};

impl Storage<'_> {
    /// Returns the id and the secret.
    pub async fn add_key(
        &self,
        bucket: &str,
        name: &str,
        read_only: bool,
        rights: Option<Rights>,
    ) -> Result<(String, String), Failure> {
        let (id, secret) = (bucket_keys::bucket_key_id(self.account.tenant.id(), &self.app), bucket_keys::new_secret());
        let key = Key::new(name.into(), read_only, Scope::Bucket { bucket: bucket.into(), secret: secret.clone() });
        let add = |keys: &mut Keyring| {
            keys.keys.insert(id.clone(), key.clone());
            keys.rights.extend(rights.clone().map(|it| (id.clone(), it)));
        };
        self.change_keys(add).await?;
        Ok((id, secret))
    }
}

/// Opens buckets to all tenant-wide keys. The pool lists them first, so that a revocation finds every delegation.
pub async fn link(pool: &Storage<'_>, buckets: &[Storage<'_>]) -> Result<(), Failure> {
    let buckets = || buckets.iter().filter(|bucket| bucket.app != POOL);
    pool.change_keys(|keys| keys.linked.extend(buckets().map(|bucket| bucket.app.clone()))).await?;
    let mut delegations = pool.keys().await?.keys;
    delegations.retain(|_, key| key.gateways().is_some());
    for bucket in buckets() {
        bucket.change_keys(|keys| keys.keys.extend(delegations.clone())).await?;
    }
    Ok(())
}

impl Account<'_> {
    /// Goes on past a bucket that fails, so that it cannot keep the key alive in the others.
    pub async fn revoke_delegations(
        self,
        pool: &Storage<'_>,
        is_revoked: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        let revoke = |keys: &mut Keyring| keys.keys.retain(|id, key| key.gateways().is_none() || !is_revoked(id));
        let mut result = pool.change_keys(revoke).await;
        for name in pool.keys().await?.linked {
            result = result.and(match self.storage(&name).await {
                Ok(Some(bucket)) => bucket.change_keys(revoke).await,
                other => other.map(drop),
            });
        }
        result.map_err(|failure| failure.next("repeat the command, so that every bucket drops the key"))
    }
}
