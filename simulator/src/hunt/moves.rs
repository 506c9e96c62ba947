//! Some seeds have two countries, and a tenant who says under which of their laws his app is to stand, and changes his mind.
use bocage_protocol::{random::Rng, resources::Jurisdiction};
use toml::Spanned;

use super::draw::DURATION_S;
use crate::scenario::{Fault, Population, Residence, Scenario, What};

/// Of 1,000 seeds so many have, if they have the nodes for it.
const MOVING_PER_MILLE: u64 = 200;

/// No app moves more often.
const MOVES_MAX: u64 = 3;

/// Half of the moves come within so long after the last, which is then hardly over.
const HASTE_S: u64 = 10;

pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    let voters = scenario.app[0].voters;
    // A home keeps nodes enough for all votes, whoever leaves.
    let enough = voters + (voters - 1) / 2;
    // What a calamity has brought stays where it is, and keeps its numbers.
    let groups = scenario.population.iter().take_while(|group| group.is_plain()).count();
    let nodes: u32 = scenario.population[..groups].iter().map(|group| group.operators).sum();
    if !rng.chance(MOVING_PER_MILLE) || nodes <= enough {
        return;
    }
    let [west, east] = ["FR", "DE"].map(|name| name.parse().expect("these are jurisdictions"));
    scenario.population.splice(..groups, [Population::of(west, enough), Population::of(east, nodes - enough)]);
    let mut possible = residences(west, east);
    if nodes - enough >= enough {
        possible.extend(residences(east, west));
    }
    let any = |rng: &mut Rng| possible[rng.index(possible.len()).unwrap_or(0)].clone();
    scenario.app[0] = scenario.app[0].moved(&any(rng));
    // A release that a recovery has lost is nobody's fault.
    let recovers = scenario.faults_of(&[What::RecoverApps]).next().is_some();
    let until_s = if recovers { DURATION_S / 2 } else { DURATION_S - 1 };
    let mut at_s = rng.below(until_s);
    for _ in 0..rng.below(MOVES_MAX + 1) {
        scenario.fault.push(Spanned::new(0..0, Fault { to: Some(any(rng)), ..Fault::new(at_s, What::Move) }));
        let within = if rng.chance(500) { HASTE_S } else { until_s - at_s };
        at_s = (at_s + 1 + rng.below(within.max(1))).min(until_s);
    }
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}

/// Those whose quorum `here` can hold alone.
fn residences(here: Jurisdiction, there: Jurisdiction) -> Vec<Residence> {
    let of = |home: &[Jurisdiction], away: &[Jurisdiction], home_cut| Residence {
        home: home.to_vec(),
        away: away.to_vec(),
        home_cut,
    };
    vec![
        of(&[here], &[], None),
        of(&[here], &[there], None),
        of(&[], &[there], None),
        of(&[here, there], &[], Some(here)),
        of(&[here, there], &[], None),
    ]
}
