//! What a scenario says must be about somebody. A fault that names nobody, or a delay between places where nobody stands, is a slip of
//! the pen, and would pass for a finding: that it makes no difference.
use std::collections::BTreeSet;

use super::{Network, Scenario, ScenarioError, Select, What, source::Places};
use crate::seating::Seating;

/// No run has more deaths by one kind of churn.
const CHURNED_MAX: u64 = 1_000_000;

impl Scenario {
    /// How many nodes churn of this rate befalls in a run, in thousandths.
    pub(crate) fn churned_per_mille(&self, per_mille_per_minute: u64) -> u64 {
        per_mille_per_minute * self.nodes() * self.duration_s / 60
    }

    /// Where in its list the faults of these kinds stand.
    pub(crate) fn faults_of(&self, kinds: &[What]) -> impl Iterator<Item = usize> {
        self.fault
            .iter()
            .enumerate()
            .filter(|(_, fault)| kinds.contains(&fault.get_ref().what))
            .map(|(number, _)| number)
    }

    /// See the module. The population and all numbers are within their bounds.
    pub(super) fn validate_aims(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        self.validate_churn(places)?;
        self.validate_between(places)?;
        self.validate_countries(places)?;
        if self.population.iter().all(|group| group.at_home) {
            let what = "all nodes are behind NATs, and none can dial another".into();
            return Err(places.wrong(
                "population.0.at_home",
                what,
                Some("add a publicly reachable group to act as relays"),
            ));
        }
        let behind_strangers = self.population.windows(2).position(|pair| !pair[0].admitted && pair[1].admitted);
        if let Some(number) = behind_strangers.filter(|_| !self.liar.is_empty()) {
            let what = "the baseline run omits this Byzantine group, which would renumber later nodes";
            return Err(places.wrong(
                &format!("population.{number}.admitted"),
                what.into(),
                Some("put such groups last"),
            ));
        }
        if !self.check.faults {
            return Ok(());
        }
        let faults = self
            .fault
            .iter()
            .map(|it| ("fault", [("who", Some(&it.get_ref().who)), ("from", it.get_ref().from.as_ref())]));
        let liars = self
            .liar
            .iter()
            .map(|it| ("liar", [("who", Some(&it.get_ref().who)), ("target", it.get_ref().target.as_ref())]));
        let mut seating = None;
        for (number, (table, keys)) in faults.enumerate().chain(liars.enumerate()) {
            for (key, select) in keys.into_iter().filter_map(|(key, select)| Some((key, select?))) {
                let aimed =
                    self.aims_at_somebody(select, seating.get_or_insert_with(|| Seating::new(&self.population)));
                let aimed = aimed.and_then(|nodes| match nodes {
                    2.. if key == "target" => {
                        Err((format!("an eclipse surrounds one node, not {nodes}"), "add any = 1"))
                    }
                    _ => Ok(()),
                });
                aimed.map_err(|(what, help)| places.wrong(&format!("{table}.{number}.{key}"), what, Some(help)))?;
            }
        }
        Ok(())
    }

    /// At how many of the first nodes; or what is wrong, and what to do.
    fn aims_at_somebody(&self, select: &Select, seating: &Seating) -> Result<usize, (String, &'static str)> {
        let last = select.node.max(select.nodes.map(|[_, last]| last));
        if let Some(last) = last.filter(|last| u64::from(*last) >= self.nodes()) {
            // Who joins, or takes another's place, has the next number.
            if self.churn.replaced_per_mille > 0 || self.faults_of(&[What::Replace, What::Join]).next().is_some() {
                return Ok(0);
            }
            let what = format!("there is no node {last} among {}", self.nodes());
            return Err((what, "nodes are numbered from 0 in population order"));
        }
        let matching = (0..).zip(&seating.places).filter(|(node, place)| seating.matches(select, *node, place)).count();
        match select.any {
            _ if matching == 0 => Err((
                "no node matches this selector".into(),
                "operators are called FR-1, FR-2 and so on, their sites FR-1/1; every key that is given must match",
            )),
            Some(any) if !(1..=matching).contains(&(any as usize)) => Err((
                format!("any = {any}, of {matching} nodes that match"),
                "use at least 1 and at most the number of matching nodes",
            )),
            any => Ok(any.map_or(matching, |any| any as usize)),
        }
    }

    fn validate_countries(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let mut listed = BTreeSet::new();
        for (number, country) in self.workload.countries.iter().enumerate() {
            let what = if self.population.iter().all(|group| group.jurisdiction != *country) {
                format!("the population has no node in {country}")
            } else if !listed.insert(country) {
                format!("{country} is listed twice")
            } else {
                continue;
            };
            return Err(places.wrong(&format!("workload.countries.{number}"), what, Some("correct or remove it")));
        }
        Ok(())
    }

    fn validate_churn(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let rates = [
            ("replaced_per_mille", self.churn.replaced_per_mille),
            ("crashed_per_mille", self.churn.crashed_per_mille),
        ];
        for (key, rate) in rates.into_iter().filter(|(_, rate)| *rate > 0) {
            let (what, help) = match self.churned_per_mille(rate) / 1_000 {
                0 => ("not one".to_owned(), "raise it, or duration_s"),
                1..=CHURNED_MAX => continue,
                _ => (format!("more than {CHURNED_MAX}"), "lower it, or duration_s"),
            };
            let what =
                format!("{key} = {rate} a minute, of {} nodes for {} s, is {what}", self.nodes(), self.duration_s);
            return Err(places.wrong(&format!("churn.{key}"), what, Some(help)));
        }
        Ok(())
    }

    fn validate_between(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let in_cities = self.population.iter().all(|group| group.cities().next().is_some());
        let (said, default) = (&self.network, Network::default());
        let by_law = [
            ("jitter_percent", said.jitter_percent != default.jitter_percent, "use network.figures.jitter_us"),
            ("delay_ms", said.delay_ms != default.delay_ms, "use [[network.route]]"),
            ("inside_ms", said.inside_ms != default.inside_ms, "use [[network.route]]"),
        ];
        if let Some((key, _, help)) = by_law.into_iter().find(|(_, is_said, _)| in_cities && *is_said) {
            let what = "this has no effect when all nodes are in cities".into();
            return Err(places.wrong(&format!("network.{key}"), what, Some(help)));
        }
        let groups = |law| self.population.iter().filter(move |group| group.jurisdiction == law);
        let mut said = BTreeSet::new();
        for (number, between) in self.network.between.iter().enumerate() {
            let [a, b] = between.jurisdictions;
            let (what, help) = if let Some(law) = [a, b].into_iter().find(|law| groups(*law).next().is_none()) {
                (format!("the population has no node in {law}"), "correct the name, or remove this entry")
            } else if a == b {
                (format!("{a} is listed twice"), "use inside_ms within a jurisdiction")
            } else if !said.insert((a.min(b), a.max(b))) {
                (format!("the delay between {a} and {b} is already set"), "remove one of them")
            } else if groups(a).chain(groups(b)).all(|group| group.cities().next().is_some()) {
                (
                    format!("all nodes of {a} and {b} are in cities, whose delays take precedence"),
                    "use [[network.route]]",
                )
            } else {
                continue;
            };
            return Err(places.wrong(&format!("network.between.{number}.jurisdictions"), what, Some(help)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESH: &str = r#"name = "aims"
duration_s = 10
population = [
    { jurisdiction = "FR", operators = 3, city = "Lyon" },
    { jurisdiction = "DE", city = "Berlin" },
    { jurisdiction = "BE" },
]
"#;

    #[test]
    fn what_is_about_nobody_is_named_where_it_stands() {
        let crash = |who: &str| format!("fault = [{{ at_s = 1, what = \"crash\", who = {{ {who} }} }}]");
        let between = |laws: &str| format!("{{ jurisdictions = [{laws}], delay_ms = 470 }}");
        let route = |cities: &str| format!("{{ cities = [{cities}], delay_us = 5 }}");
        for (more, expected) in [
            (crash("operator = \"FR-4\""), "no node matches this selector"),
            (crash("jurisdiction = \"DE\", node = 0"), "no node matches this selector"),
            (crash("nodes = [0, 5]"), "there is no node 5 among 5"),
            (crash("city = \"Lyon\", any = 4"), "any = 4, of 3 nodes that match"),
            ("liar = [{ what = \"replay\", who = { site = \"FR-1/2\" } }]".into(), "no node matches"),
            (
                "liar = [{ what = \"eclipse\", who = { node = 4 }, target = { city = \"Lyon\" } }]".into(),
                "one node, not 3",
            ),
            ("churn.crashed_per_mille = 1_000".into(), "of 5 nodes for 10 s, is not one"),
            (format!("network.between = [{}]", between(r#""FR", "ED""#)), "no node in ED"),
            (format!("network.between = [{}]", between(r#""FR", "DE""#)), "are in cities"),
            (format!("network.between = [{}, {}]", between(r#""FR", "BE""#), between(r#""BE", "FR""#)), "already set"),
            (format!("network.route = [{}]", route(r#""Lyon", "Paris""#)), "no node is in Paris"),
            (format!("network.route = [{0}, {0}]", route(r#""Lyon", "Berlin""#)), "already set"),
        ] {
            let text = Scenario::parse(&format!("{MESH}{more}")).expect_err(&more).to_string();
            assert!(text.contains("line 8") && text.contains(expected), "{more}\n{text}");
        }
    }

    #[test]
    fn what_would_change_nothing_is_refused() {
        let in_cities = MESH.replace("\"BE\"", "\"BE\", city = \"Ghent\"");
        let text = Scenario::parse(&format!("{in_cities}network.jitter_percent = 90")).unwrap_err().to_string();
        assert!(text.contains("line 8") && text.contains("jitter_us"), "{text}");
        let text = Scenario::parse(&format!("{in_cities}network.inside_ms = 200")).unwrap_err().to_string();
        assert!(text.contains("line 8") && text.contains("network.route"), "{text}");
        let text = Scenario::parse(&MESH.replace(" },", ", at_home = true },")).unwrap_err().to_string();
        assert!(text.contains("line 4") && text.contains("behind NATs"), "{text}");
        let at_home = MESH.replace("\"BE\"", "\"BE\", at_home = true");
        let text = Scenario::parse(&format!("{at_home}[broadcast]")).unwrap_err().to_string();
        assert!(text.contains("line 6") && text.contains("at_home"), "{text}");
    }

    #[test]
    fn who_takes_anothers_place_may_be_named_by_number() {
        let more = "churn.replaced_per_mille = 2_000\nfault = [{ at_s = 9, what = \"crash\", who = { node = 5 } }]";
        Scenario::parse(&format!("{MESH}{more}")).expect("node 5 will come");
    }
}
