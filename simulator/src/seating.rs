//! Where the nodes stand that a mesh starts with, and what their operators and sites are called. It follows from the scenario alone.
use std::collections::BTreeMap;

use bocage_protocol::{
    command::Terms,
    resources::{Jurisdiction, Site},
};

use crate::{
    geo::{self, Access, Atlas},
    scenario::{Population, Seat, Select},
};

/// Where a node stands. Numbers index [`Seating`]'s lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) jurisdiction: Jurisdiction,
    pub(crate) operator: u32,
    pub(crate) site: u32,
    /// Nobody can dial it.
    pub(crate) at_home: bool,
    /// By number in the [`Atlas`].
    pub(crate) city: Option<u16>,
    pub(crate) access: Option<Access>,
}

impl Place {
    /// Whether a fire at one of them takes the power of the other: one operator's sites in one city are a campus.
    pub(crate) fn shares_a_campus(&self, other: &Self) -> bool {
        self.operator == other.operator && self.city == other.city
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Seating {
    /// The name of each, and whether the electorate admitted it.
    pub(crate) operators: Vec<(String, bool)>,
    /// The offer of each operator's nodes.
    terms: Vec<Terms>,
    sites: Vec<String>,
    atlas: Atlas,
    /// By the nodes' numbers.
    pub(crate) places: Vec<Place>,
}

impl Seating {
    pub(crate) fn new(groups: &[Population]) -> Self {
        let (mut this, mut counts) =
            (Self { atlas: Atlas::new(groups), ..Self::default() }, BTreeMap::<Jurisdiction, u32>::new());
        for group in groups {
            let cities: Vec<u16> = group.cities().filter_map(|city| this.atlas.number(city.get_ref())).collect();
            let count = counts.entry(group.jurisdiction).or_default();
            for _ in 0..group.operators {
                *count += 1;
                this.seat(format!("{}-{count}", group.jurisdiction), group, &cities);
            }
        }
        this
    }

    /// One operator of a group.
    fn seat(&mut self, name: String, group: &Population, cities: &[u16]) {
        let Population { jurisdiction, at_home, access, .. } = *group;
        let operator = u32::try_from(self.operators.len()).expect("operators are fewer than numbers");
        let (first, sites) =
            (u32::try_from(self.sites.len()).expect("sites are fewer than numbers"), group.sites.max(1));
        self.sites.extend((1..=sites).map(|site| format!("{name}/{site}")));
        self.operators.push((name, group.admitted));
        self.terms.push(group.terms());
        for site in (0..group.nodes).map(|node| node % sites) {
            let city = cities.get(site as usize % cities.len().max(1)).copied();
            self.places.push(Place { jurisdiction, operator, site: first + site, at_home, city, access });
        }
    }

    /// The place of one more operator with one site, like this one in all else.
    pub(crate) fn seat_beside(&mut self, place: &Place) -> Place {
        let law = format!("{}-", place.jurisdiction);
        let compatriots = self
            .operators
            .iter()
            .filter(|(name, _)| name.strip_prefix(&law).is_some_and(|rest| rest.parse::<u32>().is_ok()));
        let name = format!("{law}{}", compatriots.count() + 1);
        let [operator, site] = [self.operators.len(), self.sites.len()]
            .map(|count| u32::try_from(count).expect("they are fewer than numbers"));
        self.sites.push(format!("{name}/1"));
        self.operators.push((name, true));
        self.terms.push(self.terms(place));
        Place { operator, site, ..*place }
    }

    /// All places, by their names.
    pub(crate) fn seats(&self) -> Vec<Seat> {
        let seat = |place: &Place| Seat {
            operator: self.operator_name(place).to_owned(),
            jurisdiction: place.jurisdiction,
            site: Site(self.site_name(place).to_owned()),
        };
        self.places.iter().map(seat).collect()
    }

    pub(crate) fn operator_name(&self, place: &Place) -> &str {
        &self.operators[place.operator as usize].0
    }

    pub(crate) fn terms(&self, place: &Place) -> Terms {
        self.terms[place.operator as usize]
    }

    pub(crate) fn site_name(&self, place: &Place) -> &str {
        &self.sites[place.site as usize]
    }

    /// Whether the node with this number at this place is among those selected, `any` aside.
    pub(crate) fn matches(&self, select: &Select, number: u32, place: &Place) -> bool {
        let city = place.city.and_then(|city| geo::cities().get(usize::from(city)));
        select.node.is_none_or(|node| node == number)
            && select.nodes.is_none_or(|[first, last]| (first..=last).contains(&number))
            && select.operator.as_ref().is_none_or(|name| name == self.operator_name(place))
            && select.site.as_ref().is_none_or(|name| name == self.site_name(place))
            && select.jurisdiction.is_none_or(|jurisdiction| jurisdiction == place.jurisdiction)
            && select.access.is_none_or(|access| place.access == Some(access))
            && select.city.as_ref().is_none_or(|name| place.city.is_some_and(|city| self.atlas.name(city) == name))
            && select.country.as_ref().is_none_or(|code| city.is_some_and(|city| city.country == *code))
    }

    /// Whether it is meant by its name, and not by chance: then also if it came later.
    pub(crate) fn names(&self, select: &Select, number: u32, place: &Place) -> bool {
        select.any.is_none() && self.matches(select, number, place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_dealt_out_to_the_sites_of_their_operators() {
        let group = Population { sites: 2, nodes: 3, ..Population::of("FR".parse().expect("it is one"), 2) };
        let seating = Seating::new(&[group]);
        let sites: Vec<&str> = seating.places.iter().map(|place| seating.site_name(place)).collect();
        assert_eq!(sites, ["FR-1/1", "FR-1/2", "FR-1/1", "FR-2/1", "FR-2/2", "FR-2/1"]);
        let select = Select { site: Some("FR-2/2".into()), any: Some(1), ..Select::default() };
        let matching = (0..6).filter(|number| seating.matches(&select, *number, &seating.places[*number as usize]));
        assert_eq!(matching.collect::<Vec<_>>(), [4]);
        assert!(!seating.names(&select, 6, &seating.places[4]), "who comes later was not drawn");
    }
}
