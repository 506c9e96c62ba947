//! When a certificate is renewed: by its lifetime, or as its CA advises (ARI, RFC 9773).

use std::{ops::Range, time::Duration};

use bocage_base::{
    codec::Blob,
    id::ContentHash,
    time::{Timestamp, millis},
};

use super::{Certificate, Certificates, Source};

/// A key that a former node knows is replaced at this age: Let's Encrypt allows five duplicates a week.
const ROTATE_AFTER: Duration = Duration::from_hours(48);
/// An uploaded certificate gives way to an automatic one this long before it expires, or in its last tenth.
const UPLOAD_MARGIN_MAX: Duration = Duration::from_hours(7 * 24);
/// How long a renewal waits for the first CA before it uses the second.
const OVERDUE_MAX: Duration = Duration::from_hours(24);

/// A time within the renewal window that a CA suggests for one certificate.
#[derive(Clone, Debug)]
pub struct Advice {
    /// The certificate's sealed body.
    about: Blob,
    renew: Timestamp,
}

impl Advice {
    /// The time is uniform in the window, and the same on every member. It leaves a tenth of the lifetime for retries.
    #[must_use]
    pub fn new(certificate: &Certificate, window: Range<Timestamp>) -> Self {
        let about = certificate.pem.body.clone();
        let draw = ContentHash::of(&about).0.iter().fold(0, |draw, byte| draw << 8 | u64::from(*byte));
        let offset = Duration::from_millis(draw % millis(window.end.since(window.start)).max(1));
        Self { about, renew: (window.start + offset).min(certificate.not_after - certificate.lifetime() / 10) }
    }
}

impl Certificate {
    const fn lifetime(&self) -> Duration {
        self.not_after.since(self.not_before)
    }

    pub(super) fn renew_at(&self) -> Timestamp {
        let usual = self.advised.unwrap_or(self.not_before + self.lifetime() * 2 / 3);
        match self.source {
            Source::Uploaded => self.not_after - UPLOAD_MARGIN_MAX.min(self.lifetime() / 10),
            _ if self.pem.is_exposed => usual.min(self.not_before + ROTATE_AFTER),
            Source::Acme | Source::Local => usual,
        }
    }
}

impl Certificates {
    /// Returns whether anything changed. A window that has opened may slide with the CA's clock, which is no change.
    pub(super) fn follow(&mut self, advice: &[Advice], now: Timestamp) -> bool {
        let mut is_changed = false;
        for certificate in &mut self.issued {
            if let Some(Advice { renew, .. }) = advice.iter().find(|it| it.about == certificate.pem.body)
                && certificate.advised.is_none_or(|before| before.max(now) != now.max(*renew))
            {
                (certificate.advised, is_changed) = (Some(*renew), true);
            }
        }
        is_changed
    }

    /// Whether the name has a certificate whose renewal can wait until `retry`.
    pub(super) fn can_wait(&self, name: &str, retry: Timestamp) -> bool {
        self.find(name).is_some_and(|it| retry < it.renew_at() + OVERDUE_MAX.min(it.not_after.since(it.renew_at()) / 2))
    }
}
