//! In some seeds the mesh is not one of the same few hosters all along: others come by invite, one is voted out, the charter is amended, and they stand under so
//! many laws that a cut leaves neighbours abroad on both of its sides.
use std::num::NonZero;

use bocage_protocol::random::Rng;
use toml::Spanned;

use super::{
    calamity::{NODES_MAX, numbered, strike},
    draw::DURATION_S,
};
use crate::scenario::{Fault, Population, Residence, Scenario, What};

/// Of 1,000 seeds so many have blocs, if their app may stand anywhere.
const BLOCS_PER_MILLE: u64 = 200;

/// So many have newcomers, if they have room.
const NEWCOMERS_PER_MILLE: u64 = 250;

/// So many have an exclusion.
const EXCLUSIONS_PER_MILLE: u64 = 100;

/// Of those that have either, so many have amendments of the charter.
const AMENDMENTS_PER_MILLE: u64 = 500;

/// A mesh of blocs has four of these at least.
const LAWS: [&str; 6] = ["FR", "DE", "BE", "CN", "HK", "BR"];

pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    disguise_strangers(scenario, rng);
    // What a recovery promises, it promises of a mesh in which the rest is well.
    if scenario.faults_of(&[What::RecoverApps]).next().is_some() {
        return;
    }
    let has_blocs = rng.chance(BLOCS_PER_MILLE) && part_into_blocs(scenario, rng);
    if rng.chance(EXCLUSIONS_PER_MILLE) {
        let node = rng.below(scenario.nodes());
        strike(scenario, What::Exclude, node, rng);
    }
    // Of an admission all must hear, in whatever bloc.
    if has_blocs || rng.chance(NEWCOMERS_PER_MILLE) {
        for _ in 0..(1 + rng.below(2)).min(NODES_MAX - scenario.nodes()) {
            scenario.fault.push(Spanned::new(0..0, Fault::new(2 + rng.below(DURATION_S - 2), What::Join)));
        }
    }
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}

/// Has the charter amended in some meshes whose electors decide on anything.
pub(super) fn amend(scenario: &mut Scenario, rng: &mut Rng) {
    if scenario.faults_of(&[What::Join, What::Exclude]).next().is_none() || !rng.chance(AMENDMENTS_PER_MILLE) {
        return;
    }
    for _ in 0..=rng.below(2) {
        scenario.fault.push(Spanned::new(0..0, Fault::new(2 + rng.below(DURATION_S / 2), What::Amend)));
    }
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}

/// Those whom nobody has admitted say that they stand where nobody does, and that it is another time.
fn disguise_strangers(scenario: &mut Scenario, rng: &mut Rng) {
    let nodes = scenario.nodes();
    let Some(ring) = scenario.population.last_mut().filter(|group| !group.admitted && rng.chance(500)) else { return };
    ring.jurisdiction = "US".parse().expect("it is a jurisdiction");
    let who = numbered(nodes - u64::from(ring.operators), nodes - 1);
    let lie = Fault { who, by_ms: NonZero::new(100_000), ..Fault::new(rng.below(DURATION_S / 2), What::ClockJump) };
    scenario.fault.push(Spanned::new(0..0, lie));
}

/// Deals the hosters out to more laws, and cuts between two groups of these for long. Whether it has.
fn part_into_blocs(scenario: &mut Scenario, rng: &mut Rng) -> bool {
    let moves = scenario.faults_of(&[What::Move]).next().is_some();
    if moves
        || scenario.app[0].residence() != Residence::default()
        || !scenario.population.iter().all(Population::is_plain)
    {
        return false;
    }
    let nodes = scenario.nodes();
    let laws = (4 + rng.below(3)).min(nodes);
    let operators = |law: u64| nodes / laws + u64::from(law < nodes % laws);
    let group = |(name, law): (&str, u64)| {
        Population::of(name.parse().expect("these are jurisdictions"), u32::try_from(operators(law)).unwrap_or(1))
    };
    scenario.population = LAWS.into_iter().zip(0..laws).map(group).collect();
    let western: u64 = (0..laws / 2).map(operators).sum();
    let for_s = Some(DURATION_S / 10 + rng.below(DURATION_S / 4));
    let cut = Fault { who: numbered(0, western - 1), for_s, ..Fault::new(2 + rng.below(DURATION_S / 2), What::Cut) };
    scenario.fault.push(Spanned::new(0..0, cut));
    true
}
