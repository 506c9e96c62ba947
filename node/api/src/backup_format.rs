//! What the daemon and the CLI put in a repository, and what opens it.

use std::time::Duration;

use bocage_backup::{Target, WriterKey};
use bocage_formats::history::Span;
use bocage_protocol::codec::Blob;
use minicbor::{Decode, Encode};

/// An encoded `Capture`, with the CRDT stores and without a bucket's index.
pub const STATE: &str = "state";
/// Encoded [`Extras`].
pub const EXTRAS: &str = "extras";
/// A component, or a tar archive of the release's files.
pub const RELEASE: &str = "release";
/// A base in a backup, and a change stream in a journal entry.
pub const VOLUMES: &str = "volumes";
/// A tar archive of buckets.
pub const OBJECTS: &str = "objects";

/// Describes an entry.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[non_exhaustive]
pub struct Label {
    #[n(0)]
    pub app: String,
    #[n(1)]
    pub kind: String,
    #[n(2)]
    pub release: u64,
    #[n(3)]
    pub window: Duration,
    #[n(4)]
    pub volumes: Option<Span>,
    /// The cell's recovery epoch and log index, which order the backups of one app whatever their dates.
    #[n(5)]
    pub order: Option<(u64, u64)>,
    /// When `release` was deployed.
    #[n(6)]
    pub deployed_ms: Option<u64>,
}

/// What a capture lacks.
#[derive(Clone, Default, Encode, Decode)]
#[non_exhaustive]
pub struct Extras {
    /// Decrypted, so that every key of the repository opens them.
    #[n(0)]
    pub secrets: Vec<(String, Blob)>,
    /// Those that were added by command.
    #[n(1)]
    pub domains: Vec<String>,
    /// `None` in a backup of release 0.3.0.
    #[n(2)]
    #[doc(hidden)]
    pub settings: Option<crate::settings::Settings>,
}

/// Sealed in a plan.
#[derive(Clone, Encode, Decode)]
#[non_exhaustive]
pub struct Access {
    #[n(0)]
    pub target: Target,
    #[n(1)]
    pub key: WriterKey,
    /// Further roots to trust for the endpoint, in PEM.
    #[n(2)]
    pub roots: Option<Blob>,
    /// Pruning goes by this copy, which a node cannot change in the tenant's access.
    #[n(3)]
    pub keep: Duration,
    /// In the tenant's access: the nodes' credentials, if those differ.
    #[n(4)]
    pub limited: Option<Target>,
}

impl Access {
    #[must_use]
    pub const fn new(target: Target, key: WriterKey, roots: Option<Blob>, keep: Duration) -> Self {
        Self { target, key, roots, keep, limited: None }
    }
}
