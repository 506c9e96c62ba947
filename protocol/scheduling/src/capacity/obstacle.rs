//! What keeps a node from taking work, in words that a tenant can act on.

use std::{collections::BTreeMap, fmt};

use bocage_base::resources::Resources;
use minicbor::{Decode, Encode};

/// Places that one clause names. It counts the others.
const NAMED_PLACES_MAX: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Obstacle {
    #[n(0)]
    Memory,
    #[n(1)]
    Disk,
    #[n(2)]
    Cpu,
    /// It exceeds `max_price` or the default ceiling.
    #[n(3)]
    Price,
    #[n(4)]
    Quota,
    /// The node offers nothing, cannot run the app, or has no usable copy of its data.
    #[n(5)]
    Unavailable,
}

impl Obstacle {
    const ALL: [Self; 6] = [Self::Memory, Self::Disk, Self::Cpu, Self::Price, Self::Quota, Self::Unavailable];

    /// The first resource of which `free` has less than `need`.
    #[must_use]
    pub const fn of_room(free: &Resources, need: &Resources) -> Option<Self> {
        if free.memory_bytes < need.memory_bytes {
            Some(Self::Memory)
        } else if free.disk_bytes < need.disk_bytes {
            Some(Self::Disk)
        } else if free.cpu_millis < need.cpu_millis {
            Some(Self::Cpu)
        } else {
            None
        }
    }

    /// The one that a host's refusal names. A refusal has only a code and a text.
    #[must_use]
    pub fn named_in(refusal: &str) -> Option<Self> {
        let is_quota = refusal.starts_with("your quota on this node");
        Self::ALL.into_iter().find(|obstacle| refusal.contains(obstacle.clause())).or(is_quota.then_some(Self::Quota))
    }

    /// Such as `memory is short at A and B; CPU is short at C`. `None` without any place.
    pub fn summary(places: impl IntoIterator<Item = (Self, String)>) -> Option<String> {
        let mut by_obstacle = BTreeMap::<Self, Vec<String>>::new();
        for (obstacle, place) in places {
            by_obstacle.entry(obstacle).or_default().push(place);
        }
        let clauses: Vec<_> =
            by_obstacle.into_iter().map(|(obstacle, places)| format!("{obstacle} at {}", list(places))).collect();
        (!clauses.is_empty()).then(|| clauses.join("; "))
    }

    const fn clause(self) -> &'static str {
        match self {
            Self::Memory => "memory is short",
            Self::Disk => "disk space is short",
            Self::Cpu => "CPU is short",
            Self::Price => "the price is above the app's limit",
            Self::Quota => "your quota is used up",
            Self::Unavailable => "the app cannot run",
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.clause())
    }
}

fn list(mut places: Vec<String>) -> String {
    places.sort();
    places.dedup();
    if places.len() > NAMED_PLACES_MAX {
        let more = places.split_off(NAMED_PLACES_MAX - 1).len();
        places.push(format!("{more} more"));
    }
    match places.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => places.concat(),
    }
}

#[cfg(test)]
mod tests {
    use bocage_base::id::TenantId;

    use super::*;
    use crate::capacity::{Admission, Usage};

    #[test]
    fn a_summary_names_each_resource_once_with_its_places() {
        let summary = |places: &[(Obstacle, &str)]| {
            Obstacle::summary(places.iter().map(|(obstacle, place)| (*obstacle, (*place).to_owned())))
        };
        assert_eq!(summary(&[]), None);
        let mixed = [(Obstacle::Cpu, "c"), (Obstacle::Memory, "b"), (Obstacle::Memory, "a")];
        assert_eq!(summary(&mixed).unwrap(), "memory is short at a and b; CPU is short at c");
        let many = ["a", "b", "c", "d", "e", "f", "g"].map(|place| (Obstacle::Disk, place));
        assert_eq!(summary(&many).unwrap(), "disk space is short at a, b, c, d, e and 2 more");
    }

    #[test]
    fn each_is_recognised_in_a_refusal() {
        for obstacle in Obstacle::ALL {
            assert_eq!(Obstacle::named_in(&format!("no: {obstacle}: it needs more")), Some(obstacle));
        }
        let admission = Admission { quota: Some(Usage::default()), ..Admission::default() };
        let refusal = admission.check_quota(TenantId::default(), &Usage { apps: 1, ..Usage::default() }).unwrap_err();
        assert_eq!(Obstacle::named_in(&refusal.detail), Some(Obstacle::Quota));
    }
}
