//! What needs more than a line in the list of faults: a hoster with two sites to burn or to lose a key, a majority that is away for long
//! enough to be given up, a mesh in three parts that each go on, a ring of liars, a NAT. Some seeds have one of these.
use bocage_protocol::random::Rng;
use toml::Spanned;

use super::draw::{DURATION_S, takes_a_disk};
use crate::scenario::{Fault, Liar, Lie, Population, Scenario, Select, What};

/// Of 1,000 seeds so many have one, if they have room for the nodes that it brings.
const CALAMITIES_PER_MILLE: u64 = 250;

/// No seed has more nodes.
pub(super) const NODES_MAX: u64 = 9;

/// The majority goes dark then, for so long; its tenant gives it up after so long.
const DARK_AT_S: u64 = 450;
const DARK_FOR_S: u64 = 100;
const GIVEN_UP_AFTER_S: u64 = 15;

/// All other faults are over so long before, and all liars: what a recovery promises, it promises of a mesh in which the rest is well.
const CALM_S: u64 = 60;

/// What may befall a node while an app is recovered.
const MISHAPS: [What; 3] = [What::Crash, What::Power, What::Stall];

pub(super) fn add(scenario: &mut Scenario, rng: &mut Rng) {
    if !rng.chance(CALAMITIES_PER_MILLE) {
        return;
    }
    let has_room = scenario.nodes() + 2 <= NODES_MAX;
    match rng.below(7) {
        0 if has_room => strike_a_hoster(scenario, What::Fire, rng),
        1 if has_room => strike_a_hoster(scenario, What::Recover, rng),
        2 if has_room => add_ring(scenario, rng),
        3 if has_room => scenario.population.push(Population { at_home: true, ..newcomers(scenario, 2) }),
        4 => {
            let node = rng.below(scenario.nodes());
            strike(scenario, What::Revoke, node, rng);
        }
        5 => give_up_a_majority(scenario),
        6 => fork(scenario, rng),
        _ => {}
    }
    scenario.fault.sort_by_key(|fault| fault.get_ref().at_s);
}

/// So many more operators at the app's home.
fn newcomers(scenario: &Scenario, operators: u32) -> Population {
    Population::of(scenario.population[0].jurisdiction, operators)
}

pub(super) fn numbered(first: u64, last: u64) -> Select {
    Select { nodes: Some([first, last].map(|node| u32::try_from(node).unwrap_or(u32::MAX))), ..Select::default() }
}

/// One of the two nodes of a hoster with two sites: the other loses its power, or gets a new certificate.
fn strike_a_hoster(scenario: &mut Scenario, what: What, rng: &mut Rng) {
    let node = scenario.nodes() + rng.below(2);
    let city = Some(Spanned::new(0..0, "Strasbourg".to_owned()));
    scenario.population.push(Population { sites: 2, nodes: 2, city, ..newcomers(scenario, 1) });
    strike(scenario, what, node, rng);
}

/// It takes a node for ever, in the place of a fault that took a disk, if there is one: a majority survives as before.
pub(super) fn strike(scenario: &mut Scenario, what: What, node: u64, rng: &mut Rng) {
    if let Some(other) = scenario.fault.iter().position(|fault| takes_a_disk(fault.get_ref().what)) {
        scenario.fault.remove(other);
    }
    let for_s = (what == What::Fire).then(|| 1 + rng.below(DURATION_S / 10));
    let fault = Fault { who: numbered(node, node), for_s, ..Fault::new(2 + rng.below(DURATION_S * 4 / 5), what) };
    scenario.fault.push(Spanned::new(0..0, fault));
}

/// Two names that nobody admitted urge themselves upon everybody, or upon one.
fn add_ring(scenario: &mut Scenario, rng: &mut Rng) {
    let honest = scenario.nodes();
    scenario.population.push(Population { admitted: false, ..newcomers(scenario, 2) });
    let victim = rng.below(honest);
    let target = rng.chance(500).then(|| numbered(victim, victim));
    let what = if target.is_some() { Lie::Eclipse } else { Lie::Sybil };
    let ring = Liar { who: numbered(honest, honest + 1), what, from_s: 0, until_s: Some(DURATION_S), target };
    scenario.liar = vec![Spanned::new(0..0, ring)];
}

/// Most machines lose their power. If the app's majority is among them its tenant has it recovered, and then they come back.
fn give_up_a_majority(scenario: &mut Scenario) {
    calm_down(scenario);
    let who = numbered(0, scenario.nodes() / 2);
    let dark = Fault { who, for_s: Some(DARK_FOR_S), ..Fault::new(DARK_AT_S, What::Power) };
    let recovery = Fault::new(DARK_AT_S + GIVEN_UP_AFTER_S, What::RecoverApps);
    scenario.fault.extend([dark, recovery].map(|fault| Spanned::new(0..0, fault)));
}

/// The mesh falls into three parts, and the tenant has his app recovered in some of them, whatever goes on in the others. Meanwhile nodes
/// fail. Two parts may meet before the third is back.
fn fork(scenario: &mut Scenario, rng: &mut Rng) {
    calm_down(scenario);
    let nodes = scenario.nodes();
    let second = 1 + rng.below(nodes - 2);
    let third = second + 1 + rng.below(nodes - second - 1);
    let parts = [numbered(0, second - 1), numbered(second, third - 1), numbered(third, nodes - 1)];
    let mut faults = Vec::new();
    for (part, next) in parts.iter().zip(parts.iter().cycle().skip(1)) {
        let for_s = Some(DARK_FOR_S / 2 + rng.below(DARK_FOR_S / 2));
        faults.push(Fault { who: part.clone(), from: Some(next.clone()), for_s, ..Fault::new(DARK_AT_S, What::Cut) });
        let at_s = DARK_AT_S + GIVEN_UP_AFTER_S + rng.below(DARK_FOR_S / 2);
        if rng.chance(750) {
            faults.push(Fault { who: part.clone(), fork: true, ..Fault::new(at_s, What::RecoverApps) });
        }
        if rng.chance(500) {
            let (node, what) = (rng.below(nodes), MISHAPS[rng.index(MISHAPS.len()).unwrap_or(0)]);
            let for_s = Some(1 + rng.below(DARK_FOR_S / 5));
            faults.push(Fault {
                who: numbered(node, node),
                for_s,
                ..Fault::new(at_s + rng.below(GIVEN_UP_AFTER_S), what)
            });
        }
    }
    scenario.fault.extend(faults.into_iter().map(|fault| Spanned::new(0..0, fault)));
}

/// Leaves only the faults that are long over when it gets dark.
fn calm_down(scenario: &mut Scenario) {
    let is_over = |fault: &Fault| fault.at_s + fault.for_s.unwrap_or(0) + fault.back_s + CALM_S <= DARK_AT_S;
    // A survey goes by stamps: what it promises is only as good as the clocks.
    scenario.fault.retain(|fault| is_over(fault.get_ref()) && fault.get_ref().what != What::ClockJump);
    scenario.liar.clear();
}
