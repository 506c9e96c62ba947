//! A forged statement and leaked invites on real daemons.

use std::fs;

use bocage_billing::{Archive, Entry, file};
use bocage_customers::INVITE_PREFIX;
use bocage_node::{
    public::invites::{Access, from_text, to_text},
    settings::{Folder, wall},
};
use bocage_protocol::{cell::billing::Attested, id::TenantId, time::Timestamp};

use crate::common::hedge::Demo;

const DEPLOY: &str = "bocage deploy $ROOT/examples/site --name";
const LOGIN_PREFIX: &str = "bocage-login-1.";

#[test]
fn a_forged_statement_reaches_no_total_and_a_leaked_invite_names_no_hoster() {
    let mesh = Demo::isolated(3);
    let hoster = |line: &str| mesh.json(&format!("{line} --dir {}", mesh.field(0, "dir")));
    let [used, withdrawn, own] = [(); 3].map(|()| hoster("tenant invite"));
    hoster(&format!("tenant withdraw {}", withdrawn["id"]));
    mesh.sh(&format!("bocage login {}; {DEPLOY} shop; bocage bill --period all --export real.json", used["token"]));

    // One voter takes the next number, and its statement is in every archive, as release 0.2.0 would leave it.
    let forger = Folder::open(&mesh.dir(2), wall()).unwrap().identity;
    let mut ledger = file::parse(&fs::read(mesh.path("real.json")).unwrap()).unwrap();
    let mut forged = ledger.statements().last().unwrap().clone();
    forged.voters.retain(|it| it.node == forger.node());
    (forged.id.number, forged.is_final) = (forged.id.number + 1, true);
    for line in &mut forged.lines {
        (line.earlier_ms, line.duration_ms) = (line.earlier_ms + line.duration_ms, 1 << 40);
        line.amount_micros = line.tariff.amount(line.earlier_ms, line.duration_ms);
    }
    assert!(forged.lines.iter().any(|it| it.amount_micros > 1_000_000));
    let draft = Attested::draft(&forged);
    let forged = Entry::verify(Attested { attestations: vec![draft.attest(&forger)], ..draft }).unwrap();
    for node in mesh.indices() {
        Archive(mesh.dir(node).join("billing/statements")).store(&forged).unwrap();
    }
    ledger.insert(forged).unwrap();
    mesh.has("forged.json", file::export(&ledger));
    assert_eq!(mesh.json("settle forged.json"), mesh.json("settle real.json"));
    assert_eq!(hoster("settle"), mesh.json("settle real.json"));
    assert_eq!(hoster("invoice --draft")["statements"].as_array().unwrap().len(), 1);
    for (report, statements) in [(hoster("earnings"), 1), (mesh.json("bill --sign"), 2)] {
        assert!(report["total_micros"].as_u64().unwrap() < 1_000_000 && report["statements"] == statements, "{report}");
    }

    mesh.sh(&format!("bocage login --forget; bocage --key thief.key login {}", own["token"]));
    let path = mesh.path(mesh.sh("find . -name logins").trim());
    let login = fs::read_to_string(&path).unwrap();
    let (thief, access, made, _): (TenantId, Access, Timestamp, bocage_protocol::cell::billing::Sponsorship) =
        from_text(LOGIN_PREFIX, &login).unwrap();
    for (invite, is_refused) in [(used, true), (withdrawn, true), (own, false)] {
        let invite: Access = from_text(INVITE_PREFIX, invite["token"].as_str().unwrap()).unwrap();
        fs::write(&path, to_text(LOGIN_PREFIX, &(thief, &access, made, invite.sponsorship(thief)))).unwrap();
        let deployed = mesh.tries(&format!("{DEPLOY} loot --key thief.key"));
        assert_eq!(deployed.err.contains("is another tenant's"), is_refused, "{}", deployed.err);
    }
}
