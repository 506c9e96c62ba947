//! The tenant's signatures that let other nodes check an app's bindings and releases. From rules 20 on.
//!
//! The tenant signs which cell and nodes serve an app. Those nodes vouch for their successors, so the chain stays
//! valid through repairs while the tenant is offline. See `docs/design/hostnames.md`.

use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{
    codec,
    id::{CellId, ContentHash, NodeId, TenantId},
    time::Timestamp,
};
use bocage_membership::identity::{Genesis, Lineage, PublicKey, Signed, Statement};
use bocage_scheduling::placement::Policy;
use minicbor::{Decode, Encode};

use super::{Description, HostAction, HostReport, Release, TenantAction, TenantCommand, Workload};

/// Links from a claimed node to a later member. Beyond it, bindings are unsigned until the tenant deploys again.
pub const VOUCHERS_MAX: usize = 32;

/// The tenant's statement of where an app lives.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AppClaim {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub app: String,
    /// The cell's members at the time.
    #[n(2)]
    pub nodes: Vec<NodeId>,
}

impl Statement for AppClaim {
    const DOMAIN: &'static str = "bocage/v1/app-claim";
}

/// The tenant lets another key deploy and roll back one app.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Delegation {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub key: PublicKey,
    #[n(2)]
    pub name: String,
    #[n(3)]
    pub expires: Timestamp,
}

impl Statement for Delegation {
    const DOMAIN: &'static str = "bocage/v1/delegation";
}

/// Changes to an app's [`Authority`]. A claim must come first.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum AuthorityAction {
    #[n(0)]
    Claim {
        #[n(0)]
        tenant: Genesis,
        #[n(1)]
        claim: Signed<AppClaim>,
    },
    /// The domain stays through releases and rollbacks.
    #[n(1)]
    AddDomain(#[n(0)] String),
    /// The domain stays if the current release names it.
    #[n(2)]
    RemoveDomain(#[n(0)] String),
    #[n(3)]
    Delegate(#[n(0)] Signed<Delegation>),
    #[n(4)]
    Revoke(#[n(0)] PublicKey),
}

/// Part of a cell's state, from the tenant's first claim on.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Authority {
    /// Ends with the key that signed `claim`.
    #[n(0)]
    pub lineage: Lineage,
    #[n(1)]
    pub claim: Signed<AppClaim>,
    /// The chain to each endorsed member. It is empty for those that the claim names.
    #[n(2)]
    pub vouchers: BTreeMap<NodeId, Vec<Signed<HostReport>>>,
    /// Domains added by command, with the cell time of that.
    #[n(3)]
    pub domains: BTreeMap<String, Timestamp>,
    #[n(4)]
    pub delegates: BTreeMap<PublicKey, Signed<Delegation>>,
    /// Digests of the releases from before the first claim, whose signatures were not kept. It never changes.
    #[n(5)]
    pub unsigned: BTreeSet<ContentHash>,
}

/// Shows that a node may publish an app's bindings.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct BindingProof {
    #[n(0)]
    pub lineage: Lineage,
    #[n(1)]
    pub claim: Signed<AppClaim>,
    #[n(2)]
    pub vouchers: Vec<Signed<HostReport>>,
}

/// Shows that the tenant or its delegate signed a release.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ReleaseProof {
    #[n(0)]
    pub lineage: Lineage,
    #[n(1)]
    pub command: Signed<TenantCommand>,
    #[n(2)]
    pub delegation: Option<Signed<Delegation>>,
}

impl Authority {
    /// `None` while no member has vouched for the node.
    #[must_use]
    pub fn proof_for(&self, node: NodeId) -> Option<BindingProof> {
        let vouchers = self.vouchers.get(&node)?.clone();
        Some(BindingProof { lineage: self.lineage.clone(), claim: self.claim.clone(), vouchers })
    }

    /// Whether a voucher by `by` would give `node` its first chain, or a shorter one.
    #[must_use]
    pub fn needs_voucher(&self, by: NodeId, node: NodeId) -> bool {
        let length = |node| self.vouchers.get(&node).map_or(VOUCHERS_MAX + 1, Vec::len);
        length(by) + 1 < length(node)
    }

    /// The delegation to this key, unless it is revoked, expired or a viewer's. See also [`Self::token`].
    #[must_use]
    pub fn delegation(&self, key: PublicKey, now: Timestamp) -> Option<&Signed<Delegation>> {
        self.delegates.get(&key).filter(|signed| signed.open().is_ok_and(|it| now < it.expires))
    }
}

impl BindingProof {
    /// Checks every signature from the tenant's genesis to `signer`.
    #[must_use]
    pub fn endorses(&self, tenant: TenantId, app: &str, cell: CellId, signer: NodeId) -> bool {
        if self.vouchers.len() > VOUCHERS_MAX || !ends_with(&self.lineage, tenant, self.claim.key()) {
            return false;
        }
        let first = self.vouchers.iter().try_rfold(signer, |node, signed| {
            let report = signed.verify().ok()?;
            (report.cell == cell && report.action == HostAction::Vouch(node)).then(|| NodeId(signed.key().0))
        });
        let (Some(first), Ok(claim)) = (first, self.claim.verify()) else { return false };
        claim.cell == cell && claim.app == app && claim.nodes.contains(&first)
    }
}

impl ReleaseProof {
    /// The digest of the release, if all signatures hold.
    fn verify(&self, tenant: TenantId, cell: CellId) -> Option<ContentHash> {
        let command = self.command.verify().ok()?;
        let key = match &self.delegation {
            Some(signed) => {
                let delegation = signed.verify().ok()?;
                let fits = delegation.cell == cell && delegation.key == self.command.key();
                (fits && command.issued < delegation.expires).then(|| signed.key())?
            }
            None => self.command.key(),
        };
        let TenantAction::Release(release) = &command.action else { return None };
        (command.cell == Some(cell) && ends_with(&self.lineage, tenant, key)).then(|| release.digest())
    }
}

impl Release {
    pub(super) fn digest(&self) -> ContentHash {
        digest(&self.workload, &self.env, &self.policy)
    }
}

impl Description {
    /// Whether a node without a replica may run the release that one voter describes. Once the node has seen the
    /// tenant's claim, the voter can no longer pass the app off as an unsigned one.
    #[must_use]
    pub fn has_authentic_release(&self, before: Option<&Self>) -> bool {
        let pinned = before.and_then(|it| Some((it, it.authority.as_ref()?)));
        let Some(authority) = &self.authority else { return pinned.is_none() };
        let Some(digest) = self.release_digest() else { return false };
        if pinned.is_some_and(|(before, known)| before.tenant != self.tenant || known.unsigned != authority.unsigned) {
            return false;
        }
        authority.unsigned.contains(&digest)
            || pinned.is_some_and(|(before, _)| before.release_digest() == Some(digest))
            || self.proof.as_ref().and_then(|proof| proof.verify(self.tenant, self.cell)) == Some(digest)
    }

    fn release_digest(&self) -> Option<ContentHash> {
        Some(digest(&self.release()?.workload, &self.env, &self.policy))
    }
}

/// Covers what an instance runs and may reach. Scale and volumes change without a release.
fn digest(workload: &Workload, env: &[(String, String)], policy: &Policy) -> ContentHash {
    let mut bytes = codec::encode(&(workload, env, &policy.outbound)).to_vec();
    for job in &policy.cron {
        bytes.extend_from_slice(&codec::encode(job));
    }
    ContentHash::of(&bytes)
}

fn ends_with(lineage: &Lineage, tenant: TenantId, key: PublicKey) -> bool {
    lineage.genesis.tenant() == tenant && lineage.verify().is_ok_and(|descent| descent.key() == key)
}
