use bocage_protocol::cell::fixture::{Founding, hosts};

use super::{fixture::proof, *};

#[track_caller]
fn rejects(proof: &Proof, reason: &str) {
    let error = proof.verify().unwrap_err();
    assert!(error.contains(reason), "{error}");
}

#[test]
fn one_member_cannot_name_itself_or_its_own_nodes_the_voters() {
    let hosts = hosts(5);
    let (claimed, alone) = (&hosts[..3], &hosts[2..3]);
    for voters in [alone, &hosts[2..]] {
        rejects(&proof(claimed, &[], voters), "the history is signed by 1 of 3");
        for endorsers in [voters, &[alone, alone].concat()[..]] {
            rejects(&proof(claimed, endorsers, voters), "a change of voters is signed by 1 of 3");
        }
    }
    let mut forged = proof(alone, &[], alone);
    forged.claim = Signed::seal(&alone[0].keys, &forged.claim.open().unwrap());
    rejects(&forged, "not confirmed by its tenant");
}

#[test]
fn a_chain_through_a_single_node_is_marked() {
    let hosts = hosts(4);
    assert!(proof(&hosts[..1], &hosts[..1], &hosts[1..]).verify().unwrap().single_operator);
    assert!(!proof(&hosts[..3], &hosts[..2], &hosts[1..]).verify().unwrap().single_operator);
}

#[test]
fn signatures_do_not_transfer_to_another_history() {
    let hosts = hosts(5);
    let (real, other) = (proof(&hosts[..3], &hosts[..2], &hosts[1..4]), proof(&hosts[..3], &hosts[..2], &hosts[2..]));
    rejects(&Proof { ledger: other.ledger, ..real.clone() }, "the history is not the one");
    rejects(&Proof { handovers: other.handovers, ..real.clone() }, "a change of voters is not the one");
    rejects(
        &Proof { handovers: Vec::new(), attestations: real.attestations[..2].to_vec(), ..real },
        "does not lead to",
    );
}

#[test]
fn a_file_survives_an_editor_but_not_an_edit() {
    let proof = proof(&hosts(3), &[], &hosts(3));
    let report = proof.verify().unwrap();
    let file = write_file(&proof, &report);
    assert_eq!(read_file(format!("\u{feff}{}", file.replace('\n', "\r\n")).as_bytes()), Ok(report));
    assert!(read_file(file.replace("\"DE\"", "\"FR\"").as_bytes()).unwrap_err().contains("altered"));
    assert!(read_file(file.replace("evidence/1", "evidence/2").as_bytes()).unwrap_err().contains("this version reads"));
}

#[test]
fn a_history_cannot_be_passed_off_as_another_tenants_or_apps() {
    let hosts = hosts(3);
    let mut real = proof(&hosts, &[], &hosts);
    let renamed = AppClaim { app: "clinic".into(), ..real.claim.open().unwrap() };
    let claim = Signed::seal(&Founding::of(&hosts).tenant.keys, &renamed);
    rejects(&Proof { claim, ..real.clone() }, "another tenant or app");
    real.tenant.genesis.name.push('x');
    rejects(&real, "another tenant or app");
}

#[test]
fn only_a_members_own_confirmation_for_this_app_counts_as_an_erasure() {
    use bocage_protocol::cell::{HostReport, deletion::Deletion};
    let hosts = hosts(4);
    let proof = proof(&hosts[..3], &[], &hosts[..3]);
    let (report, erased) = (proof.verify().unwrap(), Deletion::confirmation(Timestamp(5)));
    let with = |host: usize, cell, action| {
        FullReport::new(
            report.clone(),
            Some(vec![Signed::seal(&hosts[host].keys, &HostReport { cell, line: 1, action })]),
        )
    };
    for (host, cell, action) in [
        (3, report.cell, erased.clone()),
        (0, CellId::of(b"other"), erased.clone()),
        (0, report.cell, Deletion::expiry()),
    ] {
        assert!(with(host, cell, action).is_err());
    }
    let file = with(1, report.cell, erased).unwrap().to_file(&proof);
    for erasure in FullReport::from_file(file.as_bytes()).unwrap().erasures.unwrap() {
        assert_eq!(erasure.erased.is_some(), erasure.node_id == hosts[1].node());
    }
    assert!(
        read_file(file.replace(r#""erased": null"#, r#""erased": "now""#).as_bytes()).unwrap_err().contains("altered")
    );
}
