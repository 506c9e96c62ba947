use super::*;
use crate::identity::Keypair;

fn key(number: u8) -> Keypair {
    Keypair::from_secret(&[number; 32])
}

fn hash(text: &str) -> ContentHash {
    ContentHash::of(text.as_bytes())
}

fn at(index: u64, history: ContentHash) -> Attestation {
    Attestation::new(CellId([1; 32]), Log::Volumes, 1, 7, index, history)
}

fn holding(history: &str, content: &str) -> Attestation {
    Attestation { content: Some(hash(content)), ..at(5, hash(history)) }
}

fn by(signer: u8, attestation: Attestation) -> Attested {
    Attested::new(Signed::seal(&key(signer), &attestation), None)
}

fn fault(proof: &Proof) -> Option<Fault> {
    proof.verify().inspect(|it| assert_eq!(it.node.0, key(1).public().0)).map(|it| it.fault)
}

#[test]
fn only_two_exclusive_statements_of_one_copy_are_an_equivocation() {
    let (x, y, link) = (hash("x"), hash("y"), hash("entry"));
    let cases = [
        (by(1, at(5, y)), y, vec![], Some(Fault::Forked)),
        (by(1, at(6, chain(y, link))), y, vec![link], Some(Fault::Forked)),
        (by(1, holding("x", "other")), x, vec![], Some(Fault::Altered)),
        (by(1, at(5, x)), x, vec![], None),
        (by(1, at(6, chain(x, link))), x, vec![link], None),
        (by(1, at(6, chain(x, link))), y, vec![link], None),
        (by(1, at(6, chain(x, link))), chain(x, link), vec![], None),
        (by(2, at(5, y)), y, vec![], None),
        (by(1, Attestation { replica: 8, ..at(5, y) }), y, vec![], None),
        (by(1, Attestation { epoch: 2, ..at(5, y) }), y, vec![], None),
        (by(1, Attestation { log: Log::Cell, ..at(5, y) }), y, vec![], None),
    ];
    for (later, base, bridge, expected) in cases {
        let proof = Proof::Equivocation { earlier: by(1, holding("x", "data")), later, base, bridge };
        assert_eq!(fault(&proof), expected, "{proof:?}");
    }
}

#[test]
fn a_replica_is_outvoted_on_content_but_never_on_history() {
    let cases = [
        ([(2, "x", "right"), (3, "x", "right")], Some(Fault::Altered)),
        ([(2, "y", "right"), (3, "y", "right")], None),
        ([(2, "x", "right"), (2, "x", "right")], None),
        ([(2, "x", "right"), (3, "x", "third")], None),
        ([(2, "x", "odd"), (3, "x", "odd")], None),
    ];
    for (others, expected) in cases {
        let others = others.map(|(signer, history, content)| by(signer, holding(history, content))).into();
        let proof = Proof::Outvoted { odd: by(1, holding("x", "odd")), others };
        assert_eq!(fault(&proof), expected, "{proof:?}");
    }
}

#[test]
fn a_deputy_speaks_only_for_its_nodes_volumes() {
    let admission = |signer, log, admits| {
        let signed = Signed::seal(&key(signer), &Attestation { log, admits, ..at(5, hash("x")) });
        fault(&Proof::Admission(Attested::new(signed, Some(Signed::seal(&key(1), &Deputy::new(key(9).public()))))))
    };
    let lost = Some(Fault::RolledBack);
    assert_eq!(admission(9, Log::Volumes, lost), lost);
    assert_eq!(admission(8, Log::Volumes, lost), None);
    assert_eq!(admission(9, Log::Cell, lost), None);
    assert_eq!(admission(9, Log::Volumes, None), None);
}
