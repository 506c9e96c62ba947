//! Seals the keys of an app's certificates to its nodes.

use std::time::SystemTime;

use bocage_api::domains::{Holders, wrap};
use bocage_protocol::{
    app::certificates::{Certificate, Certificates, SealedKey, Source},
    cell::Description,
    id::NodeId,
    identity::Keypair,
    internal::cache::Cache,
    time::{Timestamp, millis},
};
use bocage_tls::Identity;
use crypto_box::SecretKey;

use crate::sealing;

pub use bocage_api::domains::Sealed;

/// Nodes without a replica that get an app's TLS keys. The others forward by SNI.
const KEYED_INSTANCES_MAX: usize = 32;

pub(crate) fn holders(app: &Description) -> Holders {
    let leases = app.leases.iter().take(KEYED_INSTANCES_MAX).map(|it| (it.node, it.sealing));
    leases.chain(app.members.iter().map(|it| (it.node, it.sealing))).collect()
}

pub(super) fn remote_caches(app: &Description) -> Holders {
    Cache::of(app).unwrap_or_default().serving().map(|remote| (remote.at.node, remote.sealing)).collect()
}

pub(crate) fn seal(identity: &Identity, names: &[String], source: Source, by: NodeId, to: &Holders) -> Certificate {
    let Sealed(pem) = Sealed::new([identity.chain_pem(), identity.key_pem()].join("\n").as_bytes(), to);
    let valid = stamp(identity.not_before())..stamp(identity.not_after());
    Certificate::new(names.to_vec(), pem, source, identity.issuer().to_owned(), valid, by)
}

pub(super) fn stamp(time: SystemTime) -> Timestamp {
    Timestamp(time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, millis))
}

pub(super) fn identity(certificate: &Certificate, keys: &Keypair) -> Option<Identity> {
    Identity::from_pem(&unseal(&certificate.pem, keys)?, b"").ok()
}

pub(crate) fn unseal(sealed: &SealedKey, keys: &Keypair) -> Option<Vec<u8>> {
    sealing::open(&SecretKey::from(data_key(sealed, keys)?), &sealed.body).ok()
}

/// Follows a change of the app's nodes. A key that none of them can open is dropped, so that it is replaced.
/// Remote `caches` get the certificates in use, and no account.
pub(super) fn share(all: &mut Certificates, keys: &Keypair, holders: &Holders, caches: &Holders) {
    let share_with = |sealed: &mut SealedKey, readers: &Holders| {
        reseal(sealed, keys, readers);
        sealed.wraps.keys().any(|node| holders.contains_key(node))
    };
    let share = |sealed: &mut SealedKey| share_with(sealed, holders);
    let servers = holders.iter().chain(caches).map(|(node, key)| (*node, *key)).collect();
    all.issued.retain_mut(|certificate| share_with(&mut certificate.pem, &servers));
    all.accounts.retain(|_, account| {
        account.next.take_if(|next| !share(next));
        share(&mut account.secret)
    });
    all.retired.iter_mut().for_each(|retired| retired.retain_mut(|it| share(&mut it.pem)));
}

/// Wraps the key for exactly these nodes, if this one can open it.
pub(crate) fn reseal(sealed: &mut SealedKey, keys: &Keypair, holders: &Holders) {
    if sealed.wraps.keys().ne(holders.keys())
        && let Some(key) = data_key(sealed, keys)
    {
        sealed.rewrap(wrap(&key, holders));
    }
}

fn data_key(sealed: &SealedKey, keys: &Keypair) -> Option<[u8; 32]> {
    sealing::open(&sealing::sealing_key(keys), sealed.wraps.get(&keys.node())?).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bocage_tls::LocalCa;

    use super::*;

    fn node(number: u8) -> Keypair {
        Keypair::from_secret(&[number; 32])
    }

    fn nodes(numbers: &[u8]) -> Holders {
        numbers.iter().map(|it| (node(*it).node(), sealing::sealing_public(&node(*it)))).collect()
    }

    fn certificate(names: &[&str], source: Source) -> Certificate {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        let identity = LocalCa::generate().unwrap().issue(&names).unwrap();
        seal(&identity, &names, source, node(1).node(), &nodes(&[1, 2]))
    }

    #[test]
    fn a_key_follows_the_apps_nodes_and_rotates_after_one_leaves() {
        let mut all = Certificates::default();
        all.install(certificate(&["a.test"], Source::Acme));
        let issued = all.issued[0].not_before;
        let readers = |all: &Certificates| [1, 2, 3].map(|it| unseal(&all.issued[0].pem, &node(it)).is_some());
        assert_eq!(readers(&all), [true, true, false]);
        share(&mut all, &node(1), &nodes(&[1, 2, 3]), &nodes(&[]));
        assert_eq!((readers(&all), all.due("a.test")), ([true; 3], issued + Duration::from_hours(60 * 24)));
        share(&mut all, &node(3), &nodes(&[2, 3]), &nodes(&[]));
        assert_eq!((readers(&all), all.due("a.test")), ([false, true, true], issued + Duration::from_hours(48)));
        share(&mut all, &node(4), &nodes(&[4]), &nodes(&[]));
        assert_eq!(all.due("a.test"), Timestamp(0));
    }

    #[test]
    fn a_remote_cache_opens_no_account_and_its_departure_rotates_the_key() {
        let mut all = Certificates::default();
        all.install(certificate(&["a.test"], Source::Acme));
        all.add_account("ca", "uri", Sealed::new(b"account", &nodes(&[1, 2])).0);
        share(&mut all, &node(1), &nodes(&[1, 2]), &nodes(&[3]));
        let opens = |sealed: &SealedKey| unseal(sealed, &node(3)).is_some();
        assert_eq!((opens(&all.issued[0].pem), opens(&all.accounts["ca"].secret)), (true, false));
        share(&mut all, &node(1), &nodes(&[1, 2]), &nodes(&[]));
        assert_eq!(all.due("a.test"), all.issued[0].not_before + Duration::from_hours(48));
    }
}
