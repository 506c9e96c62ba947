//! The statements that hosters sign about a tenant.

use bocage_base::{id::TenantId, time::Timestamp};
use bocage_membership::identity::{NodeCertificate, Signed, Statement};
use minicbor::{Decode, Encode};

/// Apps of one tenant that are held by name. Beyond it, the hoster holds all of them.
pub const HOLDS_MAX: usize = 64;
/// The encoding of a hold or a refusal.
const TAKEDOWN_BYTES_MAX: usize = 768;

/// All that a billing hoster has ordered for one tenant. It binds only the apps that this hoster bills.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Directive {
    #[n(0)]
    pub tenant: TenantId,
    /// The highest replaces the others.
    #[n(1)]
    pub serial: u64,
    /// The reason, and when notice was first given.
    #[n(2)]
    pub suspension: Option<(String, Timestamp)>,
    /// The suspension ends in deletion.
    #[n(3)]
    pub terminates: bool,
    /// Each is signed by itself, so that an app's timeline can keep its own.
    #[n(4)]
    pub holds: Vec<Signed<Takedown>>,
    #[n(5)]
    pub is_trial_over: bool,
    /// Its signer's, with which it binds the apps that name another node of the same operator.
    #[n(6)]
    pub certificate: Option<Signed<NodeCertificate>>,
    /// When the hoster announced that it leaves the mesh.
    #[n(7)]
    pub leaves: Option<Timestamp>,
}

impl Statement for Directive {
    const DOMAIN: &'static str = "bocage/v1/billing-directive";
}

/// A hoster's reason for stopping an app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub struct Takedown {
    #[n(0)]
    pub tenant: TenantId,
    /// `None`: all the tenant's apps. A name also covers an app that is deleted and created again.
    #[n(1)]
    pub app: Option<String>,
    /// Across the mesh. Otherwise it is a refusal, which concerns only the signer's node.
    #[n(2)]
    pub is_hold: bool,
    /// `None` withdraws a refusal.
    #[n(3)]
    pub reason: Option<String>,
    #[n(4)]
    pub made: Timestamp,
}

impl Statement for Takedown {
    const DOMAIN: &'static str = "bocage/v1/takedown";
}

impl Takedown {
    #[must_use]
    pub const fn hold(tenant: TenantId, app: Option<String>, reason: String, made: Timestamp) -> Self {
        Self { tenant, app, is_hold: true, reason: Some(reason), made }
    }

    #[must_use]
    pub const fn refusal(tenant: TenantId, app: String, reason: Option<String>, made: Timestamp) -> Self {
        Self { tenant, app: Some(app), is_hold: false, reason, made }
    }

    /// `None` unless it is about this app and its signature is valid.
    pub(in crate::cell) fn about(signed: &Signed<Self>, tenant: TenantId, app: &str) -> Option<Self> {
        let this = signed.open().ok().filter(|it| it.tenant == tenant && it.app.as_ref().is_none_or(|it| it == app))?;
        (signed.envelope().payload.len() <= TAKEDOWN_BYTES_MAX && signed.verify().is_ok()).then_some(this)
    }
}

impl Directive {
    /// The hold that a directive puts on the app of this name.
    #[must_use]
    pub fn hold_on(signed: &Signed<Self>, app: &str) -> Option<Signed<Takedown>> {
        let Self { tenant, holds, .. } = signed.open().ok()?;
        let mut own = holds.into_iter().take(HOLDS_MAX + 1).filter(|hold| hold.key() == signed.key());
        own.find(|hold| Takedown::about(hold, tenant, app).is_some_and(|it| it.is_hold))
    }
}
