//! The tenant's signed terms for one app, and the proof that a hoster agreed to bill that tenant.

use std::time::Duration;

use bocage_base::{
    codec,
    id::{CellId, MeshId, NodeId, OperatorId, TenantId},
    resources::{Jurisdiction, Money},
    time::Timestamp,
};
use bocage_membership::identity::{Certified, Lineage, NodeCertificate, PublicKey, Signed, Statement};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Terms {
    #[n(0)]
    pub cell: CellId,
    /// Must rise, so that old terms cannot be replayed.
    #[n(1)]
    pub serial: u64,
    /// The operators of the app's voters. A statement that most of them signed can be trusted offline.
    #[n(2)]
    pub voters: Vec<OperatorId>,
    /// Per calendar month.
    #[n(3)]
    pub budget: Option<Money>,
    /// `None`: the tenant pays each operator directly. Once set, it cannot change.
    #[n(4)]
    pub sponsorship: Option<Sponsorship>,
}

impl Statement for Terms {
    const DOMAIN: &'static str = "bocage/v1/billing-terms";
}

/// Terms with the key history that ties them to the tenant.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Mandate {
    #[n(0)]
    pub tenant: Lineage,
    #[n(1)]
    pub terms: Signed<Terms>,
}

/// A node's offer to bill the holder of an invite.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Invitation {
    /// Its secret is in the invite, and in no statement.
    #[n(0)]
    pub key: PublicKey,
    /// The least time between a notice and a suspension.
    #[cbor(n(1), with = "codec::duration_ms")]
    pub notice: Duration,
    #[n(2)]
    pub issued: Timestamp,
}

impl Statement for Invitation {
    const DOMAIN: &'static str = "bocage/v1/billing-invitation";
}

/// Signed with the invitation's key.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Acceptance {
    #[n(0)]
    pub tenant: TenantId,
}

impl Statement for Acceptance {
    const DOMAIN: &'static str = "bocage/v1/billing-acceptance";
}

/// The chain from an operator, through its node and an invite, to a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Sponsorship {
    #[n(0)]
    pub certificate: Signed<NodeCertificate>,
    #[n(1)]
    pub invitation: Signed<Invitation>,
    #[n(2)]
    pub acceptance: Signed<Acceptance>,
}

/// The operator that invoices a tenant and pays the other operators.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct BillingHoster {
    #[n(0)]
    pub operator_id: OperatorId,
    #[n(1)]
    pub operator: String,
    /// It issued the invite, receives the statements and may suspend.
    #[n(2)]
    pub node: NodeId,
    #[n(3)]
    pub jurisdiction: Jurisdiction,
    #[n(4)]
    pub notice_ms: u64,
}

impl Mandate {
    /// Checks every signature, and that the terms are for this app.
    pub fn verify(
        &self,
        mesh: MeshId,
        tenant: TenantId,
        cell: CellId,
    ) -> Result<(Terms, Option<BillingHoster>), String> {
        let terms = self.terms.verify().map_err(|error| error.to_string())?.into_inner();
        if self.tenant.verify()?.key() != self.terms.key()
            || self.tenant.genesis.tenant() != tenant
            || terms.cell != cell
        {
            return Err("the billing terms were not signed by this tenant for this app".into());
        }
        let hoster = terms.sponsorship.as_ref().map(|it| it.verify(mesh, tenant)).transpose()?;
        Ok((terms, hoster))
    }
}

impl Sponsorship {
    pub fn verify(&self, mesh: MeshId, tenant: TenantId) -> Result<BillingHoster, String> {
        let issuer = certified(&self.certificate)?;
        let invitation = self.invitation.verify().map_err(|error| error.to_string())?;
        let acceptance = self.acceptance.verify().map_err(|error| error.to_string())?;
        issuer.check(mesh, invitation.issued).map_err(|error| error.to_string())?;
        if self.invitation.key() != PublicKey::from(issuer.node)
            || self.acceptance.key() != invitation.key
            || acceptance.tenant != tenant
        {
            return Err("the billing hoster did not invite this tenant".into());
        }
        Ok(BillingHoster {
            operator_id: issuer.operator_id(),
            operator: issuer.operator.name,
            node: issuer.node,
            jurisdiction: issuer.jurisdiction,
            notice_ms: bocage_base::time::millis(invitation.notice),
        })
    }
}

/// Checks that the operator signed it. Statements outlive certificates, so expiry is not checked.
pub(super) fn certified(signed: &Signed<NodeCertificate>) -> Result<NodeCertificate, String> {
    signed.verify().map_err(|error| error.to_string())?;
    Certified::read(signed.clone()).map(|it| it.certificate).map_err(|error| error.to_string())
}
