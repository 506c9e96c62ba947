//! The payloads of log entries.
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minicbor::{Decode, Encode};

use super::{
    integrity::Anchor,
    motion::{Motion, Seal},
    version,
};
use crate::{
    Desired, Epoch, Error, Guard, MEMBERS_MAX, NAME_BYTES_MAX, Node, Result, VOLUMES_MAX, batch::Batch, codec::encode,
};

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) enum Command {
    /// Applies only if the stream is open and this is its next batch, so resending is harmless.
    #[n(0)]
    Write {
        #[n(0)]
        stream: u64,
        #[n(1)]
        sequence: u64,
        #[n(2)]
        batch: Batch,
    },
    /// Opens the writer's stream and thereby closes its predecessor's.
    #[n(1)]
    Attach {
        #[n(0)]
        stream: u64,
        #[n(1)]
        member: u64,
        #[n(2)]
        epoch: Epoch,
    },
    /// States that all earlier leases have expired, and lets the writer renew its own during this entry's term.
    #[n(2)]
    Lease {
        #[n(0)]
        stream: u64,
    },
    /// Ends a stream and its lease.
    #[n(3)]
    Close {
        #[n(0)]
        stream: u64,
    },
    #[n(4)]
    Configure(#[n(0)] Plan),
    /// Applies at most once. `after` is the index that its sender had applied when it first sent it.
    #[n(5)]
    Request {
        #[n(0)]
        id: u64,
        #[n(1)]
        after: u64,
        #[n(2)]
        action: Action,
    },
    /// Later entries have this version.
    #[n(6)]
    Raise(#[n(0)] u64),
    /// Since version 4.
    #[n(7)]
    Sealed(#[n(0)] Box<Motion>, #[n(1)] Vec<Seal>),
}

/// Appends the leader's time to an encoded command. Builds before version 3 do not read that far.
pub(crate) fn stamp(command: &[u8], time_ms: u64) -> Bytes {
    [command, &encode(&time_ms)].concat().into()
}

pub(super) fn read_stamped(entry: &[u8]) -> Option<(Command, Option<u64>)> {
    let mut decoder = minicbor::Decoder::new(entry);
    Some((decoder.decode().ok()?, decoder.u64().ok()))
}

#[derive(Clone, Debug, Encode, Decode)]
pub(crate) enum Action {
    /// Once the sender has applied this, it has applied everything that was acknowledged earlier.
    #[n(0)]
    Barrier,
    #[n(1)]
    DeleteVolume(#[n(0)] String),
    /// Opens a stream that fills new trees for the volumes, which have at least the given sizes.
    #[n(2)]
    Stage {
        #[n(0)]
        stream: u64,
        #[n(1)]
        member: u64,
        #[n(2)]
        volumes: BTreeMap<String, u64>,
    },
    /// Puts the staged trees in place and fences the writer.
    #[n(3)]
    Swap {
        #[n(0)]
        stream: u64,
    },
    #[n(4)]
    AddSnapshot {
        #[n(0)]
        member: u64,
        #[n(1)]
        content: Content,
    },
    /// The member has the whole snapshot on its disk.
    #[n(5)]
    Hold {
        #[n(0)]
        member: u64,
        #[n(1)]
        snapshot: u64,
    },
    #[n(6)]
    DeleteSnapshot(#[n(0)] u64),
    /// Asks the writer to stop, or fences it. No other attaches while the stage `stream` is open. Since version 2.
    #[n(7)]
    StopWriter {
        #[n(0)]
        stream: u64,
        #[n(1)]
        fence: bool,
    },
    /// The member has no room for a new snapshot, which is dropped once no quorum can hold it. Since version 2.
    #[n(8)]
    Decline {
        #[n(0)]
        member: u64,
        #[n(1)]
        snapshot: u64,
    },
    /// Moves an unlisted volume to the trash, at this time.
    #[n(9)]
    TrashVolume(#[n(0)] String, #[n(1)] u64),
    /// Erases the unlisted and trashed volumes of this name.
    #[n(10)]
    PurgeVolume(#[n(0)] String),
    /// Erases one volume in the trash.
    #[n(11)]
    DiscardTree(#[n(0)] u64),
    /// Makes this entry a [`Cut`](super::integrity::Cut), and returns its index.
    #[n(12)]
    Cut {
        #[n(0)]
        member: u64,
        #[n(1)]
        reason: Option<Reason>,
    },
    /// Lists the snapshot of a cut. It replaces `AddSnapshot`.
    #[n(13)]
    AddCut {
        #[n(0)]
        member: u64,
        #[n(1)]
        at: Anchor,
        #[n(2)]
        content: Content,
    },
}

impl Action {
    /// An earlier log skips it, as a build that cannot decode it does.
    pub(super) fn version(&self) -> u64 {
        match self {
            Self::Barrier
            | Self::DeleteVolume(_)
            | Self::Stage { .. }
            | Self::Swap { .. }
            | Self::AddSnapshot { .. }
            | Self::Hold { .. }
            | Self::DeleteSnapshot(_) => version::FIRST,
            Self::StopWriter { .. } | Self::Decline { .. } => version::SECOND,
            Self::TrashVolume(..) | Self::PurgeVolume(_) | Self::DiscardTree(_) => version::THIRD,
            Self::Cut { .. } | Self::AddCut { .. } => version::FOURTH,
        }
    }
}

/// What a snapshot consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Content {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub root: [u8; 32],
    #[n(1)]
    pub bytes: u64,
    #[n(2)]
    pub time: u64,
    #[n(3)]
    pub reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum Reason {
    #[n(0)]
    Manual,
    #[n(1)]
    Daily,
    #[n(2)]
    Safety,
}

/// A single-step membership change.
#[derive(Clone, Copy, Debug, Encode, Decode)]
pub(crate) enum Change {
    #[n(0)]
    Add(#[n(0)] u64, #[n(1)] Node),
    #[n(1)]
    Promote(#[n(0)] u64),
    #[n(2)]
    Demote(#[n(0)] u64),
    #[n(3)]
    Remove(#[n(0)] u64),
}

/// Starts a group, or restarts it in a forced recovery. A replica only ever writes this to its own log.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct Genesis {
    #[n(0)]
    pub recovery: u64,
    #[n(1)]
    pub lineage: u64,
    #[n(2)]
    pub voters: BTreeMap<u64, Node>,
}

pub(crate) type Operator = minicbor::bytes::ByteArray<32>;

/// The part of [`Desired`] that is the same on every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Plan {
    #[n(0)]
    pub recovery: u64,
    #[n(1)]
    pub revision: u64,
    #[n(2)]
    pub founders: BTreeSet<Node>,
    #[n(3)]
    pub voters: BTreeSet<Node>,
    #[n(4)]
    pub learners: BTreeSet<Node>,
    #[n(5)]
    pub volumes: BTreeMap<String, u64>,
    #[n(6)]
    pub snapshots_kept: u32,
    /// Since version 4.
    #[n(7)]
    pub operators: Option<BTreeMap<Node, Operator>>,
}

impl Plan {
    pub(crate) fn of(desired: &Desired, guard: Option<&Guard>) -> Result<Self> {
        let plan = Self {
            recovery: desired.recovery,
            revision: desired.revision,
            founders: desired.founders.iter().copied().collect(),
            voters: desired.voters.iter().copied().collect(),
            learners: desired.learners.iter().copied().collect(),
            volumes: desired.volumes.clone(),
            snapshots_kept: desired.snapshots_kept,
            operators: guard.map(|guard| guard.operators.iter().map(|it| (it.0, it.1.into())).collect()),
        };
        plan.check().map(|()| plan)
    }

    pub(crate) fn check(&self) -> Result<()> {
        // Half of the limit is left for the members that are being replaced.
        let nodes_max = MEMBERS_MAX / 2;
        if self.voters.is_empty() || self.nodes().count().max(self.founders.len()) > nodes_max {
            return Err(Error::Invalid(format!("volumes need at least one voter and at most {nodes_max} replicas")));
        }
        check_volumes(&self.volumes)
    }

    pub(crate) fn version(&self) -> (u64, u64) {
        (self.recovery, self.revision)
    }

    /// Whether they differ at most in their revisions.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let Self { recovery, revision: _, founders, voters, learners, volumes, snapshots_kept, operators } = other;
        (&self.recovery, &self.founders, &self.voters, &self.learners) == (recovery, founders, voters, learners)
            && (&self.volumes, &self.snapshots_kept, &self.operators) == (volumes, snapshots_kept, operators)
    }

    /// Skips the nodes that the plan does not know.
    pub(super) fn operators_of(&self, nodes: &BTreeSet<Node>) -> BTreeSet<Operator> {
        nodes.iter().filter_map(|node| self.operators.as_ref()?.get(node).copied()).collect()
    }

    pub(super) fn is_majority(&self, nodes: &BTreeSet<Node>) -> bool {
        self.voters.intersection(nodes).count() > self.voters.len() / 2
    }

    pub(crate) fn size(&self) -> u64 {
        self.volumes.values().copied().fold(0, u64::saturating_add)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = Node> {
        self.voters.union(&self.learners).copied()
    }

    pub(crate) fn wants(&self, node: Node) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

pub(crate) fn check_volumes<T>(volumes: &BTreeMap<String, T>) -> Result<()> {
    if volumes.len() <= VOLUMES_MAX && volumes.keys().all(|name| (1..=NAME_BYTES_MAX).contains(&name.len())) {
        return Ok(());
    }
    Err(Error::Invalid(format!("an app has at most {VOLUMES_MAX} volumes, with names of 1 to {NAME_BYTES_MAX} bytes")))
}
