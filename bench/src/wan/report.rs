//! The table of the WAN measurements. Each value is the median of the rounds.
use std::fmt;

use serde::Serialize;

use crate::table::median;

#[derive(Default, Serialize)]
pub(crate) struct Report {
    rows: Vec<Row>,
}

#[derive(Serialize)]
pub(super) struct Row {
    load: String,
    unit: &'static str,
    reference_name: &'static str,
    pub(super) target: Option<Target>,
    rounds: Vec<Round>,
}

#[derive(Serialize)]
struct Round {
    value: f64,
    reference: f64,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Target {
    AddsUnder(f64),
    RatioAtLeast(f64),
}

impl Report {
    /// Adds a round to the load's row.
    pub(super) fn add(&mut self, load: &str, unit: &'static str, value: f64, beside: (&'static str, f64)) -> &mut Row {
        let (reference_name, reference) = beside;
        eprintln!("{load}: {value:.2} {unit} ({reference_name}: {reference:.2})");
        let index = self.rows.iter().position(|row| row.load == load).unwrap_or_else(|| {
            self.rows.push(Row { load: load.into(), unit, reference_name, target: None, rounds: Vec::new() });
            self.rows.len() - 1
        });
        self.rows[index].rounds.push(Round { value, reference });
        &mut self.rows[index]
    }

    pub(crate) fn misses_a_target(&self) -> bool {
        self.rows.iter().any(|row| match row.target {
            Some(Target::AddsUnder(most)) => row.median(|it| it.value - it.reference) >= most,
            Some(Target::RatioAtLeast(least)) => row.ratio() < least,
            None => false,
        })
    }
}

impl Row {
    fn median(&self, of: fn(&Round) -> f64) -> f64 {
        median(self.rounds.iter().map(of))
    }

    fn ratio(&self) -> f64 {
        self.median(|it| it.value / it.reference)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| Load | Result | Beside | Ratio | Target |\n{}|", "|---".repeat(5))?;
        for row @ Row { load, unit, reference_name, .. } in &self.rows {
            let (value, reference, ratio) = (row.median(|it| it.value), row.median(|it| it.reference), row.ratio());
            let target = match row.target {
                Some(Target::AddsUnder(most)) => format!("adds under {most} {unit}"),
                Some(Target::RatioAtLeast(least)) => format!("at least {least}"),
                None => "-".into(),
            };
            write!(f, "\n| {load} | {value:.1} {unit} | {reference_name}, {reference:.1} | {ratio:.2} | {target} |")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_round_is_held_against_the_target() {
        let misses = |target, values: [f64; 3]| {
            let mut report = Report::default();
            for value in values {
                report.add("load", "ms", value, ("link", 20.0)).target = Some(target);
            }
            report.misses_a_target()
        };
        assert!(!misses(Target::AddsUnder(1.0), [20.1, 30.0, 20.9]));
        assert!(misses(Target::AddsUnder(1.0), [20.1, 30.0, 21.0]));
        assert!(!misses(Target::RatioAtLeast(0.8), [1.0, 17.0, 19.0]));
        assert!(misses(Target::RatioAtLeast(0.8), [1.0, 15.0, 19.0]));
    }
}
