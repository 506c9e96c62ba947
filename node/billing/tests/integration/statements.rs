use bocage_billing::{
    Archive, Entry, file,
    fixture::{ledger, sign, statement},
    text,
};
use bocage_protocol::{
    cell::{
        billing::{Attested, Month, Statement, StatementId},
        fixture::hosts,
    },
    codec,
    id::MeshId,
    time::Timestamp,
};
use serde_json::{Value, json};

use crate::rejected;

#[test]
fn an_export_survives_editors_but_no_edit() {
    let hosts = hosts(3);
    let text = file::export(&ledger(&[0, 1].map(|day| statement("shop", day, &hosts, Some(&hosts[0]))), &hosts[..2]));
    let utf16: Vec<_> =
        format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(file::export(&file::parse(&utf16).unwrap()), text);

    let original: Value = serde_json::from_str(&text).unwrap();
    for (pointer, value, reason) in [
        ("/statements/1/statement/lines/0/amount_micros", json!(1), "statement 2 is invalid: it was altered"),
        ("/statements/0/statement/from_ms", json!(1), "altered"),
        ("/statements/0/signed", json!("AAAA"), "altered"),
        ("/statements/1", original["statements"][0].clone(), "duplicated"),
        ("/version", json!(2), "version 2"),
        ("", json!({ "total_micros": 1 }), "--export"),
    ] {
        let mut edited = original.clone();
        *edited.pointer_mut(pointer).unwrap() = value;
        rejected(file::parse(edited.to_string().as_bytes()), reason);
    }
    rejected(file::parse(&text.as_bytes()[..text.len() / 2]), "line");
}

#[test]
fn only_a_quorum_of_its_voters_can_sign_a_correct_statement() {
    let hosts = hosts(4);
    let (voters, hoster) = (&hosts[..3], Some(&hosts[3]));
    let honest = statement("shop", 0, voters, None);
    rejected(sign(&honest, &hosts[..1]).verify(), "not a quorum");
    rejected(sign(&honest, &[hosts[0].clone(), hosts[0].clone()]).verify(), "not a quorum");
    rejected(sign(&honest, &hosts[2..]).verify(), "not one of its voters");
    rejected(sign(&Statement { mesh: MeshId::default(), ..honest.clone() }, voters).verify(), "not one of its voters");

    let mut dearer = honest.clone();
    dearer.lines[0].amount_micros += 1;
    rejected(Attested { payload: codec::encode(&dearer), ..sign(&honest, voters) }.verify(), "altered");
    rejected(sign(&dearer, voters).verify(), "price");
    let other = statement("blog", 0, voters, hoster);
    rejected(
        sign(&Statement { billing_hoster: other.billing_hoster, ..honest.clone() }, voters).verify(),
        "billing hoster",
    );
    rejected(sign(&Statement { mandate: other.mandate, ..honest.clone() }, voters).verify(), "for this app");

    assert!(Entry::verify(sign(&honest, &hosts[..2])).unwrap().is_confirmed());
    let alone = Statement { voters: honest.voters[..1].to_vec(), ..honest };
    assert!(!Entry::verify(sign(&alone, &hosts[..1])).unwrap().is_confirmed());
}

#[test]
fn use_cannot_be_replayed_under_another_number_date_or_set_of_signers() {
    let hosts = hosts(3);
    let [first, second] = [0, 1].map(|day| statement("shop", day, &hosts, None));
    let both = |a: &Statement, b: &Statement| {
        ledger(std::slice::from_ref(a), &hosts[..2]).insert(Entry::verify(sign(b, &hosts[1..])).unwrap())
    };
    both(&second, &first).unwrap();
    rejected(both(&first, &first), "duplicated");
    let renumbered = Statement { id: second.id, ..first.clone() };
    rejected(both(&first, &renumbered), "replayed");
    rejected(both(&renumbered, &first), "replayed");
    rejected(both(&first, &Statement { from_ms: second.from_ms, ..first.clone() }), "replayed");
    rejected(both(&Statement { is_final: true, ..first }, &second), "replayed");
}

#[test]
fn an_archive_keeps_each_statement_once_and_names_a_damaged_file() {
    let (hosts, directory) = (hosts(1), tempfile::tempdir().unwrap());
    let archive = Archive(directory.path().join("statements"));
    let store = |it: &Statement| archive.store(&Entry::verify(sign(it, &hosts)).unwrap());
    let all = [0, 1, 30].map(|day| statement("shop", day, &hosts, None));
    assert!(all.iter().all(|it| store(it).unwrap() && !store(it).unwrap()));
    rejected(store(&Statement { id: all[0].id, ..all[2].clone() }), "replayed");
    assert_eq!(archive.load("2027-01".parse().ok(), Some(all[0].tenant)).unwrap().entries().len(), 2);
    let known = archive.known(None, None).unwrap();
    assert!((0..40).filter(|number| known.contains(StatementId { number: *number, ..all[0].id })).eq([1, 2, 31]));

    std::fs::write(&archive.list(None, None).unwrap()[&all[1].id], "?").unwrap();
    rejected(archive.load(None, None), "-2.cbor");
    assert!(store(&all[1]).unwrap());
}

#[test]
fn months_agree_with_the_calendar() {
    for time in (1..50_000).flat_map(|day| [day * 86_400_000 - 1, day * 86_400_000]).chain([u64::MAX]).map(Timestamp) {
        assert_eq!(Ok(Month::of(time)), text::date(time)[..7].parse());
    }
}
