//! Nodes of a small mesh for tests: certificates, presences, offers, all really signed.
use std::sync::Arc;

use bocage_base::{
    codec::{self, Blob},
    id::{DiskId, NodeId},
    resources::{Jurisdiction, Price, Resources},
    time::Timestamp,
};
use bocage_membership::{
    identity::NodeIdentity,
    membership::{Draft, Presence},
    record::{Kind, Known, Record, RecordBody, Scope, Shared, Subject},
};

use bocage_membership::identity::fixture::identity;
pub use bocage_membership::identity::fixture::{WALL, mesh};

use super::{Capacity, Inventory, Offer};
use crate::capacity::Candidate;

/// Records of tests expire then.
pub const EXPIRES: Timestamp = Timestamp(WALL.0 + 120_000);

#[must_use]
pub fn law(code: &str) -> Jurisdiction {
    code.parse().unwrap()
}

/// A node, its key made from its name.
#[derive(Clone)]
pub struct TestNode {
    pub name: String,
    pub identity: NodeIdentity,
    pub offer: Offer,
}

impl TestNode {
    /// `operator` owns it; it stands at `site` under the law of `jurisdiction`, and offers four cores for 1,000
    /// micro-units each.
    #[must_use]
    pub fn new(operator: &str, name: &str, site: &str, jurisdiction: &str) -> Self {
        let identity = identity(operator, name, site, jurisdiction);
        let node = identity.node();
        let total = Resources { cpu_millis: 4_000, memory_bytes: 8 << 30, disk_bytes: 100 << 30 };
        let offer = Offer { node, total, used: Resources::default(), price: price("EUR", 1_000), capabilities: None };
        Self { name: name.into(), identity, offer }
    }

    #[must_use]
    pub fn asking(mut self, per_core: u64) -> Self {
        self.offer.price.cpu_core_hour = per_core;
        self
    }

    #[must_use]
    pub fn id(&self) -> NodeId {
        self.identity.node()
    }

    #[must_use]
    pub fn address(&self) -> String {
        format!("/dns/{}/udp/1/quic-v1", self.name)
    }

    #[must_use]
    pub fn presence(&self) -> Shared {
        let presence = Presence {
            incarnation: 1,
            addresses: vec![self.address()].into(),
            disk: DiskId::default(),
            boots: 1,
            relays: None,
            draining: None,
        };
        let scope = Scope::Jurisdiction(self.identity.certificate().jurisdiction);
        self.record(Kind::PRESENCE, scope, Subject(self.id().0), codec::encode(&presence), 1)
    }

    #[must_use]
    pub fn offer_body(&self, version: u64) -> RecordBody {
        let scope = Scope::Jurisdiction(self.identity.certificate().jurisdiction);
        body(Kind::OFFER, scope, Subject(self.id().0), codec::encode(&self.offer), version)
    }

    #[must_use]
    pub fn offered(&self, version: u64) -> Shared {
        self.sealed(&self.offer_body(version))
    }

    pub fn record(&self, kind: Kind, scope: Scope, subject: Subject, content: Blob, version: u64) -> Shared {
        self.sealed(&body(kind, scope, subject, content, version))
    }

    /// As membership makes a record of it.
    pub fn published(&self, draft: Draft, version: u64) -> Shared {
        self.sealed(&draft.body(version, WALL))
    }

    fn sealed(&self, body: &RecordBody) -> Shared {
        let certificate = (body.kind != Kind::OFFER).then(|| self.identity.signed_certificate().clone().into());
        Arc::new(Known::read(Record { signed: self.identity.seal(body), certificate }).unwrap())
    }

    #[must_use]
    pub fn candidate(&self) -> Candidate {
        let certificate = self.identity.signed_certificate().clone();
        Candidate { certificate, offer: self.identity.seal(&self.offer_body(1)), credentials: None }
    }
}

fn body(kind: Kind, scope: Scope, subject: Subject, content: Blob, version: u64) -> RecordBody {
    let order = bocage_membership::record::Order { line: 0, generation: 0, version };
    RecordBody { kind, scope, subject, order, expires: EXPIRES, content }
}

#[must_use]
pub fn price(currency: &str, per_core: u64) -> Price {
    Price { currency: currency.parse().unwrap(), cpu_core_hour: per_core, memory_gib_hour: 0, disk_gib_hour: 0 }
}

/// An inventory that has heard of all of them.
#[must_use]
pub fn inventory(nodes: &[TestNode]) -> Inventory {
    let mut inventory = Inventory::new(mesh(), std::sync::Arc::default());
    for node in nodes {
        inventory.learn(&node.presence(), WALL).unwrap();
        inventory.learn(&node.offered(1), WALL).unwrap();
    }
    inventory
}

/// What the inventory would hold of a node.
#[must_use]
pub fn capacity(node: &TestNode) -> Capacity {
    inventory(std::slice::from_ref(node)).capacity(node.id()).unwrap().clone()
}
