//! Improves on `proximity`'s choice of voters where nodes have measured their round trips.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{
    Current, Grade, Location, Policy, RoundTrips,
    feasible::Feasible,
    proximity,
    rank::{self, Aim, Ranked},
    spread::{self, Shortage},
};

/// Clusters are grown around this many of the best-ranked candidates.
const CENTRES_MAX: usize = 32;
/// A cluster is chosen from this many candidates closest to its centre.
const CLUSTER_MAX: usize = 24;

fn grade(voters: &[Ranked<'_>]) -> Grade {
    super::grade(&voters.iter().map(|it| it.of.capacity.by.standing.clone()).collect::<Vec<_>>())
}

/// Whether `voters` survive all that `other` do.
pub(super) fn is_as_safe(policy: &Policy, voters: &[Ranked<'_>], other: &[Ranked<'_>]) -> bool {
    let counts = |voters: &[Ranked<'_>]| {
        let places = || voters.iter().map(|it| &it.of.capacity.by.standing);
        let on_side = places().filter(|it| Some(it.jurisdiction) == policy.cut.home_cut).count();
        let operators: BTreeSet<_> = places().map(|it| it.operator).collect();
        let sites: BTreeSet<_> = places().map(|it| (it.jurisdiction, &it.site)).collect();
        [voters.len(), operators.len(), sites.len(), usize::from(on_side > voters.len() / 2)]
    };
    grade(voters) >= grade(other) && counts(voters).into_iter().zip(counts(other)).all(|(new, old)| new >= old)
}

fn is_within(round_trips: &RoundTrips, a: Location, b: Location, radius: u128) -> bool {
    round_trips.between(a, b).is_some_and(|it| u128::from(it.ms) <= radius)
}

/// Candidates that are all within `radius` of each other, chosen greedily from `centre` outwards.
fn cluster<'a>(round_trips: &RoundTrips, ranked: &[Ranked<'a>], centre: Location, radius: u128) -> Vec<Feasible<'a>> {
    let distance = |it: &Ranked<'a>| Some((round_trips.between(centre, it.of.location())?.ms, it.of));
    let mut closest: Vec<_> = ranked.iter().filter_map(distance).collect();
    closest.sort_by_key(|(ms, it)| (it.location() != centre, *ms));
    let mut members: Vec<Feasible<'a>> = Vec::new();
    for (_, next) in closest.into_iter().take(CLUSTER_MAX) {
        if members.iter().all(|it| is_within(round_trips, it.location(), next.location(), radius)) {
            members.push(next);
        }
    }
    members
}

/// As [`spread::voters`].
pub(super) fn voters<'a>(
    policy: &Policy,
    feasible: &[Feasible<'a>],
    aim: Aim<'_>,
    salt: u64,
    round_trips: &RoundTrips,
) -> Result<Vec<Ranked<'a>>, Shortage> {
    let guess = proximity::voters(policy, feasible, aim, salt)?;
    if !feasible.iter().any(|it| round_trips.has_report_of(it.capacity.offer.node)) {
        return Ok(guess);
    }
    let ((radii, strict), ranked) = (proximity::search(policy, aim), rank::voters(feasible, aim, salt));
    let closest = radii.iter().find_map(|radius| {
        let around = |centre: &Ranked<'a>| {
            spread::voters(&strict, &cluster(round_trips, &ranked, centre.of.location(), *radius), aim, salt).ok()
        };
        let safe = ranked.iter().take(CENTRES_MAX).filter_map(around).filter(|it| is_as_safe(policy, it, &guess));
        safe.min_by_key(|voters| (Reverse(grade(voters)), voters.iter().map(|it| it.score).sum::<u128>()))
    });
    Ok(closest.unwrap_or(guess))
}

/// As [`spread::newcomer`].
pub(super) fn newcomer<'a>(
    policy: &Policy,
    feasible: &[Feasible<'a>],
    staying: &[&Current],
    aim: Aim<'_>,
    salt: u64,
    round_trips: &RoundTrips,
) -> Result<Ranked<'a>, Shortage> {
    let others: Vec<_> = staying.iter().map(|it| &it.standing).collect();
    let guess = proximity::newcomer(policy, feasible, &others, aim, salt)?;
    if !staying.iter().any(|it| round_trips.has_report_of(it.node)) {
        return Ok(guess);
    }
    let grade_with = |voter: &Ranked<'_>| {
        super::grade(&others.iter().copied().chain([&voter.of.capacity.by.standing]).cloned().collect::<Vec<_>>())
    };
    let (radii, strict) = proximity::search(policy, aim);
    let closest = radii.iter().find_map(|radius| {
        let is_close = |new: &&Feasible<'a>| {
            staying
                .iter()
                .all(|it| is_within(round_trips, (it.node, it.standing.jurisdiction), new.location(), *radius))
        };
        let close: Vec<_> = feasible.iter().filter(is_close).copied().collect();
        spread::newcomer(&strict, &close, &others, aim, salt).ok().filter(|it| grade_with(it) >= grade_with(&guess))
    });
    Ok(closest.unwrap_or(guess))
}
