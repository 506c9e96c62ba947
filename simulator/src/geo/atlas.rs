//! Numbers the places of a scenario: first the built-in cities, then its own places, such as cloud regions.
use std::collections::BTreeSet;

use super::city::{cities, number};
use crate::scenario::Population;

#[derive(Debug, Default)]
pub(crate) struct Atlas {
    /// Sorted. These places have no coordinates, so their delays must be given.
    own: Vec<String>,
}

impl Atlas {
    pub(crate) fn new(groups: &[Population]) -> Self {
        let names = groups.iter().flat_map(Population::cities).map(toml::Spanned::get_ref);
        let own: BTreeSet<_> = names.filter(|name| number(name).is_none()).collect();
        Self { own: own.into_iter().cloned().collect() }
    }

    pub(crate) fn number(&self, name: &str) -> Option<u16> {
        match self.own.binary_search_by(|own| own.as_str().cmp(name)) {
            Ok(index) => u16::try_from(cities().len() + index).ok(),
            Err(_) => number(name),
        }
    }

    pub(crate) fn name(&self, number: u16) -> &str {
        let index = usize::from(number);
        cities().get(index).map_or_else(|| &self.own[index - cities().len()], |city| &city.name)
    }
}
