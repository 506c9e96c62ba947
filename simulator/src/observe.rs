//! The observer: writes down what goes on in a world, for papers. It is told, never asked, and draws nothing: a run that is
//! observed is the same run, event by event.
use std::{collections::BTreeMap, ops::Range};

use bocage_protocol::resources::Jurisdiction;

use crate::{
    detection::Living,
    measure::{ms, ratio},
    report::{Availability, Holding},
    results::Row,
    timeline::Due,
    traffic::Sent,
    waits::LATE_AFTER,
};

/// No run keeps more rows; later ones are counted only.
const ROWS_MAX: usize = 20_000_000;

/// See the module. Until the mesh stands it notes nothing.
#[derive(Debug)]
pub(crate) struct Observer {
    seed: u64,
    every: u64,
    /// When the mesh stood.
    stood: Option<u64>,
    /// When all healed: how long an operation took that began later is not kept.
    pub(crate) healed: u64,
    /// The end of the interval under way.
    next: u64,
    rows: Vec<Row>,
    left_out: u64,
    /// Operations answered within the interval, by kind and jurisdiction of their edge.
    acknowledged: BTreeMap<(&'static str, Jurisdiction), u64>,
    failed: BTreeMap<Jurisdiction, u64>,
    /// Bytes that transfers brought there within the interval.
    fetched: BTreeMap<Jurisdiction, u64>,
    /// Attempts by the intervals that they began in or waited all through, and where: answered, and all.
    attempts: BTreeMap<(u64, Jurisdiction), (u64, u64)>,
    /// Frames and bytes that each node sent: in all, and until the interval began.
    sent: Vec<[(u64, u64); 2]>,
    /// The votes, leaders and instances last recorded for each operator.
    held: BTreeMap<String, [u64; 3]>,
}

/// How much each party has of something.
pub(crate) type Shares = BTreeMap<String, u64>;

impl Observer {
    pub(crate) fn new(seed: u64, every: u64) -> Self {
        Self {
            seed,
            every,
            stood: None,
            healed: u64::MAX,
            next: u64::MAX,
            rows: Vec::new(),
            left_out: 0,
            acknowledged: BTreeMap::new(),
            failed: BTreeMap::new(),
            fetched: BTreeMap::new(),
            attempts: BTreeMap::new(),
            sent: Vec::new(),
            held: BTreeMap::new(),
        }
    }

    /// The rows, and how many more there were. Rows about a node get the name of its `operator`.
    pub(crate) fn into_rows(mut self, operator: impl Fn(u32) -> String) -> (Vec<Row>, u64) {
        for row in &mut self.rows {
            if let Some(node) = row.node {
                row.operator = Some(operator(node).into());
            }
        }
        (self.rows, self.left_out)
    }

    /// The mesh stands at `at`: from now on it is measured.
    pub(crate) fn begin(&mut self, at: u64) {
        self.stood = Some(at);
        self.next = at + self.every;
        self.fetched.clear();
        self.sent.iter_mut().for_each(|sent| *sent = [(0, 0); 2]);
    }

    /// When the interval under way ends.
    pub(crate) const fn next(&self) -> u64 {
        self.next
    }

    /// That all nodes sent since the mesh stood.
    pub(crate) fn frames(&self) -> u64 {
        self.sent.iter().map(|[(frames, _), _]| *frames).sum()
    }

    /// Intervals that are over at `at`, of the last twenty seconds and two at least: when each ended after the mesh stood, in
    /// seconds, and the share of the attempts begun in it that was answered so far.
    pub(crate) fn available(&self, at: u64) -> Vec<(f64, BTreeMap<String, f64>)> {
        /// An attempt that was not answered within this time is late enough to be seen as failed.
        const RECENT: u64 = 20_000_000_000;
        let Some(since) = self.stood.and_then(|stood| at.checked_sub(stood)) else { return Vec::new() };
        let now = since / self.every;
        let first = (since.saturating_sub(RECENT) / self.every).min(now.saturating_sub(2));
        let mut intervals: BTreeMap<u64, BTreeMap<String, f64>> = BTreeMap::new();
        for ((interval, law), (well, all)) in self.attempts.iter().rev().take_while(|((it, _), _)| *it >= first) {
            if let Some(share) = ratio(*well, *all).filter(|_| *interval < now) {
                intervals.entry(*interval).or_default().insert(law.to_string(), share);
            }
        }
        let ended = |interval: u64| ms((interval + 1) * self.every) / 1_000.0;
        intervals.into_iter().map(|(interval, shares)| (ended(interval), shares)).collect()
    }

    fn row(&self, at: u64, measure: &'static str, value: f64) -> Row {
        Row::new(self.seed, ms(at.saturating_sub(self.stood.unwrap_or(0))) / 1_000.0, measure, value)
    }

    fn keep(&mut self, row: Row) {
        if self.stood.is_none() {
            return;
        }
        if self.rows.len() >= ROWS_MAX {
            self.left_out += 1;
            return;
        }
        self.rows.push(row);
    }

    /// A client has its answer, from an edge there. `tried_at`: when the attempt began that was answered.
    pub(crate) fn acknowledged(
        &mut self,
        at: u64,
        app: &str,
        kind: &'static str,
        law: Jurisdiction,
        began: u64,
        tried_at: u64,
    ) {
        if began < self.healed {
            self.keep(self.row(at, "operation_ms", ms(at - began)).of(kind).within(law).about(Some(app)));
        }
        *self.acknowledged.entry((kind, law)).or_default() += 1;
        self.tried(tried_at..at, law, true);
    }

    /// An attempt failed that began then, at an edge there.
    pub(crate) fn failed(&mut self, at: u64, law: Jurisdiction, tried_at: u64) {
        *self.failed.entry(law).or_default() += 1;
        self.tried(tried_at..at, law, false);
    }

    /// A client lets go of an operation that was never answered. `tried_at`: when its last attempt began.
    pub(crate) fn abandoned(
        &mut self,
        at: u64,
        app: &str,
        kind: &'static str,
        law: Jurisdiction,
        began: u64,
        tried_at: u64,
    ) {
        if began < self.healed {
            self.keep(self.row(at, "abandoned_ms", ms(at - began)).of(kind).within(law).about(Some(app)));
        }
        self.tried(tried_at..at, law, false);
    }

    /// Who waits for an answer begins nothing new: an interval in which all do is no gap, but an outage. Not so before he is late, or
    /// a mesh that is well would be down in intervals that are shorter than its round trips.
    fn tried(&mut self, lasted: Range<u64>, law: Jurisdiction, well: bool) {
        let interval = |at: u64| Some(at.checked_sub(self.stood?)? / self.every);
        let Some((first, last)) = interval(lasted.start).zip(interval(lasted.end)) else { return };
        let late_from = interval(lasted.start + LATE_AFTER).filter(|_| well).unwrap_or(first);
        for interval in std::iter::once(first).chain(late_from.max(first + 1)..last) {
            let (answered, all) = self.attempts.entry((interval, law)).or_default();
            *answered += u64::from(well && interval == first);
            *all += 1;
        }
    }

    pub(crate) fn sent(&mut self, node: u32, sent: Sent) {
        if self.sent.len() <= node as usize {
            self.sent.resize(node as usize + 1, [(0, 0); 2]);
        }
        let [(frames, bytes), _] = &mut self.sent[node as usize];
        *frames += sent.frames;
        *bytes += sent.bytes;
    }

    /// A snapshot or a component came to a node there from another one.
    pub(crate) fn fetched(&mut self, law: Jurisdiction, size_bytes: u64) {
        *self.fetched.entry(law).or_default() += size_bytes;
    }

    pub(crate) fn died(&mut self, at: u64, node: u32, law: Jurisdiction) {
        self.keep(self.row(at, "death", 1.0).on(node).within(law));
    }

    /// Another node counts a dead one as down, so long after its death.
    pub(crate) fn detected(&mut self, at: u64, about: u32, law: Jurisdiction, took: u64, first: bool) {
        if first {
            self.keep(self.row(at, "detect_first_ms", ms(took)).on(about).within(law));
        }
        self.keep(self.row(at, "detect_ms", ms(took)).on(about).within(law));
    }

    /// Another node counts a living one as down.
    pub(crate) fn falsely_down(&mut self, at: u64, about: u32, law: Jurisdiction, how: Living) {
        self.keep(self.row(at, "false_death", 1.0).of(how.name()).on(about).within(law));
    }

    /// A cell elected a leader anew.
    pub(crate) fn leader_changed(&mut self, at: u64, app: Option<&str>, leader: Option<u32>) {
        self.keep(Row { node: leader, ..self.row(at, "leader_change", 1.0).about(app) });
    }

    /// A replica was opened to mend a cell.
    pub(crate) fn repaired(&mut self, at: u64, app: Option<&str>, node: u32, law: Jurisdiction) {
        self.keep(self.row(at, "repair", 1.0).on(node).within(law).about(app));
    }

    /// Told in the end, when all that it touched is known; so it is kept however many rows there are.
    pub(crate) fn fault(&mut self, due: &Due, began: u64, healed: Option<u64>, touched: u64) {
        let what = due.spec.what;
        self.rows.push(self.row(began, "fault_begins", count_of(touched)).of(what.name()).by(due.name()));
        if let Some(at) = healed.filter(|_| what.heals()) {
            self.rows.push(self.row(at, "fault_heals", 1.0).of(what.name()).by(due.name()));
        }
    }

    /// A sample that somebody else took.
    pub(crate) fn sample(&mut self, at: u64, measure: &'static str, nanos: u64) {
        self.keep(self.row(at, measure, ms(nanos)));
    }

    /// The same, of one node.
    pub(crate) fn sample_of(&mut self, at: u64, measure: &'static str, nanos: u64, node: u32, law: Jurisdiction) {
        self.keep(self.row(at, measure, ms(nanos)).on(node).within(law));
    }

    pub(crate) fn stale_read(&mut self, at: u64, app: &str, age: u64, edge: u32, law: Jurisdiction) {
        self.keep(self.row(at, "stale_read_ms", ms(age)).on(edge).within(law).about(Some(app)));
    }

    pub(crate) fn app_availability(&mut self, at: u64, of: Availability) {
        let row = self.row(at, "app_availability", (of.percent * 1e3).round() / 1e5).about(Some(&of.app));
        self.keep(Row { jurisdiction: Some(of.country.into()), ..row });
    }

    /// Records only the counts that changed, because a row per operator and interval would swamp a large run.
    pub(crate) fn placed(&mut self, at: u64, holdings: Vec<Holding>, cost: Option<f64>) {
        let mut now: BTreeMap<_, _> = self.held.keys().map(|operator| (operator.clone(), [0; 3])).collect();
        now.extend(holdings.into_iter().map(|it| (it.operator, [it.votes, it.leaders, it.instances])));
        for (operator, counts) in &now {
            let before = self.held.get(operator).copied().unwrap_or_default();
            for ((kind, count), before) in ["votes", "leaders", "instances"].into_iter().zip(*counts).zip(before) {
                if count != before {
                    self.keep(self.row(at, "held", count_of(count)).of(kind).held_by(Some(operator)));
                }
            }
        }
        self.held = now;
        if let Some(cost) = cost {
            self.keep(self.row(at, "cost_cents_per_hour", cost));
        }
    }

    /// The interval is over. `living`: nodes that run there, with their numbers.
    pub(crate) fn interval(
        &mut self,
        living: &BTreeMap<Jurisdiction, Vec<u32>>,
        shares: &[(&'static str, &'static str, Shares)],
    ) {
        let at = self.next;
        for ((kind, law), count) in std::mem::take(&mut self.acknowledged) {
            self.keep(self.row(at, "acknowledged", count_of(count)).of(kind).within(law));
        }
        for (law, count) in std::mem::take(&mut self.failed) {
            self.keep(self.row(at, "failed", count_of(count)).within(law));
        }
        for (law, nodes) in living {
            let now = nodes.iter().filter_map(|node| self.sent.get(*node as usize));
            let (frames, bytes) = now
                .fold((0, 0), |(frames, bytes), [all, before]| (frames + all.0 - before.0, bytes + all.1 - before.1));
            self.keep(self.row(at, "live_nodes", count_of(nodes.len() as u64)).within(*law));
            let by_node_and_second = |sum: u64| {
                ratio(sum, nodes.len() as u64).map(|sum| sum / (ms(self.every) / 1_000.0)).unwrap_or_default()
            };
            let (frames, bytes) = (by_node_and_second(frames), by_node_and_second(bytes));
            self.keep(self.row(at, "sent_bytes_per_node_s", bytes).within(*law));
            self.keep(self.row(at, "sent_frames_per_node_s", frames).within(*law));
            let fetched = count_of(self.fetched.remove(law).unwrap_or(0));
            self.keep(self.row(at, "recovery_bytes_per_s", fetched / (ms(self.every) / 1_000.0)).within(*law));
        }
        self.sent.iter_mut().for_each(|sent| sent[1] = sent[0]);
        for (kind, by, shares) in shares {
            let Some(concentration) = Concentration::of(shares) else { continue };
            let Concentration { largest, herfindahl, nakamoto } = concentration;
            let top = shares.iter().rev().max_by_key(|(_, share)| **share).map(|(name, _)| name.as_str());
            let operator = top.filter(|_| *by == "operator");
            self.keep(self.row(at, "largest_share", largest).of(*kind).by(*by).held_by(operator));
            let values = [("herfindahl", herfindahl), ("nakamoto", count_of(nakamoto))];
            for (measure, value) in values {
                self.keep(self.row(at, measure, value).of(*kind).by(*by));
            }
        }
        self.next = at + self.every;
    }

    /// The same for a crowd, of which only this is known: how many nodes run where.
    pub(crate) fn census(&mut self, living: impl Iterator<Item = (Jurisdiction, usize)>) {
        for (law, nodes) in living {
            self.keep(self.row(self.next, "live_nodes", count_of(nodes as u64)).within(law));
        }
        self.next += self.every;
    }

    /// The run is over: what is known only now. `laws`: of all nodes, by number.
    pub(crate) fn end(&mut self, at: u64, laws: &[Jurisdiction]) {
        let every = self.every;
        let stood = self.stood.unwrap_or(0);
        for ((interval, law), (answered, all)) in std::mem::take(&mut self.attempts) {
            let until = stood + (interval + 1) * every;
            if let Some(share) = ratio(answered, all) {
                self.keep(self.row(until, "availability", share).within(law));
            }
        }
        let sent = std::mem::take(&mut self.sent);
        for ((node, [(frames, bytes), _]), law) in (0..).zip(sent).zip(laws) {
            self.keep(self.row(at, "sent_frames", count_of(frames)).on(node).within(*law));
            self.keep(self.row(at, "sent_bytes", count_of(bytes)).on(node).within(*law));
        }
    }
}

#[expect(clippy::cast_precision_loss, reason = "for people, who need no 16th digit")]
fn count_of(count: u64) -> f64 {
    count as f64
}

/// How much of something lies in few hands.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Concentration {
    pub(crate) largest: f64,
    /// The sum of the squared shares.
    pub(crate) herfindahl: f64,
    /// How few parties hold more than half.
    pub(crate) nakamoto: u64,
}

impl Concentration {
    /// `None` where nobody has anything.
    pub(crate) fn of(shares: &Shares) -> Option<Self> {
        let all: u64 = shares.values().sum();
        let mut sorted: Vec<u64> = shares.values().copied().collect();
        sorted.sort_unstable_by(|a, b| b.cmp(a));
        let mut held = 0;
        let majority = sorted.iter().take_while(|share| {
            let goes_on = held * 2 <= all;
            held += **share;
            goes_on
        });
        let nakamoto = majority.count() as u64;
        let share = |part: u64| ratio(part, all);
        let herfindahl = sorted.iter().map(|part| share(*part).map(|share| share * share)).sum::<Option<f64>>()?;
        Some(Self { largest: share(*sorted.first()?)?, herfindahl, nakamoto })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(of: &[u64]) -> Shares {
        of.iter().enumerate().map(|(number, share)| (number.to_string(), *share)).collect()
    }

    /// The availability of intervals of so many milliseconds, where attempts that lasted so were answered.
    fn availability(every_ms: u64, answered_ms: &[Range<u64>]) -> Vec<f64> {
        const MS: u64 = 1_000_000;
        let (mut observer, law) = (Observer::new(1, every_ms * MS), "FR".parse().expect("it is one"));
        observer.begin(0);
        for Range { start, end } in answered_ms {
            observer.acknowledged(end * MS, "shop", "write", law, start * MS, start * MS);
        }
        observer.end(5_000 * MS, &[]);
        observer
            .into_rows(|node| node.to_string())
            .0
            .iter()
            .filter(|row| row.measure == "availability")
            .map(|row| row.value)
            .collect()
    }

    #[test]
    fn an_attempt_that_is_late_counts_against_each_interval_that_it_waits_all_through() {
        assert_eq!(availability(1_000, &[500..3_500, 3_900..4_100]), [1.0, 0.0, 0.0, 1.0]);
        assert_eq!(availability(10, &[5..45, 100..1_125]), [1.0, 1.0, 0.0, 0.0]);
    }

    #[test]
    fn concentration_says_who_could_decide_alone_and_how_few_together() {
        let of = |numbers: &[u64]| Concentration::of(&shares(numbers)).unwrap();
        assert_eq!(of(&[5]), Concentration { largest: 1.0, herfindahl: 1.0, nakamoto: 1 });
        let four = of(&[1, 1, 1, 1]);
        assert_eq!((four.largest, four.herfindahl, four.nakamoto), (0.25, 0.25, 3), "two of four are no majority");
        assert_eq!(of(&[51, 49]).nakamoto, 1);
        assert_eq!(of(&[40, 30, 20, 10]).nakamoto, 2);
        assert_eq!(Concentration::of(&shares(&[])), None);
        assert_eq!(Concentration::of(&shares(&[0, 0])), None);
    }
}
