//! Where a scenario's nodes stand: its cities and the delays between them, read from its matrix if it names one, and every
//! mistake shown in the file that it is in.
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::Path,
};

use toml::Spanned;

use super::{
    Mistake, Population, Route, Scenario, ScenarioError,
    bounds::DELAY_MS_MAX,
    source::{Places, Source},
    suggestion,
};
use crate::geo::{self, Matrix};

/// Distinct cities and other places in one scenario. Each pair has a delay.
const PLACES_MAX: usize = 2_000;

impl Population {
    /// The city of each operator's sites, in turn; none if they stand in none.
    pub(crate) fn cities(&self) -> impl Iterator<Item = &Spanned<String>> {
        self.city.iter().chain(&self.cities)
    }
}

impl Scenario {
    /// Looks that every city is one and that there is a delay between any two; makes routes of what the matrix says. Gives
    /// back the matrix's path and hash.
    pub(super) fn survey(&mut self, places: &Places<'_>) -> Result<Option<(String, String)>, ScenarioError> {
        let source = places.source;
        let used = self.used_cities(source)?;
        self.survey_lines(places)?;
        let said = self.survey_routes(&used, source)?;
        let Some(matrix) = self.network.matrix.take() else {
            return check_own_places(&used, &said, source).map(|()| None);
        };
        let path = source.beside(&matrix)?;
        let read = Matrix::read(&path).map_err(|spoilt| in_matrix(&path, &spoilt, None))?;
        if let Some((city, span)) = used.iter().find(|(city, _)| !read.has(city)) {
            let names: Vec<&str> = read.names.iter().map(String::as_str).collect();
            let best = suggestion(city, &names);
            let help = best.unwrap_or_else(|| "add its row and column, or leave the key matrix out".into());
            let what = format!("the matrix {} has no city {city}", path.display());
            return Err(source.mistake(span.clone(), what, Some(help)));
        }
        let names: Vec<&String> = used.keys().collect();
        for (number, a) in names.iter().enumerate() {
            // What takes no time was not measured.
            if let Some(round_trip) = read.one_way(a, a).filter(|micros| *micros > 0 && !said.contains(&pair(a, a))) {
                let route = Route { cities: pair(a, a), delay_us: round_trip / 2 };
                self.network.route.push(Spanned::new(matrix.span(), route));
            }
            for b in names.iter().skip(number + 1).filter(|b| !said.contains(&pair(a, b))) {
                let help = format!(
                    "fill it in, or set it in the scenario: [[network.route]] with cities = [\"{a}\", \"{b}\"]"
                );
                let round_trip = read.round_trip_us(a, b).map_err(|spoilt| in_matrix(&path, &spoilt, Some(help)))?;
                let route = Route { cities: [(*a).clone(), (*b).clone()], delay_us: round_trip / 2 };
                self.network.route.push(Spanned::new(matrix.span(), route));
            }
        }
        // The resolved scenario has no matrix, so only a route can declare a sole place of its own.
        if let [only] = names[..]
            && self.network.route.is_empty()
            && geo::number(only).is_none()
        {
            let route = Route { cities: pair(only, only), delay_us: self.network.figures.fixed_us };
            self.network.route.push(Spanned::new(matrix.span(), route));
        }
        let bytes = std::fs::read(&path).map_err(|why| ScenarioError::Unreadable { path: path.clone(), why })?;
        Ok(Some((path.display().to_string(), blake3::hash(&bytes).to_hex().to_string())))
    }

    /// The pairs of cities that routes are said for.
    fn survey_routes(
        &self,
        used: &BTreeMap<String, Range<usize>>,
        source: &Source,
    ) -> Result<BTreeSet<[String; 2]>, ScenarioError> {
        let mut said = BTreeSet::new();
        for route in &self.network.route {
            let wrong = |what: String, help: &str| Err(source.mistake(route.span(), what, Some(help.into())));
            let Route { cities: cities @ [a, b], delay_us } = route.get_ref();
            for city in cities {
                if !used.contains_key(city) {
                    geo::find(city).map_err(|help| unknown(source, route.span(), city, help))?;
                    return wrong(
                        format!("no node is in {city}"),
                        "use a city of the population, or remove this entry",
                    );
                }
            }
            if !said.insert(pair(a, b)) {
                return wrong(format!("the delay between {a} and {b} is already set"), "remove one of them");
            }
            if *delay_us > DELAY_MS_MAX * 1_000 {
                return wrong(
                    format!("delay_us = {delay_us} is more than a minute"),
                    "model longer delays as a partition",
                );
            }
        }
        Ok(said)
    }

    /// Each city of the population, with where it is first named.
    fn used_cities(&self, source: &Source) -> Result<BTreeMap<String, Range<usize>>, ScenarioError> {
        let mut used = BTreeMap::new();
        for group in &self.population {
            if let (Some(city), Some(_)) = (&group.city, group.cities.first()) {
                let help = Some("remove one of the two keys".to_owned());
                return Err(source.mistake(city.span(), "a group has a city or cities, not both".into(), help));
            }
            if let Some(city) = group.cities.get(group.sites.max(1) as usize) {
                let what = format!("{} cities for {} sites of each operator", group.cities.len(), group.sites);
                let help = Some("raise sites, or leave cities out".to_owned());
                return Err(source.mistake(city.span(), what, help));
            }
            for city in group.cities() {
                used.entry(city.get_ref().clone()).or_insert_with(|| city.span());
                if used.len() > PLACES_MAX {
                    return Err(source.mistake(
                        city.span(),
                        format!("a scenario has at most {PLACES_MAX} places"),
                        None,
                    ));
                }
            }
        }
        Ok(used)
    }

    fn survey_lines(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let network = &self.network;
        if let Err(what) = network.figures.validate() {
            return Err(places.wrong("network.figures", what, None));
        }
        for (number, line) in network.access.iter().enumerate() {
            let again = network.access[..number].iter().any(|other| other.get_ref().class == line.get_ref().class);
            let again = if again { Err("this access class is already defined".into()) } else { Ok(()) };
            again.and(line.get_ref().validate()).map_err(|what| places.source.mistake(line.span(), what, None))?;
        }
        Ok(())
    }
}

/// Without a matrix, a place that is not a built-in city needs a route to every other.
fn check_own_places(
    used: &BTreeMap<String, Range<usize>>,
    routes: &BTreeSet<[String; 2]>,
    source: &Source,
) -> Result<(), ScenarioError> {
    for (place, span) in used {
        let Err(help) = geo::find(place) else { continue };
        let is_routed = |other: &String| routes.contains(&pair(place, other));
        if !used.keys().any(is_routed) {
            return Err(unknown(source, span.clone(), place, help));
        }
        if let Some(other) = used.keys().find(|other| *other != place && !is_routed(other)) {
            let what = format!("{place} is not a built-in city, and its delay to {other} is not set");
            return Err(source.mistake(span.clone(), what, Some("add a [[network.route]], or use a matrix".into())));
        }
    }
    Ok(())
}

fn pair(a: &str, b: &str) -> [String; 2] {
    [a.min(b), a.max(b)].map(str::to_owned)
}

fn unknown(source: &Source, at: Range<usize>, city: &str, help: String) -> ScenarioError {
    source.mistake(at, format!("there is no city \"{city}\" in the table"), Some(help))
}

/// A mistake in a matrix, at its cell.
fn in_matrix(path: &Path, spoilt: &geo::Spoilt, help: Option<String>) -> ScenarioError {
    // The file was read a moment ago; one that cannot be read has no text to show.
    let text = Matrix::text(path).unwrap_or_default();
    let mut start = 0;
    let mut line = "";
    for (number, text) in (1..).zip(text.split_inclusive('\n')) {
        if number == spoilt.line {
            line = text.trim_end();
            break;
        }
        start += text.len();
    }
    let delimiter = ['\t', ';', '|', ','].into_iter().find(|it| line.contains(*it)).unwrap_or(' ');
    let before: usize = line.split(delimiter).take(spoilt.cell.saturating_sub(1)).map(|cell| cell.len() + 1).sum();
    let len = line.split(delimiter).nth(spoilt.cell.saturating_sub(1)).map_or(0, str::len);
    let at = (start + before).min(text.len());
    let what = format!("the matrix {}", spoilt.what);
    let mistake = Mistake::at(Some(path.to_owned()), &text, at..at + len, what, help);
    ScenarioError::Wrong(Box::new(mistake))
}
