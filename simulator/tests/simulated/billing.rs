//! Statements under faults, compared with the times for which the simulated hosts ran instances and held replicas.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bocage_billing::{Entry, Ledger, Report, Selection};
use bocage_protocol::{
    cell::{
        Description,
        billing::{Meter, Series, StatementId},
    },
    command::{Command, Reply},
    config::Config,
    context::Context,
    id::{CellId, OperatorId, RequestId},
    identity::NodeIdentity,
    io::{Input, InstanceChange, Order, Output},
    machine::{Deadline, Machine},
    metering::{self, Schedule},
    node::Node,
    notice::Notice,
    random::Seed,
    store::Boot,
    time::{Now, millis},
};
use bocage_simulator::{Cores, Daemon, Options, run_with};

use crate::common::{count, fault, parsed};

const SCHEDULE: Schedule = Schedule { round: Duration::from_secs(15), period: Duration::from_secs(30) };
/// The error per fault that `docs/design/billing.md` states while a quorum survives.
const DETECTION_S: u64 = 10;
/// The error without faults, from the commits that start and stop a meter.
const COMMITS_MS: u64 = 1_000;
const OWN: RequestId = RequestId(u64::MAX);

#[derive(Default)]
struct Observed {
    /// True time. No scenario restarts a node while its clock is wrong.
    now_ms: u64,
    ran_ms: BTreeMap<(CellId, OperatorId, &'static str), u64>,
    statements: Ledger,
    meters: BTreeMap<(Series, u64), Meter>,
    rounds: u64,
}

thread_local! {
    static OBSERVED: RefCell<Observed> = RefCell::default();
}

/// A node with the daemon's part in billing: it starts the meters and stores statements.
struct Billed {
    node: Node,
    identity: NodeIdentity,
    booted_ms: u64,
    outputs: VecDeque<Output>,
    running: BTreeMap<(CellId, &'static str), u64>,
    stored: BTreeMap<CellId, StatementId>,
}

impl Billed {
    fn drain(&mut self, now: Now, mut commands: Vec<Command>) {
        OBSERVED.with_borrow_mut(|it| it.now_ms = it.now_ms.max(self.booted_ms + millis(now.instant.as_duration())));
        loop {
            while let Some(output) = self.node.poll_output() {
                match &output {
                    Output::Reply { request: OWN, result: Ok(Reply::Cells(apps)) } => {
                        commands.extend(apps.iter().filter_map(|app| self.look(app)));
                    }
                    Output::Notice(Notice::Applied { cell, .. }) => commands.push(Command::Cells(Some(*cell))),
                    Output::Run(Order::Stop { instance, .. }) => self.runs(instance.cell, "instance", false),
                    Output::Persist { batch, .. } => {
                        for op in &batch.ops {
                            if let bocage_protocol::store::StoreOp::DropCell { cell } = op {
                                self.runs(*cell, "replica", false);
                            }
                        }
                    }
                    _ => {}
                }
                self.outputs.extend(Some(output).filter(|it| !matches!(it, Output::Reply { request: OWN, .. })));
            }
            let Some(command) = commands.pop().map(Box::new) else { return };
            self.node.handle_input(now, Input::Command { context: Context::until(OWN, now.instant), command });
        }
    }

    fn look(&mut self, app: &Description) -> Option<Command> {
        let is_member = app.members.iter().any(|it| it.node == self.identity.node());
        self.runs(app.cell, "replica", is_member && app.removed.is_none());
        let account = app.account()?;
        OBSERVED.with_borrow_mut(|observed| {
            observed.rounds = observed.rounds.max(account.round);
            for (number, meter) in &account.meters {
                let known = observed.meters.entry((account.next.series, *number)).or_insert_with(|| meter.clone());
                known.accrued_ms = known.accrued_ms.max(meter.accrued_ms);
            }
            let (id, signed) = account.last.clone().filter(|(id, _)| self.stored.insert(app.cell, *id) != Some(*id))?;
            // This fails if two nodes' copies differ, or if statements overlap.
            observed.statements.merge(Entry::verify(signed).unwrap()).unwrap();
            Some(Command::Meter(metering::Order::Stored(id)))
        })
    }

    fn runs(&mut self, cell: CellId, item: &'static str, runs: bool) {
        OBSERVED.with_borrow_mut(|it| {
            if runs {
                self.running.entry((cell, item)).or_insert(it.now_ms);
            } else if let Some(since) = self.running.remove(&(cell, item)) {
                *it.ran_ms.entry((cell, self.identity.certificate().operator_id(), item)).or_default() +=
                    it.now_ms - since;
            }
        });
    }
}

impl Daemon for Billed {
    fn open(config: Config, seed: Seed, boot: Boot, now: Now) -> Self {
        let mut this = Self {
            identity: config.identity.clone(),
            node: Node::open(config, seed, boot, now),
            booted_ms: now.wall.0 - millis(now.instant.as_duration()),
            outputs: VecDeque::new(),
            running: BTreeMap::new(),
            stored: BTreeMap::new(),
        };
        this.drain(now, vec![Command::Meter(metering::Order::Start(SCHEDULE))]);
        this.stored.clear();
        this.drain(now, vec![Command::Cells(None)]);
        this
    }
}

impl Machine for Billed {
    type Input = Input;
    type Output = Output;

    fn handle_input(&mut self, now: Now, input: Input) {
        self.drain(now, Vec::new());
        if let Input::Instance { id, change: InstanceChange::Started(_), .. } = &input {
            self.runs(id.cell, "instance", true);
        }
        self.node.handle_input(now, input);
        self.drain(now, Vec::new());
    }

    fn handle_timeout(&mut self, now: Now) {
        self.node.handle_timeout(now);
        self.drain(now, Vec::new());
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Deadline> {
        self.node.poll_timeout()
    }
}

impl Drop for Billed {
    fn drop(&mut self) {
        for (cell, item) in self.running.clone().into_keys() {
            self.runs(cell, item, false);
        }
    }
}

/// The faults, and the seconds by which a host's billed time may exceed or fall short of its observed time.
#[derive(Default)]
struct Case {
    faults: String,
    over_s: u64,
    under_s: u64,
    only_voters: bool,
    isolated: Option<(&'static str, u64)>,
}

impl Case {
    /// An idle app runs on all nodes, three of which vote, and is deleted after 100 s.
    fn check(&self) -> Vec<(bocage_simulator::Report, Observed)> {
        let nodes = if self.only_voters { 3 } else { 4 };
        let scenario = parsed(&format!(
            "name = 'billing'\nduration_s = 105\nsettle_s = 45\nclock = {{ offset_ms_max = 0 }}\nworkload = {{ clients = 0 }}\n\
             population = [{{ jurisdiction = 'FR', operators = {nodes} }}]\napp = [{{ name = 'shop', min = {nodes} }}]\n\
             {}[[fault]]\nat_s = 100\nwhat = 'remove'",
            self.faults
        ));
        let run = |seed| {
            let (report, _) = run_with::<Billed>(&scenario, seed, &Options { cores: Cores::One, ..Options::default() });
            let observed = OBSERVED.take();
            assert_eq!(report.violations, [], "seed {seed}");
            balance(&observed, seed);
            self.compare(&observed, seed);
            (report, observed)
        };
        let seeds: &[u64] = if cfg!(debug_assertions) { &[2] } else { &[1, 2] };
        seeds.iter().copied().map(run).collect()
    }

    fn compare(&self, observed: &Observed, seed: u64) {
        let bill = Report::new(&observed.statements, &[], Selection::default()).unwrap();
        for row in bill.lines.iter().filter(|row| row.item != "storage") {
            assert!(
                observed.ran_ms.keys().any(|key| key.1 == row.operator_id && key.2 == row.item),
                "seed {seed}: {row:?}"
            );
        }
        for ((_, operator, item), ran) in &observed.ran_ms {
            let row = bill.lines.iter().find(|row| row.operator_id == *operator && row.item == *item);
            let cut = self.isolated.filter(|(name, _)| row.is_some_and(|row| row.operator == *name));
            let (billed, served) =
                (row.map_or(0, |row| row.duration_ms), ran.saturating_sub(cut.map_or(0, |it| it.1 * 1_000)));
            let allowed =
                served.saturating_sub(self.under_s * 1_000 + COMMITS_MS)..=served + self.over_s * 1_000 + COMMITS_MS;
            println!("seed {seed}: {item} of {operator:?} served {served} ms, billed {billed} ms");
            assert!(allowed.contains(&billed), "{billed} is not in {allowed:?}");
        }
    }
}

/// The bill equals the sum of the earnings, and the last epoch's statements equal what its cell accrued.
fn balance(Observed { statements, meters, ran_ms, .. }: &Observed, seed: u64) {
    let total = |ledger: &Ledger, operator| {
        Report::new(ledger, &[], Selection { operator, currency: None }).unwrap().total_micros
    };
    let earnings: BTreeMap<_, _> = ran_ms.keys().map(|key| (key.1, total(statements, Some(key.1)))).collect();
    assert_eq!(total(statements, None), earnings.values().sum::<u64>(), "seed {seed}");
    let last = statements.statements().last().unwrap();
    let mut epoch = statements.clone();
    epoch.retain(|it| it.id.series == last.id.series);
    assert!(last.is_final && epoch.statements().map(|it| it.id.number).eq(1..=last.id.number), "seed {seed}");
    for operator in earnings.into_keys() {
        let own = meters.iter().filter(|(key, it)| key.0 == last.id.series && it.tariff.operator_id == operator);
        assert_eq!(
            total(&epoch, Some(operator)),
            own.map(|(_, it)| it.tariff.amount(0, it.accrued_ms)).sum::<u64>(),
            "seed {seed}"
        );
    }
}

fn survivable(faults: &[String]) -> Case {
    Case { faults: faults.concat(), over_s: DETECTION_S, under_s: DETECTION_S, ..Case::default() }
}

#[test]
fn an_idle_app_is_billed_in_full_with_one_round_per_interval() {
    for (_, observed) in Case::default().check() {
        assert!(observed.statements.entries().len() >= 4 && observed.rounds <= 9, "{} rounds", observed.rounds);
    }
}

#[test]
fn a_host_earns_nothing_while_it_is_down() {
    survivable(&[fault(10, 30, "crash", "who = { node = 0 }"), fault(60, 30, "power", "who = { node = 1 }")]).check();
}

#[test]
fn a_host_that_is_down_at_the_removal_is_paid_until_its_crash() {
    survivable(&[fault(97, 8, "crash", "who = { node = 0 }")]).check();
}

#[test]
fn a_rolling_restart_loses_no_time() {
    let restart = |node: u64| fault(20 + 6 * node, 2, "crash", &format!("who = {{ node = {node} }}"));
    Case { over_s: 2, under_s: 4, ..survivable(&[0, 1, 2, 3].map(restart)) }.check();
}

#[test]
fn a_host_earns_nothing_while_it_is_partitioned() {
    Case { isolated: Some(("FR-1", 40)), ..survivable(&[fault(20, 40, "cut", "who = { operator = 'FR-1' }")]) }.check();
}

#[test]
fn clock_jumps_change_no_amount() {
    let faults = [
        fault(10, 20, "clock-jump", "by_ms = -7200000\nwho = { node = 0 }"),
        fault(45, 20, "clock-jump", "by_ms = 7200000"),
    ];
    Case { faults: faults.concat(), ..Case::default() }.check();
}

#[test]
fn an_outage_of_all_nodes_is_not_billed_and_loses_at_most_one_round() {
    Case { faults: fault(30, 40, "power", ""), under_s: SCHEDULE.round.as_secs() + DETECTION_S, ..Case::default() }
        .check();
}

#[test]
fn a_recovery_bills_nothing_twice_and_loses_at_most_one_statement() {
    let faults =
        [fault(50, 30, "power", "who = { nodes = [0, 1] }"), "[[fault]]\nat_s = 60\nwhat = 'recover-apps'\n".into()];
    let runs = Case {
        under_s: (SCHEDULE.period + SCHEDULE.round).as_secs() + DETECTION_S,
        only_voters: true,
        ..survivable(&faults)
    }
    .check();
    assert!(runs.iter().all(|(report, _)| count(report, "apps_recovered") > 0));
}
