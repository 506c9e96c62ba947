//! What an invite states besides its notice period.

use std::time::Duration;

use bocage_base::{codec, time::Timestamp};
use bocage_membership::identity::{self, Keypair, PublicKey, Signed};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{Invitation, Mandate, Sponsorship, Statement};

/// Fixed when the invite is issued. An invite of release 0.2.0 has the default: no margin, hold or quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Clauses {
    /// What the billing hoster adds to the operators' prices, in hundredths of a percent.
    #[n(0)]
    pub margin_basis_points: u32,
    /// The billing hoster may stop an app across the mesh without notice.
    #[n(1)]
    pub may_hold: bool,
    /// It applies until the billing hoster lifts it.
    #[n(2)]
    pub trial: Option<Trial>,
}

/// What a tenant on trial may use, across the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Trial {
    /// Apps and buckets.
    #[n(0)]
    pub apps: u32,
    /// For one app: all the instances that it may scale to.
    #[n(1)]
    pub memory_bytes: u64,
    /// For one app: one replica with its volumes or objects.
    #[n(2)]
    pub disk_bytes: u64,
}

impl Default for Trial {
    fn default() -> Self {
        Self { apps: 3, memory_bytes: 2 << 30, disk_bytes: 16 << 30 }
    }
}

/// An [`Invitation`] with one more field, which older nodes skip but which its signature covers.
#[derive(Encode, Decode)]
struct Extended {
    #[n(0)]
    key: PublicKey,
    #[cbor(n(1), with = "codec::duration_ms")]
    notice: Duration,
    #[n(2)]
    issued: Timestamp,
    #[n(3)]
    clauses: Option<Clauses>,
}

impl identity::Statement for Extended {
    const DOMAIN: &'static str = Invitation::DOMAIN;
}

impl Clauses {
    /// Signs an invitation that states these clauses.
    #[must_use]
    pub fn seal(self, node: &Keypair, invitation: &Invitation) -> Signed<Invitation> {
        let Invitation { key, notice, issued } = *invitation;
        Signed::seal(node, &Extended { key, notice, issued, clauses: Some(self) }).envelope().clone().into()
    }

    /// Reads them without checking the signature.
    #[must_use]
    pub fn of(invitation: &Signed<Invitation>) -> Self {
        Signed::<Extended>::from(invitation.envelope().clone())
            .open()
            .ok()
            .and_then(|it| it.clauses)
            .unwrap_or_default()
    }
}

impl Sponsorship {
    /// Those of its invite.
    #[must_use]
    pub fn clauses(&self) -> Clauses {
        Clauses::of(&self.invitation)
    }
}

impl Mandate {
    /// `None` without a billing hoster. It does not check the signatures.
    #[must_use]
    pub fn sponsorship(&self) -> Option<Sponsorship> {
        self.terms.open().ok()?.sponsorship
    }
}

impl Statement {
    /// Those that the tenant had accepted for this period.
    #[must_use]
    pub fn clauses(&self) -> Clauses {
        self.mandate.as_ref().and_then(Mandate::sponsorship).map(|it| it.clauses()).unwrap_or_default()
    }
}
