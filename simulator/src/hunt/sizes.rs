//! In some seeds the tenant leaves little room for instances, changes his mind about how many, or ends his app.
use bocage_protocol::random::Rng;
use toml::Spanned;

use super::draw::DURATION_S;
use crate::scenario::{Fault, Scenario, What};

/// Of 1,000 seeds so many have narrow bounds.
const NARROW_PER_MILLE: u64 = 250;

/// So many lose their app.
const REMOVED_PER_MILLE: u64 = 50;

/// No tenant changes his bounds more often, but to end a pause.
const CHANGES_MAX: u64 = 3;

/// A pause without instances lasts no longer.
const PAUSE_S_MAX: u64 = 60;

pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    // A word that a recovery has lost is nobody's fault.
    if scenario.faults_of(&[What::RecoverApps]).next().is_some() {
        return;
    }
    let mut faults = Vec::new();
    let scale = |at_s, instances| Fault { instances: Some(instances), ..Fault::new(at_s, What::Scale) };
    if rng.chance(NARROW_PER_MILLE) {
        let app = &mut scenario.app[0];
        // As many as it has voters always find hosts.
        let most = app.min.max(app.voters);
        [app.min, app.max] = narrow(most, rng);
        for _ in 0..rng.below(CHANGES_MAX + 1) {
            let at_s = PAUSE_S_MAX + rng.below(DURATION_S - PAUSE_S_MAX);
            if rng.chance(200) {
                faults.push(scale(at_s - 1 - rng.below(PAUSE_S_MAX), [0, 0]));
            }
            faults.push(scale(at_s, narrow(most, rng)));
        }
    }
    if rng.chance(REMOVED_PER_MILLE) {
        faults.push(Fault::new(DURATION_S / 2 + rng.below(DURATION_S / 2), What::Remove));
    }
    scenario.fault.extend(faults.into_iter().map(|fault| Spanned::new(0..0, fault)));
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}

/// Bounds with room for one more, or none.
fn narrow(most: u32, rng: &mut Rng) -> [u32; 2] {
    let min = if rng.chance(500) { 1 } else { 1 + u32::try_from(rng.below(most.into())).unwrap_or(0) };
    [min, min + u32::from(rng.chance(500))]
}
