//! What a scenario may say. Whatever is well formed and impossible is shown where it stands, with what to do.
use std::{collections::BTreeSet, ops::RangeInclusive};

use bocage_protocol::{
    charter::{ELECTORS_MAX, Values},
    id::ContentHash,
};

use super::{App, Burst, Lie, Population, Scenario, ScenarioError, Start, What, nearest, source::Places};
use crate::{policy, traffic};

/// Faults that electors decide on.
const OF_THE_CHARTER: [What; 3] = [What::Join, What::Exclude, What::Amend];

/// No scenario has more nodes: their complete state must fit in memory.
const NODES_MAX: u64 = 20_000;

/// Nor a crowd.
const CROWD_MAX: u64 = 200_000;

/// Clients need this long to end, and checkers to read what they left.
const SETTLE_S_MIN: u64 = 45;

/// No scenario lasts longer than 30 days.
pub(super) const DURATION_S_MAX: u64 = 30 * 24 * 3_600;

/// Nor anything in it.
pub(super) const LASTS_MS_MAX: u64 = DURATION_S_MAX * 1_000;

/// Longer ones are no delay but a cut.
pub(super) const DELAY_MS_MAX: u64 = 60_000;

/// No line carries more.
pub(super) const MBIT_MAX: u64 = 1_000_000;

/// Clocks are no more wrong: certificates were made a day before the world begins.
pub(super) const CLOCK_MS_MAX: u64 = 24 * 3_600 * 1_000;

/// No scenario has more apps, and no app more clients.
const APPS_MAX: u64 = 200_000;
const CLIENTS_MAX: u64 = 1_000;

/// No sweep has more seeds.
pub const SEEDS_MAX: u64 = 1_000_000;

/// A node that computes for longer than a second for a frame hears nothing in time.
const CPU_US_MAX: u64 = 1_000_000;

/// A share of a thousand.
const PER_MILLE: RangeInclusive<u64> = 0..=1_000;

/// Any number but none.
const SOME: RangeInclusive<u64> = 1..=u64::MAX;

impl Scenario {
    /// That all of it can be.
    pub(crate) fn validate(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        self.validate_population(places)?;
        self.validate_machines(places)?;
        self.validate_crowd(places)?;
        if let Some(what) = self.starts_cold().filter(|_| self.start == Start::Warm) {
            let help = "a warm start requires honest, admitted members: omit start";
            return Err(places.wrong("start", what.into(), Some(help)));
        }
        self.validate_numbers(places)?;
        self.validate_kinds(places)?;
        self.validate_volumes(places)?;
        self.validate_apps(places)?;
        for (kind, name) in self.knobs.policies() {
            if let Some(help) = policy::help(kind, name.get_ref()) {
                let what = format!("there is no {kind} called \"{}\"", name.get_ref());
                return Err(places.source.mistake(name.span(), what, Some(help)));
            }
        }
        let faults = self.fault.iter().map(|fault| (fault.span(), fault.get_ref().validate(self)));
        let liars = self.liar.iter().map(|liar| (liar.span(), liar.get_ref().validate(self)));
        let expects = self.expect.iter().map(|expect| (expect.span(), expect.get_ref().validate()));
        for (span, valid) in faults.chain(liars).chain(expects) {
            valid.map_err(|what| places.source.mistake(span, what, None))?;
        }
        self.validate_moves(places)?;
        self.validate_aims(places)
    }

    /// Why the mesh cannot have stood long before, if it cannot.
    fn starts_cold(&self) -> Option<&'static str> {
        let reasons = [
            ("with [broadcast] nodes publish no records about themselves", self.broadcast.is_some()),
            ("records of Byzantine nodes cannot be preloaded", !self.liar.is_empty()),
            ("records of non-members cannot be preloaded", self.population.iter().any(|group| !group.admitted)),
            ("members exchange admission credentials when they first connect", self.absent_founders > 0),
            ("governance decisions spread by gossip", self.faults_of(&OF_THE_CHARTER).next().is_some()),
            ("dominance_cap_percent amends the charter by gossip", self.knobs.dominance_cap_percent.is_some()),
        ];
        reasons.into_iter().find(|(_, applies)| *applies).map(|(reason, _)| reason)
    }

    fn validate_population(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let nodes_max = if self.is_a_crowd() { CROWD_MAX } else { NODES_MAX };
        for (number, Population { operators, nodes, sites, .. }) in self.population.iter().enumerate() {
            if u64::from(*operators) * u64::from(*nodes.max(sites).max(&1)) > nodes_max {
                let what = format!("this group has more than the {nodes_max} nodes that this version simulates");
                return Err(places.wrong(&format!("population.{number}"), what, None));
            }
            if *nodes > 0 && sites > nodes {
                let what = format!("{sites} sites per operator, but only {nodes} nodes");
                let help = "each operator's nodes are spread over its sites: raise nodes, or omit sites";
                return Err(places.wrong(&format!("population.{number}.sites"), what, Some(help)));
            }
        }
        let nodes = self.nodes();
        if nodes == 0 {
            return Err(places.wrong("population", "there is no node: raise operators or nodes".into(), None));
        }
        if nodes > nodes_max {
            let what = format!("{nodes} nodes are more than the {nodes_max} that this version simulates");
            return Err(places.wrong("population", what, None));
        }
        self.validate_admission(places)
    }

    /// A mesh with more founders than a charter has electors is left without one, and then everybody counts as admitted.
    fn validate_admission(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let per_day = Values::default().admissions_per_day;
        if let Some(number) = self.faults_of(&[What::Join]).nth(per_day as usize) {
            let what = format!("the charter admits {per_day} operators a day, and this is one more");
            return Err(places.wrong(
                &format!("fault.{number}.what"),
                what,
                Some("put the others into the population"),
            ));
        }
        let founders: u64 = self.population.iter().filter(|it| it.admitted).map(|it| u64::from(it.operators)).sum();
        let strangers = self.population.iter().position(|group| !group.admitted);
        let accomplice = self.liar.iter().position(|liar| liar.get_ref().what == Lie::Accomplice);
        let key = (strangers.map(|number| format!("population.{number}.admitted")))
            .or_else(|| accomplice.map(|number| format!("liar.{number}.what")))
            .or_else(|| self.faults_of(&OF_THE_CHARTER).next().map(|number| format!("fault.{number}.what")))
            .or_else(|| self.knobs.dominance_cap_percent.map(|_| "knobs.dominance_cap_percent".to_owned()));
        let has_no_charter = self.absent_founders == 0 && founders > ELECTORS_MAX as u64 && !self.is_a_crowd();
        let Some(key) = key.filter(|_| has_no_charter) else { return Ok(()) };
        let what = format!(
            "{founders} operators are more than the {ELECTORS_MAX} that can create a mesh, so admission is not \
             enforced and there is no dominance cap"
        );
        Err(places.wrong(&key, what, Some("have a few admit them all: absent_founders = 3")))
    }

    /// Numbers that cannot be just any, by their keys.
    fn numbers(&self) -> Vec<(String, u64, RangeInclusive<u64>)> {
        let Self { network, workload, churn, knobs, .. } = self;
        let settle_min = if self.app.is_empty() { 0 } else { SETTLE_S_MIN };
        // A write to a converging store takes no time: guests that did not pause would make them all at one instant.
        let think_min = u64::from(self.app.iter().any(|app| app.converging));
        let mut numbers = vec![
            ("duration_s", self.duration_s, 1..=DURATION_S_MAX),
            ("settle_s", self.settle_s, settle_min..=DURATION_S_MAX),
            ("network.loss_per_mille", network.loss_per_mille, PER_MILLE),
            ("network.duplicates_per_mille", network.duplicates_per_mille, PER_MILLE),
            ("absent_founders", self.absent_founders.into(), 0..=ELECTORS_MAX as u64),
            ("network.delay_ms", network.delay_ms, 0..=DELAY_MS_MAX),
            ("network.inside_ms", network.inside_ms, 0..=DELAY_MS_MAX),
            ("network.site_us", network.site_us, 0..=DELAY_MS_MAX * 1_000),
            ("network.frame_us", network.frame_us, 0..=CPU_US_MAX),
            ("network.jitter_percent", network.jitter_percent, 0..=10_000),
            ("network.dial_ms_max", network.dial_ms_max, 1..=LASTS_MS_MAX),
            ("network.bandwidth_mbit", network.bandwidth_mbit, 1..=MBIT_MAX),
            ("network.handshake_round_trips", network.handshake_round_trips, 1..=10),
            ("cpu.frame_us", self.cpu.frame_us, 0..=CPU_US_MAX),
            ("disk.segment_kib", self.disk.segment_kib, 16..=64 << 10),
            ("disk.verb_us", self.disk.verb_us, 0..=DELAY_MS_MAX * 1_000),
            ("clock.offset_ms_max", self.clock.offset_ms_max, 0..=CLOCK_MS_MAX),
            ("clock.drift_ppm_max", self.clock.drift_ppm_max, 0..=100_000),
            ("workload.reads_per_mille", workload.reads_per_mille, PER_MILLE),
            ("workload.clients", workload.clients.into(), 0..=CLIENTS_MAX),
            ("workload.think_ms", workload.think_ms, think_min..=LASTS_MS_MAX),
            ("workload.attempt_ms_max", workload.attempt_ms_max, 1..=LASTS_MS_MAX),
            ("workload.offer_changes_per_minute", workload.offer_changes_per_minute, 0..=60_000),
            // Each node once a second.
            ("churn.replaced_per_mille", churn.replaced_per_mille, 0..=60_000),
            ("churn.crashed_per_mille", churn.crashed_per_mille, 0..=60_000),
            ("churn.faster", churn.faster, SOME),
            ("churn.whole_site_per_mille", churn.whole_site_per_mille, PER_MILLE),
            ("knobs.previous_wire_per_mille", knobs.previous_wire_per_mille.into(), PER_MILLE),
            ("measure.every_ms", self.measure.every_ms, 1..=LASTS_MS_MAX),
            ("sweep.seeds", self.sweep.seeds, 1..=SEEDS_MAX),
        ];
        if let Some(Burst { every_s, lasts_ms, loss_per_mille, .. }) = network.burst {
            numbers.extend([
                ("network.burst.every_s", every_s, 1..=DURATION_S_MAX),
                ("network.burst.lasts_ms", lasts_ms, 1..=LASTS_MS_MAX),
                ("network.burst.loss_per_mille", loss_per_mille, PER_MILLE),
            ]);
        }
        let of_gossip = |number: Option<usize>| number.map(|number| number as u64);
        let chosen = [
            ("knobs.dominance_cap_percent", knobs.dominance_cap_percent.map(u64::from), 25..=100),
            ("knobs.tick_ms", knobs.tick_ms, 1..=1_000),
            ("knobs.snapshot_entries", knobs.snapshot_entries, SOME),
            ("knobs.active_max", of_gossip(knobs.active_max), 2..=64),
            ("knobs.observers", of_gossip(knobs.observers), 1..=32),
            ("knobs.probe_ms", knobs.probe_ms, 10..=600_000),
            ("knobs.repair_ms", knobs.repair_ms, 100..=600_000),
        ];
        numbers.extend(chosen.into_iter().filter_map(|(key, number, bounds)| Some((key, number?, bounds))));
        numbers.extend(self.broadcast.as_ref().map(|it| ("broadcast.gather_s", it.gather_s, 0..=DURATION_S_MAX)));
        let mut numbers: Vec<_> =
            numbers.into_iter().map(|(key, number, bounds)| (key.to_owned(), number, bounds)).collect();
        for (place, between) in network.between.iter().enumerate() {
            numbers.push((format!("network.between.{place}.delay_ms"), between.delay_ms, 0..=DELAY_MS_MAX));
        }
        for (place, app) in self.app.iter().enumerate() {
            numbers.push((format!("app.{place}.count"), app.count.into(), 0..=APPS_MAX));
        }
        numbers
    }

    fn validate_numbers(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        for (key, number, bounds) in self.numbers() {
            if !bounds.contains(&number) {
                let (least, most) = (bounds.start(), bounds.end());
                let may = match (*least, *most) {
                    (least, u64::MAX) => format!("at least {least}"),
                    (0, most) => format!("at most {most}"),
                    (least, most) => format!("{least} to {most}"),
                };
                let name = key.rsplit('.').next().unwrap_or(&key);
                return Err(places.wrong(&key, format!("{name} = {number}: it must be {may}"), None));
            }
        }
        let ranges = [
            ("network.silence_noticed_ms", self.network.silence_noticed_ms),
            ("network.crash_noticed_ms", self.network.crash_noticed_ms),
            ("disk.sync_us", self.disk.sync_us),
            ("churn.down_ms", self.churn.down_ms),
        ];
        for (key, [least, most]) in ranges {
            if least > most {
                let what = format!("from {least} to {most}: the first must not be greater");
                return Err(places.wrong(key, what, None));
            }
            if most > LASTS_MS_MAX {
                return Err(places.wrong(key, format!("from {least} to {most}: it must end by {LASTS_MS_MAX}"), None));
            }
        }
        Ok(())
    }

    fn validate_kinds(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        for (kind, takes) in &self.cpu.kind_us {
            let key = format!("cpu.kind_us.{kind}");
            if !traffic::KINDS.contains(&kind.as_str()) {
                let what = format!("there is no kind of frame called \"{kind}\"");
                return Err(places.wrong(&key, what, Some(&nearest(kind, traffic::KINDS))));
            }
            if *takes > CPU_US_MAX {
                return Err(places.wrong(&key, format!("\"{kind}\" = {takes}: it must be at most {CPU_US_MAX}"), None));
            }
        }
        Ok(())
    }

    fn validate_apps(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        let mut named = BTreeSet::new();
        for (number, app) in self.app.iter().enumerate() {
            let wrong = |key: &str, what: String, help: Option<&str>| {
                Err(places.wrong(&format!("app.{number}.{key}"), what, help))
            };
            if let Some(name) = app.names().find(|name| !named.insert(name.clone())) {
                let help = "results are keyed by app name: use unique names";
                return wrong("name", format!("duplicate app name \"{name}\""), Some(help));
            }
            if let Some((key, what, help)) = self.cannot_place(app) {
                return wrong(key, what, help);
            }
        }
        Ok(())
    }

    /// Each app must find room wherever it is moved to.
    fn validate_moves(&self, places: &Places<'_>) -> Result<(), ScenarioError> {
        for (number, fault) in self.fault.iter().enumerate() {
            let Some(to) = &fault.get_ref().to else { continue };
            if let Some((_, what, help)) = self.app.iter().find_map(|app| self.cannot_place(&app.moved(to))) {
                return Err(places.wrong(&format!("fault.{number}.to"), what, help));
            }
        }
        Ok(())
    }

    /// Why an app cannot stand on this population, if it cannot: by which of its keys, and what to do.
    fn cannot_place(&self, app: &App) -> Option<(&'static str, String, Option<&'static str>)> {
        let is_there = |law| self.population.iter().any(|group| group.jurisdiction == law);
        if let Some(home) = app.home.iter().find(|home| !is_there(**home)) {
            let what = format!("app \"{}\" has its home in {home}, where the population has no node", app.name);
            return Some(("home", what, None));
        }
        if let Some(what) = self.lacks_operators(app) {
            let help = "add operators or a jurisdiction to its home, or set allow_degraded";
            return Some(("voters", what, Some(help)));
        }
        let name = app.names().next().unwrap_or_else(|| app.name.clone());
        let refusal = app.release(&name, ContentHash::of(&[])).check().err()?;
        Some(("", format!("cannot deploy app \"{}\": {}", app.name, refusal.detail), None))
    }

    /// Why a population cannot give an app the voters that it asks for, if it cannot: they are of as many operators.
    fn lacks_operators(&self, app: &App) -> Option<String> {
        let residence = app.residence();
        let is_home = |group: &&Population| residence.is_home(group.jurisdiction);
        let able = |group: &&Population| group.admitted && group.nodes > 0;
        let operators: u64 =
            self.population.iter().filter(is_home).filter(able).map(|group| u64::from(group.operators)).sum();
        let lacks = !app.allow_degraded && operators < u64::from(app.voters);
        let App { name, voters, .. } = app;
        lacks.then(|| {
            format!("app {name:?} asks for {voters} voters of as many operators, and its home has {operators}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: &str = r#"
name = "small"
# With a word that is a key, too: settle_s.
duration_s = 10
settle_s = 45

[[population]]
jurisdiction = "FR"
operators = 3

[[app]]
name = "a"
"#;

    #[test]
    fn what_cannot_be_is_named_where_it_stands() {
        Scenario::parse(SMALL).expect("it is a scenario");
        let impossible = [
            ("[knobs]\nprobe_ms = 0\n", "line 15, column 12: probe_ms = 0: it must be 10 to 600000"),
            (
                "[cpu.kind_us]\n\"raft apend\" = 5\n",
                "line 15, column 16: there is no kind of frame called \"raft apend\"",
            ),
            ("[cpu.kind_us]\nhello = 2_000_000\n", "line 15, column 9: \"hello\" = 2000000: it must be at most"),
            ("[[fault]]\nat_s = 1\nwhat = \"clock-jump\"\n", "by_ms is missing"),
            ("[[fault]]\nat_s = 1\nwhat = \"clock-jump\"\nby_ms = -90_000_000\n", "at most a day"),
            ("[knobs]\ndominance_cap_percent = 10\n", "line 15, column 25: dominance_cap_percent = 10: it must be 25"),
            ("[[population]]\njurisdiction = \"DE\"\nprice = -1\n", "line 16, column 9: price = -1: it must be 0 to"),
            ("[[population]]\njurisdiction = \"DE\"\ncores = nan\n", "line 16, column 9: cores = NaN"),
            ("[workload]\ncountries = [\"DE\"]\n", "line 15, column 14: the population has no node in DE"),
            ("[workload]\ncountries = [\"FR\", \"FR\"]\n", "line 15, column 20: FR is listed twice"),
            ("[knobs]\nactive_max = 0\n", "line 15, column 14: active_max = 0"),
            (
                "[workload]\nreads_per_mille = 5_000\n",
                "line 15, column 19: reads_per_mille = 5000: it must be at most 1000",
            ),
            ("[sweep.grid]\nsettle_s = [60, 10]\n", "line 15, column 17: settle_s = 10: it must be 45 to"),
            ("[[app]]\nname = \"b\"\nhome = [\"DE\"]\n", "line 16, column 8: app \"b\" has its home in DE"),
            ("[[app]]\nname = \"a\"\n", "line 15, column 8: duplicate app name \"a\""),
            ("[[app]]\nname = \"My App\"\n", "line 14, column 1: cannot deploy app \"My App\": an app's name is"),
            ("[[app]]\nname = \"b\"\nvoters = 2\n", "must ask for 1, 3 or 5 voters"),
            ("[[app]]\nname = \"b\"\nmin = 4\nmax = 2\n", "at least min, at most max"),
            (
                "[[population]]\njurisdiction = \"DE\"\nsites = 2\n",
                "line 16, column 9: 2 sites per operator, but only 1 nodes",
            ),
            ("[sweep.grid]\nduration_s = [5, 5]\n", "two variants of the grid are called duration_s=5"),
            (
                "[sweep.grid]\n\"knobs.probe_ms\" = [250, 500]\nknobs.probe_ms = [500]\n",
                "the grid varies knobs.probe_ms twice",
            ),
            ("converging = true\n[workload]\nthink_ms = 0\n", "line 16, column 12: think_ms = 0: it must be 1 to"),
            (
                "[[population]]\njurisdiction = \"DE\"\noperators = 46\n[[population]]\njurisdiction = \"DE\"\nadmitted = false\n",
                "line 19, column 12: 49 operators are more than the 48",
            ),
        ];
        for (more, expected) in impossible {
            let text = Scenario::parse(&format!("{SMALL}\n{more}")).expect_err(more).to_string();
            assert!(text.contains(expected), "{more}{text}");
        }
    }

    /// Whatever number a scenario has, by the file that it is written out as: a key that is added is among them.
    #[test]
    fn no_number_that_is_taken_is_too_large_to_reckon_with() {
        let more = "[[population]]\njurisdiction = \"DE\"\n[network]\nburst = { every_s = 5, lasts_ms = 5, loss_per_mille = 5 }\n\
            between = [{ jurisdictions = [\"FR\", \"DE\"], delay_ms = 5 }]\n\
            [[fault]]\nat_s = 1\nfor_s = 1\nwhat = \"cut\"\nwho = { node = 0 }\nflaps_ms = [10, 10]\n\
            [[fault]]\nat_s = 1\nwhat = \"throttle\"\nmbit = 1\n\
            [[fault]]\nat_s = 1\nfor_s = 2\nwhat = \"blackout\"\nbattery_s = [0, 1]\n";
        let whole = Scenario::parse(&format!("{SMALL}{more}")).expect("it is a scenario").to_toml();
        let lines: Vec<&str> = whole.lines().collect();
        for (place, line) in lines.iter().enumerate() {
            let Some((key, value)) = line.split_once(" = ") else { continue };
            let ends_in_a_digit = value.trim_end_matches(']').ends_with(|letter: char| letter.is_ascii_digit());
            for huge in [u64::from(u32::MAX), i64::MAX.unsigned_abs()].into_iter().filter(|_| ends_in_a_digit) {
                let line =
                    if value.starts_with('[') { format!("{key} = [10, {huge}]") } else { format!("{key} = {huge}") };
                let text = [&lines[..place], &[line.as_str()], &lines[place + 1..]].concat().join("\n");
                if let Ok(scenario) = Scenario::parse(&text) {
                    let crashed = crate::run(&scenario, 1).ended() == crate::Ended::Crashed;
                    assert!(!crashed, "{line}");
                }
            }
        }
    }

    #[test]
    fn only_members_who_tell_the_truth_have_long_been_there() {
        let warm = SMALL.replacen("settle_s = 45", "settle_s = 45\nstart = \"warm\"", 1);
        Scenario::parse(&warm).expect("it is a scenario");
        for (more, expected) in [
            ("[[population]]\njurisdiction = \"DE\"\nadmitted = false\n", "records of non-members"),
            ("[[liar]]\nwho = { any = 1 }\nwhat = \"silence\"\n", "records of Byzantine nodes"),
        ] {
            let text = Scenario::parse(&format!("{warm}\n{more}")).expect_err(more).to_string();
            assert!(text.contains("line 6, column 9") && text.contains(expected), "{more}{text}");
        }
    }
}
