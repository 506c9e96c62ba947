//! In some seeds a tenant deploys through a node that is being restarted. Only before anything else befalls the mesh: where all founders have just
//! started too, or are cut off from the app, nobody can refuse a second cell.
use bocage_protocol::random::Rng;
use toml::Spanned;

use super::calamity::numbered;
use crate::scenario::{Fault, Scenario, What};

/// Of 1,000 seeds that begin calmly so many have it.
const REDEPLOYS_PER_MILLE: u64 = 300;

/// By then all have heard of the app.
const AT_S: u64 = 20;

/// And by then the tenant is done.
const CALM_UNTIL_S: u64 = 50;

pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    let is_calm = scenario.liar.is_empty() && scenario.fault.iter().all(|fault| fault.get_ref().at_s >= CALM_UNTIL_S);
    if !is_calm || !rng.chance(REDEPLOYS_PER_MILLE) {
        return;
    }
    // Strangers come last, and no tenant asks one.
    let node = rng.below(scenario.app[0].voters.into());
    let who = numbered(node, node);
    let crash = Fault { who: who.clone(), for_s: Some(2 + rng.below(4)), ..Fault::new(AT_S, What::Crash) };
    let deploy = Fault { who, ..Fault::new(AT_S + 1, What::Redeploy) };
    scenario.fault.splice(..0, [crash, deploy].map(|fault| Spanned::new(0..0, fault)));
}
