//! An experiment: a scenario, and the grid of its variants that a sweep runs with many seeds each.
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{
    Mistake, Scenario, ScenarioError,
    idle::{cut_short, idle_keys},
    source::{Places, Source},
    surplus,
};

/// No grid has more variants.
const VARIANTS_MAX: usize = 10_000;
/// A value that takes more letters is called by its place in the grid's list, from 0 up.
const SHOWN_MAX: usize = 64;
/// File systems take no longer name.
const NAME_MAX: usize = 255;

/// What a sweep varies. `bocage sim run` takes the scenario as it stands and looks at none of it.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Grid {
    /// From which seed on.
    pub first_seed: u64,
    /// How many seeds each variant runs with.
    pub seeds: u64,
    /// Keys of the scenario, each with the values that it takes in turn: `network.delay_ms = [5, 50]`, `fault.0.for_s =
    /// [60, 600]`. Every combination is a variant. A table or a list among the values stands instead of the scenario's, as a whole.
    #[schemars(with = "BTreeMap<String, serde_json::Value>")]
    pub grid: toml::Table,
}

impl Default for Grid {
    fn default() -> Self {
        Self { first_seed: 1, seeds: 10, grid: toml::Table::new() }
    }
}

/// A scenario with its variants, and the files that it came from.
#[derive(Clone, Debug)]
pub struct Experiment {
    pub(super) source: Source,
    scenario: Scenario,
    hashes: Hashes,
    warnings: Vec<Mistake>,
}

/// The scenario with one value of the grid for each of its keys.
#[derive(Clone, Debug)]
pub struct Variant {
    /// `base` where there is no grid, else like `network.delay_ms=5`; fit for a file's name.
    pub name: String,
    /// What it says.
    pub scenario: Scenario,
    /// Of the files that it was read from: a grid may name other matrices.
    pub hashes: Hashes,
}

/// The BLAKE3 hashes of files as they were read, by their paths.
type Hashes = BTreeMap<String, String>;

/// A key of the grid: its path in the scenario, and how many values it takes.
type Axis = (Vec<String>, usize);

impl Experiment {
    /// Reads a scenario file, those that it includes, and looks that every variant can be run.
    ///
    /// # Errors
    /// When one cannot be read, is not a scenario, or is impossible.
    pub fn load(path: &Path) -> Result<Self, ScenarioError> {
        Self::of(Source::load(path)?)
    }

    /// As `load`, of a text that includes no other.
    ///
    /// # Errors
    /// When it is not a scenario, or is impossible.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        Self::of(Source::of_text(text)?)
    }

    fn of(source: Source) -> Result<Self, ScenarioError> {
        let (scenario, hashes) = read(&source, &source.merged()?)?;
        let mut this = Self { source, scenario, hashes, warnings: Vec::new() };
        this.warnings = this.idle(&this.variants()?)?;
        Ok(this)
    }

    fn idle(&self, variants: &[Variant]) -> Result<Vec<Mistake>, ScenarioError> {
        let all: Vec<&Scenario> = [&self.scenario].into_iter().chain(variants.iter().map(|it| &it.scenario)).collect();
        let merged = self.source.merged()?;
        let places = Places::new(&self.source, merged.get_ref());
        let warning = |(key, what): (String, String)| {
            let path: Vec<String> = key.split('.').map(str::to_owned).collect();
            let span = grid_value(merged.get_ref(), &path, 0).map_or_else(|| places.of(&key), |value| value.span());
            self.source.at(span, format!("{key} {what}"), None)
        };
        let idle = idle_keys(&all).into_iter().map(|(key, why)| (key, format!("has no effect: {why}")));
        Ok(idle.chain(cut_short(&all)).map(warning).collect())
    }

    /// Keys that are said and have no effect, in the scenario and in any of its variants; and faults that end before their time. It runs all the same.
    #[must_use]
    pub fn warnings(&self) -> &[Mistake] {
        &self.warnings
    }

    /// As it stands, whatever the grid says.
    #[must_use]
    pub const fn scenario(&self) -> &Scenario {
        &self.scenario
    }

    /// As `scenario`, to change it. The variants are as the files say.
    pub const fn scenario_mut(&mut self) -> &mut Scenario {
        &mut self.scenario
    }

    /// The BLAKE3 hashes of its files.
    #[must_use]
    pub fn hashes(&self) -> Hashes {
        self.hashes.clone()
    }

    /// Every combination of the grid's values, in the order of its keys.
    ///
    /// # Errors
    /// When a key leads nowhere, or a value makes the scenario impossible.
    pub fn variants(&self) -> Result<Vec<Variant>, ScenarioError> {
        let merged = self.source.merged()?;
        let axes = self.axes(merged.get_ref())?;
        let count = axes.iter().try_fold(1_usize, |count, (_, values)| count.checked_mul(*values));
        let Some(count) = count.filter(|count| *count <= VARIANTS_MAX) else {
            let what = format!("the grid has more than {VARIANTS_MAX} variants");
            return Err(Places::new(&self.source, merged.get_ref()).wrong(
                "sweep.grid",
                what,
                Some("leave values out"),
            ));
        };
        let variants = (0..count).map(|number| self.variant(&merged, &axes, number)).collect::<Result<Vec<_>, _>>()?;
        let mut names = BTreeSet::new();
        if let Some(Variant { name, .. }) = variants.iter().find(|variant| !names.insert(&variant.name)) {
            // Their results would lie in one folder.
            let what = format!("two variants of the grid are called {name}");
            let help = "name each value once, and let texts differ in more than their punctuation";
            return Err(Places::new(&self.source, merged.get_ref()).wrong("sweep.grid", what, Some(help)));
        }
        Ok(variants)
    }

    fn variant(&self, merged: &Spanned<DeTable<'_>>, axes: &[Axis], number: usize) -> Result<Variant, ScenarioError> {
        let mut tables = merged.clone();
        let (mut rest, mut names, mut chosen) = (number, Vec::new(), Vec::new());
        for (path, values) in axes.iter().rev() {
            let value = grid_value(merged.get_ref(), path, rest % values).expect("the axes were read from it");
            let shown = Some(shown(&value)).filter(|shown| shown.len() <= SHOWN_MAX);
            names.push(format!("{}={}", path.join("."), shown.unwrap_or_else(|| format!("value-{}", rest % values))));
            chosen.push((path, value));
            rest /= values;
        }
        // A whole table or list first, or it would undo what another key has set within it.
        chosen.sort_by_key(|(path, _)| path.len());
        for (path, value) in chosen {
            let span = value.span();
            set(tables.get_mut(), path, value).map_err(|what| {
                let help = "a key of the grid is the path of a key in this scenario: network.delay_ms, fault.0.for_s";
                self.source.mistake(span, what, Some(help.into()))
            })?;
        }
        names.reverse();
        let name = if names.is_empty() { "base".to_owned() } else { names.join(",") };
        if name.len() > NAME_MAX {
            let what =
                format!("the variant {name} cannot be a directory: its name has more than {NAME_MAX} characters");
            let help = "move constant values out of the grid, or vary whole tables";
            return Err(Places::new(&self.source, merged.get_ref()).wrong("sweep.grid", what, Some(help)));
        }
        let (scenario, hashes) = read(&self.source, &tables)?;
        Ok(Variant { name, scenario, hashes })
    }

    /// The keys of the grid with their counts of values.
    fn axes(&self, tables: &DeTable<'_>) -> Result<Vec<Axis>, ScenarioError> {
        let mut axes = Vec::new();
        if let Some(grid) = grid(tables) {
            self.add_axes(grid, &mut Vec::new(), &mut axes)?;
        }
        Ok(axes)
    }

    fn add_axes(&self, table: &DeTable<'_>, at: &mut Vec<String>, axes: &mut Vec<Axis>) -> Result<(), ScenarioError> {
        for (key, value) in table {
            let before = at.len();
            at.extend(key.get_ref().split('.').map(str::to_owned));
            match value.get_ref() {
                _ if at[0] == "sweep" => {
                    let help = Some("all variants have the same seeds: set them in [sweep]".to_owned());
                    return Err(self.source.mistake(key.span(), "the grid cannot vary [sweep]".into(), help));
                }
                DeValue::Table(inner) => self.add_axes(inner, at, axes)?,
                _ if axes.iter().any(|(path, _)| path == at) => {
                    let help = Some("quote the key consistently".to_owned());
                    return Err(self.source.mistake(
                        key.span(),
                        format!("the grid varies {} twice", at.join(".")),
                        help,
                    ));
                }
                DeValue::Array(values) if !values.is_empty() => axes.push((at.clone(), values.len())),
                _ => {
                    let what = format!("{} takes a list of values", at.join("."));
                    let help = Some("such as [1, 2, 5]".to_owned());
                    return Err(self.source.mistake(value.span(), what, help));
                }
            }
            at.truncate(before);
        }
        Ok(())
    }
}

/// The table `sweep.grid`.
fn grid<'t, 'a>(tables: &'t DeTable<'a>) -> Option<&'t DeTable<'a>> {
    let DeValue::Table(sweep) = tables.get("sweep")?.get_ref() else { return None };
    let DeValue::Table(grid) = sweep.get("grid")?.get_ref() else { return None };
    Some(grid)
}

/// One value of a key of the grid. The key may be written with dots, in tables, or both.
fn grid_value<'a>(tables: &DeTable<'a>, path: &[String], number: usize) -> Option<Spanned<DeValue<'a>>> {
    fn find<'t, 'a>(table: &'t DeTable<'a>, path: &[String]) -> Option<&'t Spanned<DeValue<'a>>> {
        (1..=path.len()).find_map(|len| {
            let value = table.get(path[..len].join(".").as_str())?;
            match value.get_ref() {
                DeValue::Table(inner) if len < path.len() => find(inner, &path[len..]),
                _ => (len == path.len()).then_some(value),
            }
        })
    }
    let DeValue::Array(values) = find(grid(tables)?, path)?.get_ref() else { return None };
    values.get(number).cloned()
}

/// Sets what a path leads to. Tables that are not there are made; lists are not made longer.
fn set<'a>(table: &mut DeTable<'a>, path: &[String], value: Spanned<DeValue<'a>>) -> Result<(), String> {
    let (first, rest) = path.split_first().expect("a key has a name");
    let span = value.span();
    let key = Spanned::new(span.clone(), first.clone().into());
    if rest.is_empty() {
        super::source::put(table, key, value);
        return Ok(());
    }
    if table.get(first.as_str()).is_none() {
        if rest[0].parse::<usize>().is_ok() {
            return Err(format!("the scenario has no {first}"));
        }
        table.insert(key, Spanned::new(span, DeValue::Table(DeTable::new())));
    }
    match table.get_mut(first.as_str()).expect("it was just put there").get_mut() {
        DeValue::Table(inner) => set(inner, rest, value),
        DeValue::Array(items) => {
            let count = items.len();
            let number = rest[0].parse().ok().filter(|number: &usize| *number < count);
            let Some(number) = number else { return Err(format!("{first} has {count} entries, from 0 up")) };
            match (items.get_mut(number).map(Spanned::get_mut), rest.len()) {
                (Some(DeValue::Table(inner)), 2..) => set(inner, &rest[1..], value),
                _ => Err(format!("{first}.{number} is not a table")),
            }
        }
        _ => Err(format!("{first} is not a table")),
    }
}

/// What a variant is called after one of its values, without what file names take badly.
fn shown(value: &Spanned<DeValue<'_>>) -> String {
    let text = match value.get_ref() {
        DeValue::String(text) => text.to_string(),
        DeValue::Integer(number) => number.to_string(),
        DeValue::Float(number) => number.to_string(),
        DeValue::Boolean(yes) => yes.to_string(),
        DeValue::Array(items) => items.iter().map(shown).collect::<Vec<_>>().join("-"),
        DeValue::Table(table) => {
            let said = table.iter().map(|(key, value)| format!("{}-{}", key.get_ref(), shown(value)));
            said.collect::<Vec<_>>().join("-")
        }
        DeValue::Datetime(time) => time.to_string(),
    };
    let fit = |letter: char| if letter.is_ascii_alphanumeric() || "-_.".contains(letter) { letter } else { '_' };
    text.chars().map(fit).collect()
}

fn read(source: &Source, tables: &Spanned<DeTable<'_>>) -> Result<(Scenario, Hashes), ScenarioError> {
    let read = Scenario::deserialize(toml::Deserializer::from(tables.clone()));
    let mut scenario = read.map_err(|error| source.malformed(&error))?;
    let said = Spanned::new(tables.span(), DeValue::Table(tables.get_ref().clone()));
    surplus::refuse(source, "", &said, &scenario.to_json())?;
    let places = Places::new(source, tables.get_ref());
    let matrix = scenario.survey(&places)?;
    let traces = scenario.read_loads(&places)?;
    scenario.validate(&places)?;
    Ok((scenario, source.hashes().into_iter().chain(matrix).chain(traces).collect()))
}
