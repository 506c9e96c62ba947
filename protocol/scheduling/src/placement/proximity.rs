//! Keeps the voters of an app with volumes close together, because each fsync costs a round trip between them.
//!
//! This choice goes by the nodes' countries alone. `measured` replaces it where it can.

use std::{collections::BTreeSet, time::Duration};

use bocage_base::resources::{Jurisdiction, VoterPlace};

use super::{
    Policy,
    feasible::Feasible,
    rank::{Aim, Ranked},
    spread::{self, Shortage},
};

/// Round trips in milliseconds within which voters are sought, in turn.
const RADII: [u128; 4] = [15, 30, 60, 120];

/// The approximate latitude and longitude of each country's main hosting city.
#[rustfmt::skip]
const HUBS: &[(&str, i64, i64)] = &[
    ("AE", 25, 55), ("AR", -35, -58), ("AT", 48, 16), ("AU", -34, 151), ("BD", 24, 90), ("BE", 51, 4),
    ("BG", 43, 23), ("BR", -24, -47), ("CA", 45, -75), ("CH", 47, 9), ("CL", -33, -71), ("CN", 31, 121),
    ("CO", 5, -74), ("CY", 35, 33), ("CZ", 50, 14), ("DE", 50, 9), ("DK", 56, 13), ("DZ", 37, 3),
    ("EE", 59, 25), ("EG", 30, 31), ("ES", 40, -4), ("FI", 60, 25), ("FR", 49, 2), ("GB", 52, 0),
    ("GH", 6, 0), ("GR", 38, 24), ("HK", 22, 114), ("HR", 46, 16), ("HU", 47, 19), ("ID", -6, 107),
    ("IE", 53, -6), ("IL", 32, 35), ("IN", 19, 73), ("IS", 64, -22), ("IT", 45, 9), ("JP", 36, 140),
    ("KE", -1, 37), ("KR", 38, 127), ("LI", 47, 10), ("LT", 55, 25), ("LU", 50, 6), ("LV", 57, 24),
    ("MA", 34, -8), ("MD", 47, 29), ("MT", 36, 15), ("MX", 19, -99), ("MY", 3, 102), ("NG", 7, 3),
    ("NL", 52, 5), ("NO", 60, 11), ("NZ", -37, 175), ("PE", -12, -77), ("PH", 15, 121), ("PK", 25, 67),
    ("PL", 52, 21), ("PT", 39, -9), ("RO", 44, 26), ("RS", 45, 20), ("RU", 56, 38), ("SA", 25, 47),
    ("SE", 59, 18), ("SG", 1, 104), ("SI", 46, 15), ("SK", 48, 17), ("SN", 15, -17), ("TH", 14, 101),
    ("TN", 37, 10), ("TR", 41, 29), ("TW", 25, 122), ("UA", 50, 31), ("US", 39, -77), ("VN", 21, 106),
    ("ZA", -26, 28),
];

/// 5 ms, plus 1 ms per 60 km between the countries' hubs. `None` for a country that is not listed.
#[must_use]
pub fn estimated_round_trip(a: Jurisdiction, b: Jurisdiction) -> Option<Duration> {
    let hub = |code: Jurisdiction| HUBS.iter().find(|hub| hub.0 == code.as_str());
    let km = if a == b {
        0
    } else {
        let (a, b) = (hub(a)?, hub(b)?);
        let longitude = (a.2 - b.2).abs().min(360 - (a.2 - b.2).abs());
        // Bhaskara's cosine, because plans use integers only.
        let squared = a.1.midpoint(b.1).pow(2);
        let east = 111 * longitude * (32_400 - 4 * squared) / (32_400 + squared);
        (east.pow(2) + (111 * (a.1 - b.1)).pow(2)).unsigned_abs().isqrt()
    };
    Some(Duration::from_millis(5 + km / 60))
}

fn country(candidate: &Feasible<'_>) -> Jurisdiction {
    candidate.capacity.by.standing.jurisdiction
}

fn around<'a>(feasible: &[Feasible<'a>], centre: Jurisdiction, radius: u128) -> Vec<Feasible<'a>> {
    let is_near =
        |it: &&Feasible<'a>| estimated_round_trip(centre, country(it)).is_some_and(|it| it.as_millis() <= radius);
    feasible.iter().filter(is_near).copied().collect()
}

/// The radii to try, and a policy under which closeness costs no fault tolerance.
pub(super) fn search(policy: &Policy, aim: Aim<'_>) -> (&'static [u128], Policy) {
    let radii = if policy.has_volumes() && aim.spreads() { &RADII[..] } else { &[] };
    (radii, Policy { allow_degraded: false, ..policy.clone() })
}

/// As [`spread::voters`].
pub(super) fn voters<'a>(
    policy: &Policy,
    feasible: &[Feasible<'a>],
    aim: Aim<'_>,
    salt: u64,
) -> Result<Vec<Ranked<'a>>, Shortage> {
    let (radii, strict) = search(policy, aim);
    let near = radii.iter().find_map(|radius| {
        let centres: BTreeSet<_> = feasible.iter().map(country).collect();
        let choose = |centre| spread::voters(&strict, &around(feasible, centre, *radius), aim, salt).ok();
        centres.into_iter().filter_map(choose).min_by_key(|voters| voters.iter().map(|it| it.score).sum::<u128>())
    });
    near.map_or_else(|| spread::voters(policy, feasible, aim, salt), Ok)
}

/// As [`spread::newcomer`].
pub(super) fn newcomer<'a>(
    policy: &Policy,
    feasible: &[Feasible<'a>],
    others: &[&VoterPlace],
    aim: Aim<'_>,
    salt: u64,
) -> Result<Ranked<'a>, Shortage> {
    let (radii, strict) = search(policy, aim);
    let near = radii.iter().find_map(|radius| {
        let near_all = others.iter().fold(feasible.to_vec(), |left, other| around(&left, other.jurisdiction, *radius));
        spread::newcomer(&strict, &near_all, others, aim, salt).ok()
    });
    near.map_or_else(|| spread::newcomer(policy, feasible, others, aim, salt), Ok)
}

#[cfg(test)]
mod tests {
    #[test]
    fn estimates_follow_distance() {
        let ms = |a: &str, b: &str| {
            super::estimated_round_trip(a.parse().unwrap(), b.parse().unwrap()).map(|it| it.as_millis())
        };
        assert_eq!(
            [ms("FR", "FR"), ms("FR", "BE"), ms("FR", "DE"), ms("FR", "XX")],
            [Some(5), Some(9), Some(13), None]
        );
        assert!(ms("FR", "CN") > Some(120));
        assert!(ms("NZ", "CL") < ms("NZ", "FR"), "the short way crosses the date line");
    }
}
