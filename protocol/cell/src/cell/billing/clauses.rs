//! What an invite states besides its notice period.

use std::time::Duration;

use bocage_base::{
    codec,
    refusal::{Code, Refusal},
    time::Timestamp,
};
use bocage_membership::identity::{self, NodeIdentity, PublicKey, Signed};
use bocage_scheduling::placement::Policy;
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
    /// The least time from the announcement of a new operator until it may hold the tenant's data.
    #[n(3)]
    pub operator_notice_ms: u64,
}

/// What a tenant on trial may use, across the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Trial {
    /// Apps and buckets.
    #[n(0)]
    pub apps: u32,
    /// For one app: all its instances together.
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

impl Trial {
    /// Checks an app at its smallest scale. The autoscaler keeps to the quota by itself.
    pub fn check(&self, policy: &Policy) -> Result<(), Refusal> {
        let instances = u64::from(policy.scale.min.max(1)) + policy.away.len() as u64;
        let needs = [
            ("memory", policy.instance.memory_bytes.saturating_mul(instances), self.memory_bytes),
            ("disk", policy.replica.disk_bytes, self.disk_bytes),
        ];
        let Some((what, needed, most)) = needs.into_iter().find(|(_, needed, most)| needed > most) else {
            return Ok(());
        };
        let (needed, most) = (needed.div_ceil(1 << 20), most >> 20);
        let detail = format!(
            "the app needs {needed} MiB of {what}, and your trial allows {most} MiB: use less, or ask your billing \
             hoster to end the trial"
        );
        Err(Refusal::definite(Code::Conflict, detail))
    }

    pub(in crate::cell) fn instances(&self, policy: &Policy) -> u32 {
        u32::try_from(self.memory_bytes / policy.instance.memory_bytes.max(1)).unwrap_or(u32::MAX)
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
    pub fn seal(self, node: &NodeIdentity, invitation: &Invitation) -> Signed<Invitation> {
        let Invitation { key, notice, issued } = *invitation;
        node.seal(&Extended { key, notice, issued, clauses: Some(self) }).envelope().clone().into()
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
    pub(in crate::cell) fn clauses(&self) -> Clauses {
        self.sponsorship().map(|it| it.clauses()).unwrap_or_default()
    }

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
        self.mandate.as_ref().map(Mandate::clauses).unwrap_or_default()
    }
}
