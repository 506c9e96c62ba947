//! What is on offer, as seen from here: presences and offers that gossip brought, less what their hosts say is leased,
//! with what is known of each node's health. Pure data: [`super::Market`] keeps it, and as a gate names candidates from it.
use std::{cmp::Reverse, collections::BTreeSet, sync::Arc, time::Duration};

use bocage_base::{
    codec::Common,
    flat::{FlatMap, FlatSet},
    id::{MeshId, NodeId, OperatorId},
    interned::{Fingerprint, InternedMap},
    random::mix,
    resources::{Resources, VoterPlace},
    time::Timestamp,
};
use bocage_membership::{
    claims::Claims,
    identity::Certified,
    membership::{Address, Presence},
    record::{Keyring, Kind, Known, Scope, Shared, Subject},
};

use super::{Ask, Capabilities, Named, Offer, reserve::Reserve, summary::ADDRESS_BYTES_MAX};
use crate::capacity::Candidate;

/// Nodes known of each tier; those beyond it are turned away until others expire. Jurisdictions are not split into districts
/// yet, so none can have more.
pub const NODES_MAX: usize = 16_384;

/// An answer names at most so many candidates.
pub const ANSWER_MAX: usize = 32;

/// A presence names at most so many addresses.
const ADDRESSES_MAX: usize = 8;

/// A node that can be asked for votes and leases.
#[derive(Clone, Debug, PartialEq)]
pub struct Capacity {
    /// Its certificate, with whose it is and where it stands.
    pub by: Arc<Certified>,
    /// Its offer, as signed.
    pub offered: Shared,
    /// Read from it.
    pub offer: Arc<Offer>,
    /// Certificate and offer count until then.
    pub expires: Timestamp,
    /// Where it can be reached, best first.
    pub addresses: Common<Vec<Address>>,
    /// *Capacity is not health*: a node that is down still offers.
    pub health: Health,
    /// From here to it and back, where a link measured it.
    pub round_trip: Option<Duration>,
}

/// Whether a node answers, as far as is known here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Present, and no verdict against it.
    Up,
    /// Its observers agree that it does not answer.
    Down,
    /// Only heard of from a gate: asking it will tell.
    Unknown,
}

/// Why a record was not taken in. Nothing was changed; its signer may be faulty.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    /// The content does not decode, or breaks a bound.
    #[error("{0} is malformed or exceeds a limit")]
    Malformed(&'static str),
    /// Signed by another than it is about, or spread in another jurisdiction than its node's.
    #[error("{0} is not about its signer, or spread where it does not belong")]
    Foreign(&'static str),
    /// The certificate does not count.
    #[error(transparent)]
    Certificate(#[from] bocage_membership::identity::CertificateError),
    /// Its operator is no member of the mesh.
    #[error("its operator is not admitted to this mesh")]
    Outsider,
    /// Its operator has taken it back.
    #[error("its certificate is no longer valid: {0}")]
    Void(#[from] bocage_membership::identity::Void),
    /// It said two things at once, and its operator has not explained it.
    #[error("it equivocated, and gets no new voters or leases until its operator runs bocage keys resolve")]
    Contradicted,
    /// [`NODES_MAX`] nodes are known.
    #[error("the limit of {NODES_MAX} known nodes is reached")]
    Full,
}

/// Candidates known here. Every map is bounded by [`NODES_MAX`].
#[derive(Clone, Debug)]
pub struct Inventory {
    mesh: MeshId,
    present: InternedMap<NodeId, Present>,
    /// Raised whenever others are present and not down than before, or with another certificate.
    turnover: u64,
    offers: InternedMap<NodeId, Shared>,
    down: FlatSet<NodeId>,
    round_trips: FlatMap<NodeId, Duration>,
    dominance_permille: Option<u32>,
    keyring: Arc<Keyring>,
}

#[derive(Clone, Debug)]
struct Present {
    by: Arc<Certified>,
    /// The first that said it: renewals change nothing here.
    record: Shared,
    says: Arc<Presence>,
}

impl Present {
    /// Whether a presence is the one that is kept, or renews it.
    fn is_said_by(&self, known: &Known) -> bool {
        self.record.body.content == known.body.content && self.record.record.certificate == known.record.certificate
    }
}

impl Fingerprint for Present {
    fn fingerprint(&self) -> u128 {
        self.record.fingerprint()
    }
}

impl Capacity {
    /// Its place among equals: another one for each salt.
    #[must_use]
    pub fn lot(&self, salt: u64) -> u64 {
        lot(self.offer.node, salt)
    }

    /// Its certificate and offer, as a cell checks them before it takes the node.
    #[must_use]
    pub fn candidate(&self) -> Candidate {
        let offer = self.offered.record.signed.clone();
        Candidate { certificate: (*self.by.signed).clone(), offer, credentials: None }
    }
}

impl Inventory {
    /// Knows nobody yet.
    #[must_use]
    pub fn new(mesh: MeshId, keyring: Arc<Keyring>) -> Self {
        Self {
            mesh,
            present: InternedMap::default(),
            turnover: 0,
            offers: InternedMap::default(),
            down: FlatSet::default(),
            round_trips: FlatMap::default(),
            dominance_permille: None,
            keyring,
        }
    }

    /// The charter's cap in thousandths. `None` while no charter is known.
    #[must_use]
    pub const fn dominance_cap(&self) -> Option<u32> {
        self.dominance_permille
    }

    /// Sets [`Self::dominance_cap`].
    pub const fn cap_dominance(&mut self, permille: Option<u32>) {
        self.dominance_permille = permille;
    }

    /// What is known of keys changed: whoever counts no more is no candidate any more, and who was barred may be one again.
    pub fn heed(&mut self, keyring: Arc<Keyring>) {
        self.keyring = keyring;
    }

    /// Which mesh it is of.
    #[must_use]
    pub const fn mesh(&self) -> MeshId {
        self.mesh
    }

    /// Every node that offers something, by id.
    #[must_use]
    pub fn candidates(&self) -> Vec<Capacity> {
        let mut candidates = Vec::with_capacity(self.offers.len());
        candidates.extend(self.offering().filter_map(|(node, present, offered)| self.known(node, present, offered)));
        candidates
    }

    /// Those of whom there is a presence and an offer, by id.
    fn offering(&self) -> impl Iterator<Item = (NodeId, &Present, &Shared)> {
        let mut offers = self.offers.iter().peekable();
        self.present.iter().filter_map(move |(node, present)| {
            while offers.next_if(|(other, _)| *other < node).is_some() {}
            Some((*node, present, offers.next_if(|(other, _)| *other == node)?.1))
        })
    }

    /// Whether the offer of a node that is present is one.
    fn stands(&self, present: &Present, offered: &Known) -> bool {
        // Its offer may outlive its word that it drains.
        present.says.draining.is_none()
            && welcome(&self.keyring, &present.by).is_ok()
            && offered.body.scope == Scope::Jurisdiction(present.by.standing.jurisdiction)
    }

    /// What a node offers.
    #[must_use]
    pub fn capacity(&self, node: NodeId) -> Option<Capacity> {
        self.known(node, self.present.get(&node)?, self.offers.get(&node)?)
    }

    /// Presence and offer of a node together, with what this very node has seen of it.
    fn known(&self, node: NodeId, present: &Present, offered: &Shared) -> Option<Capacity> {
        Some(Capacity {
            by: present.by.clone(),
            offered: offered.clone(),
            offer: offered.content::<Offer>().filter(|_| self.stands(present, offered))?,
            expires: offered.body.expires.min(present.by.certificate.expires),
            addresses: present.says.addresses.clone(),
            health: if self.is_down(node) { Health::Down } else { Health::Up },
            round_trip: self.round_trips.get(&node).copied(),
        })
    }

    /// Whether a node's presence is in force here.
    #[must_use]
    pub fn is_present(&self, node: NodeId) -> bool {
        self.present.contains_key(&node)
    }

    /// Whether its observers agree that a node does not answer.
    #[must_use]
    pub fn is_down(&self, node: NodeId) -> bool {
        self.down.contains(&node)
    }

    /// Nodes that are present, offering or not, and not down: who, standing where, reached how.
    pub fn present(&self) -> impl Iterator<Item = (NodeId, &VoterPlace, &[Address])> {
        let up = self.present.iter().filter(|(node, _)| !self.down.contains(node));
        up.map(|(node, present)| (*node, &present.by.standing, present.says.addresses.as_slice()))
    }

    /// As long as it says the same, `present` has the same nodes, of the same operators.
    #[must_use]
    pub const fn turnover(&self) -> u64 {
        self.turnover
    }

    /// Takes in a presence or offer that is new here; other kinds are none of its business.
    ///
    /// # Errors
    /// When it does not count; nothing was changed.
    pub fn learn(&mut self, known: &Shared, wall: Timestamp) -> Result<(), Unusable> {
        match known.body.kind {
            Kind::PRESENCE => self.learn_presence(known, wall),
            Kind::OFFER => self.learn_offer(known),
            _ => Ok(()),
        }
    }

    /// Has from now on the presences that a fellow has, or the offers.
    pub(super) fn take_over(&mut self, kind: Kind, fellow: &Self) {
        match kind {
            Kind::PRESENCE => (self.present, self.turnover) = (fellow.present.clone(), self.turnover + 1),
            Kind::OFFER => self.offers = fellow.offers.clone(),
            _ => {}
        }
    }

    /// Forgets a record that is void, unless a newer one that says something else took its place.
    pub fn expire(&mut self, known: &Shared) {
        let node = NodeId(known.signer().0);
        match known.body.kind {
            Kind::PRESENCE if self.present.get(&node).is_some_and(|present| present.is_said_by(known)) => {
                self.present.remove(&node);
                self.down.remove(&node);
                self.turnover += 1;
            }
            Kind::OFFER if self.offers.get(&node).is_some_and(|offered| offered.hash == known.hash) => {
                self.offers.remove(&node);
            }
            _ => {}
        }
    }

    /// The observers of a node agree that it is down, or back.
    pub fn judge(&mut self, about: NodeId, down: bool) {
        self.turnover += 1;
        if !down {
            self.down.remove(&about);
        } else if self.down.len() < NODES_MAX {
            self.down.insert(about);
        }
    }

    /// A link measured a round trip: true if it is the first of all.
    pub fn measure(&mut self, node: NodeId, round_trip: Duration) -> bool {
        let first = self.round_trips.is_empty();
        if self.round_trips.len() >= NODES_MAX && !self.round_trips.contains_key(&node) {
            return false;
        }
        self.round_trips.insert(node, round_trip);
        first
    }

    /// What a gate answers: nodes of the asked jurisdiction that are up and have so much free, the cheapest for it
    /// first and equal ones by lot, but one of each operator before a second of any.
    #[must_use]
    pub fn answer(&self, ask: &Ask) -> Named {
        self.answer_by(ask, &Claims::default())
    }

    /// As [`Self::answer`]. Nodes that meet the app's requirements by these claims are named first.
    #[must_use]
    pub fn answer_by(&self, ask: &Ask, claims: &Claims) -> Named {
        // A gate is asked for each deploy, and knows thousands: nothing of them is copied before they are chosen.
        let is_there = |present: &Present| present.by.standing.jurisdiction == ask.jurisdiction;
        let standing =
            self.offering().filter(|(_, present, offered)| is_there(present) && self.stands(present, offered));
        let there: Vec<(OperatorId, &Offer)> =
            standing.filter_map(|(_, present, offered)| Some((present.by.operator, offered.says()?))).collect();
        let is_asked = |(_, offer): &&(OperatorId, &Offer)| {
            ask.only.is_none_or(|node| offer.node == node) && !self.is_down(offer.node)
        };
        let reserve = |node| self.offers.get(&node).map(|record| Reserve::published_in(record)).unwrap_or_default();
        let fits = |(_, offer): &&(OperatorId, &Offer)| {
            let keeps_reserves = offer.supports(Capabilities::RESERVES);
            offer.free().covers(&ask.need)
                && (!keeps_reserves || reserve(offer.node).deduct_from(offer).free().covers(&ask.need))
        };
        let (mut fitting, mut full): (Vec<_>, Vec<_>) = there.iter().filter(is_asked).partition(fits);
        // They fill up a short answer: a failover or repair may still fit, and an error can say what they lack.
        full.retain(|(_, offer)| offer.supports(Capabilities::RESERVES) && offer.total != Resources::default());
        full.sort_by_key(|(_, offer)| Reverse(offer.free().memory_bytes));
        let salt = ask.salt.unwrap_or(0);
        let objection = |node| claims.objection(Some(ask.requires.as_deref()?), &self.present.get(&node)?.by.standing);
        let is_unfit =
            |offer: &Offer| ask.prefers.is_some_and(|needs| !offer.supports(needs)) || objection(offer.node).is_some();
        fitting
            .sort_by_cached_key(|(_, offer)| (is_unfit(offer), offer.price.per_hour(&ask.need), lot(offer.node, salt)));
        let count = usize::try_from(ask.count).unwrap_or(usize::MAX).min(ANSWER_MAX);
        let mut operators = BTreeSet::new();
        let (firsts, seconds): (Vec<_>, Vec<_>) =
            fitting.into_iter().partition(|(operator, _)| operators.len() < count && operators.insert(*operator));
        let best_first = firsts.into_iter().chain(seconds).chain(full).take(count);
        let best_first = best_first.filter_map(|(_, offer)| self.capacity(offer.node));
        Named {
            candidates: best_first.map(|it| (it.candidate(), it.addresses.to_vec())).collect(),
            withheld: Vec::new(),
        }
    }

    fn learn_presence(&mut self, known: &Shared, wall: Timestamp) -> Result<(), Unusable> {
        let by = known.certificate()?.ok_or(Unusable::Foreign("a presence without a certificate"))?;
        by.certificate.check(self.mesh, wall)?;
        let node = by.certificate.node;
        if NodeId(known.signer().0) != node {
            return Err(Unusable::Foreign("a presence"));
        }
        if self.present.get(&node).is_some_and(|present| present.is_said_by(known)) {
            return Ok(());
        }
        let says = known.content::<Presence>().ok_or(Unusable::Malformed("a presence"))?;
        if !reachable(&says.addresses) {
            return Err(Unusable::Malformed("a presence"));
        }
        if self.present.len() >= NODES_MAX && !self.present.contains_key(&node) {
            return Err(Unusable::Full);
        }
        let before = self.present.insert(node, Present { by: by.clone(), record: known.clone(), says });
        self.turnover += u64::from(before.is_none_or(|before| before.by != *by));
        Ok(())
    }

    fn learn_offer(&mut self, known: &Shared) -> Result<(), Unusable> {
        let node = NodeId(known.signer().0);
        read_offer(known, node)?;
        if self.offers.len() >= NODES_MAX && !self.offers.contains_key(&node) {
            return Err(Unusable::Full);
        }
        self.offers.insert(node, known.clone());
        Ok(())
    }
}

fn lot(node: NodeId, salt: u64) -> u64 {
    node.0.first_chunk().map_or(0, |bytes| mix(salt ^ u64::from_be_bytes(*bytes)))
}

/// Whether a node may be given votes and leases, as far as is known of keys.
pub(super) fn welcome(keyring: &Keyring, by: &Certified) -> Result<(), Unusable> {
    if keyring.is_empty() {
        return Ok(());
    }
    keyring.counts(&by.certificate, by.signed.key())?;
    match keyring.barred(by.operator, by.certificate.node) {
        Some(_) => Err(Unusable::Contradicted),
        None => Ok(()),
    }
}

pub(super) fn reachable(addresses: &[Address]) -> bool {
    addresses.len() <= ADDRESSES_MAX && addresses.iter().all(|address| address.len() <= ADDRESS_BYTES_MAX)
}

pub(super) fn read_offer(known: &Known, node: NodeId) -> Result<Arc<Offer>, Unusable> {
    let offer = known.content::<Offer>().ok_or(Unusable::Malformed("an offer"))?;
    if offer.node != node || known.body.subject != Subject(node.0) {
        return Err(Unusable::Foreign("an offer"));
    }
    Ok(offer)
}

#[cfg(test)]
#[path = "inventory_tests.rs"]
mod tests;
