//! Some seeds stand on hard ground all along: an ocean between their countries, disks that take long, hosters behind NATs, nodes of the
//! release before.
use bocage_protocol::random::Rng;

use crate::scenario::{Population, Scenario, What};

/// Of 1,000 seeds so many do.
const HARD_PER_MILLE: u64 = 250;

/// One way, between jurisdictions: 470 ms there and back, as across a national border that is filtered.
const OCEAN_MS: u64 = 235;

/// A disk that shares its spindle with others syncs in so long.
const SLOW_SYNC_US: [u64; 2] = [50_000, 400_000];

const HARDSHIPS: [fn(&mut Scenario, &mut Rng); 4] = [
    |scenario, _| scenario.network.delay_ms = OCEAN_MS,
    |scenario, _| scenario.disk.sync_us = SLOW_SYNC_US,
    hide_behind_nats,
    |scenario, _| (scenario.knobs.previous_wire_per_mille, scenario.network.handshake_round_trips) = (500, 3),
];

/// One hardship, and each other one to a third of these seeds.
pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    if !rng.chance(HARD_PER_MILLE) {
        return;
    }
    let first = rng.index(HARDSHIPS.len());
    for (number, hardship) in HARDSHIPS.iter().enumerate() {
        if Some(number) == first || rng.chance(333) {
            hardship(scenario, rng);
        }
    }
}

/// The last of the hosters with one node, who keep their numbers. One who can relay is left, whoever leaves.
fn hide_behind_nats(scenario: &mut Scenario, rng: &mut Rng) {
    // A recovery promises little to survivors whose relays went dark with the majority.
    if scenario.faults_of(&[What::RecoverApps]).next().is_some() {
        return;
    }
    let groups = scenario.population.iter().take_while(|group| group.is_plain()).count();
    let nodes: u32 = scenario.population[..groups].iter().map(|group| group.operators).sum();
    let at_least = scenario.app[0].voters.div_ceil(2);
    let mut in_the_open = at_least + u32::try_from(rng.below(u64::from(nodes - at_least))).unwrap_or(0);
    let split = scenario.population[..groups].iter().flat_map(|group| {
        let open = group.operators.min(in_the_open);
        in_the_open -= open;
        let hidden = Population { at_home: true, ..Population::of(group.jurisdiction, group.operators - open) };
        [Population::of(group.jurisdiction, open), hidden]
    });
    let split: Vec<_> = split.filter(|group| group.operators > 0).collect();
    scenario.population.splice(..groups, split);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hunt::{Load, lowland, settled};

    #[test]
    fn each_hardship_is_drawn_for_the_same_nodes_and_faults() {
        let hidden = |of: &Scenario| of.population.iter().filter(|group| group.at_home).count();
        let mut seen = [0; HARDSHIPS.len()];
        for seed in 0..400 {
            let (hard, easy) = (settled(seed, Load::Light), lowland(seed, Load::Light));
            assert_eq!((hard.nodes(), &hard.fault), (easy.nodes(), &easy.fault), "seed {seed}");
            let differs = [
                hard.network.delay_ms != easy.network.delay_ms,
                hard.disk.sync_us != easy.disk.sync_us,
                hidden(&hard) > hidden(&easy),
                hard.knobs.previous_wire_per_mille > 0,
            ];
            seen.iter_mut().zip(differs).for_each(|(seen, differs)| *seen += u32::from(differs));
        }
        assert!(seen.iter().all(|seen| (25..=75).contains(seen)), "{seen:?} of 400");
    }
}
