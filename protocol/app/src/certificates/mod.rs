//! An app's TLS certificates as its cell stores them, and when each is due. The [`Issuer`] orders them.

mod issuer;
mod renewal;
mod rotation;
mod budget;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ops::Range};

use bocage_base::{codec::Blob, id::NodeId, time::Timestamp};
use bocage_cell::cell::{Description, state::RULES_OF_HOSTING};
use minicbor::{Decode, Encode};

pub use self::{
    budget::Budget,
    issuer::{Facts, Issuer, ORDER_AGE_MAX, Outcome, TURN, Task},
    renewal::Advice,
    rotation::{Retired, Rollover},
};
use crate::{Record as _, record::record};

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Certificates {
    /// No hostname is in two of them.
    #[n(0)]
    pub issued: Vec<Certificate>,
    /// By ACME directory, because hosters may use different CAs.
    #[n(1)]
    pub accounts: BTreeMap<String, Account>,
    #[n(2)]
    pub order: Option<Order>,
    /// By hostname. They are replicated so that a new leader keeps backing off.
    #[n(3)]
    pub failures: BTreeMap<String, Failure>,
    /// By hostname, since its last certificate. A CA pauses a name after too many, whatever else failed in between.
    #[n(4)]
    failed_validations: Option<BTreeMap<String, u32>>,
    /// Replaced certificates whose keys a former node knows, until they are revoked.
    #[n(5)]
    pub retired: Option<Vec<Retired>>,
}

record!(Certificates, "tls/1", cbor);

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Certificate {
    /// The hostnames that it is served for.
    #[n(0)]
    pub names: Vec<String>,
    /// The chain and the key, in PEM.
    #[n(1)]
    pub pem: SealedKey,
    #[n(2)]
    pub source: Source,
    #[n(3)]
    pub issuer: String,
    #[n(4)]
    pub not_before: Timestamp,
    #[n(5)]
    pub not_after: Timestamp,
    /// The node that ordered or stored it.
    #[n(6)]
    pub by: NodeId,
    /// When the CA wants it renewed.
    #[n(7)]
    advised: Option<Timestamp>,
    /// The hostnames that had no automatic certificate before, which count against the tenant's [`Budget`].
    #[n(8)]
    pub new_names: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Source {
    #[n(0)]
    Acme,
    #[n(1)]
    Local,
    #[n(2)]
    Uploaded,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Account {
    #[n(0)]
    pub uri: String,
    #[n(1)]
    pub secret: SealedKey,
    /// The same account with a new key, which the CA may or may not have taken yet.
    #[n(2)]
    pub next: Option<SealedKey>,
}

/// An order in progress, which keeps other nodes from starting one.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Order {
    #[n(0)]
    pub by: NodeId,
    #[n(1)]
    pub started: Timestamp,
    /// HTTP-01 responses by token.
    #[n(2)]
    pub challenges: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Failure {
    #[n(0)]
    pub reason: String,
    #[n(1)]
    pub count: u32,
    #[n(2)]
    pub retry: Timestamp,
    #[n(3)]
    pub stage: Stage,
}

/// Where an attempt failed. The tenant can remedy the first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Stage {
    #[n(0)]
    Proof,
    #[n(1)]
    Validation,
    #[n(2)]
    Ca,
}

/// Bytes under a data key, which is wrapped for each node that may read them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SealedKey {
    #[n(0)]
    pub body: Blob,
    #[n(1)]
    pub wraps: BTreeMap<NodeId, Blob>,
    /// A node that could open it has left the app.
    #[n(2)]
    is_exposed: bool,
}

/// Whether a node takes part in ordering and sharing the app's certificates.
#[must_use]
pub fn are_kept_by(app: &Description, node: NodeId) -> bool {
    let is_member = app.members.iter().any(|member| member.node == node);
    is_member && app.has_begun() && app.removed.is_none() && app.rules >= RULES_OF_HOSTING
}

impl SealedKey {
    #[must_use]
    pub const fn new(body: Blob, wraps: BTreeMap<NodeId, Blob>) -> Self {
        Self { body, wraps, is_exposed: false }
    }

    /// Replaces the nodes that may read it.
    pub fn rewrap(&mut self, wraps: BTreeMap<NodeId, Blob>) {
        self.is_exposed |= self.wraps.keys().any(|node| !wraps.contains_key(node));
        self.wraps = wraps;
    }
}

impl Source {
    /// As the control API shows it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Acme => "acme",
            Self::Local => "local",
            Self::Uploaded => "uploaded",
        }
    }
}

impl Certificate {
    #[must_use]
    pub fn new(
        names: Vec<String>,
        pem: SealedKey,
        source: Source,
        issuer: String,
        valid: Range<Timestamp>,
        by: NodeId,
    ) -> Self {
        Self {
            names,
            pem,
            source,
            issuer,
            not_before: valid.start,
            not_after: valid.end,
            by,
            advised: None,
            new_names: None,
        }
    }
}

impl Certificates {
    #[must_use]
    pub fn of(app: &Description) -> Self {
        Self::read(app).unwrap_or_default()
    }

    #[must_use]
    pub fn find(&self, name: &str) -> Option<&Certificate> {
        self.issued.iter().find(|it| it.names.iter().any(|own| own == name))
    }

    pub fn install(&mut self, certificate: Certificate) {
        self.retain(|name| !certificate.names.contains(name));
        self.issued.push(certificate);
    }

    pub fn retain(&mut self, is_kept: impl Fn(&String) -> bool) {
        self.failures.retain(|name, _| is_kept(name));
        self.failed_validations.take_if(|counts| {
            counts.retain(|name, _| is_kept(name));
            counts.is_empty()
        });
        self.issued.retain_mut(|certificate| {
            certificate.names.retain(&is_kept);
            !certificate.names.is_empty()
        });
    }

    /// Keeps an existing account, which the tenant's CAA records may name even if this node cannot open it yet.
    pub fn add_account(&mut self, directory: &str, uri: &str, secret: SealedKey) {
        self.accounts.entry(directory.into()).or_insert(Account { uri: uri.into(), secret, next: None });
    }

    /// Starts an order, or publishes its challenges.
    pub fn set_order(&mut self, by: NodeId, started: Timestamp, challenges: BTreeMap<String, String>) {
        self.order = Some(Order { by, started, challenges });
    }

    #[must_use]
    pub fn is_ordered_by(&self, node: NodeId) -> bool {
        self.order.as_ref().is_some_and(|order| order.by == node)
    }

    /// When a certificate should next be ordered for this name.
    #[must_use]
    pub fn due(&self, name: &str) -> Timestamp {
        let retry = self.failures.get(name).map(|failure| failure.retry);
        retry.max(self.find(name).map(Certificate::renew_at)).unwrap_or(Timestamp(0))
    }

    /// Whether the name may share an order that another name needs.
    fn may_order(&self, name: &str, now: Timestamp) -> bool {
        let is_uploaded = self.find(name).is_some_and(|it| it.source == Source::Uploaded);
        self.due(name) <= now || !(is_uploaded || self.failures.contains_key(name))
    }

    /// Whether a certificate for this name would be its first from a CA, and so not a renewal.
    #[must_use]
    pub fn is_new(&self, name: &str) -> bool {
        self.find(name).is_none_or(|it| it.source != Source::Acme)
    }

    /// How often the CA could not validate the name since its last certificate.
    #[must_use]
    pub fn failed_validations(&self, name: &str) -> u32 {
        let latest = self.failures.get(name).filter(|it| it.stage == Stage::Validation).map(|it| it.count);
        latest.max(self.failed_validations.as_ref().and_then(|counts| counts.get(name).copied())).unwrap_or(0)
    }

    fn record(&mut self, failures: BTreeMap<String, Failure>) {
        for (name, failure) in failures {
            let count = self.failed_validations(&name);
            if count > 0 && failure.stage != Stage::Validation {
                self.failed_validations.get_or_insert_default().insert(name.clone(), count);
            }
            self.failures.insert(name, failure);
        }
    }

    /// The name's next failure. `retry` gets the number of failed validations, or of consecutive failures at another
    /// stage.
    pub fn failure(
        &self,
        name: &str,
        stage: Stage,
        reason: &str,
        retry: impl Fn(u32) -> Timestamp,
    ) -> (String, Failure) {
        let before = match stage {
            Stage::Validation => self.failed_validations(name),
            Stage::Proof | Stage::Ca => self.failures.get(name).filter(|it| it.stage == stage).map_or(0, |it| it.count),
        };
        let count = before.saturating_add(1);
        (name.into(), Failure { reason: reason.into(), count, retry: retry(count), stage })
    }
}
