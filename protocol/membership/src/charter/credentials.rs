//! By what an operator is a member, for those who keep no register: the members of a cell, who judge a newcomer by an entry and
//! their state alone. Nothing in it need be believed. The hash of the founding statement is the mesh's id; each charter after it,
//! and the operator's own admission, were carried by the electorate of the version before, whose ballots are here.
//!
//! ```text
//!   mesh id ←hash─ founding ─→ charter 0 ─ballots→ charter 1 ─ballots→ … ─ballots→ admission
//! ```
//!
//! What it cannot show is what is *not* there: an exclusion since. Whoever meets an excluded operator hangs up on it.
use bocage_base::{
    codec,
    id::{MeshId, OperatorId},
    time::Timestamp,
};
use minicbor::{Decode, Encode};

use super::{Matter, Motion, Papers, Register, Version, Void};
use crate::identity::{Envelope, Envelopes, Founding, Signed};

/// Whoever judges remembers so much of what it was shown, so that it need not be shown again; the rest is shown each time.
pub const KEPT_BYTES_MAX: usize = 64 << 10;

/// See the top of this file. Parts that whoever judges knows already are left out; a founder has none but the founding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Credentials {
    /// How the mesh was founded.
    #[n(0)]
    pub founding: Option<Founding>,
    /// The charters since, oldest first, up to the one under which the operator was admitted: each as a motion with the ballots
    /// that carried it.
    #[n(1)]
    pub amendments: Vec<Vec<Envelope>>,
    /// The operator's own motion, with the ballots that carried it.
    #[n(2)]
    pub admission: Option<Vec<Envelope>>,
}

/// Why credentials make nobody a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stranger {
    /// Nothing begins it.
    #[error("how the mesh was founded is not shown")]
    NoFounding,
    /// A part does not count.
    #[error("a part of its credentials does not count: {0}")]
    Void(#[from] Void),
    /// Amendments that nobody carried, or that are known.
    #[error("its credentials hold a charter that was not carried, or is known already")]
    Amendments,
    /// All of it is sound, and admits somebody else or nobody.
    #[error("its credentials do not show that the electorate admitted it")]
    NotAdmitted,
}

impl Credentials {
    /// Whether the operator is a member at `at`, by this and by what was `known`; what is known from then on, if so.
    /// Signatures were checked before.
    ///
    /// That admissions come at a bounded rate is not looked at, for that takes all of them: one counts here from when it was
    /// carried, even if it waits its turn elsewhere.
    ///
    /// # Errors
    /// Why it is not.
    pub fn judge(&self, known: &Self, mesh: MeshId, operator: OperatorId, at: Timestamp) -> Result<Self, Stranger> {
        let mut register = Register::new(mesh);
        let founding = known.founding.as_ref().or(self.founding.as_ref()).ok_or(Stranger::NoFounding)?;
        register.found(founding.clone())?;
        let amendments = known.amendments.iter().chain(&self.amendments);
        for statements in amendments.clone().chain(&self.admission) {
            // Older replicas cannot decode such a proposal, and all replicas must reach the same result.
            let motion = statements.first().and_then(|first| Signed::<Motion>::from(first.clone()).open().ok());
            if motion.is_some_and(|motion| matches!(motion.matter, Matter::Attestor { .. })) {
                return Err(Void::NoMotion.into());
            }
            register.take(Papers { statements: statements.clone(), founding: None })?;
        }
        register.count(at);
        if register.versions().len() != amendments.count() + 1 {
            return Err(Stranger::Amendments);
        }
        if !register.admitted().counts(&operator) {
            return Err(Stranger::NotAdmitted);
        }
        Ok(known.with(self))
    }

    /// What is known of the charter once these were shown beside what was known: at most [`KEPT_BYTES_MAX`], else no more than
    /// before.
    #[must_use]
    pub fn with(&self, shown: &Self) -> Self {
        let founding = self.founding.clone().or_else(|| shown.founding.clone());
        let amendments = self.amendments.iter().chain(&shown.amendments).cloned().collect();
        let both = Self { founding, amendments, admission: None };
        if codec::encode(&both).len() <= KEPT_BYTES_MAX { both } else { self.clone() }
    }

    /// What is left to be shown to somebody who knows this much.
    #[must_use]
    pub fn without(mut self, known: &Self) -> Self {
        // By their motions: two nodes may hold different ballots of one.
        let motion = |statements: &Vec<Envelope>| statements.first().map(|first| first.payload.clone());
        self.founding = self.founding.filter(|_| known.founding.is_none());
        self.amendments.retain(|amendment| known.amendments.iter().all(|had| motion(had) != motion(amendment)));
        self
    }
}

impl Envelopes for Credentials {
    fn envelopes<'a>(&'a self, into: &mut Vec<&'a Envelope>) {
        into.extend(self.amendments.iter().chain(&self.admission).flatten());
    }
}

impl Register {
    /// By what an operator is a member, for whoever knows nothing but the mesh's id. `None`: it is none, or everybody counts.
    #[must_use]
    pub fn credentials(&self, operator: OperatorId) -> Option<Credentials> {
        let founding = Some(self.founding()?.clone());
        let member = self.member(operator).filter(|member| member.excluded.is_none())?;
        let Some(case) = member.by.and_then(|id| self.case(&id)) else {
            return Some(Credentials { founding, ..Credentials::default() });
        };
        let under = self.versions().iter().position(|version| version.hash == case.motion.charter)?;
        let versions = &self.versions()[..=under];
        let amendments = versions.windows(2).map(|pair| self.carried(&pair[0], &pair[1])).collect::<Option<_>>()?;
        let admission = Some(case.certificate(&versions[under].electors));
        Some(Credentials { founding, amendments, admission })
    }

    /// By what a version of the charter was carried.
    fn carried(&self, before: &Version, version: &Version) -> Option<Vec<Envelope>> {
        let amends = self.cases().filter(|case| match &case.motion.matter {
            Matter::Amend(charter) => case.motion.charter == before.hash && charter.hash() == version.hash,
            Matter::Admit { .. } | Matter::Exclude { .. } | Matter::Alias { .. } | Matter::Attestor { .. } => false,
        });
        let carried = amends.filter_map(|case| Some((case.decided(&before.electors)?, case.id, case)));
        let (_, _, case) = carried.min_by_key(|(at, id, _)| (*at, *id))?;
        Some(case.certificate(&before.electors))
    }
}
