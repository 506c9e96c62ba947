use bocage_billing::{
    Report, Selection, Settlement,
    fixture::{ledger, statement},
};
use bocage_protocol::cell::{
    billing::Statement,
    fixture::{Host, hosts},
};

use crate::rejected;

#[test]
fn a_bill_is_the_sum_of_the_earnings_and_marks_estimates() {
    let hosts = hosts(3);
    let days = [0, 1, 2].map(|day| statement("shop", day, &hosts, None));
    let report = |operator| {
        Report::new(&ledger(&days[..2], &hosts), &days[2..], Selection { operator, currency: None }).unwrap()
    };
    let bill = report(None);
    assert_eq!((bill.total_micros, bill.signed_micros, bill.estimated_micros), (4_320_000, 2_880_000, 1_440_000));
    assert_eq!(bill.lines.iter().filter(|it| it.estimate).count(), 3);
    assert!(
        hosts.iter().map(|it| report(Some(it.operator.operator_id())).total_micros).eq([720_000, 1_440_000, 2_160_000])
    );
}

#[test]
fn currencies_are_never_added() {
    let mut hosts = hosts(3);
    hosts[2].price.currency = "JPY".parse().unwrap();
    let mixed = ledger(&[statement("shop", 0, &hosts, Some(&hosts[0]))], &hosts);
    rejected(Report::new(&mixed, &[], Selection::default()), "mixed currencies: EUR and JPY");
    rejected(Settlement::new(&mixed, "2027-01".parse().unwrap(), &[], None), "mixed currencies");
    let yen = Selection { currency: "JPY".parse().ok(), operator: None };
    assert_eq!(Report::new(&mixed, &[], yen).unwrap().total_micros, 72_000_000);
}

#[test]
fn names_stay_text_in_csv() {
    for (name, field) in [
        ("=1+1", "'=1+1"),
        ("\t@SUM(A1)", "'@SUM(A1)"),
        ("-2", "'-2"),
        ("a;+1", "a;'+1"),
        ("é, \"b\"\nc", "é, \"b\" c"),
    ] {
        let hosts = [Host::new(name, "site", "FR")];
        let all = ledger(&[statement("shop", 0, &hosts, Some(&Host::new("other", "site", "FR")))], &hosts);
        let bill = Report::new(&all, &[], Selection::default()).unwrap().to_csv();
        let settlement = Settlement::new(&all, "2027-01".parse().unwrap(), &[], None).unwrap().to_csv();
        for (text, column) in [(bill, 1), (settlement, 2)] {
            let rows: Vec<_> = csv::Reader::from_reader(text.as_bytes()).into_records().map(Result::unwrap).collect();
            assert_eq!((rows.len(), &rows[0][column]), (1, field));
        }
    }
}

#[test]
fn debts_are_netted_the_same_in_any_order() {
    let hosts = hosts(2);
    let mut all = [("shop", hosts.first()), ("blog", hosts.last()), ("direct", None)]
        .map(|(app, hoster)| statement(app, 0, &hosts, hoster));
    let settle =
        |all: &[Statement]| Settlement::new(&ledger(all, &hosts), "2027-01".parse().unwrap(), &[], None).unwrap();
    let settled = settle(&all);
    let [it] = &settled.transfers[..] else { panic!("{settled:?}") };
    assert_eq!(
        (&*it.from, &*it.to, it.amount_micros, it.offset_micros),
        ("operator 1", "operator 2", 240_000, 240_000)
    );
    all.reverse();
    assert_eq!(settle(&all), settled);
    assert_eq!(Settlement::parse(&serde_json::to_vec(&settled).unwrap()).unwrap(), settled);
}

#[test]
fn late_statements_roll_forward_once() {
    let hosts = hosts(2);
    let mut all = [0, 1, 2, 30].map(|day| statement("shop", day, &hosts, hosts.first()));
    // The second arrives late, and the third is signed late.
    all[2].until_ms = all[3].from_ms;
    let settle = |all: &[Statement], month: &str, previous: &[Settlement]| {
        Settlement::new(&ledger(all, &hosts), month.parse().unwrap(), previous, None)
    };
    let mut done = vec![settle(&all[..1], "2027-01", &[]).unwrap()];
    rejected(settle(&all, "2027-03", &done), "2027-02 is missing");
    done.push(settle(&all, "2027-02", &done).unwrap());
    assert_eq!((done[1].transfers[0].amount_micros, &done[1].late), (3 * 480_000, &[all[1].id].into()));
    assert_eq!(settle(&all, "2027-03", &done).unwrap().transfers, []);
}
