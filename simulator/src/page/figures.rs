//! Which figures a report has, made from the rows of its runs.
use std::collections::{BTreeMap, BTreeSet};

use super::figure::{Axis, Figure, LINES_MAX, Line, Mark};
use crate::{results::Row, timeline::CHURN};

/// Rows of one variant, of all its runs.
pub(crate) struct OfVariant {
    pub(crate) name: String,
    pub(crate) runs: usize,
    pub(crate) rows: Vec<Row>,
}

const fn axis(what: &'static str, unit: &'static str) -> Axis {
    Axis { what, unit, tenfold: false }
}

const TIME: Axis = axis("time since the mesh stood", "s");
const SHARE: Axis = axis("share", "1");

/// All figures that there are rows for.
pub(crate) fn all(variants: &[OfVariant]) -> Vec<Figure> {
    let marks = marks(variants);
    let figures = [
        samples(
            variants,
            "detect",
            "Time to detect a death",
            "From a node's death until others counted it as down: the first of them, and each.",
            &[("detect_first_ms", "first"), ("detect_ms", "each")],
        ),
        samples(
            variants,
            "converge",
            "Time to converge",
            "From when all faults were over until every node knew the same and every app took writes; one sample for each run in which that came about.",
            &[("converge_ms", "")],
        ),
        samples(
            variants,
            "offers",
            "Time until an offer's change is known",
            "To 99 % of the honest nodes of its jurisdiction; one that was not in the end, until then.",
            &[("offer_known_ms", "")],
        ),
        over_time(variants, "availability", "Availability by country", "availability", Label::Law, &marks)
            .map(|figure| Figure {
                caption: "Of clients' attempts at an edge there that began within each interval, or waited all through it and were late, the share \
                          that was answered; mean over the runs; no line where there was none, as where only edges elsewhere run. Shaded: declared \
                          faults that all variants have."
                    .into(),
                y: axis("answered", "1"),
                ..figure
            }),
        latency(variants),
        samples(variants, "broadcast", "Time until a broadcast is heard", "By each node, of each broadcast.", &[("broadcast_ms", "")]),
        samples(variants, "plans", "Time to make a plan", "From when a node was asked where an app would go.", &[("plan_ms", "")]),
        over_time(variants, "bytes", "Bytes that a node sends", "sent_bytes_per_node_s", Label::Law, &marks).map(
            |figure| Figure {
                caption: "By node and second, mean over the nodes of a jurisdiction and over the runs.".into(),
                y: axis("sent", "B/s"),
                ..figure
            },
        ),
        over_time(variants, "live-nodes", "Nodes that run", "live_nodes", Label::Law, &marks).map(|figure| Figure {
            caption: "Mean over the runs.".into(),
            y: axis("nodes", "1"),
            ..figure
        }),
        over_time(variants, "cost", "Cost of all apps", "cost_cents_per_hour", Label::Law, &marks).map(|figure| Figure {
            caption: "The price of the replicas and leases on running nodes; mean over the runs.".into(),
            y: axis("cost", "cents/h"),
            ..figure
        }),
        counted(variants, "leaders", "Leader changes", "leader_change", "leader changes", &marks),
        counted(variants, "repairs", "Replicas opened to mend or move cells", "repair", "repairs", &marks),
        over_time(variants, "recovery", "Recovery bandwidth", "recovery_bytes_per_s", Label::Law, &marks).map(|figure| Figure {
            caption: "Snapshots and components that came to the nodes of a jurisdiction; mean over the runs.".into(),
            y: axis("fetched", "B/s"),
            ..figure
        }),
        counted(variants, "stale-reads", "Stale reads", "stale_read_ms", "stale reads", &marks),
        samples(
            variants,
            "staleness",
            "How stale these reads were",
            "How old a copy that was cut off from its home said that its answer may be.",
            &[("stale_read_ms", "")],
        ),
        over_time(variants, "largest-share", "Concentration: the largest share", "largest_share", Label::Held, &marks)
            .map(|figure| Figure {
                caption: "Of nodes, votes, leaders and leases, how much the largest operator and the largest jurisdiction hold.".into(),
                y: SHARE,
                ..figure
            }),
        over_time(variants, "herfindahl", "Concentration: Herfindahl index", "herfindahl", Label::Held, &marks).map(
            |figure| Figure {
                caption: "The sum of the squares of all shares: 1 if one party has all.".into(),
                y: axis("index", "1"),
                ..figure
            },
        ),
        over_time(variants, "nakamoto", "Concentration: Nakamoto coefficient", "nakamoto", Label::Held, &marks).map(
            |figure| Figure {
                caption: "How few parties together hold more than half.".into(),
                y: axis("parties", "1"),
                ..figure
            },
        ),
    ];
    figures.into_iter().flatten().collect()
}

/// The faults that befall all variants alike, begin and end.
fn marks(variants: &[OfVariant]) -> Vec<Mark> {
    let Some((first, others)) = variants.split_first() else { return Vec::new() };
    let mut marks = marks_of(first);
    for other in others {
        let theirs = marks_of(other);
        marks.retain(|mark| theirs.contains(mark));
    }
    marks
}

/// The declared ones, by a variant's first run: they are the same in all. Churn is too much to shade.
fn marks_of(variant: &OfVariant) -> Vec<Mark> {
    let seed = variant.rows.first().map(|row| row.seed);
    let of = |measure: &'static str| {
        let is_meant = move |row: &&Row| row.measure == measure && row.by.as_deref().is_some_and(|by| by != CHURN);
        variant.rows.iter().take_while(move |row| Some(row.seed) == seed).filter(is_meant)
    };
    let healed: BTreeMap<_, f64> = of("fault_heals").map(|row| (&row.by, row.time_s)).collect();
    let mark = |row: &Row| Mark {
        what: row.kind.as_deref().unwrap_or_default().to_owned(),
        from: row.time_s,
        until: healed.get(&row.by).copied(),
    };
    of("fault_begins").map(mark).collect()
}

fn line_name(variants: &[OfVariant], variant: &str, of: &str) -> String {
    match (variants.len() > 1, of.is_empty()) {
        (false, _) => of.to_owned(),
        (true, true) => short(variant),
        (true, false) => format!("{}: {of}", short(variant)),
    }
}

/// A variant's name by the last parts of its keys, `probe_ms=500` for `knobs.probe_ms=500`, unless two of them are the same.
fn short(variant: &str) -> String {
    let last = |part: &str| {
        let (key, value) = part.split_once('=')?;
        Some((key.rsplit('.').next()?.to_owned(), value.to_owned()))
    };
    let parts: Vec<(String, String)> = variant.split(',').filter_map(last).collect();
    let keys: BTreeSet<&String> = parts.iter().map(|(key, _)| key).collect();
    if parts.is_empty() || keys.len() < parts.len() {
        return variant.to_owned();
    }
    parts.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
}

/// The share of samples that do not exceed each value.
fn samples(
    variants: &[OfVariant],
    name: &'static str,
    title: &'static str,
    caption: &str,
    measures: &[(&str, &str)],
) -> Option<Figure> {
    let mut lines = Vec::new();
    for variant in variants {
        for (measure, shown) in measures {
            let values = variant.rows.iter().filter(|row| row.measure == *measure).map(|row| row.value);
            lines.push(cumulated(line_name(variants, &variant.name, shown), values));
        }
    }
    figure(Figure {
        name,
        title,
        caption: caption.to_owned(),
        x: axis("time", "ms"),
        y: SHARE,
        steps: true,
        lines,
        marks: Vec::new(),
    })
}

fn latency(variants: &[OfVariant]) -> Option<Figure> {
    let mut lines = Vec::new();
    for variant in variants {
        for kind in ["write", "read"] {
            let of_kind = |row: &&Row| {
                matches!(&*row.measure, "operation_ms" | "abandoned_ms") && row.kind.as_deref() == Some(kind)
            };
            let values = variant.rows.iter().filter(of_kind).map(|row| row.value);
            lines.push(cumulated(line_name(variants, &variant.name, kind), values));
        }
    }
    figure(Figure {
        name: "latency",
        title: "What clients wait for",
        caption: "An operation that began while faults went on, from when its client wanted it to its answer, repetitions included; one that had none in the end, until then.".into(),
        x: Axis { tenfold: true, ..axis("time", "ms") },
        y: SHARE,
        steps: true,
        lines,
        marks: Vec::new(),
    })
}

#[expect(clippy::cast_precision_loss, reason = "for people, who need no 16th digit")]
fn cumulated(name: String, values: impl Iterator<Item = f64>) -> Line {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    let all = values.len() as f64;
    let start = values.first().map(|first| (*first, 0.0));
    let points = start.into_iter().chain(values.iter().zip(1..).map(|(value, rank)| (*value, f64::from(rank) / all)));
    Line { name, points: points.collect() }
}

/// What tells lines apart.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Label {
    /// The jurisdiction.
    Law,
    /// What is held, by whom.
    Held,
}

/// The mean of all rows of one time, by label.
fn over_time(
    variants: &[OfVariant],
    name: &'static str,
    title: &'static str,
    measure: &str,
    label: Label,
    marks: &[Mark],
) -> Option<Figure> {
    let mut lines = Vec::new();
    for variant in variants {
        // Milliseconds, for floats are no keys.
        let mut by_label: BTreeMap<String, BTreeMap<u64, (f64, u32)>> = BTreeMap::new();
        for row in variant.rows.iter().filter(|row| row.measure == measure) {
            let of = match label {
                Label::Law => row.jurisdiction.clone().unwrap_or_default().into_owned(),
                Label::Held => {
                    let part = |text: &Option<std::borrow::Cow<'static, str>>| text.clone().unwrap_or_default();
                    format!("{} by {}", part(&row.kind), part(&row.by))
                }
            };
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "times are not negative, and short"
            )]
            let at = (row.time_s * 1_000.0).round() as u64;
            let (total, count) = by_label.entry(of).or_default().entry(at).or_default();
            *total += row.value;
            *count += 1;
        }
        for (of, points) in by_label {
            #[expect(clippy::cast_precision_loss, reason = "for people, who need no 16th digit")]
            let points = points.into_iter().map(|(at, (total, count))| (at as f64 / 1_000.0, total / f64::from(count)));
            lines.push(Line { name: line_name(variants, &variant.name, &of), points: points.collect() });
        }
    }
    let every = lines.iter().flat_map(|line| line.points.windows(2)).map(|pair| pair[1].0 - pair[0].0);
    let every = every.fold(f64::INFINITY, f64::min);
    for line in &mut lines {
        break_off(&mut line.points, every);
    }
    figure(Figure {
        name,
        title,
        caption: String::new(),
        x: TIME,
        y: SHARE,
        steps: false,
        lines,
        marks: marks.to_vec(),
    })
}

/// A line ends where an interval has no point, and begins anew at the next one: nobody knows what was between.
fn break_off(points: &mut Vec<(f64, f64)>, every: f64) {
    let gaps = points.windows(2).zip(1..).filter(|(pair, _)| pair[1].0 - pair[0].0 > every * 1.5);
    let gaps: Vec<(usize, f64)> = gaps.map(|(pair, place)| (place, pair[0].0 + every)).collect();
    for (place, at) in gaps.into_iter().rev() {
        points.insert(place, (at, f64::NAN));
    }
}

/// How often something happened by each time, in the mean of a variant's runs.
#[expect(clippy::cast_precision_loss, reason = "for people, who need no 16th digit")]
fn counted(
    variants: &[OfVariant],
    name: &'static str,
    title: &'static str,
    measure: &str,
    what: &'static str,
    marks: &[Mark],
) -> Option<Figure> {
    let mut lines = Vec::new();
    // A crowd has no cells, of which none would be news.
    let has_cells = |variant: &&OfVariant| variant.rows.iter().any(|row| row.measure == "sent_frames_per_node_s");
    for variant in variants.iter().filter(has_cells) {
        let mut times: Vec<f64> =
            variant.rows.iter().filter(|row| row.measure == measure).map(|row| row.time_s).collect();
        times.sort_unstable_by(f64::total_cmp);
        let runs = variant.runs.max(1) as f64;
        let counted = times.iter().zip(1..).map(|(at, count)| (*at, f64::from(count) / runs));
        let mut points: Vec<(f64, f64)> = std::iter::once((0.0, 0.0)).chain(counted).collect();
        // It stays so to the end.
        let end = variant.rows.iter().map(|row| row.time_s).fold(0.0, f64::max);
        points.push((end, points[points.len() - 1].1));
        lines.push(Line { name: line_name(variants, &variant.name, ""), points });
    }
    figure(Figure {
        name,
        title,
        caption: "Since the mesh stood, by run; mean over the runs.".into(),
        x: TIME,
        y: axis(what, "1"),
        steps: true,
        lines,
        marks: marks.to_vec(),
    })
}

/// A figure without points is none; of too many lines those of the first variants are drawn.
fn figure(mut figure: Figure) -> Option<Figure> {
    figure.lines.retain(|line| !line.points.is_empty());
    if figure.lines.len() > LINES_MAX {
        figure.caption.push_str(" Not all lines are drawn: see its CSV, or make a report of one variant's folder.");
    }
    (!figure.lines.is_empty()).then_some(figure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_breaks_off_where_nothing_was_measured() {
        let mut points = vec![(1.0, 0.5), (2.0, 0.5), (5.0, 1.0), (6.0, 1.0)];
        break_off(&mut points, 1.0);
        assert_eq!((points.len(), points[2].0), (5, 3.0));
        assert!(points[2].1.is_nan());
    }

    #[test]
    fn each_declared_fault_is_marked_until_its_own_end_however_much_churn_there_is() {
        let row = |time_s, measure, by: &'static str| Row::new(1, time_s, measure, 1.0).of("crash").by(by);
        let mut rows = vec![row(1.0, "fault_begins", CHURN); 100];
        rows.extend([row(5.0, "fault_begins", "fault.0"), row(20.0, "fault_begins", "fault.1")]);
        rows.extend([row(25.0, "fault_heals", "fault.1"), row(60.0, "fault_heals", "fault.0")]);
        let marks = marks(&[OfVariant { name: "base".into(), runs: 1, rows }]);
        let times: Vec<_> = marks.iter().map(|mark| (mark.from, mark.until)).collect();
        assert_eq!(times, [(5.0, Some(60.0)), (20.0, Some(25.0))]);
    }

    #[test]
    fn a_variant_is_called_by_what_tells_it_apart() {
        assert_eq!(short("fault.0.for_s=10,knobs.probe_ms=500"), "for_s=10, probe_ms=500");
        assert_eq!(short("fault.0.delay_ms=5,network.delay_ms=9"), "fault.0.delay_ms=5,network.delay_ms=9");
        assert_eq!(short("base"), "base");
    }
}
