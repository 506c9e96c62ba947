use bocage_billing::{
    Business, Report, Selection, Settlement, file,
    fixture::{ledger, statement, with_margin},
};
use bocage_protocol::cell::fixture::{Host, hosts};

use crate::rejected;

fn of(host: &Host) -> Selection {
    Selection { operator: Some(host.operator.operator_id()), currency: None }
}

#[test]
fn the_margin_stays_with_the_billing_hoster_of_each_statement() {
    let all = hosts(5);
    let (hosts, old, new) = (&all[..3], &all[3], &all[4]);
    let days = [with_margin("shop", 0, hosts, old, 2_000), with_margin("shop", 1, hosts, new, 1_250)];
    let ledger = file::parse(file::export(&ledger(&days, hosts)).as_bytes()).unwrap();
    assert!(ledger.unconfirmed().is_empty());
    let bill = Report::new(&ledger, &[], Selection::default()).unwrap();
    assert_eq!((bill.total_micros, bill.margin_micros()), (3_348_000, 468_000));
    let earned: Vec<_> = all.iter().map(|it| Report::new(&ledger, &[], of(it)).unwrap().total_micros).collect();
    assert_eq!(earned, [480_000, 960_000, 1_440_000, 288_000, 180_000]);
    let settled = Settlement::new(&ledger, "2027-01".parse().unwrap(), &[], None).unwrap();
    for (hoster, billed) in [(old, 1_728_000), (new, 1_620_000)] {
        let id = hoster.operator.operator_id();
        assert_eq!(Report::billed_by(&ledger, &[], id, None).unwrap().total_micros, billed);
        let paid = settled.transfers.iter().filter(|it| it.from_id == id).map(|it| it.amount_micros);
        assert_eq!(paid.sum::<u64>(), 1_440_000);
    }
}

#[test]
fn the_number_of_statements_does_not_change_the_margin() {
    let hosts = hosts(1);
    let whole = with_margin("shop", 0, &hosts, &hosts[0], 1_234);
    let part = |index: u64| {
        let mut part = whole.clone();
        let line = &mut part.lines[0];
        (line.earlier_ms, line.duration_ms) = (index * 86_400, 86_400);
        line.amount_micros = line.tariff.amount(line.earlier_ms, line.duration_ms);
        part
    };
    let parts: Vec<_> = (0..1_000).map(part).collect();
    assert_eq!(Report::new(&ledger(&[], &hosts), &parts, Selection::default()).unwrap().margin_micros(), 29_616);
}

#[test]
fn earnings_list_invited_tenants_who_run_elsewhere() {
    let mut all = hosts(3);
    all[1].price.currency = "CHF".parse().unwrap();
    let ledger = ledger(&[statement("shop", 0, &all[..2], all.last())], &all[..2]);
    let earned = Report::new(&ledger, &[], of(&all[2])).unwrap();
    assert_eq!((earned.total_micros, &*earned.lines[0].app), (0, "shop"));
    let passed_on = Report::passed_on(&ledger, &[], all[2].operator.operator_id()).unwrap();
    assert!(passed_on.iter().map(|it| it.total_micros).eq([480_000, 240_000]));
}

#[test]
fn settings_are_read_as_people_write_them() {
    let read = toml::from_str::<Business>;
    for (text, margin) in [("", 0), ("margin = 20", 2_000), ("margin = '12,5 %'", 1_250), ("margin = '0.5%'", 50)] {
        let clauses = read(text).unwrap().clauses;
        assert_eq!((clauses.margin_basis_points, clauses.may_hold), (margin, true));
    }
    assert!(!read("hold = false").unwrap().clauses.may_hold);
    for (text, reason) in [
        ("margin = 0.2", "ambiguous"),
        ("margin = 1.2", "ambiguous"),
        ("name = 'a'\nmargin = '-5%'", "line 2"),
        ("margin = 5\niban = 'x'", "line 2"),
        ("name = 'a'\nmargn = 5", "line 2"),
        ("margn = 5", "`margin`"),
        ("bic = 'ABC'", "8 or 11"),
        ("peppol_id = 'DE123456789'", "scheme"),
    ] {
        rejected(read(text), reason);
    }
}
