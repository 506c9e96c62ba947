//! A tenant's conditions on the operators that hold an app.
use bocage_base::{
    id::{AttestorId, OperatorId},
    resources::Jurisdiction,
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::is_label;

/// Entries in each list of a manifest's `[require]`.
pub const REQUIREMENTS_MAX: usize = 64;

/// A manifest's `[require]`. It applies to every replica and instance, and an empty list sets no condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Requirements {
    /// The operator or site holds all of these.
    #[n(0)]
    pub certifications: Vec<String>,
    /// The operator's owner is subject to one of these, and no trusted attestor states otherwise.
    #[n(1)]
    pub owner_jurisdictions: Vec<Jurisdiction>,
    /// The only operators allowed.
    #[n(2)]
    pub operators: Vec<OperatorId>,
    #[n(3)]
    pub exclude_operators: Vec<OperatorId>,
    /// The attestors that the tenant trusts.
    #[n(4)]
    pub attestors: Vec<AttestorId>,
    /// The charter's attestors cannot satisfy a requirement. Their owner groups still apply.
    #[n(5)]
    pub without_charter: bool,
}

impl Requirements {
    /// Whether the lists and names are within their limits.
    #[must_use]
    pub fn is_within_limits(&self) -> bool {
        let Self { certifications, owner_jurisdictions, operators, exclude_operators, attestors, .. } = self;
        [certifications.len(), owner_jurisdictions.len(), operators.len(), exclude_operators.len(), attestors.len()]
            .iter()
            .all(|length| *length <= REQUIREMENTS_MAX)
            && certifications.iter().all(|name| is_label(name))
    }

    /// Why the operator lists rule out `operator`. This needs no claims, so replicas check it when they apply.
    #[must_use]
    pub fn bars(&self, operator: OperatorId) -> Option<&'static str> {
        if self.exclude_operators.contains(&operator) {
            return Some("its operator is in require.exclude_operators");
        }
        let is_allowed = self.operators.is_empty() || self.operators.contains(&operator);
        (!is_allowed).then_some("its operator is not in require.operators")
    }
}
