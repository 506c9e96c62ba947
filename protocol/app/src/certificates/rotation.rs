//! Makes the keys that a former node knows worthless.
//!
//! The order that replaces an exposed certificate first rolls the account's key over (RFC 8555, section 7.3.5). The
//! account keeps its URI, so CAA records that name it stay valid. The old certificate is revoked afterwards.

use std::time::Duration;

use bocage_base::{codec::Blob, time::Timestamp};
use minicbor::{Decode, Encode};

use super::{Account, Certificate, Certificates, SealedKey, Source};

/// The time that the app's nodes have to load a new certificate before the old one is revoked.
const REVOKE_AFTER: Duration = Duration::from_mins(10);
/// The pause after a failed revocation.
const REVOKE_AGAIN: Duration = Duration::from_hours(6);
/// Certificates of one app that wait for their revocation. Beyond it the oldest is left to expire.
const RETIRED_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Retired {
    /// Its key signs the revocation, so any member can send that, whichever account ordered it.
    #[n(0)]
    pub pem: SealedKey,
    #[n(1)]
    due: Timestamp,
    #[n(2)]
    not_after: Timestamp,
}

/// The next step in replacing an account's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rollover<'a> {
    /// Commit a new key as [`Account::next`], so that no crash or lost response can lose the account.
    Prepare,
    /// Have the CA take this key, and then commit [`Account::rolled_over`].
    Submit(&'a SealedKey),
}

impl Account {
    /// `None` while only the app's present nodes know its key.
    #[must_use]
    pub fn rollover(&self) -> Option<Rollover<'_>> {
        self.next.as_ref().map(Rollover::Submit).or(self.secret.is_exposed.then_some(Rollover::Prepare))
    }

    /// Records that the CA has taken this key.
    pub fn rolled_over(&mut self, key: &SealedKey) {
        if let Some(next) = self.next.take_if(|next| next.body == key.body) {
            self.secret = next;
        }
    }
}

impl Certificates {
    /// Queues the exposed ones among `before` that no hostname uses any more. Uploads are the tenant's to revoke.
    pub fn retire(&mut self, before: &[Certificate], now: Timestamp) {
        for old in before.iter().filter(|it| it.source == Source::Acme && it.pem.is_exposed && now < it.not_after) {
            if self.issued.iter().all(|it| it.pem.body != old.pem.body) {
                let retired = self.retired.get_or_insert_default();
                retired.push(Retired { pem: old.pem.clone(), due: now + REVOKE_AFTER, not_after: old.not_after });
                retired.drain(..retired.len().saturating_sub(RETIRED_MAX));
            }
        }
    }

    /// The next certificate to revoke, and when.
    pub(super) fn next_revocation(&self) -> Option<(&SealedKey, Timestamp)> {
        self.retired.iter().flatten().map(|it| (&it.pem, it.due)).min_by_key(|(_, due)| *due)
    }

    pub(super) fn record_revocation(&mut self, body: &Blob, is_done: bool, now: Timestamp) {
        self.retired.take_if(|retired| {
            for it in retired.iter_mut().filter(|it| it.pem.body == *body && it.due <= now) {
                it.due = now + REVOKE_AGAIN;
            }
            retired.retain(|it| it.pem.body != *body || (!is_done && it.due < it.not_after));
            retired.is_empty()
        });
    }
}
