//! An app's certificates as its cell stores them, and when each is due.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use bocage_protocol::{
    cell::Description,
    codec::{self, Blob},
    id::NodeId,
    identity::{Keypair, PublicKey},
    time::{Timestamp, millis},
};
use bocage_tls::Identity;
use crypto_box::{SecretKey, aead::OsRng};
use minicbor::{Decode, Encode};

use crate::sealing;

/// The annotation's key, which names the format.
pub(super) const ANNOTATION: &str = "tls/1";
/// Nodes without a replica that get an app's TLS keys. The others forward by SNI.
const KEYED_INSTANCES_MAX: usize = 32;
/// A key that a former node knows is replaced at this age: Let's Encrypt allows five duplicates a week.
const ROTATE_AFTER: Duration = Duration::from_hours(48);
/// An uploaded certificate gives way to an automatic one this long before it expires, or in its last tenth.
const UPLOAD_MARGIN_MAX: Duration = Duration::from_hours(7 * 24);

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Certificates {
    /// No hostname is in two of them.
    #[n(0)]
    pub(crate) issued: Vec<Certificate>,
    /// By ACME directory, because hosters may use different CAs.
    #[n(1)]
    pub(crate) accounts: BTreeMap<String, Account>,
    #[n(2)]
    pub(crate) order: Option<Order>,
    /// By hostname. They are replicated so that a new leader keeps backing off.
    #[n(3)]
    pub(crate) failures: BTreeMap<String, Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Certificate {
    /// The hostnames that it is served for.
    #[n(0)]
    pub(crate) names: Vec<String>,
    /// The chain and the key, in PEM.
    #[n(1)]
    pub(crate) pem: Sealed,
    #[n(2)]
    pub(crate) source: Source,
    #[n(3)]
    pub(crate) issuer: String,
    #[n(4)]
    pub(crate) not_before: Timestamp,
    #[n(5)]
    pub(crate) not_after: Timestamp,
    /// The node that ordered or stored it.
    #[n(6)]
    pub(crate) by: NodeId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Source {
    #[n(0)]
    Acme,
    #[n(1)]
    Local,
    #[n(2)]
    Uploaded,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Account {
    #[n(0)]
    pub(crate) uri: String,
    #[n(1)]
    pub(crate) secret: Sealed,
}

/// An order in progress, which keeps other nodes from starting one.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Order {
    #[n(0)]
    pub(crate) by: NodeId,
    #[n(1)]
    pub(crate) started: Timestamp,
    /// HTTP-01 responses by token.
    #[n(2)]
    pub(crate) challenges: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Failure {
    #[n(0)]
    pub(crate) reason: String,
    #[n(1)]
    pub(crate) count: u32,
    #[n(2)]
    pub(crate) retry: Timestamp,
    #[n(3)]
    pub(crate) stage: Stage,
}

/// Where an attempt failed. The tenant can remedy the first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum Stage {
    #[n(0)]
    Proof,
    #[n(1)]
    Validation,
    #[n(2)]
    Ca,
}

/// Bytes under a data key, which is wrapped for each node that may read them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Sealed {
    #[n(0)]
    body: Blob,
    #[n(1)]
    wraps: BTreeMap<NodeId, Blob>,
    /// A node that could open it has left the app.
    #[n(2)]
    is_exposed: bool,
}

pub(super) type Holders = BTreeMap<NodeId, PublicKey>;

pub(crate) fn holders(app: &Description) -> Holders {
    let leases = app.leases.iter().take(KEYED_INSTANCES_MAX).map(|it| (it.node, it.sealing));
    leases.chain(app.members.iter().map(|it| (it.node, it.sealing))).collect()
}

impl Sealed {
    #[must_use]
    pub fn new(bytes: &[u8], holders: &BTreeMap<NodeId, PublicKey>) -> Self {
        let key = SecretKey::generate(&mut OsRng);
        let wraps = holders.iter().map(|(node, to)| (*node, sealing::seal(*to, &key.to_bytes()))).collect();
        Self { body: sealing::seal(PublicKey(*key.public_key().as_bytes()), bytes), wraps, is_exposed: false }
    }

    pub(crate) fn open(&self, keys: &Keypair) -> Option<Vec<u8>> {
        sealing::open(&SecretKey::from(self.data_key(keys)?), &self.body).ok()
    }

    pub(super) fn has_same_body(&self, other: &Self) -> bool {
        self.body == other.body
    }

    /// Wraps the data key for exactly these nodes, if `keys` can open it.
    fn share(&mut self, keys: &Keypair, holders: &Holders) {
        if self.wraps.keys().eq(holders.keys()) {
            return;
        }
        let Some(key) = self.data_key(keys) else { return };
        self.is_exposed |= self.wraps.keys().any(|node| !holders.contains_key(node));
        self.wraps = holders.iter().map(|(node, to)| (*node, sealing::seal(*to, &key))).collect();
    }

    fn data_key(&self, keys: &Keypair) -> Option<[u8; 32]> {
        sealing::open(&sealing::sealing_key(keys), self.wraps.get(&keys.node())?).ok()?.try_into().ok()
    }
}

impl Certificate {
    pub(crate) fn new(identity: &Identity, names: &[String], source: Source, by: NodeId, holders: &Holders) -> Self {
        let stamp = |time: SystemTime| Timestamp(time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, millis));
        Self {
            names: names.to_vec(),
            pem: Sealed::new([identity.chain_pem(), identity.key_pem()].join("\n").as_bytes(), holders),
            issuer: identity.issuer().to_owned(),
            not_before: stamp(identity.not_before()),
            not_after: stamp(identity.not_after()),
            source,
            by,
        }
    }

    fn renew_at(&self) -> Timestamp {
        let lifetime = self.not_after.since(self.not_before);
        match self.source {
            Source::Uploaded => self.not_after - UPLOAD_MARGIN_MAX.min(lifetime / 10),
            _ if self.pem.is_exposed => self.not_before + ROTATE_AFTER.min(lifetime * 2 / 3),
            Source::Acme | Source::Local => self.not_before + lifetime * 2 / 3,
        }
    }
}

impl Certificates {
    /// An unreadable annotation counts as empty, and the next order replaces it.
    pub(crate) fn of(app: &Description) -> Self {
        app.annotation(ANNOTATION).and_then(|it| codec::decode("certificates", &it.value).ok()).unwrap_or_default()
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Certificate> {
        self.issued.iter().find(|it| it.names.iter().any(|own| own == name))
    }

    pub(crate) fn install(&mut self, certificate: Certificate) {
        self.retain(|name| !certificate.names.contains(name));
        self.issued.push(certificate);
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&String) -> bool) {
        self.failures.retain(|name, _| is_kept(name));
        self.issued.retain_mut(|certificate| {
            certificate.names.retain(&is_kept);
            !certificate.names.is_empty()
        });
    }

    /// Follows a change of the app's nodes. A key that none of them can open is dropped, so that it is replaced.
    pub(super) fn share(&mut self, keys: &Keypair, holders: &Holders) {
        let share = |sealed: &mut Sealed| {
            sealed.share(keys, holders);
            sealed.wraps.keys().any(|node| holders.contains_key(node))
        };
        self.issued.retain_mut(|certificate| share(&mut certificate.pem));
        self.accounts.retain(|_, account| share(&mut account.secret));
    }

    /// When a certificate should next be ordered for this name.
    pub(super) fn due(&self, name: &str) -> Timestamp {
        let retry = self.failures.get(name).map(|failure| failure.retry);
        retry.max(self.find(name).map(Certificate::renew_at)).unwrap_or(Timestamp(0))
    }

    /// Whether the name may share an order that another name needs.
    pub(super) fn may_order(&self, name: &str, now: Timestamp) -> bool {
        let is_uploaded = self.find(name).is_some_and(|it| it.source == Source::Uploaded);
        self.due(name) <= now || !(is_uploaded || self.failures.contains_key(name))
    }

    /// `retry` gets the number of consecutive failures at this stage.
    pub(super) fn fail(&mut self, name: &str, stage: Stage, reason: &str, retry: impl Fn(u32) -> Timestamp) {
        let before = self.failures.get(name).filter(|it| it.stage == stage);
        let count = before.map_or(1, |it| it.count.saturating_add(1));
        self.failures.insert(name.into(), Failure { reason: reason.into(), count, retry: retry(count), stage });
    }
}

#[cfg(test)]
mod tests {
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
        Certificate::new(&identity, &names, source, node(1).node(), &nodes(&[1, 2]))
    }

    #[test]
    fn a_key_follows_the_apps_nodes_and_rotates_after_one_leaves() {
        let mut all = Certificates::default();
        all.install(certificate(&["a.test"], Source::Acme));
        let issued = all.issued[0].not_before;
        let readers = |all: &Certificates| [1, 2, 3].map(|it| all.issued[0].pem.open(&node(it)).is_some());
        assert_eq!(readers(&all), [true, true, false]);
        all.share(&node(1), &nodes(&[1, 2, 3]));
        assert_eq!((readers(&all), all.due("a.test")), ([true; 3], issued + Duration::from_hours(60 * 24)));
        all.share(&node(3), &nodes(&[2, 3]));
        assert_eq!((readers(&all), all.due("a.test")), ([false, true, true], issued + ROTATE_AFTER));
        all.share(&node(4), &nodes(&[4]));
        assert_eq!(all.due("a.test"), Timestamp(0));
    }

    #[test]
    fn a_failing_or_uploaded_name_keeps_its_certificate_while_others_renew() {
        let mut all = Certificates::default();
        all.install(certificate(&["a.test", "b.test", "c.test"], Source::Acme));
        all.install(certificate(&["c.test"], Source::Uploaded));
        let now = all.due("a.test");
        all.fail("b.test", Stage::Validation, "no route", |_| now + Duration::from_secs(30));
        assert_eq!(["a.test", "b.test", "c.test"].map(|name| all.may_order(name, now)), [true, false, false]);
        all.install(certificate(&["a.test"], Source::Acme));
        assert!(all.issued.iter().map(|it| it.names.join(",")).eq(["b.test", "c.test", "a.test"]));
    }
}
