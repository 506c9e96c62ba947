//! Compares owners' shares with the cap.

use std::{collections::BTreeMap, sync::Arc};

use bocage_base::{id::OperatorId, resources::Jurisdiction};
use bocage_membership::claims::Claims;

use super::{Counts, Measure, MeshView};

/// Below this many placements in a jurisdiction, shares only steer new ones.
const MOVES_FROM: u64 = 5;

/// The capped work of each owner group. The default has no cap.
#[derive(Clone, Debug, Default)]
pub struct Shares {
    cap_permille: Option<u32>,
    held: BTreeMap<(Jurisdiction, OperatorId), Counts>,
    totals: BTreeMap<Jurisdiction, Counts>,
    claims: Arc<Claims>,
}

impl Shares {
    #[must_use]
    pub fn of(view: &MeshView) -> Self {
        let mut this = Self { cap_permille: view.cap_permille, claims: view.claims.clone(), ..Self::default() };
        for row in &view.rows {
            this.held.entry((row.jurisdiction, view.claims.owner(None, row.operator))).or_default().add_all(row.capped);
            this.totals.entry(row.jurisdiction).or_default().add_all(row.capped);
        }
        this
    }

    /// The claims by which operators are grouped.
    #[must_use]
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Whether the operator's owner stays within the cap with one more. `is_new`: the total grows too.
    #[must_use]
    pub fn has_room(&self, jurisdiction: Jurisdiction, operator: OperatorId, measure: Measure, is_new: bool) -> bool {
        let (held, total) = self.counts(jurisdiction, self.claims.owner(None, operator), measure);
        held == 0 || held < self.limit(total.saturating_add(u64::from(is_new)))
    }

    /// How much of its work the operator's owner should give up, in thousandths.
    #[must_use]
    pub fn excess_permille(&self, jurisdiction: Jurisdiction, operator: OperatorId, measure: Measure) -> u64 {
        self.excess_of(jurisdiction, self.claims.owner(None, operator), measure)
    }

    /// Whether any work should move.
    #[must_use]
    pub fn has_excess(&self) -> bool {
        let exceeds = |measure| self.held.keys().any(|(at, owner)| self.excess_of(*at, *owner, measure) > 0);
        Measure::ALL.into_iter().any(exceeds)
    }

    fn excess_of(&self, jurisdiction: Jurisdiction, owner: OperatorId, measure: Measure) -> u64 {
        let (held, total) = self.counts(jurisdiction, owner, measure);
        if total < MOVES_FROM || measure == Measure::Storage {
            return 0;
        }
        held.saturating_sub(self.limit(total)).saturating_mul(1_000).div_ceil(held.max(1))
    }

    fn counts(&self, jurisdiction: Jurisdiction, owner: OperatorId, measure: Measure) -> (u64, u64) {
        let count = |counts: Option<&Counts>| counts.map_or(0, |it| it.get(measure));
        (count(self.held.get(&(jurisdiction, owner))), count(self.totals.get(&jurisdiction)))
    }

    fn limit(&self, total: u64) -> u64 {
        let cap = self.cap_permille.filter(|cap| *cap < 1_000);
        cap.map_or(u64::MAX, |cap| total.saturating_mul(cap.into()).div_ceil(1_000))
    }
}
