//! What the daemon and the service exchange so that a replica need not trust its peers.
use std::{fmt, ops::RangeInclusive};

use bocage_membership::{
    attestation::Deputy,
    identity::{Keypair, Signed},
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::{
    Node,
    codec::{decode, encode},
};

/// A signed request with a long chain of rotated keys still fits.
pub const WARRANT_BYTES_MAX: usize = 64 << 10;

/// What this node's own daemon knows of the app. A replica that has it supports log version 4.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct Guard {
    #[cbor(n(0), with = "minicbor::bytes")]
    secret: [u8; 32],
    #[cbor(n(1), with = "minicbor::bytes")]
    deputy: Vec<u8>,
    /// The operator of each desired node.
    #[n(2)]
    pub operators: Vec<(Node, [u8; 32])>,
    /// The nodes that may attach, and the leases of their epochs.
    #[n(3)]
    pub writers: Vec<(Node, RangeInclusive<u64>)>,
    /// The desired nodes that have reported a voting copy in this recovery epoch.
    #[n(4)]
    pub holders: Vec<Node>,
    /// The daemon has left the app and knows it only from another node, so the replica approves nothing.
    #[n(5)]
    pub has_left: bool,
    #[cbor(n(6), with = "minicbor::bytes")]
    pub(crate) tenant: Option<[u8; 32]>,
    /// A member has paused, and will need the log. `None` stands for false, and is not stored.
    #[n(7)]
    pub(crate) has_paused_member: Option<bool>,
}

impl Guard {
    /// Derives the key with which the service signs for the node. It does not reveal the node's key.
    #[must_use]
    pub fn new(node: &Keypair) -> Self {
        let secret = blake3::derive_key("bocage volume deputy 1", &node.secret());
        let deputy = encode(&Signed::seal(node, &Deputy::new(Keypair::from_secret(&secret).public()))).into();
        Self {
            secret,
            deputy,
            operators: Vec::new(),
            writers: Vec::new(),
            holders: Vec::new(),
            has_left: false,
            tenant: None,
            has_paused_member: None,
        }
    }

    pub(crate) fn keys(&self) -> Option<(Keypair, Signed<Deputy>)> {
        Some((Keypair::from_secret(&self.secret), decode(&self.deputy).ok()?))
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard").field("writers", &self.writers).field("holders", &self.holders).finish_non_exhaustive()
    }
}

/// A tenant's destructive request, as a daemon reads it from a warrant that it has verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
#[non_exhaustive]
pub struct Order {
    /// The only node that may carry it out.
    #[n(0)]
    pub node: Node,
    #[n(1)]
    pub deed: Deed,
    /// When it was signed, in milliseconds since the Unix epoch.
    #[n(2)]
    pub time_ms: u64,
    #[cbor(n(3), with = "minicbor::bytes")]
    pub nonce: [u8; 16],
    /// The signed request, which the service only passes to other daemons.
    #[cbor(n(4), with = "minicbor::bytes")]
    pub warrant: Vec<u8>,
}

impl Order {
    #[must_use]
    pub const fn new(node: Node, deed: Deed, time_ms: u64, nonce: [u8; 16], warrant: Vec<u8>) -> Self {
        Self { node, deed, time_ms, nonce, warrant }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
#[non_exhaustive]
pub enum Deed {
    /// A restore, import, load or emptying, of this volume or of any.
    #[n(0)]
    Replace(#[n(0)] Option<String>),
    /// The deleted volume, and the one that it replaces.
    #[n(1)]
    Undelete(#[n(0)] String, #[n(1)] String),
    #[n(2)]
    DeleteSnapshot(#[n(0)] u64),
    #[n(3)]
    DeleteVolume(#[n(0)] String),
    #[n(4)]
    PurgeVolume(#[n(0)] String),
}

/// What a replica needs its daemon to act on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Notice {
    /// From a peer. If it is valid, pass its order to [`Client::authorise`](crate::Client::authorise).
    Warrant(Vec<u8>),
    /// An encoded proof of a replica's fault, for the app's cell.
    Proof(Vec<u8>),
    /// This replica differs from another, and nothing proves which is wrong.
    Divergence,
    /// This replica cannot restore the times before `before_ms`, although they may be within the window.
    HistoryLost { before_ms: u64, reason: String },
}
