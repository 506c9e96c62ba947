//! Stories of the inventory.
use bocage_base::{codec, resources::Resources};

use super::*;
use crate::capacity::fixture::{EXPIRES, TestNode, WALL, inventory, law, mesh};

fn ada() -> TestNode {
    TestNode::new("ada", "ada-1", "attic", "FR")
}

fn ask(count: u32) -> Ask {
    Ask {
        jurisdiction: law("FR"),
        need: Resources { cpu_millis: 100, memory_bytes: 0, disk_bytes: 0 },
        count,
        salt: None,
        only: None,
        prefers: None,
        requires: None,
    }
}

#[test]
fn a_node_can_be_asked_once_its_presence_and_its_offer_are_known_in_either_order() {
    let ada = ada();
    for records in [[ada.presence(), ada.offered(1)], [ada.offered(1), ada.presence()]] {
        let mut inventory = Inventory::new(mesh(), std::sync::Arc::default());
        inventory.learn(&records[0], WALL).unwrap();
        assert_eq!(inventory.candidates().len(), 0);
        inventory.learn(&records[1], WALL).unwrap();
        let capacity = inventory.capacity(ada.id()).unwrap();
        assert_eq!((capacity.health, capacity.expires), (Health::Up, EXPIRES));
        assert_eq!(*capacity.addresses, [ada.address()]);
        assert_eq!(capacity.candidate(), ada.candidate());
    }
}

#[test]
fn an_expired_offer_goes_but_the_expiry_of_an_older_one_changes_nothing() {
    let ada = ada();
    let mut inventory = inventory(std::slice::from_ref(&ada));
    inventory.learn(&ada.offered(2), WALL).unwrap();
    inventory.expire(&ada.offered(1));
    assert!(inventory.capacity(ada.id()).is_some());
    inventory.expire(&ada.offered(2));
    assert!(inventory.capacity(ada.id()).is_none());
}

#[test]
fn capacity_is_not_health() {
    let ada = ada();
    let mut inventory = inventory(std::slice::from_ref(&ada));
    inventory.judge(ada.id(), true);
    assert_eq!(inventory.capacity(ada.id()).unwrap().health, Health::Down);
    assert_eq!(inventory.present().count(), 0);
    assert!(inventory.answer(&ask(4)).candidates.is_empty());
    inventory.judge(ada.id(), false);
    assert_eq!(inventory.answer(&ask(4)).candidates.len(), 1);
}

#[test]
fn nobody_can_offer_in_anothers_name() {
    let (ada, mut bob) = (ada(), TestNode::new("bob", "bob-1", "barn", "FR"));
    let mut inventory = inventory(std::slice::from_ref(&ada));
    bob.offer.node = ada.id();
    assert_eq!(inventory.learn(&bob.offered(9), WALL), Err(Unusable::Foreign("an offer")));
    let capacity = inventory.capacity(ada.id()).expect("what she offered herself still counts");
    assert_eq!(capacity.candidate(), ada.candidate());
}

#[test]
fn an_offer_spread_in_another_jurisdiction_than_its_nodes_is_no_capacity() {
    let ada = ada();
    let mut inventory = inventory(&[]);
    inventory.learn(&ada.presence(), WALL).unwrap();
    let content = codec::encode(&ada.offer);
    let stray = ada.record(Kind::OFFER, Scope::Jurisdiction(law("DE")), Subject(ada.id().0), content, 1);
    inventory.learn(&stray, WALL).unwrap();
    assert!(inventory.capacity(ada.id()).is_none());
}

#[test]
fn an_unreadable_record_or_one_of_another_mesh_is_refused_and_changes_nothing() {
    let ada = ada();
    let mut inventory = Inventory::new(MeshId::of(b"another mesh"), std::sync::Arc::default());
    assert!(matches!(inventory.learn(&ada.presence(), WALL), Err(Unusable::Certificate(_))));
    let junk = ada.record(Kind::OFFER, Scope::Mesh, Subject(ada.id().0), b"junk".as_slice().into(), 1);
    assert_eq!(inventory.learn(&junk, WALL), Err(Unusable::Malformed("an offer")));
    let late = Timestamp(ada.identity.certificate().expires.0 + 1);
    assert!(super::Inventory::new(mesh(), std::sync::Arc::default()).learn(&ada.presence(), late).is_err());
}

#[test]
fn a_gate_names_the_cheapest_and_one_of_each_operator_first() {
    let nodes = [
        TestNode::new("ada", "ada-1", "attic", "FR").asking(10),
        TestNode::new("ada", "ada-2", "attic", "FR").asking(20),
        TestNode::new("bob", "bob-1", "barn", "FR").asking(500),
        TestNode::new("eve", "eve-1", "eaves", "DE").asking(1),
    ];
    let answer = inventory(&nodes).answer(&ask(3)).candidates;
    let named: Vec<_> = answer.iter().map(|(candidate, _)| candidate.clone()).collect();
    assert_eq!(named, [nodes[0].candidate(), nodes[2].candidate(), nodes[1].candidate()]);
    assert_eq!(inventory(&nodes).answer(&ask(1)).candidates.len(), 1);
    let too_much = Ask { need: Resources { cpu_millis: 9_000, ..Resources::default() }, ..ask(3) };
    assert!(inventory(&nodes).answer(&too_much).candidates.is_empty());
}

#[test]
fn a_measured_round_trip_is_shown_whenever_it_came() {
    let ada = ada();
    let mut early = inventory(&[]);
    early.measure(ada.id(), Duration::from_millis(7));
    early.learn(&ada.presence(), WALL).unwrap();
    early.learn(&ada.offered(1), WALL).unwrap();
    assert_eq!(early.capacity(ada.id()).unwrap().round_trip, Some(Duration::from_millis(7)));
    early.measure(ada.id(), Duration::from_millis(9));
    assert_eq!(early.capacity(ada.id()).unwrap().round_trip, Some(Duration::from_millis(9)));
}

#[test]
fn who_contradicted_himself_or_was_revoked_is_no_candidate_until_that_is_explained() {
    use bocage_membership::{
        identity::{Admitted, FOR_EVER, Keypair, Lineage, Ruled, Ruling, Signed},
        record::{Contradiction, KeyWord, Keyring},
    };

    use crate::capacity::Shortlist;
    let (ada, bob) = (ada(), TestNode::new("bob", "bob-1", "barn", "FR"));
    let mut inventory = inventory(&[ada.clone(), bob.clone()]);
    let (mut other, mut keyring) = (ada.clone(), Keyring::default());
    other.offer.used.cpu_millis += 1;
    let two = (ada.offered(7), other.offered(7));
    keyring.learn(&KeyWord::Contradiction(Contradiction::of(&two.0.record.signed, &two.1.record.signed)));
    inventory.heed(Arc::new(keyring.clone()));
    let named = |keyring: &Keyring| {
        Shortlist::new(mesh(), Arc::new(keyring.clone()), Admitted::everybody()).add(ada.candidate(), &[], WALL)
    };
    assert!(inventory.capacity(ada.id()).is_none());
    assert!(inventory.capacity(bob.id()).is_some());
    assert_eq!(named(&keyring), Err(Unusable::Contradicted));
    let operator = ada.identity.certificate().operator.clone();
    let rules = |below, resolved, seconds| {
        let made = WALL + Duration::from_secs(seconds);
        let ruling = Ruling { operator: operator.operator(), node: ada.id(), below, resolved, made };
        let by = Keypair::from_secret(blake3::hash(b"ada").as_bytes());
        KeyWord::Ruling(Ruled { lineage: Lineage::first(operator.clone()), signed: Signed::seal(&by, &ruling) })
    };
    keyring.learn(&rules(0, 7, 1));
    inventory.heed(Arc::new(keyring.clone()));
    assert!(inventory.capacity(ada.id()).is_some(), "its operator has answered for it");
    keyring.learn(&rules(FOR_EVER, 7, 2));
    inventory.heed(Arc::new(keyring.clone()));
    assert!(inventory.capacity(ada.id()).is_none());
    assert!(matches!(named(&keyring), Err(Unusable::Void(_))));
}

#[test]
fn of_those_who_ask_the_same_each_is_named_first_to_somebody_and_a_dear_one_to_who_needs_it() {
    let node = |name: &str, price| TestNode::new(name, name, name, "FR").asking(price);
    let nodes = [node("ada", 10), node("bob", 10), node("cid", 10), node("dan", 500)];
    let gate = inventory(&nodes);
    let first = |ask: Ask| nodes.iter().position(|node| node.candidate() == gate.answer(&ask).candidates[0].0).unwrap();
    let named: BTreeSet<_> = (0..40).map(|salt| first(Ask { salt: Some(salt), ..ask(1) })).collect();
    assert_eq!(named, [0, 1, 2].into());
    assert_eq!(first(Ask { only: Some(nodes[3].id()), ..ask(1) }), 3);
}
