//! In some seeds new tenants come in the second before a fault, which then breaks off their foundings at any step.
use bocage_protocol::random::Rng;
use toml::Spanned;

use crate::scenario::{Fault, Scenario, What};

/// Of 1,000 seeds so many have them.
const LAUNCHES_PER_MILLE: u64 = 150;

/// So many come at most: each app is one more cell to simulate.
const TENANTS_MAX: u64 = 8;

pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    let breaks = |fault: &&Fault| {
        fault.at_s > 0 && matches!(fault.what, What::Crash | What::Power | What::Cut | What::Stall | What::Wipe)
    };
    let times: Vec<u64> = scenario.fault.iter().map(Spanned::get_ref).filter(breaks).map(|fault| fault.at_s).collect();
    let Some(at) = rng.index(times.len()).filter(|_| rng.chance(LAUNCHES_PER_MILLE)) else { return };
    let launch = Fault { tenants: 1 + rng.below(TENANTS_MAX), ..Fault::new(times[at] - 1, What::Launch) };
    scenario.fault.push(Spanned::new(0..0, launch));
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}
