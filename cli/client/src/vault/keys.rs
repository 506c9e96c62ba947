//! The keys that open a repository, and the tenant's signature on it.

use std::path::PathBuf;

use bocage_api::{keyfile::KeyFile, sealing};
use bocage_backup::Reader;
use bocage_protocol::{
    codec::{self, Blob},
    id::{CellId, TenantId},
    identity::{Keypair, Lineage, Signed, Statement},
};
use minicbor::{Decode, Encode};

use super::Location;
use crate::{failure::Failure, invocation::Invocation, kit, tenant::Tenant};

/// Without it, the storage provider could substitute a repository of its own.
#[derive(Encode, Decode)]
struct Ownership(#[n(0)] Blob);

impl Statement for Ownership {
    const DOMAIN: &'static str = "bocage/v1/backup-repository";
}

#[derive(Default)]
pub struct Keys {
    pub(super) seeds: Vec<[u8; 32]>,
    tenants: Vec<TenantId>,
}

impl Keys {
    /// With recovery keys, the tenant's own key may be missing.
    pub fn load(at: &Invocation, recovery: &[PathBuf]) -> Result<Self, Failure> {
        let mut keys = match at.tenant() {
            Ok(tenant) => Self::of(&tenant),
            Err(_) if !recovery.is_empty() => Self::default(),
            Err(failure) => {
                return Err(failure.next(
                    "pass your tenant key with --key, or your recovery kit or recovery keys with --recovery-key",
                ));
            }
        };
        for path in recovery {
            keys.add(&kit::keys_in(path)?);
        }
        Ok(keys)
    }

    /// The tenant's present and retired keys.
    pub fn of(tenant: &Tenant) -> Self {
        Self { seeds: tenant.keypairs().map(|keys| keys.secret()).collect(), tenants: vec![tenant.id()] }
    }

    pub fn add(&mut self, files: &[KeyFile]) {
        self.seeds.extend(files.iter().map(|file| file.keys.secret()));
        self.tenants.extend(files.iter().filter_map(KeyFile::genesis).map(|genesis| genesis.tenant()));
    }

    /// Without retired and recovery keys, if there are any.
    pub fn present_only(&self, tenant: &Tenant) -> Option<Self> {
        (self.seeds.len() > 1).then(|| Self { seeds: vec![tenant.key.keys.secret()], tenants: vec![tenant.id()] })
    }

    pub(super) fn trust(&self, message: &[u8], proof: &[u8]) -> bool {
        codec::decode("proof", proof).is_ok_and(|(lineage, signed): (Lineage, Signed<Ownership>)| {
            self.tenants.contains(&lineage.genesis.tenant())
                && lineage.verify().is_ok_and(|descent| descent.key() == signed.key())
                && signed.verify().is_ok_and(|it| *it.into_inner().0 == *message)
        })
    }
}

/// Creates the repository, or opens it. Either way the tenant's present key then opens it, as does any group of
/// recovery keys that could replace that key.
pub async fn create(location: &Location, tenant: &Tenant, keys: &Keys) -> Result<Reader, Failure> {
    let recovery: Vec<_> = tenant.genesis.recovery.iter().map(|key| key.0).collect();
    let mut recipients = vec![vec![tenant.key.keys.public().0]];
    recipients.extend(groups(&recovery, tenant.genesis.threshold));
    let sign = |message: &[u8]| {
        let lineage = tenant.key.lineage().expect("a tenant's key file has a genesis");
        codec::encode(&(lineage, Signed::seal(&tenant.key.keys, &Ownership(message.into())))).to_vec()
    };
    Ok(location.connect()?.init(&keys.seeds, &recipients, sign, |message, proof| keys.trust(message, proof)).await?)
}

/// Seals the tenant's own copy of an app's backup settings. Anyone can seal to the tenant, so a MAC shows that the
/// retention by which it prunes is its own.
pub fn seal_settings(keys: &Keypair, cell: CellId, settings: &[u8]) -> Blob {
    sealing::seal(sealing::sealing_public(keys), &[&mac(keys, cell, settings).as_bytes()[..], settings].concat())
}

pub(super) fn open_settings(keys: &Keypair, cell: CellId, sealed: &Blob) -> Option<Vec<u8>> {
    let opened = sealing::open(&sealing::sealing_key(keys), sealed).ok()?;
    let (tag, settings) = opened.split_first_chunk::<32>()?;
    (mac(keys, cell, settings) == *tag).then(|| settings.to_vec())
}

fn mac(keys: &Keypair, cell: CellId, settings: &[u8]) -> blake3::Hash {
    blake3::keyed_hash(&blake3::derive_key("bocage/v1/backup-settings", &keys.secret()), &[&cell.0, settings].concat())
}

/// Every choice of `size` among at most 16 keys.
fn groups<T: Copy>(keys: &[T], size: u32) -> impl Iterator<Item = Vec<T>> {
    let masks = (1..1_u32 << keys.len()).filter(move |mask| mask.count_ones() == size);
    masks.map(|mask| (0..keys.len()).filter(|bit| mask >> bit & 1 == 1).map(|bit| keys[bit]).collect())
}

#[cfg(test)]
mod tests {
    use bocage_api::keyfile::Kind;
    use bocage_protocol::time::Timestamp;

    use super::*;

    #[test]
    fn only_settings_that_the_tenant_sealed_for_this_app_open() {
        let (keys, [cell, other]) = (Keypair::from_secret(&[1; 32]), [1, 2].map(|it| CellId([it; 32])));
        let own = seal_settings(&keys, cell, b"keep 30d");
        assert_eq!(open_settings(&keys, cell, &own).unwrap(), b"keep 30d");
        assert_eq!(open_settings(&keys, other, &own), None);
        assert_eq!(open_settings(&keys, cell, &sealing::seal(sealing::sealing_public(&keys), &[0; 40])), None);
    }

    #[test]
    fn recovery_keys_open_backups_only_in_groups_of_the_threshold() {
        assert_eq!(groups(&[1, 2, 3], 2).collect::<Vec<_>>(), [[1, 2], [1, 3], [2, 3]]);
        assert_eq!(groups::<u8>(&[], 0).count(), 0);
    }

    #[test]
    fn only_the_tenants_signature_on_this_repository_is_trusted() {
        let [own, other] = ["own", "other"].map(|name| KeyFile::generate(Kind::Tenant, name, Timestamp(0)));
        let keys = Keys { seeds: Vec::new(), tenants: vec![own.genesis().unwrap().tenant()] };
        for (named, signer, message, expected) in [
            (&own, &own, "this", true),
            (&own, &own, "that", false),
            (&own, &other, "this", false),
            (&other, &other, "this", false),
        ] {
            let proof = (named.lineage().unwrap(), Signed::seal(&signer.keys, &Ownership(message.into())));
            assert_eq!(keys.trust(b"this", &codec::encode(&proof)), expected);
        }
    }
}
