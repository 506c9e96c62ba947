//! The claims that a node knows at one moment, and what follows from them for an app.
use std::collections::{BTreeMap, BTreeSet};

use bocage_base::{
    id::{AttestorId, OperatorId},
    resources::VoterPlace,
    time::Timestamp,
};

use super::{Attestation, Fact, Requirements, attestation::folded};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    Valid,
    Expired,
    Revoked,
}

/// An attestor's latest statement on one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attested {
    pub attestor: AttestorId,
    pub attestation: Attestation,
    pub validity: Validity,
}

/// An immutable snapshot. It includes lapsed claims, which explain objections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    attestors: BTreeMap<AttestorId, String>,
    by_operator: BTreeMap<OperatorId, Vec<Attested>>,
    /// Valid owner claims, by the group's id.
    groups: BTreeMap<OperatorId, Vec<(OperatorId, AttestorId)>>,
}

impl Claims {
    /// `attestors` are the charter's, and `latest` holds one statement per claim id.
    #[must_use]
    pub fn new(
        attestors: BTreeMap<AttestorId, String>,
        latest: impl IntoIterator<Item = (AttestorId, Attestation)>,
        wall: Timestamp,
    ) -> Self {
        let mut this = Self { attestors, ..Self::default() };
        for (attestor, attestation) in latest {
            let validity = match attestation {
                Attestation { revoked: true, .. } => Validity::Revoked,
                Attestation { expires, .. } if expires <= wall => Validity::Expired,
                _ => Validity::Valid,
            };
            let operator = attestation.operator;
            if let (Fact::Owner(name), Validity::Valid) = (&attestation.fact, validity) {
                this.groups.entry(group_id(name)).or_default().push((operator, attestor));
            }
            this.by_operator.entry(operator).or_default().push(Attested { attestor, attestation, validity });
        }
        this
    }

    /// Whether no claim is known. An app with requirements can still have objections.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_operator.is_empty()
    }

    /// The charter's attestors and their names.
    #[must_use]
    pub const fn attestors(&self) -> &BTreeMap<AttestorId, String> {
        &self.attestors
    }

    /// All claims, trusted or not, by operator.
    pub fn all(&self) -> impl Iterator<Item = &Attested> {
        self.by_operator.values().flatten()
    }

    /// The claims about an operator and its sites, trusted or not.
    #[must_use]
    pub fn about(&self, operator: OperatorId) -> &[Attested] {
        self.by_operator.get(&operator).map_or(&[], Vec::as_slice)
    }

    /// Why a node at `place` may not hold the app, as a clause of at most 256 bytes.
    #[must_use]
    pub fn objection(&self, requires: Option<&Requirements>, place: &VoterPlace) -> Option<String> {
        let requires = requires?;
        let uncertified = |wanted: &String| {
            let is_meant = |fact: &Fact| matches!(fact, Fact::Certification(name) if folded(name).eq(folded(wanted)));
            self.lacks(requires, place, &format!("{wanted} certification"), is_meant)
        };
        let barred = requires.bars(place.operator).map(str::to_owned);
        barred
            .or_else(|| requires.certifications.iter().find_map(uncertified))
            .or_else(|| self.foreign_owner(requires, place))
    }

    fn foreign_owner(&self, requires: &Requirements, place: &VoterPlace) -> Option<String> {
        if requires.owner_jurisdictions.is_empty() {
            return None;
        }
        for claim in self.about(place.operator) {
            if let (Fact::OwnerJurisdiction(code), Validity::Valid) = (&claim.attestation.fact, claim.validity)
                && self.trusts(requires, claim.attestor)
                && !requires.owner_jurisdictions.contains(code)
            {
                return Some(format!("its owner is subject to {code}, which is not in require.owner_jurisdictions"));
            }
        }
        self.lacks(requires, place, "owner jurisdiction claim", |fact| matches!(fact, Fact::OwnerJurisdiction(_)))
    }

    /// Why no valid, trusted claim of one kind covers `place`. The closest miss gives the reason.
    fn lacks(
        &self,
        requires: &Requirements,
        place: &VoterPlace,
        what: &str,
        is_meant: impl Fn(&Fact) -> bool,
    ) -> Option<String> {
        let is_trusted = |it: &Attested| self.trusts(requires, it.attestor);
        let covers = |it: &Attested| it.attestation.site.as_ref().is_none_or(|site| *site == place.site);
        let meant = self.about(place.operator).iter().filter(|it| is_meant(&it.attestation.fact));
        let best =
            meant.max_by_key(|it| (is_trusted(it), covers(it), it.validity == Validity::Valid, it.attestation.issued));
        let Some(best) = best else { return Some(format!("it has no {what}")) };
        let problem = match best.validity {
            _ if !is_trusted(best) => format!("is by attestor {}, which the app does not trust", best.attestor.short()),
            _ if !covers(best) => "is for another site".to_owned(),
            Validity::Expired => format!("expired on {}", best.attestation.expires.date()),
            Validity::Revoked => format!("was revoked on {}", best.attestation.issued.date()),
            Validity::Valid => return None,
        };
        Some(format!("its {what} {problem}"))
    }

    fn trusts(&self, requires: &Requirements, attestor: AttestorId) -> bool {
        requires.attestors.contains(&attestor) || (!requires.without_charter && self.attestors.contains_key(&attestor))
    }

    /// The id that all operators of one owner group share, or `operator` if it is in none.
    #[must_use]
    pub fn owner(&self, requires: Option<&Requirements>, operator: OperatorId) -> OperatorId {
        self.group(requires, operator).map_or(operator, |(id, _)| id)
    }

    /// The id and name of an operator's owner group, according to the charter's attestors and the tenant's. Groups that
    /// share an operator are merged, so a further claim can never separate two operators.
    #[must_use]
    pub fn group(&self, requires: Option<&Requirements>, operator: OperatorId) -> Option<(OperatorId, &str)> {
        if self.groups.is_empty() {
            return None;
        }
        let counts =
            |by: &AttestorId| self.attestors.contains_key(by) || requires.is_some_and(|it| it.attestors.contains(by));
        let (mut pending, mut seen, mut names) = (vec![operator], BTreeSet::from([operator]), BTreeSet::new());
        while let Some(next) = pending.pop() {
            for claim in self.about(next).iter().filter(|it| it.validity == Validity::Valid && counts(&it.attestor)) {
                let Fact::Owner(name) = &claim.attestation.fact else { continue };
                let id = group_id(name);
                if names.insert((id, name.as_str())) {
                    let members = self.groups[&id].iter().filter(|(member, by)| counts(by) && seen.insert(*member));
                    pending.extend(members.map(|(member, _)| *member));
                }
            }
        }
        names.pop_first()
    }
}

fn group_id(name: &str) -> OperatorId {
    OperatorId::of("owner group ".chars().chain(folded(name)).collect::<String>().as_bytes())
}
