//! Reads of a cell's state, and their answers.
use bocage_base::{codec::Blob, id::ContentHash};
use minicbor::{Decode, Encode};

/// A question about a cell's state.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Query {
    /// The value and version of a key.
    #[n(0)]
    Get {
        /// The store's name.
        #[n(0)]
        store: String,
        /// The key.
        #[n(1)]
        key: String,
    },
    /// Keys of a store in order.
    #[n(1)]
    List {
        /// The store's name.
        #[n(0)]
        store: String,
        /// Only keys that start with it.
        #[n(1)]
        prefix: String,
        /// Only keys after it.
        #[n(2)]
        after: Option<String>,
        /// At most so many; the cell gives at most 1,000.
        #[n(3)]
        limit: u32,
    },
    /// Who, where, what: see [`super::Description`].
    #[n(2)]
    Describe,
    /// All of it, for the tenant: makes a [`super::Capture`], kept for 30 s after it was last read. Only to a cell whose rules
    /// say that its replicas know it: [`super::state::RULES_OF_CAPTURES`].
    #[n(3)]
    Capture,
    /// A piece of a capture's encoding.
    #[n(4)]
    Piece {
        /// Its hash.
        #[n(0)]
        content: ContentHash,
        /// From which byte on.
        #[n(1)]
        offset: u64,
    },
    /// The events with a higher id than this. Only to a cell on rules 22 or later, like the next.
    #[n(5)]
    Events(#[n(0)] u64),
    /// Which nodes have held the app.
    #[n(6)]
    Ledger,
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Answer {
    /// Of `Get`; `None` when the key is absent.
    #[n(0)]
    Value(#[n(0)] Option<Versioned>),
    /// Of `List`.
    #[n(1)]
    Keys {
        /// In order.
        #[n(0)]
        keys: Vec<String>,
        /// More follow after the last one.
        #[n(1)]
        more: bool,
    },
    /// Of `Describe`.
    #[n(2)]
    Description(#[n(0)] Box<super::Description>),
    /// Of `Capture`: the hash of its encoding, and how many bytes it has. `None`: another was made within the last second.
    #[n(3)]
    Captured(#[n(0)] Option<(ContentHash, u64)>),
    /// Of `Piece`: at most 512 KiB, and none at its end. `None`: it is not held here any more.
    #[n(4)]
    Piece(#[n(0)] Option<Blob>),
    /// Of `Events`, oldest first.
    #[n(5)]
    Events(#[n(0)] Vec<super::history::Event>),
    /// Of `Ledger`, with the changes of voters since the tenant's last claim.
    #[n(6)]
    Ledger(#[n(0)] Option<Box<(super::history::Ledger, Vec<super::history::Handover>)>>),
}

/// A value with the version that compare-and-swap names: the index of the entry that wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Versioned {
    /// The bytes.
    #[n(0)]
    pub value: Blob,
    /// Never 0.
    #[n(1)]
    pub version: u64,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Barrier {
    /// As of now: one ReadIndex.
    #[n(0)]
    Linear,
    /// Whatever the asked replica has, if it has applied this index: for later reads of one guest request.
    #[n(1)]
    AtLeast(#[n(0)] u64),
}

impl Query {
    /// The store that it names, if it asks for keys.
    #[must_use]
    pub fn store(&self) -> Option<&str> {
        match self {
            Self::Get { store, .. } | Self::List { store, .. } => Some(store),
            Self::Describe | Self::Capture | Self::Piece { .. } | Self::Events(_) | Self::Ledger => None,
        }
    }
}
