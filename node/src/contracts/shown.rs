//! An app's contract, as its tenant sees it.

use bocage_protocol::{
    cell::{Description, billing::Clauses, contract::Takedown},
    id::{NodeId, OperatorId},
    identity::Signed,
    refusal::Refusal,
};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Contracts;
use crate::settings::wall;

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct AppContract {
    /// The time from a notice to a suspension. Null without a billing hoster.
    pub notice_ms: Option<u64>,
    /// `trial` is null once the billing hoster has ended it.
    #[schema(value_type = Object)]
    pub clauses: Clauses,
    pub hold: Option<SignedReason>,
    pub refusals: Vec<SignedReason>,
    /// When a terminated app is deleted.
    pub deletion_ms: Option<u64>,
    /// The billing hoster leaves the mesh, or was excluded.
    #[serde(default)]
    pub hoster_gone: bool,
    /// The billing hoster's operator id.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    pub hoster_id: Option<OperatorId>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SignedReason {
    pub operator: String,
    pub reason: String,
    pub time_ms: u64,
    /// The signer. The id is its Ed25519 public key, in base32.
    pub node_id: String,
    /// The signed bytes, in base64.
    pub message: String,
    pub signature: String,
}

/// An operator that may hold an app's data.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Holder {
    pub operator: String,
    #[schema(value_type = String)]
    pub operator_id: OperatorId,
    /// It has a replica or an instance now.
    pub holds: bool,
    /// The end of the tenant's notice, if that is still to come.
    pub from_ms: Option<u64>,
}

impl AppContract {
    pub(crate) fn of(app: &Description) -> Self {
        let (contract, account) = (app.contract().unwrap_or_default(), app.account().cloned().unwrap_or_default());
        let mut clauses = account.clauses();
        clauses.trial = contract.trial;
        Self {
            notice_ms: account.hoster.as_ref().map(|it| it.notice_ms),
            hoster_id: account.hoster.as_ref().map(|hoster| hoster.operator_id),
            clauses,
            hold: account.hoster.zip(contract.hold).and_then(|(hoster, hold)| SignedReason::of(hoster.operator, &hold)),
            refusals: contract.refusals.into_values().filter_map(|(name, it)| SignedReason::of(name, &it)).collect(),
            deletion_ms: contract.deletion.map(|it| it.0),
            hoster_gone: contract.orphaned.is_some(),
        }
    }
}

impl SignedReason {
    fn of(operator: String, signed: &Signed<Takedown>) -> Option<Self> {
        let (takedown, envelope) = (signed.open().ok()?, signed.envelope());
        Some(Self {
            operator,
            reason: takedown.reason?,
            time_ms: takedown.made.0,
            node_id: NodeId(envelope.key.0).to_string(),
            message: BASE64.encode(&[envelope.domain.as_bytes(), &[0], &envelope.payload].concat()),
            signature: BASE64.encode(&envelope.signature.0),
        })
    }
}

impl Contracts {
    /// Any member can open a node in the app's jurisdictions, so only the policy's operator lists shorten this.
    pub(crate) async fn holders(&self, app: &Description) -> Result<Vec<Holder>, Refusal> {
        let (contract, hosts) = (app.contract().unwrap_or_default(), self.parties(app).operators);
        let mut all: std::collections::BTreeMap<_, _> =
            self.members().await?.iter().map(|it| (it.0, it.1.clone())).collect();
        all.retain(|operator, _| app.policy.requires.as_ref().is_none_or(|it| it.bars(*operator).is_none()));
        all.extend(hosts.iter().map(|(operator, (_, name))| (*operator, name.clone())));
        let holder = |(operator_id, operator)| Holder {
            operator,
            operator_id,
            holds: hosts.contains_key(&operator_id),
            from_ms: contract.pending(&app.policy, wall()).find(|it| it.0 == operator_id).map(|it| it.1.0),
        };
        let mut holders: Vec<_> = all.into_iter().map(holder).collect();
        holders.sort_by(|a, b| a.operator.cmp(&b.operator));
        Ok(holders)
    }
}
