//! An app's secrets, as its cell holds them and as those who host it care for them.
//!
//! The values are under one *data key*, which is wrapped for every node with a vote, copy or lease and for the tenant. Whoever gets
//! one of these later has no wrap, so somebody who has one wraps the key for it; whoever leaves knows the key, so
//! somebody who stays gives the values another one. No replica can read what they did. So they sign it, each replica checks that
//! nothing but wraps, or keys and ciphertexts, changes, and whoever opens the values sees by the tenant's own digest that
//! they are those that it set.
use std::collections::BTreeMap;

use bocage_base::{
    codec::{self, Blob},
    id::{CellId, NodeId},
};
use bocage_membership::identity::{PublicKey, Statement};
use minicbor::{Decode, Encode};

use super::{Description, LeaseInfo, Member, state::SECRETS_WRAPS_MAX};

/// The app's secrets under one data key, which is wrapped for each holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Secrets {
    /// Rises with every word of the tenant on its secrets.
    #[n(0)]
    pub key_generation: u64,
    /// The data key sealed to a node's key; and for the node of number zero, which cannot be, the [`Custody`].
    #[n(1)]
    pub wraps: Vec<(NodeId, Blob)>,
    /// The data key sealed to the tenant's own key.
    #[n(2)]
    pub own: Blob,
    /// Name → value under the data key. At most 64 KiB in all.
    #[n(3)]
    pub values: Vec<(String, Blob)>,
}

/// No key is that of this node. What is wrapped for it is a [`Custody`]: so members of earlier versions keep it, and their state is
/// the same.
const NOBODY: NodeId = NodeId([0; 32]);

/// What lets holders give secrets another data key, and everybody see that the values are still the tenant's. Secrets that an
/// earlier version set have none, and keep their data key until they are set again.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Custody {
    /// What the data key is sealed to for the tenant.
    #[n(0)]
    pub tenant: PublicKey,
    /// Of all names and values, keyed by the pepper. No holder can change it.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub digest: [u8; 32],
    /// Random bytes under the data key, so that nobody tries guessed values against the digest.
    #[n(2)]
    pub pepper: Blob,
    /// So many times holders gave the values another data key.
    #[n(3)]
    pub rotated: u64,
}

/// Names one data key of a cell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct DataKey {
    /// [`Secrets::key_generation`].
    #[n(0)]
    pub generation: u64,
    /// [`Custody::rotated`].
    #[n(1)]
    pub rotated: u64,
}

/// A holder cares for the secrets. From rules 8 on.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Rewrap {
    /// In which cell.
    #[n(0)]
    pub cell: CellId,
    /// On which line.
    #[n(1)]
    pub line: u64,
    /// Void when the secrets have another data key by now.
    #[n(2)]
    pub key: DataKey,
    /// What it sealed.
    #[n(3)]
    pub wrapping: Wrapping,
}

impl Statement for Rewrap {
    const DOMAIN: &'static str = "bocage/v1/rewrap";
}

/// What a holder sealed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Wrapping {
    /// The data key that there is, for those who have none.
    #[n(0)]
    Wraps(#[n(0)] Vec<(NodeId, Blob)>),
    /// The same values under a new data key, because somebody left who knows the old one.
    #[n(1)]
    Rotated {
        /// The new data key sealed to each node with a vote, copy or lease, and to nobody else.
        #[n(0)]
        wraps: Vec<(NodeId, Blob)>,
        /// The same for the tenant.
        #[n(1)]
        own: Blob,
        /// [`Custody::pepper`], under the new key.
        #[n(2)]
        pepper: Blob,
        /// The values under the new key, in the order that they had.
        #[n(3)]
        values: Vec<Blob>,
    },
}

/// What is due for a cell's secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Care {
    /// They need a new data key; else the one that there is needs more wraps.
    pub rotate: bool,
    /// For whom it is to be wrapped, and what seals it to them.
    pub holders: Vec<(NodeId, PublicKey)>,
}

/// Nodes with a vote, a copy or a lease, and what secrets are sealed to for them.
pub(super) fn holders<'a>(
    members: impl IntoIterator<Item = &'a Member>,
    leases: impl IntoIterator<Item = &'a LeaseInfo>,
) -> BTreeMap<NodeId, PublicKey> {
    let leases = leases.into_iter().map(|lease| (lease.node, lease.sealing));
    leases.chain(members.into_iter().map(|member| (member.node, member.sealing))).collect()
}

impl Secrets {
    /// Which data key they are under.
    #[must_use]
    pub fn key(&self) -> DataKey {
        let rotated = self.custody().map_or(0, |custody| custody.rotated);
        DataKey { generation: self.key_generation, rotated }
    }

    /// See [`Custody`].
    #[must_use]
    pub fn custody(&self) -> Option<Custody> {
        let (_, custody) = self.wraps.iter().find(|(node, _)| *node == NOBODY)?;
        codec::decode("custody of secrets", custody).ok()
    }

    /// The same with this custody.
    #[must_use]
    pub fn in_custody(mut self, custody: &Custody) -> Self {
        self.wraps.retain(|(node, _)| *node != NOBODY);
        self.wraps.push((NOBODY, codec::encode(custody)));
        self
    }

    /// Tells the tenant's words on its secrets apart, under whichever data key they are: two words may have one number, below
    /// [`super::state::RULES_OF_DATA_KEYS`] or where a recovery lost the first.
    #[must_use]
    pub fn word(&self) -> (u64, Blob) {
        let said = self.custody().map_or_else(|| self.own.clone(), |custody| custody.digest.to_vec().into());
        (self.key_generation, said)
    }

    /// Whether this node can open them; nobody need, where there are none.
    #[must_use]
    pub fn open_to(&self, node: NodeId) -> bool {
        self.values.is_empty() || self.wraps.iter().any(|(holder, _)| *holder == node)
    }

    /// What is due while these are the holders.
    #[must_use]
    pub fn care(&self, holders: &BTreeMap<NodeId, PublicKey>) -> Option<Care> {
        if self.values.is_empty() {
            return None;
        }
        let left = |(node, _): &(NodeId, Blob)| *node != NOBODY && !holders.contains_key(node);
        let rotate = self.wraps.iter().any(left) && self.custody().is_some();
        let wanted = holders.iter().filter(|(node, _)| rotate || !self.open_to(**node));
        let mut holders: Vec<_> = wanted.map(|(node, key)| (*node, *key)).collect();
        if rotate && holders.len() >= SECRETS_WRAPS_MAX {
            // A new key is for all of them or for none.
            return None;
        }
        holders.truncate(SECRETS_WRAPS_MAX - 1);
        (!holders.is_empty()).then_some(Care { rotate, holders })
    }
}

impl Description {
    /// Nodes with a vote, a copy or a lease, and what secrets are sealed to for them.
    #[must_use]
    pub fn holders(&self) -> BTreeMap<NodeId, PublicKey> {
        holders(&self.members, &self.leases)
    }

    /// Members who can care for the secrets, in the order in which they are to try: who leads knows first, and lives.
    #[must_use]
    pub fn keepers(&self) -> Vec<NodeId> {
        let members = self.members.iter().map(|member| member.node);
        let mut keepers: Vec<NodeId> = members.filter(|node| self.secrets.open_to(*node)).collect();
        keepers.sort_by_key(|node| (Some(*node) != self.leader, *node));
        keepers
    }
}
