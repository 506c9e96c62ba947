//! An app's contract, and who answers for a hostname.

use bocage_protocol::{
    cell::{Description, billing::Clauses, contract::Takedown},
    id::{CellId, NodeId, OperatorId, TenantId},
    identity::Signed,
};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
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
    #[doc(hidden)]
    pub fn of(app: &Description) -> Self {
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

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Whois {
    pub app: String,
    #[schema(value_type = String)]
    pub cell: CellId,
    #[schema(value_type = String)]
    pub tenant_id: TenantId,
    /// False if the app's nodes were not asked, are unreachable or are too old. The remaining fields are then empty.
    pub complete: bool,
    pub billing_hoster: Option<Contact>,
    /// The billing hoster can hold the app.
    pub may_hold: bool,
    pub held: bool,
    pub operators: Vec<Contact>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Contact {
    pub operator: String,
    #[schema(value_type = String)]
    pub operator_id: OperatorId,
    /// From its `[billing]` settings. Empty if they are not set, or its node does not answer.
    pub legal_name: String,
    pub email: String,
}
