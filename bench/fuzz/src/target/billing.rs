//! Statement files, archived statements and settlements. No mutation may yield a statement that nobody signed.
use std::sync::LazyLock;

use bocage_billing::{Entry, Ledger, Report, Selection, Settlement, file, fixture};
use bocage_protocol::{
    cell::{
        billing::{Attested, Month},
        fixture::{FOUNDED, hosts},
    },
    codec,
};

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "billing", about: "statement files and settlements", run, seeds, bytes_max: 32 << 10, heap: None };

static SIGNED: LazyLock<Ledger> = LazyLock::new(|| {
    let hosts = hosts(3);
    fixture::ledger(&[0, 1].map(|day| fixture::statement("shop", day, &hosts, hosts.first())), &hosts[..2])
});

fn run(bytes: &[u8]) {
    let statement = SIGNED.statements().next().expect("there are two");
    let unsigned = Attested { payload: bytes.to_vec().into(), ..Attested::draft(statement) };
    assert!(!unsigned.proves_succession(statement));
    let mut ledger = file::parse(bytes).unwrap_or_default();
    if let Some(entry) = codec::decode("statement", bytes).ok().and_then(|signed| Entry::verify(signed).ok()) {
        ledger.insert(entry).expect("it is the only one");
    }
    assert!(ledger.statements().all(|accepted| SIGNED.statements().any(|signed| signed == accepted)));
    Report::new(&ledger, &[], Selection::default()).expect("signed statements add up");
    if let Ok(previous) = Settlement::parse(bytes) {
        let _ = Settlement::new(&SIGNED, "2027-02".parse().expect("it is a month"), &[previous], None);
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let settlement = Settlement::new(&SIGNED, Month::of(FOUNDED), &[], None).expect("it has one currency");
    vec![
        ("export".into(), file::export(&SIGNED).into()),
        ("archived".into(), codec::encode(&SIGNED.entries().next().expect("there are two").signed).to_vec()),
        ("settlement".into(), serde_json::to_vec(&settlement).expect("it is plain JSON")),
    ]
}
