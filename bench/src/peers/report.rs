//! The comparison's table. Each value is the median of the rounds.
use std::{collections::BTreeSet, fmt};

use serde::Serialize;

use super::servers::find;
use crate::table::median;

#[derive(Default, Serialize)]
pub(crate) struct Report {
    pub(super) rows: Vec<Row>,
    missing: BTreeSet<&'static str>,
    pub(super) skipped: Vec<&'static str>,
}

#[derive(Serialize)]
pub(super) struct Row {
    load: String,
    bocage: Sample,
    peer_name: &'static str,
    peer: Option<Sample>,
    cpu_ratio: Option<f64>,
    target: Option<f64>,
    baselines: Vec<Baseline>,
}

/// Another Bocage binary under the same load.
#[derive(Serialize)]
struct Baseline {
    binary: String,
    sample: Sample,
    cpu_ratio: f64,
}

#[derive(Clone, Copy, Serialize)]
pub(super) struct Sample {
    /// Per operation, over all server processes.
    pub(super) cpu_us: f64,
    pub(super) per_second: f64,
    pub(super) p99_ms: f64,
}

impl Row {
    pub(super) fn new(
        load: &str,
        peer_name: &'static str,
        target: Option<f64>,
        ours: &[Sample],
        theirs: Option<&[Sample]>,
    ) -> Self {
        Self {
            load: load.into(),
            bocage: Sample::median(ours),
            peer_name,
            peer: theirs.map(Sample::median),
            cpu_ratio: theirs.map(|theirs| cpu_ratio(ours, theirs)),
            target,
            baselines: Vec::new(),
        }
    }

    pub(super) fn with_baseline(mut self, binary: &str, ours: &[Sample], theirs: &[Sample]) -> Self {
        let (sample, cpu_ratio) = (Sample::median(theirs), cpu_ratio(ours, theirs));
        self.baselines.push(Baseline { binary: binary.into(), sample, cpu_ratio });
        self
    }
}

/// Taken within each round, because the machine's speed drifts.
fn cpu_ratio(ours: &[Sample], theirs: &[Sample]) -> f64 {
    median(ours.iter().zip(theirs).map(|(a, b)| a.cpu_us / b.cpu_us))
}

impl Sample {
    fn median(rounds: &[Self]) -> Self {
        let of = |field: fn(&Self) -> f64| median(rounds.iter().map(field));
        Self { cpu_us: of(|it| it.cpu_us), per_second: of(|it| it.per_second), p99_ms: of(|it| it.p99_ms) }
    }
}

impl Report {
    /// Whether all are installed. It notes those that are not.
    pub(super) fn finds(&mut self, programs: &[&'static str]) -> bool {
        self.missing.extend(programs.iter().filter(|it| find(it).is_none()));
        !programs.iter().any(|it| self.missing.contains(it))
    }

    pub(crate) fn misses_a_target(&self) -> bool {
        self.rows.iter().filter_map(|row| row.cpu_ratio.zip(row.target)).any(|(ratio, target)| ratio > target)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let binaries: BTreeSet<_> = self.rows.iter().flat_map(|row| &row.baselines).map(|it| &*it.binary).collect();
        write!(f, "| Load | Peer | CPU, µs | CPU ratio | Target | Per second | p99, ms |")?;
        for binary in &binaries {
            write!(f, " CPU ratio to {} |", binary.rsplit('/').next().unwrap_or(binary))?;
        }
        writeln!(f, "\n{}|", "|---".repeat(7 + binaries.len()))?;
        let show = |value: Option<f64>, digits: usize| value.map_or("-".into(), |it| format!("{it:.digits$}"));
        for row in &self.rows {
            let pair = |field: fn(Sample) -> f64, digits| {
                [Some(row.bocage), row.peer].map(|sample| show(sample.map(field), digits)).join(" / ")
            };
            let mut cells = vec![
                pair(|it| it.cpu_us, 0),
                show(row.cpu_ratio, 2),
                show(row.target, 1),
                pair(|it| it.per_second, 0),
                pair(|it| it.p99_ms, 1),
            ];
            cells.extend(binaries.iter().map(|binary| {
                let baseline = row.baselines.iter().find(|it| it.binary == *binary);
                baseline.map_or("-".into(), |it| format!("{:.2} ({:.0} µs)", it.cpu_ratio, it.sample.cpu_us))
            }));
            writeln!(f, "| {} | {} | {} |", row.load, row.peer_name, cells.join(" | "))?;
        }
        write!(f, "\nPairs are Bocage / peer.")?;
        if !self.skipped.is_empty() {
            write!(f, "\nCannot run here: {}. Containers need root and a runner.", self.skipped.join(", "))?;
        }
        self.missing.iter().try_for_each(|program| write!(f, "\nNot compared: {program} is not on the PATH."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_pair_the_rounds_and_a_missing_peer_is_named() {
        let rounds = |cpu: [f64; 3]| cpu.map(|cpu_us| Sample { cpu_us, per_second: 7.0, p99_ms: 1.5 });
        let (ours, theirs) = (rounds([10.0, 20.0, 90.0]), rounds([5.0, 40.0, 45.0]));
        let mut report = Report {
            rows: vec![Row::new("put", "etcd", Some(1.0), &ours, None)],
            missing: ["etcd"].into(),
            skipped: Vec::new(),
        };
        assert!(!report.misses_a_target());
        report.rows.push(Row::new("file", "nginx", Some(1.5), &ours, Some(&theirs)).with_baseline(
            "a/old",
            &ours,
            &rounds([40.0; 3]),
        ));
        assert!(report.misses_a_target());
        for text in ["| put | etcd | 20 / - | - |", "| 20 / 40 | 2.00 | 1.5 | 7 / 7 | 1.5 / 1.5 |", "etcd is not on"] {
            assert!(report.to_string().contains(text), "{report}");
        }
        for text in ["| CPU ratio to old |\n", "| 1.5 / - | - |\n", "| 0.50 (40 µs) |\n"] {
            assert!(report.to_string().contains(text), "{report}");
        }
    }
}
