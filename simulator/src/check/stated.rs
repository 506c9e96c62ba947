//! The properties that stand beside the protocol's code (`bocage_protocol::property`): what must always hold does, whenever a node is
//! asked; and once the faults are over nothing waits for ever.
use std::{collections::BTreeMap, fmt::Debug};

use bocage_protocol::property::{Rare, Witness};

use crate::world::SECOND;

/// What has waited for so long after the faults, and still does in the end, waits for ever.
pub(crate) const WAITS_MAX: u64 = 60 * SECOND;

/// A property, and what it is said of.
type Said = (&'static str, String);

/// What a node says when it is asked once.
#[derive(Debug, Default)]
pub(crate) struct Testimony {
    pub(crate) broken: Vec<String>,
    pub(crate) seen: Vec<Rare>,
    /// Left out: nobody cares yet.
    awaited: Option<Vec<Said>>,
}

impl Testimony {
    /// With what is awaited, too.
    pub(crate) fn whole() -> Self {
        Self { awaited: Some(Vec::new()), ..Self::default() }
    }
}

impl Witness for Testimony {
    fn broken(&mut self, property: &'static str, about: &dyn Debug) {
        self.broken.push(format!("\"{property}\" does not hold of {about:?}"));
    }

    fn awaited(&mut self, property: &'static str, about: &dyn Debug) {
        self.awaited.iter_mut().for_each(|awaited| awaited.push((property, format!("{about:?}"))));
    }

    fn seen(&mut self, rare: Rare) {
        if !self.seen.contains(&rare) {
            self.seen.push(rare);
        }
    }
}

/// What waits at each node, and since when it has each time that the node was asked.
#[derive(Debug, Default)]
pub(crate) struct Awaited(BTreeMap<(u32, Said), u64>);

impl Awaited {
    /// All nodes that count were asked: whatever none of them names has ended.
    pub(crate) fn asked(&mut self, at: u64, testimonies: impl IntoIterator<Item = (u32, Testimony)>) {
        let named = testimonies
            .into_iter()
            .flat_map(|(node, testimony)| testimony.awaited.into_iter().flatten().map(move |said| (node, said)));
        let since = |named| {
            let since = self.0.get(&named).copied().unwrap_or(at);
            (named, since)
        };
        self.0 = named.map(since).collect();
    }

    /// What waits for ever, at which node.
    pub(crate) fn ended(&self, at: u64) -> Vec<(u32, String)> {
        let overdue = self.0.iter().filter(|(_, since)| at - **since >= WAITS_MAX);
        let told = overdue.map(|((node, (property, about)), since)| {
            (*node, format!("\"{property}\": {about} has waited for {} s without any fault", (at - since) / SECOND))
        });
        told.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(calls: &[u64]) -> [(u32, Testimony); 1] {
        let mut testimony = Testimony::whole();
        for call in calls {
            testimony.awaited("a call is answered", call);
        }
        [(3, testimony)]
    }

    #[test]
    fn only_what_waits_each_time_for_a_minute_waits_for_ever() {
        let mut awaited = Awaited::default();
        awaited.asked(0, waiting(&[1, 2, 3]));
        awaited.asked(30 * SECOND, waiting(&[1, 3, 4]));
        assert_eq!(awaited.ended(30 * SECOND), []);
        awaited.asked(60 * SECOND, waiting(&[1, 2, 4]));
        let told = "\"a call is answered\": 1 has waited for 60 s without any fault";
        assert_eq!(awaited.ended(60 * SECOND), [(3, told.to_owned())]);
    }
}
