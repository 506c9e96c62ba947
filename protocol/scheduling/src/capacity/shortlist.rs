//! Whom gates named for one plan. A gate is a stranger: each candidate is checked by its own signed word, and nothing is taken from the gate
//! but where it may be reached.
use std::{collections::BTreeMap, sync::Arc};

use bocage_base::{
    id::{MeshId, NodeId},
    time::Timestamp,
};
use bocage_membership::{
    identity::Admitted,
    membership::Address,
    record::{Keyring, Kind, Known, Record, Scope},
};

use super::{
    Capacity, Health, Unusable,
    inventory::{reachable, read_offer, welcome},
};
use crate::capacity::Candidate;

/// Candidates kept for one plan; beyond it the one that expires first makes room.
pub const SHORTLIST_MAX: usize = 1_024;

/// See the module. What `placement::plan` chooses from.
#[derive(Clone, Debug)]
pub struct Shortlist {
    mesh: MeshId,
    keyring: Arc<Keyring>,
    admitted: Admitted,
    named: BTreeMap<NodeId, Capacity>,
}

impl Shortlist {
    /// An empty one, for nodes of these operators whose certificates count by this keyring.
    #[must_use]
    pub const fn new(mesh: MeshId, keyring: Arc<Keyring>, admitted: Admitted) -> Self {
        Self { mesh, keyring, admitted, named: BTreeMap::new() }
    }

    /// All, by id. Of none the health is known.
    pub fn candidates(&self) -> impl Iterator<Item = &Capacity> {
        self.named.values()
    }

    /// Keeps a candidate that a gate named, once its signatures were checked.
    ///
    /// # Errors
    /// When it does not count; nothing was changed.
    pub fn add(&mut self, candidate: Candidate, addresses: &[Address], wall: Timestamp) -> Result<(), Unusable> {
        let record = Record { signed: candidate.offer, certificate: Some(candidate.certificate.into()) };
        let offered = Known::read(record).ok_or(Unusable::Malformed("a gathered offer"))?;
        let by = offered.certificate()?.ok_or(Unusable::Foreign("a gathered offer"))?.clone();
        let (certificate, body) = (&by.certificate, &offered.body);
        certificate.check(self.mesh, wall)?;
        let node = certificate.node;
        welcome(&self.keyring, &by)?;
        let by_node = NodeId(offered.signer().0) == node;
        if body.kind != Kind::OFFER || body.scope != Scope::Jurisdiction(certificate.jurisdiction) || !by_node {
            return Err(Unusable::Foreign("a gathered offer"));
        }
        let offer = read_offer(&offered, node)?;
        if !self.admitted.counts(&by.operator) {
            return Err(Unusable::Outsider);
        }
        if body.expires <= wall || !reachable(addresses) {
            return Err(Unusable::Malformed("a gathered candidate"));
        }
        let capacity = Capacity {
            expires: body.expires.min(certificate.expires),
            by,
            offered: Arc::new(offered),
            offer,
            addresses: addresses.to_vec().into(),
            health: Health::Unknown,
            round_trip: None,
        };
        if self.named.len() >= SHORTLIST_MAX && !self.named.contains_key(&node) {
            let first = self.named.iter().min_by_key(|(_, capacity)| capacity.expires).map(|(node, _)| *node);
            first.map(|first| self.named.remove(&first));
        }
        self.named.insert(node, capacity);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::capacity::fixture::{EXPIRES, TestNode, WALL, mesh};

    fn ada() -> TestNode {
        TestNode::new("ada", "ada-1", "attic", "FR")
    }

    fn empty() -> Shortlist {
        Shortlist::new(mesh(), Arc::default(), Admitted::everybody())
    }

    #[test]
    fn what_a_gate_names_can_be_asked_unless_its_offer_has_expired() {
        let (ada, mut list) = (ada(), empty());
        list.add(ada.candidate(), &[ada.address()], WALL).expect("its offer counts");
        let listed: Vec<_> = list.candidates().map(|it| (it.offer.node, it.health)).collect();
        assert_eq!(listed, [(ada.id(), Health::Unknown)]);
        assert!(list.add(ada.candidate(), &[], EXPIRES).is_err());
    }

    #[test]
    fn a_gate_cannot_pass_off_a_strangers_offer() {
        let bob = TestNode::new("bob", "bob-1", "barn", "FR");
        let mixed = Candidate { offer: bob.candidate().offer, ..ada().candidate() };
        assert_eq!(empty().add(mixed, &[], WALL), Err(Unusable::Foreign("a gathered offer")));
    }

    #[test]
    fn it_is_bounded_and_the_newest_finds_room() {
        let node = |number| TestNode::new("ada", &format!("n{number}"), "attic", "FR");
        let mut list = empty();
        for number in 0..=SHORTLIST_MAX + 4 {
            list.add(node(number).candidate(), &[], WALL).expect("its offer counts");
        }
        assert_eq!(list.candidates().count(), SHORTLIST_MAX);
        let newest = node(SHORTLIST_MAX + 4).id();
        assert!(list.candidates().any(|it| it.offer.node == newest));
    }

    #[test]
    fn nodes_of_operators_that_are_not_admitted_are_left_out() {
        let mut list = Shortlist::new(mesh(), Arc::default(), Admitted::these(BTreeSet::new(), BTreeSet::new()));
        assert_eq!(list.add(ada().candidate(), &[], WALL), Err(Unusable::Outsider));
    }
}
