//! Proofs of faults in the members' copies.

use std::collections::BTreeSet;

use bocage_protocol::{
    attestation::{Fault, Log, Proof},
    codec::{self, Blob},
    id::{NodeId, OperatorId},
};
use serde::{Deserialize, Serialize};

use super::{FullReport, Report, altered};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ProvenFault {
    pub operator: String,
    pub operator_id: OperatorId,
    pub node_id: NodeId,
    pub log: Log,
    pub fault: Fault,
    /// The position in that log.
    pub index: u64,
}

/// What an operator did, to follow its name.
#[must_use]
pub fn fault_clause(log: Log, fault: Fault) -> String {
    let what = if log == Log::Volumes { "the volumes" } else { "the app's state" };
    match fault {
        Fault::Forked => format!("signed two conflicting histories of {what}"),
        Fault::RolledBack => format!("went back to an old copy of {what}"),
        _ => format!("held an altered copy of {what}"),
    }
}

impl FullReport {
    /// Checks encoded proofs against the report, which ties each node's key to its operator.
    pub fn with_faults(self, proofs: Vec<Blob>) -> Result<Self, String> {
        let faults = proofs.iter().map(|proof| verify(&self.report, proof)).collect::<Result<_, _>>()?;
        Ok(Self { faults, fault_proofs: proofs, ..self })
    }
}

fn verify(report: &Report, proof: &[u8]) -> Result<ProvenFault, String> {
    let finding = codec::decode::<Proof>("proof", proof).map_err(altered)?.verify();
    let finding =
        finding.filter(|it| it.attestation.cell == report.cell).ok_or("a proof shows no fault in this app")?;
    let holder = |node: &NodeId| report.holders.iter().find(|it| it.role == "replica" && it.node_id == *node);
    let operators: BTreeSet<_> = finding.witnesses.iter().filter_map(holder).map(|it| it.operator_id).collect();
    let named = holder(&finding.node).filter(|_| finding.witnesses.is_empty() || operators.len() >= 2);
    let named = named.ok_or("a proof of a fault is signed by nodes that did not hold the app")?;
    Ok(ProvenFault {
        operator: named.operator.clone(),
        operator_id: named.operator_id,
        node_id: named.node_id,
        log: finding.attestation.log,
        fault: finding.fault,
        index: finding.attestation.index,
    })
}
