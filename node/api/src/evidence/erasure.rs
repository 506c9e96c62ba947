//! The members' confirmations that they have erased a deleted app.

use std::collections::BTreeMap;

use bocage_protocol::{
    cell::{HostReport, deletion::Deletion, history::Location},
    id::{NodeId, OperatorId},
    identity::Signed,
};
use serde::{Deserialize, Serialize};

use super::{Report, altered};
use crate::wording::rfc3339;

/// A report, with proven faults, and the erasures of an app that is deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FullReport {
    #[serde(flatten)]
    pub report: Report,
    /// One for each of the app's last members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erasures: Option<Vec<Erasure>>,
    #[serde(skip)]
    pub(super) confirmations: Option<Vec<Signed<HostReport>>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<super::ProvenFault>,
    #[serde(skip)]
    pub(super) fault_proofs: Vec<bocage_protocol::codec::Blob>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Erasure {
    pub operator: String,
    pub operator_id: OperatorId,
    pub node_id: NodeId,
    /// By the node's own clock. Null without its confirmation.
    pub erased: Option<String>,
}

impl FullReport {
    /// Checks a deleted app's confirmations against a verified report, which ties each node's key to its operator.
    pub fn new(report: Report, confirmations: Option<Vec<Signed<HostReport>>>) -> Result<Self, String> {
        let erasures = confirmations.as_deref().map(|all| erasures(&report, all)).transpose()?;
        Ok(Self { report, erasures, confirmations, faults: Vec::new(), fault_proofs: Vec::new() })
    }
}

fn erasures(report: &Report, confirmations: &[Signed<HostReport>]) -> Result<Vec<Erasure>, String> {
    // Shards are unreadable once the members have erased their keys, and a remote cache had only public pages.
    let is_outsider = |site: &str| site.ends_with(Location::OF_SHARDS) || site.ends_with(Location::OF_CACHE);
    let replicas = || report.holders.iter().filter(|it| it.role == "replica" && !is_outsider(&it.site));
    let members = || replicas().filter(|it| it.until.is_none());
    let mut times = BTreeMap::new();
    for signed in confirmations {
        let (node, statement) = (NodeId(signed.key().0), signed.verify().map_err(altered)?);
        let at =
            Deletion::confirmed_at(&statement, report.cell).ok_or("a confirmation is not of this app's erasure")?;
        if report.holders.iter().all(|it| it.node_id != node) || times.insert(node, at).is_some() {
            return Err("a confirmation is repeated, or is from a node that did not hold the app".into());
        }
    }
    let all = members().map(|it| Erasure {
        operator: it.operator.clone(),
        operator_id: it.operator_id,
        node_id: it.node_id,
        erased: times.get(&it.node_id).copied().map(rfc3339),
    });
    Ok(all.collect())
}
