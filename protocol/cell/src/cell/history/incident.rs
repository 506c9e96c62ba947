//! The kinds of event that [`Change`] has no variant for. From rules 24 on.
//!
//! An incident is stored as a crash note by the zero node, which no key can sign for. Apply does not decode one that a
//! node reports, so a new kind needs no new rules.

use std::time::Duration;

use bocage_base::{
    codec,
    id::{NodeId, OperatorId},
    resources::Currency,
    time::Timestamp,
};
use bocage_membership::identity::Signed;
use data_encoding::BASE64;
use minicbor::{Decode, Encode};

use super::{Change, Location, Note};
use crate::cell::{HostAction, contract::Takedown, integrity::Named, rollout::Revision, shards::HolderFault};

const MARKER: NodeId = NodeId([0; 32]);

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
pub enum Incident {
    #[n(0)]
    RolloutFailed {
        #[n(0)]
        failed: Revision,
        #[n(1)]
        restored: Option<Revision>,
        #[n(2)]
        error: String,
    },
    #[n(1)]
    Restarted,
    /// The hourly price of the replicas and instances, in millionths of the minor unit.
    #[n(2)]
    RateRose {
        #[n(0)]
        from: u64,
        #[n(1)]
        to: u64,
        #[n(2)]
        currency: Currency,
    },
    /// A size of 0 removes the volume.
    #[n(3)]
    Resized {
        #[n(0)]
        volume: String,
        #[n(1)]
        from_bytes: u64,
        #[n(2)]
        to_bytes: u64,
    },
    /// `previous` is the snapshot of what was replaced.
    #[n(4)]
    Restored {
        #[n(0)]
        snapshot: u64,
        #[n(1)]
        volume: Option<String>,
        #[n(2)]
        previous: u64,
    },
    #[n(5)]
    VolumeImported {
        #[n(0)]
        volume: String,
        #[n(1)]
        previous: u64,
    },
    #[n(6)]
    AppImported,
    /// Only apply records this, once it has verified the proof.
    #[n(30)]
    FaultProven(#[n(0)] Named),
    /// The reporting voter was on the losing side of a conflict, and keeps its state up to `index` for export.
    #[n(31)]
    SetAside {
        #[n(0)]
        epoch: u64,
        #[n(1)]
        index: u64,
    },
    /// `service` is `None` for a component.
    #[n(7)]
    OutOfMemory {
        #[n(0)]
        service: Option<String>,
        #[n(1)]
        limit_bytes: u64,
    },
    #[n(8)]
    Health {
        #[n(0)]
        state: String,
        #[n(1)]
        summary: String,
    },
    #[n(9)]
    VolumeFilling {
        #[n(0)]
        volume: String,
        #[n(1)]
        percent: u8,
    },
    /// Writes after `complete_until` may be lost.
    #[n(10)]
    VolumesRecovered {
        #[n(0)]
        complete_until: Option<Timestamp>,
    },
    #[n(40)]
    SnapshotDeleted {
        #[n(0)]
        snapshot: u64,
    },
    #[n(41)]
    VolumeDeleted {
        #[n(0)]
        volume: String,
        #[n(1)]
        purged: bool,
    },
    /// From the trash, or from a backup or another app. `None` stands for all volumes.
    #[n(42)]
    VolumeLoaded {
        #[n(0)]
        volume: Option<String>,
        #[n(1)]
        from_trash: bool,
        #[n(2)]
        previous: u64,
    },
    /// The reporting node's replica of the volumes differs from another, and nothing proves which is wrong.
    #[n(43)]
    VolumesDiverged,
    /// Towards its size limit, or towards the limit of the index rows that must stay in the cell.
    #[n(50)]
    BucketFilling {
        #[n(0)]
        is_index: bool,
        #[n(1)]
        percent: u8,
    },
    /// Of a bucket's snapshots.
    #[n(51)]
    RetentionSet {
        #[cbor(n(0), with = "codec::duration_ms")]
        period: Duration,
        #[n(1)]
        purged: bool,
    },
    /// Of a bucket's shards. `replaces` goes once the new holder has all of its shards.
    #[n(52)]
    HolderAdded {
        #[n(0)]
        at: Location,
        #[n(1)]
        replaces: Option<(Location, HolderFault)>,
    },
    #[n(53)]
    HolderRemoved {
        #[n(0)]
        at: Location,
        #[n(1)]
        fault: Option<HolderFault>,
    },
    #[n(11)]
    VolumeEmptied {
        #[n(0)]
        volume: String,
        #[n(1)]
        previous: u64,
    },
    #[n(12)]
    BackupFailed {
        #[n(0)]
        error: String,
    },
    /// The first backup under a plan, or after a failure.
    #[n(13)]
    BackedUp {
        #[n(0)]
        id: String,
    },
    /// The times from `since` until the next backup cannot be restored.
    #[n(60)]
    ArchiveGap {
        #[n(0)]
        since: Timestamp,
    },
    /// Writes from `since` on have waited too long for their upload.
    #[n(61)]
    ArchiveBehind {
        #[n(0)]
        since: Timestamp,
    },
    /// `kind` is a noun, such as `restore` or `deploy`.
    #[n(63)]
    OperationFailed {
        #[n(0)]
        kind: String,
        #[n(1)]
        error: String,
    },
    #[n(62)]
    PruneFailed {
        #[n(0)]
        error: String,
    },
    /// A voter is absent for maintenance, and has promised to be back by `until`.
    #[n(64)]
    Paused {
        #[n(0)]
        at: Location,
        #[n(1)]
        until: Timestamp,
    },
    /// The reporting node's copy of the volumes cannot restore the times before `before`, although it should.
    #[n(65)]
    HistoryLost {
        #[n(0)]
        before: Timestamp,
        #[n(1)]
        reason: String,
    },
    /// The billing hoster was excluded from the mesh, or leaves it.
    #[n(66)]
    HosterGone {
        #[n(0)]
        operator: String,
        #[n(1)]
        is_excluded: bool,
    },
    #[n(67)]
    CachePurged,
    /// A remote cache has accepted the app, and gets its TLS keys.
    #[n(68)]
    CacheAdded {
        #[n(0)]
        at: Location,
    },
    #[n(69)]
    CacheRemoved {
        #[n(0)]
        at: Location,
        #[n(1)]
        why: String,
    },
    /// `None` switches them off.
    #[n(14)]
    BackupsSet {
        #[n(0)]
        target: Option<String>,
    },
    #[n(15)]
    RestoredTo {
        #[n(0)]
        time: Timestamp,
        #[n(1)]
        volume: Option<String>,
        #[n(2)]
        previous: u64,
    },
    #[n(16)]
    Held {
        #[n(0)]
        operator: String,
        #[n(1)]
        statement: Signed<Takedown>,
    },
    #[n(17)]
    HoldLifted,
    #[n(18)]
    Refused {
        #[n(0)]
        operator: String,
        #[n(1)]
        statement: Signed<Takedown>,
    },
    #[n(19)]
    RefusalLifted {
        #[n(0)]
        operator: String,
    },
    #[n(20)]
    TerminationScheduled {
        #[n(0)]
        at: Timestamp,
    },
    #[n(21)]
    Terminated,
    /// To this billing hoster.
    #[n(22)]
    Transferred {
        #[n(0)]
        operator: String,
    },
    #[n(23)]
    OperatorAnnounced {
        #[n(0)]
        operator: OperatorId,
        #[n(1)]
        name: String,
        #[n(2)]
        from: Timestamp,
    },
}

impl Incident {
    /// An annotation whose key is this and a kind goes to the timeline, and is not kept.
    pub(in crate::cell) const PREFIX: &str = "event/";
    /// This annotation is kept, and each new value also goes to the timeline.
    pub const HEALTH_KEY: &str = "health/1";
    pub(in crate::cell) const FAULT_PROVEN: &str = "fault_proven";

    /// The event's published name.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::RolloutFailed { .. } => "rollout_failed",
            Self::Restarted => "restarted",
            Self::FaultProven(_) => Self::FAULT_PROVEN,
            Self::SetAside { .. } => "state_set_aside",
            Self::RateRose { .. } => "price_rose",
            Self::Resized { .. } => "resized",
            Self::BackupFailed { .. } => "backup_failed",
            Self::BackedUp { .. } => "backed_up",
            Self::OperationFailed { .. } => "operation_failed",
            Self::ArchiveGap { .. } => "archive_gap",
            Self::ArchiveBehind { .. } => "archive_behind",
            Self::HosterGone { .. } => "hoster_gone",
            Self::Paused { .. } => "paused",
            Self::CachePurged => "cache_purged",
            Self::CacheAdded { .. } => "cache_added",
            Self::CacheRemoved { .. } => "cache_removed",
            Self::HistoryLost { .. } => "history_lost",
            Self::PruneFailed { .. } => "prune_failed",
            Self::BackupsSet { .. } => "backups_set",
            Self::Restored { .. } | Self::RestoredTo { .. } => "restored",
            Self::VolumeImported { .. } | Self::AppImported => "imported",
            Self::OutOfMemory { .. } => "out_of_memory",
            Self::Health { .. } => "health",
            Self::VolumeFilling { .. } => "volume_filling",
            Self::RetentionSet { .. } => "retention_set",
            Self::HolderAdded { .. } => "shard_holder_added",
            Self::HolderRemoved { .. } => "shard_holder_removed",
            Self::BucketFilling { .. } => "bucket_filling",
            Self::VolumesRecovered { .. } => "volumes_recovered",
            Self::VolumeEmptied { .. } => "emptied",
            Self::SnapshotDeleted { .. } => "snapshot_deleted",
            Self::VolumeDeleted { .. } => "volume_deleted",
            Self::VolumeLoaded { .. } => "volume_loaded",
            Self::VolumesDiverged => "volumes_diverged",
            Self::Held { .. } => "held",
            Self::HoldLifted => "hold_lifted",
            Self::Refused { .. } => "refused",
            Self::RefusalLifted { .. } => "refusal_lifted",
            Self::TerminationScheduled { .. } => "termination_scheduled",
            Self::Terminated => "terminated",
            Self::Transferred { .. } => "transferred",
            Self::OperatorAnnounced { .. } => "operator_announced",
        }
    }

    /// What a node submits to record it.
    #[must_use]
    pub fn report(&self) -> HostAction {
        HostAction::Annotate { key: [Self::PREFIX, self.kind()].concat(), expected: 0, value: codec::encode(self) }
    }
}

impl Change {
    /// The kind of the incident that this carries, if it carries one.
    #[must_use]
    pub fn incident_kind(&self) -> Option<&str> {
        self.carried().map(|(kind, _)| kind)
    }

    /// Also `None` for a kind from a later version.
    #[must_use]
    pub fn incident(&self) -> Option<Incident> {
        let (kind, encoded) = self.carried()?;
        let incident = codec::decode("incident", &BASE64.decode(encoded.as_bytes()).ok()?).ok()?;
        // Apply looks only at the kind under which a node reports.
        (kind == Incident::FAULT_PROVEN || !matches!(incident, Incident::FaultProven(_))).then_some(incident)
    }

    pub(in crate::cell) fn carrying(at: Location, kind: &str, incident: &[u8]) -> Self {
        let note = Note::Crashed { service: Some(kind.into()), error: BASE64.encode(incident) };
        Self::Noted { by: Location { node: MARKER, ..at }, note }
    }

    pub(in crate::cell) fn carries(&self, kind: &str, incident: &[u8]) -> bool {
        self.carried().is_some_and(|it| it.0 == kind && it.1 == BASE64.encode(incident))
    }

    fn carried(&self) -> Option<(&str, &str)> {
        let Self::Noted { by, note: Note::Crashed { service: Some(kind), error } } = self else { return None };
        (by.node == MARKER).then_some((kind, error))
    }
}
