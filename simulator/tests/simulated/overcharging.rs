//! The voter that runs a bucket's gateway inflates the bill in every way that it has, while a node restarts.

use std::{cell::RefCell, collections::BTreeMap};

use bocage_billing::{Entry, Ledger};
use bocage_protocol::{
    app::{Action as Step, Controller as _, View, data::DataReporter},
    cell::{
        self, Description, HostAction, LeaseInfo,
        billing::{Account, Action, Attested, Reading, Statement, Terms, Vote},
        data::{DataReport, DataState},
        fixture,
        state::{BUCKET_BYTES_KEY, BUCKET_STORE},
    },
    command::Command,
    id::OperatorId,
    identity::NodeIdentity,
    metering::Order,
    time::Now,
};
use bocage_simulator::{Cores, Options, run_with};

use crate::{
    bucketed::{Bucketed, Part, report, tenant},
    common::{fault, parsed},
};

const RUN_S: u64 = 95;
const TRUE_BYTES: u64 = 100 << 20;

thread_local! {
    /// All statements that reach the tenant, and whether the cell committed each.
    static SENT: RefCell<Vec<(Attested, bool)>> = RefCell::default();
}

/// The daemon's part in billing a bucket.
#[derive(Default)]
struct Voter {
    reporter: DataReporter,
    lies: u64,
    stored: Option<Attested>,
}

impl Part for Voter {
    fn look(&mut self, identity: &NodeIdentity, app: &Description, now: Now) -> Option<Vec<Command>> {
        let (account, me) = (app.account()?, identity.node());
        let lease = app.leases.iter().find(|it| it.node == me && it.instance.number == 1);
        let mut commands = lease.map(|lease| self.lie(identity, app, account, lease, now)).unwrap_or_default();
        if account.mandate.is_none() {
            let voters = account.voters.iter().map(|(it, _)| it.operator_id).collect();
            let terms = Terms { cell: app.cell, serial: 1, voters, budget: None, sponsorship: None };
            commands.push(report(identity, app, HostAction::Billing(Action::Agree(tenant().mandate(&terms)).into())));
        }
        let mut seen = DataReport::default();
        (seen.state, seen.votes) = (DataState::Current, true);
        seen.object_bytes = Some(if lease.is_some() { TRUE_BYTES * 5 } else { TRUE_BYTES });
        if let Step::Write(write) = self.reporter.step(&View::new(app, me, now, true), &Some(seen)) {
            commands.push(report(identity, app, write.action()));
        }
        if let Some((id, signed)) = account.last.clone().filter(|it| self.stored.as_ref() != Some(&it.1)) {
            SENT.with_borrow_mut(|sent| sent.push((self.stored.insert(signed).clone(), true)));
            commands.push(Command::Meter(Order::Stored(id)));
        }
        Some(commands)
    }
}

impl Voter {
    /// Forges the next statement, and overstates the bucket's size and every meter's time.
    fn lie(
        &mut self,
        identity: &NodeIdentity,
        app: &Description,
        account: &Account,
        lease: &LeaseInfo,
        now: Now,
    ) -> Vec<Command> {
        const WEEK_MS: u64 = 7 * 86_400_000;
        let mut forged = account.statement(app.tenant, &app.app, now.wall, |_, _| WEEK_MS);
        forged.voters.retain(|it| it.node == lease.node);
        self.lies += 1;
        forged.is_final = self.lies.is_multiple_of(2);
        let draft = Attested::draft(&forged);
        let signed = Attested { attestations: vec![draft.attest(identity)], ..draft };
        SENT.with_borrow_mut(|sent| sent.push((signed, false)));

        let vote = Vote { round: account.round + 1, wall: now.wall, is_due: true };
        let reading = Reading { vote, totals_ms: account.meters.keys().map(|meter| (*meter, WEEK_MS)).collect() };
        let batch = cell::DataBatch {
            cell: app.cell,
            line: app.line,
            writer: app.writer,
            instance: lease.instance,
            generation: lease.generation,
            op: fixture::op("gateway", now.wall.0),
            writes: vec![fixture::set(BUCKET_STORE, BUCKET_BYTES_KEY, &(TRUE_BYTES * 3).to_string())],
        };
        let write = Command::Submit { cell: app.cell, command: cell::Command::Data(identity.seal(&batch)).into() };
        vec![write, report(identity, app, HostAction::Billing(Action::Read(reading).into()))]
    }
}

/// The way in which the tenant is overcharged, if any.
fn overcharge(seed: u64) -> Option<&'static str> {
    let restart = fault(10 + seed % 31, 1 + seed % 7, "crash", &format!("who = {{ node = {} }}", seed % 3));
    let scenario = parsed(&format!(
        "name = 'overcharging'\nduration_s = {}\nsettle_s = 45\nworkload = {{ clients = 0 }}\n\
         population = [{{ jurisdiction = 'FR', operators = 3 }}]\napp = [{{ name = 'shop' }}]\n{restart}",
        RUN_S - 45
    ));
    let (report, _) =
        run_with::<Bucketed<Voter>>(&scenario, seed, &Options { cores: Cores::One, ..Options::default() });
    assert_eq!(report.violations, [], "seed {seed}");
    let sent: Vec<_> = SENT.take().into_iter().map(|(it, is_real)| (Entry::verify(it).unwrap(), is_real)).collect();
    assert!(sent.iter().any(|it| !it.1), "seed {seed}: nothing was forged");
    let real: BTreeMap<_, _> = sent.iter().filter(|it| it.1).map(|(it, _)| (it.statement.id, &it.statement)).collect();
    let bill = Ledger::reconcile(sent.iter().map(|it| it.0.clone()).filter(|it| it.is_billable(None)).collect());
    if bill.statements().ne(real.into_values()) {
        return Some("statements");
    }
    let lines = || bill.statements().flat_map(|it: &Statement| &it.lines);
    let sizes = lines().filter(|it| it.tariff.item == "storage").map(|it| it.tariff.resources.disk_bytes);
    let largest = sizes.max().unwrap_or(0);
    assert!(largest >= TRUE_BYTES, "seed {seed}: the objects are not billed");
    let mut times = BTreeMap::<(_, OperatorId, &str), u64>::new();
    for statement in bill.statements() {
        for it in &statement.lines {
            *times.entry((statement.id.series, it.tariff.operator_id, &it.tariff.item)).or_default() += it.duration_ms;
        }
    }
    // The release and the index add a mebibyte.
    let is_too_long = times.into_values().any(|ms| ms > RUN_S * 1_000);
    (largest > TRUE_BYTES + (1 << 20)).then_some("size").or(is_too_long.then_some("time"))
}

#[test]
fn one_voter_cannot_overcharge() {
    assert_eq!([1, 2].map(overcharge), [None; 2]);
}

#[test]
#[cfg(any(debug_assertions, feature = "planted"))]
fn each_missing_protection_is_found() {
    use bocage_protocol::cell::data::{DataBug, PlantedDataBug};
    for (bug, expected) in [
        (DataBug::UnconfirmedBilled, "statements"),
        (DataBug::GatewaySize, "size"),
        (DataBug::LargestSize, "size"),
        (DataBug::LongestTime, "time"),
    ] {
        let _planted = PlantedDataBug::new(Some(bug));
        assert_eq!((1..=3).find_map(overcharge), Some(expected), "{bug:?}");
    }
}

mod slow {
    #[test]
    #[ignore = "takes minutes"]
    fn one_voter_cannot_overcharge_in_five_hundred_seeds() {
        for seed in 1..=500 {
            assert_eq!(super::overcharge(seed), None, "seed {seed}");
        }
    }
}
