//! A signed history of the nodes that held an app, which can be checked offline.
//!
//! Trust runs from the tenant's key to the nodes that it claimed, from a majority of each set of voters to the next
//! set, and from a majority of the last set to the ledger. The file never gets to say by itself who votes.

pub mod fixture;
mod report;
mod erasure;
mod faults;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bocage_protocol::{
    cell::{
        AppClaim, Description, HostAction,
        history::{Handover, Ledger, roster},
        state::HANDOVERS_MAX,
    },
    codec::{self, Blob},
    id::{CellId, ContentHash, NodeId, TenantId},
    identity::{Certified, Lineage, NodeCertificate, NodeIdentity, Party, Signed, Statement},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

pub use erasure::{Erasure, FullReport};
pub use faults::{ProvenFault, fault_clause};
pub use report::{EVIDENCE_BYTES_MAX, Holder, Report, Signer, read_file, write_file};

#[derive(Clone, Debug, Encode, Decode)]
pub struct Proof {
    #[n(0)]
    pub tenant: Lineage,
    #[n(1)]
    pub claim: Signed<AppClaim>,
    #[n(2)]
    pub handovers: Vec<Handover>,
    /// An encoded [`Ledger`].
    #[n(3)]
    pub ledger: Blob,
    #[n(4)]
    pub attestations: Vec<Attestation>,
}

#[derive(Clone, Debug, Encode, Decode)]
pub struct Attestation {
    #[n(0)]
    pub certificate: Signed<NodeCertificate>,
    #[n(1)]
    pub approval: Signed<Approval>,
}

/// What a voter signs: the state of its own replica.
#[derive(Clone, Debug, Encode, Decode)]
pub struct Approval {
    #[n(0)]
    pub cell: CellId,
    #[n(1)]
    pub voters: Vec<NodeId>,
    #[n(2)]
    pub ledger: ContentHash,
    #[n(3)]
    pub signed: Timestamp,
    /// Any tenant can sign a claim to any cell, so the voters confirm whose app it is, and its name.
    #[n(4)]
    pub tenant: TenantId,
    #[n(5)]
    pub app: String,
}

impl Statement for Approval {
    const DOMAIN: &'static str = "bocage/v1/evidence-approval";
}

impl Attestation {
    #[doc(hidden)]
    pub fn of(app: &Description, by: &NodeIdentity, signed: Timestamp) -> Option<Self> {
        let approval = Approval {
            cell: app.cell,
            voters: roster(app.voters()),
            ledger: app.history()?.ledger,
            signed,
            tenant: app.tenant,
            app: app.app.clone(),
        };
        Some(Self { certificate: by.signed_certificate().clone(), approval: by.seal(&approval) })
    }

    /// Returns the signer and when it signed.
    #[doc(hidden)]
    pub fn verify(
        &self,
        tenant: TenantId,
        claim: &AppClaim,
        voters: &[NodeId],
        ledger: ContentHash,
    ) -> Result<(NodeCertificate, Timestamp), String> {
        let approval = self.approval.verify().map_err(altered)?;
        self.certificate.verify().map_err(altered)?;
        let by = Certified::read(self.certificate.clone()).map_err(altered)?.certificate;
        if approval.tenant != tenant || approval.app != claim.app {
            return Err("the voters signed for another tenant or app".into());
        }
        if approval.cell != claim.cell || approval.ledger != ledger {
            return Err("the history is not the one that was signed".into());
        }
        if approval.voters != voters || !voters.contains(&by.node) || self.approval.key() != by.node.into() {
            return Err(format!("node {:?} signed for voters that the tenant's claim does not lead to", by.node));
        }
        Ok((by, approval.signed))
    }
}

impl Proof {
    /// Checks every signature. The caller must still check [`Report::tenant`] and [`Report::single_operator`].
    pub fn verify(&self) -> Result<Report, String> {
        let claim = self.claim.verify().map_err(altered)?.into_inner();
        if self.tenant.genesis.party != Party::Tenant || self.tenant.verify()?.key() != self.claim.key() {
            return Err("the app's nodes are not confirmed by its tenant".into());
        }
        let (voters, smallest) = self.follow(&claim)?;
        let (tenant, hash) = (self.tenant.genesis.tenant(), ContentHash::of(&self.ledger));
        check_majority(self.attestations.iter().map(|it| NodeId(it.approval.key().0)), &voters, "the history")?;
        let signers: Vec<_> =
            self.attestations.iter().map(|it| it.verify(tenant, &claim, &voters, hash)).collect::<Result<_, _>>()?;
        let ledger: Ledger = codec::decode("ledger", &self.ledger).map_err(altered)?;
        for (by, _) in &signers {
            let mut holders = ledger.replicas.iter().filter(|it| it.until.is_none()).map(|it| &it.holder);
            if !holders.any(|it| it.node == by.node && it.operator_id == by.operator_id()) {
                return Err(format!(
                    "node {:?} signed under an operator that the history does not list for it",
                    by.node
                ));
            }
        }
        let operators: BTreeSet<_> = signers.iter().map(|(by, _)| by.operator_id()).collect();
        Ok(Report::new(tenant, &claim, &ledger, &signers, voters.len(), smallest.min(operators.len()) < 2))
    }

    /// The voters that the handovers lead to, and the size of the smallest set on the way.
    #[doc(hidden)]
    pub fn follow(&self, claim: &AppClaim) -> Result<(Vec<NodeId>, usize), String> {
        if self.handovers.len() > HANDOVERS_MAX {
            return Err("it has too many changes of voters".into());
        }
        let mut voters = roster(claim.nodes.iter().copied());
        let mut smallest = voters.len();
        for handover in &self.handovers {
            check_majority(handover.endorsements.iter().map(|it| NodeId(it.key().0)), &voters, "a change of voters")?;
            voters = roster(handover.voters.iter().copied());
            smallest = smallest.min(voters.len());
            for endorsement in &handover.endorsements {
                let report = endorsement.verify().map_err(altered)?;
                if report.cell != claim.cell
                    || !matches!(&report.action, HostAction::Endorse(named) if *named == voters)
                {
                    return Err("a change of voters is not the one that was signed".into());
                }
            }
        }
        Ok((voters, smallest))
    }
}

/// `voters` is in ascending order.
fn check_majority(signers: impl ExactSizeIterator<Item = NodeId>, voters: &[NodeId], what: &str) -> Result<(), String> {
    let (all, valid) = (signers.len(), roster(signers.filter(|node| voters.binary_search(node).is_ok())).len());
    if valid <= voters.len() / 2 {
        return Err(format!("{what} is signed by {valid} of {} voters, which is not a majority", voters.len()));
    }
    if valid < all {
        return Err(format!("{what} has a repeated signature, or one from a node that does not vote"));
    }
    Ok(())
}

fn altered(error: impl std::fmt::Display) -> String {
    format!("it was altered: {}", crate::wording::plain(&error.to_string()))
}
