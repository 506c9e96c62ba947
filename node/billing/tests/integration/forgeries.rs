//! What one operator can sign or send by itself.

use bocage_billing::{
    Archive, Entry, Ledger, Report, Selection, Settlement, estimate,
    fixture::{sign, statement},
};
use bocage_protocol::{
    cell::{
        billing::Statement,
        fixture::{Host, Party, hosts},
    },
    metering::Estimate,
};

/// Signed by these hosts as its only voters, under the same terms.
fn by(voters: &[Host], of: &Statement) -> Entry {
    let statement = Statement { voters: statement("any", 0, voters, None).voters, ..of.clone() };
    Entry::verify(sign(&statement, voters)).unwrap()
}

#[test]
fn one_operators_word_counts_only_where_the_tenant_chose_it() {
    let hosts = hosts(4);
    let [three, one] = [3, 1].map(|voters| statement("shop", 0, &hosts[..voters], None));
    let bare = Statement { mandate: None, ..three.clone() };
    let mut huge = one.clone();
    huge.lines[0].tariff.price_per_hour_micro = 1 << 55;
    huge.lines[0].amount_micros = huge.lines[0].tariff.amount(0, huge.lines[0].duration_ms);
    for (name, signers, statement, expected) in [
        ("a quorum", 0..2, &three, [true, true]),
        ("a quorum with a replacement", 2..4, &three, [true, true]),
        ("a quorum without terms", 0..2, &bare, [true, true]),
        ("the only voter", 0..1, &one, [true, true]),
        ("the only voter, for billions", 0..1, &huge, [false, false]),
        ("one of three", 0..1, &three, [false, false]),
        ("a stranger in the only voter's place", 3..4, &one, [false, true]),
        ("one without terms", 0..1, &bare, [false, true]),
    ] {
        let (signer, entry) = (hosts[signers.start].operator.operator_id(), by(&hosts[signers], statement));
        assert_eq!([None, Some(signer)].map(|reader| entry.is_billable(reader)), expected, "{name}");
    }
}

#[test]
fn a_forgery_neither_breaks_the_archive_nor_takes_a_real_statements_place() {
    let (hosts, directory) = (hosts(3), tempfile::tempdir().unwrap());
    let archive = Archive(directory.path().into());
    let real = [0, 1, 2, 3].map(|day| statement("shop", day, &hosts, None));
    // The operator's own tenant confirms it as the voter of the victim's cell.
    let (accomplice, alone) = (Party::tenant("accomplice"), statement("shop", 2, &hosts[..1], None));
    let mandate = Some(accomplice.mandate(&alone.mandate.as_ref().unwrap().terms.open().unwrap()));
    let foreign = Statement { tenant: accomplice.tenant_id(), mandate, ..alone };
    for forged in [&real[0], &real[1], &foreign] {
        archive.store(&by(&hosts[..1], &Statement { is_final: true, ..forged.clone() })).unwrap();
    }
    assert!(real[1..].iter().all(|it| archive.store(&by(&hosts, it)).unwrap()));
    assert!(archive.store(&by(&hosts[..1], &real[3])).is_err());
    assert!(archive.load(None, None).unwrap().statements().filter(|it| it.tenant == real[0].tenant).eq(&real[1..]));
    assert_eq!(archive.weed(None, None).unwrap(), 1);
    assert!(!archive.known(None, None).unwrap().contains(real[0].id));
}

#[test]
fn one_operator_cannot_raise_an_estimate() {
    let hosts = hosts(4);
    for (name, voters, amounts, reader, expected) in [
        ("the median", 3, &[9_000, 10, 11][..], 3, Some(11)),
        ("the lower of two", 3, &[9_000, 10], 3, Some(10)),
        ("one of three", 3, &[9_000], 3, None),
        ("the reader's own", 3, &[10], 0, Some(10)),
        ("the only voter", 1, &[10], 3, Some(10)),
    ] {
        let sent = hosts.iter().zip(amounts).map(|(host, amount)| {
            let mut statement = statement("shop", 0, &hosts[..voters], None);
            statement.lines[0].amount_micros = *amount;
            (host.operator.operator_id(), Estimate { statement, budget: None, suspension: None })
        });
        let sent: Vec<_> = sent.collect();
        let chosen = estimate::choose(&sent, hosts[reader].operator.operator_id());
        assert_eq!(chosen.map(|it| it.statement.lines[0].amount_micros), expected, "{name}");
    }
}

#[test]
fn statements_that_overflow_together_do_not_hide_a_real_one() {
    let hosts = hosts(3);
    let real = statement("shop", 0, &hosts, Some(&hosts[2]));
    for (name, signers, price, duration_ms) in [("time", 1, 0, 1 << 60), ("money", 2, 1 << 62, 86_400_000)] {
        let forge = |day| {
            let mut it = statement("fake", day, &hosts[..signers], Some(&hosts[2]));
            let line = &mut it.lines[0];
            (line.meter, line.earlier_ms, line.duration_ms) = (day + 10, 0, duration_ms);
            line.tariff.price_per_hour_micro = price;
            line.amount_micros = line.tariff.amount(0, duration_ms);
            Statement { from_ms: real.from_ms, until_ms: real.until_ms, ..it }
        };
        let forged: Vec<_> = (0..20).map(forge).collect();
        let entries: Vec<_> = forged.iter().map(|it| by(&hosts[..signers], it)).chain([by(&hosts, &real)]).collect();
        assert!(entries.iter().all(|it| it.is_billable(None)), "{name}");
        let ledger = Ledger::reconcile(entries);
        let report = Report::new(&ledger, &forged, Selection::default()).expect(name);
        let shop: u64 = report.lines.iter().filter(|it| it.app == "shop").map(|it| it.amount_micros).sum();
        assert_eq!(shop, 1_440_000, "{name}");
        assert!(Settlement::new(&ledger, real.month(), &[], None).expect(name).statements.contains(&real.id));
    }
}
