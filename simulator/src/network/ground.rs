//! Delays that follow from where nodes stand and from the lines that connect them: all pairs of cities computed once, so that
//! a frame costs two look-ups in flat lists.
use rustc_hash::FxHashMap;
use toml::Spanned;

use crate::{
    geo::{self, Access, Atlas, Line},
    scenario,
    seating::Place,
};

/// A node in no city.
const NOWHERE: u16 = u16::MAX;

/// Cities and lines of a world.
#[derive(Clone, Debug)]
pub(super) struct Ground {
    /// Of each node: its city, by number among those of this world.
    city: Vec<u16>,
    /// Of each node: the class of its line; without delay, bound or queue if none was said.
    access: Vec<Option<Access>>,
    /// The numbers of this world's cities in the table of all.
    cities: Vec<u16>,
    /// One way, in nanoseconds, from each to each.
    delay: Vec<u64>,
    /// By how much a frame is late on the average, in nanoseconds, from each to each.
    jitter: Vec<u64>,
    /// What each class is like here.
    lines: Vec<Line>,
}

impl Ground {
    /// None if nobody stands in a city or has a line.
    pub(super) fn new(population: &[scenario::Population], settings: &scenario::Network) -> Option<Self> {
        let atlas = Atlas::new(population);
        let mut cities: Vec<u16> = population
            .iter()
            .flat_map(scenario::Population::cities)
            .filter_map(|city| atlas.number(city.get_ref()))
            .collect();
        cities.sort_unstable();
        cities.dedup();
        if cities.is_empty() && population.iter().all(|group| group.access.is_none()) {
            return None;
        }
        let city = |number: u16| geo::cities().get(usize::from(number));
        let pairs = || cities.iter().flat_map(|a| cities.iter().map(move |b| (*a, *b)));
        let routes: FxHashMap<(&str, &str), u64> = settings.route.iter().flat_map(both_ways).collect();
        let said = |a: u16, b: u16| routes.get(&(atlas.name(a), atlas.name(b))).copied();
        // A place without coordinates has a route to every other, so it needs this only for itself.
        let fixed = settings.figures.fixed_us * 1_000;
        let modelled = |a, b| city(a).zip(city(b)).map_or(fixed, |(a, b)| settings.figures.delay(a, b));
        let between = |a: u16, b: u16| said(a, b).unwrap_or_else(|| modelled(a, b));
        // Next door is no further than another city.
        let within = |a: u16| said(a, a).or_else(|| cities.iter().map(|b| between(a, *b)).min());
        let delay = pairs().map(|(a, b)| if a == b { within(a).unwrap_or_default() } else { between(a, b) }).collect();
        let jitter = pairs().map(|(a, b)| settings.figures.jitter(atlas.name(a), atlas.name(b))).collect();
        let said =
            |class: &Access| settings.access.iter().map(|line| *line.get_ref()).find(|line| line.class == *class);
        let lines = Access::ALL.iter().map(|class| said(class).unwrap_or_else(|| class.line())).collect();
        Some(Self { city: Vec::new(), access: Vec::new(), cities, delay, jitter, lines })
    }

    /// A node joins; gives back its line.
    pub(super) fn join(&mut self, place: &Place) -> Option<Line> {
        let number = place.city.and_then(|city| self.cities.binary_search(&city).ok());
        self.city.push(number.and_then(|number| u16::try_from(number).ok()).unwrap_or(NOWHERE));
        self.access.push(place.access);
        self.of_class(place.access?).copied()
    }

    fn of_class(&self, class: Access) -> Option<&Line> {
        self.lines.iter().find(|line| line.class == class)
    }

    /// Between the cities of two nodes, if both stand in one.
    pub(super) fn delay(&self, from: u32, to: u32) -> Option<u64> {
        Some(self.delay[self.pair(from, to)?])
    }

    /// Between any two cities, or within one, if there is any.
    pub(super) fn least_delay(&self) -> Option<u64> {
        self.delay.iter().copied().min()
    }

    /// As `delay`: by how much a frame is late on the average.
    pub(super) fn jitter(&self, from: u32, to: u32) -> Option<u64> {
        Some(self.jitter[self.pair(from, to)?])
    }

    /// What the lines at both ends add.
    pub(super) fn lines_delay(&self, from: u32, to: u32) -> u64 {
        let one = |node: u32| self.line(node).map_or(0, |line| line.delay_us * 1_000);
        one(from) + one(to)
    }

    /// By how much the lines at both ends make a frame late on the average.
    pub(super) fn lines_jitter(&self, from: u32, to: u32) -> u64 {
        let one = |node: u32| self.line(node).map_or(0, |line| line.jitter_us * 1_000);
        one(from) + one(to)
    }

    pub(super) fn line(&self, node: u32) -> Option<&Line> {
        self.of_class(self.access[node as usize]?)
    }

    fn pair(&self, from: u32, to: u32) -> Option<usize> {
        let (from, to) = (self.city[from as usize], self.city[to as usize]);
        let both = from != NOWHERE && to != NOWHERE;
        both.then(|| usize::from(from) * self.cities.len() + usize::from(to))
    }
}

/// A route from either end, in nanoseconds.
fn both_ways(route: &Spanned<scenario::Route>) -> [((&str, &str), u64); 2] {
    let scenario::Route { cities: [a, b], delay_us } = route.get_ref();
    let nanos = delay_us * 1_000;
    [((a.as_str(), b.as_str()), nanos), ((b.as_str(), a.as_str()), nanos)]
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: u64 = 1_000_000;

    /// Paris by a server's port, New York by a home's line, and one that stands nowhere.
    fn ground(more: &str) -> Ground {
        let text = format!(
            "name = \"x\"\nduration_s = 1
            [[population]]\njurisdiction = \"FR\"\ncity = \"Paris\"\naccess = \"datacentre\"
            [[population]]\njurisdiction = \"US\"\ncity = \"New York\"\naccess = \"dsl\"
            [[population]]\njurisdiction = \"DE\"\n{more}"
        );
        let scenario = scenario::Scenario::parse(&text).unwrap();
        let mut ground = Ground::new(&scenario.population, &scenario.network).unwrap();
        let population = crate::population::Population::new(&scenario, bocage_protocol::random::Seed([1; 32]));
        for place in &population.seating.places {
            ground.join(place);
        }
        ground
    }

    #[test]
    fn delays_follow_from_the_distance_unless_a_route_says_them() {
        // 5,837 km at 5 ns a metre.
        let by = ground("[network.figures]\nfibre_per_mille = 2_000\nfixed_us = 1_000\n");
        let delay = by.delay(0, 1).unwrap();
        assert!(delay.abs_diff(59_370_000) < MILLI / 2, "{delay}");
        assert_eq!(by.delay(1, 0), Some(delay));
        assert_eq!((by.delay(0, 0), by.delay(0, 2)), (Some(MILLI), None));
        let said = ground("[[network.route]]\ncities = [\"New York\", \"Paris\"]\ndelay_us = 40_000\n");
        assert_eq!((said.delay(0, 1), said.delay(1, 0)), (Some(40 * MILLI), Some(40 * MILLI)));
    }

    #[test]
    fn within_a_city_frames_are_calm_and_no_slower_than_to_another_one() {
        let near = ground("[[network.route]]\ncities = [\"New York\", \"Paris\"]\ndelay_us = 900\n");
        assert_eq!(near.delay(0, 0), Some(900_000));
        let figures = geo::Figures::default();
        assert!(
            geo::cities().iter().all(|city| figures.jitter(&city.name, &city.name) == figures.jitter_us[0] * 1_000)
        );
    }

    #[test]
    fn a_line_adds_its_delay_at_its_end_and_a_scenario_may_have_its_own() {
        let shipped = ground("");
        assert_eq!(shipped.lines_delay(0, 1), 8_050_000);
        assert_eq!(shipped.lines_delay(1, 2), 8_000_000);
        let own = "[[network.access]]\nclass = \"dsl\"\ndelay_us = 3\njitter_us = 0\nup_mbit = 1\ndown_mbit = 2
            up_buffer_kib = 64\ndown_buffer_kib = 64\n";
        let own = ground(own);
        assert_eq!((own.lines_delay(1, 2), own.line(1).unwrap().down_mbit), (3_000, 2));
    }
}
