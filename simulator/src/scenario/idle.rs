//! Keys that change nothing, given the others. Whoever sets one believes that it counts, and would take the run for a finding.
//!
//! They are warned of, not refused: a file may include one that says more than it needs, and what a sweep writes out for each of its
//! variants must run again.
use std::collections::BTreeMap;

use super::{App, Scenario};

/// The keys that differ from their defaults in any of these scenarios and have an effect in none, each with the reason.
pub(super) fn idle_keys(scenarios: &[&Scenario]) -> BTreeMap<String, &'static str> {
    let mut each = scenarios.iter().map(|scenario| scenario.without_effect());
    let mut idle = each.next().unwrap_or_default();
    each.for_each(|there| idle.retain(|key, _| there.contains_key(key)));
    let mut said = BTreeMap::new();
    for scenario in scenarios {
        let (its, usual) = (scenario.to_json(), scenario.as_usual().to_json());
        said.extend(idle.extract_if(.., |key, _| value(&its, key) != value(&usual, key)));
    }
    said
}

/// The faults that would outlast `duration_s` in any of these scenarios, by their keys, and what becomes of the first of each.
pub(super) fn cut_short(scenarios: &[&Scenario]) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for scenario in scenarios {
        for (number, fault) in scenario.fault.iter().map(toml::Spanned::get_ref).enumerate() {
            let left_s = scenario.duration_s - fault.at_s;
            if let Some(for_s) = fault.for_s.filter(|for_s| *for_s > left_s) {
                let why = format!("= {for_s} lasts for {left_s} s only: all faults heal at duration_s");
                found.entry(format!("fault.{number}.for_s")).or_insert(why);
            }
        }
    }
    found
}

impl Scenario {
    /// With as many apps, and every default.
    fn as_usual(&self) -> Self {
        let app = self.app.iter().map(|app| App::named(&app.name, app.voters)).collect();
        Self { app, ..Self::empty(&self.name, self.duration_s, self.settle_s) }
    }

    /// The keys that do not count in it, whatever they say, each with the first reason.
    fn without_effect(&self) -> BTreeMap<String, &'static str> {
        let Self { churn, population, .. } = self;
        let (no_app, broadcasts) = (self.app.iter().all(|app| app.count == 0), self.broadcast.is_some());
        let clients = "workload.clients workload.think_ms workload.reads_per_mille workload.attempt_ms_max workload.keeps_edge \
             workload.countries";
        let cells = "knobs.tick_ms knobs.snapshot_entries";
        let in_cities = population.iter().any(|group| group.cities().next().is_some());
        let one_law = population.windows(2).all(|pair| pair[0].jurisdiction == pair[1].jurisdiction);
        let rules: [(bool, &'static str, &[&str]); 8] = [
            (churn.crashed_per_mille == 0, "churn.crashed_per_mille is 0", &["churn.down_ms"]),
            (churn.model.is_none(), "churn has no model", &["churn.family churn.faster churn.whole_site_per_mille"]),
            (!in_cities, "no node is in a city", &["network.figures"]),
            (one_law, "all nodes are in one jurisdiction, where inside_ms applies", &["network.delay_ms"]),
            (self.is_a_crowd(), "the nodes of a crowd have no disks, cells or clients", &[clients, cells, "disk"]),
            (
                broadcasts,
                "with [broadcast] only overlay and broadcast run",
                &[
                    "knobs.detector knobs.placement knobs.previous_wire_per_mille workload.offer_changes_per_minute absent_founders",
                ],
            ),
            (no_app, "there is no app", &[clients, cells, "knobs.placement knobs.dominance_cap_percent"]),
            (
                self.workload.clients == 0,
                "there are no clients",
                &["workload.reads_per_mille workload.attempt_ms_max workload.keeps_edge workload.countries"],
            ),
        ];
        let keys = |keys: &[&str]| keys.iter().flat_map(|keys| keys.split(' ')).map(str::to_owned).collect();
        let mut all: Vec<(_, Vec<_>)> =
            rules.into_iter().filter(|rule| rule.0).map(|(_, why, of)| (why, keys(of))).collect();
        for (number, line) in self.network.access.iter().enumerate() {
            if population.iter().all(|group| group.access != Some(line.get_ref().class)) {
                all.push(("no node uses this access class", vec![format!("network.access.{number}.class")]));
            }
        }
        for (number, app) in self.app.iter().enumerate() {
            let keys = |keys: &[&str]| keys.iter().map(|key| format!("app.{number}.{key}")).collect();
            if self.is_a_crowd() {
                all.push((
                    "the reduced model plans apps but does not create them",
                    keys(&["converging", "secrets", "component_bytes"]),
                ));
            }
            let later = self.fault.iter().filter_map(|fault| fault.get_ref().to.as_ref()).flat_map(|to| &to.away);
            let mut away = app.away.iter().chain(later);
            if away.all(|law| population.iter().all(|group| group.jurisdiction != *law)) {
                all.push((
                    "no node is in this app's remote jurisdictions",
                    keys(&["away", "cut_away", "stale_for_max_s", "max_staleness_s"]),
                ));
            }
        }
        all.into_iter().rev().flat_map(|(why, keys)| keys.into_iter().map(move |key| (key, why))).collect()
    }
}

fn value<'t>(tables: &'t serde_json::Value, key: &str) -> Option<&'t serde_json::Value> {
    tables.pointer(&format!("/{}", key.replace('.', "/")))
}

#[cfg(test)]
mod tests {
    use crate::Experiment;

    const MESH: &str = "name = \"idle\"\nduration_s = 60\npopulation = [{ jurisdiction = \"FR\", operators = 3 }]\n";

    fn warnings(more: &str) -> Vec<String> {
        Experiment::parse(&format!("{MESH}{more}")).expect(more).warnings().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_key_without_effect_is_named_where_it_stands() {
        for (more, expected) in [
            ("churn.down_ms = [1, 2]", "churn.down_ms has no effect: churn.crashed_per_mille is 0"),
            ("churn.faster = 10", "churn has no model"),
            ("network.delay_ms = 470", "inside_ms applies"),
            ("network.figures.fixed_us = 1", "no node is in a city"),
            ("workload.clients = 8", "there is no app"),
            ("sweep.grid.churn.faster = [2, 10]", "churn has no model"),
            ("app = [{ name = \"a\", away = [\"CN\"] }]", "app.0.away has no effect"),
            ("fault = [{ at_s = 10, for_s = 51, what = \"crash\" }]", "fault.0.for_s = 51 lasts for 50 s only"),
            ("disk.verb_us = 1\n[broadcast]", "have no disks"),
        ] {
            let said = warnings(more);
            assert!(
                matches!(&said[..], [one] if one.starts_with("line 4") && one.contains(expected)),
                "{more}: {said:?}"
            );
        }
    }

    #[test]
    fn a_key_that_counts_in_one_variant_is_not_warned_of() {
        assert_eq!(warnings("churn.down_ms = [1, 2]\nsweep.grid.churn.crashed_per_mille = [0, 1000]"), [""; 0]);
    }

    #[test]
    fn no_scenario_that_ships_says_what_has_no_effect() {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
        let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let scenarios = files.filter(|path| path.extension().is_some_and(|it| it == "toml"));
        let said = scenarios.flat_map(|path| Experiment::load(&path).unwrap().warnings().to_vec());
        assert_eq!(said.map(|warning| warning.to_string()).collect::<Vec<_>>(), [""; 0]);
    }
}
