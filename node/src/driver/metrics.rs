//! Counts what passes through the driver: Raft events and disk operations.

use std::time::Instant;

use bocage_protocol::{
    notice::Notice,
    store::{self, BlockOp},
};
use prometheus_client::{
    metrics::{
        counter::Counter,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

#[derive(Clone, Debug)]
pub(super) struct Metrics {
    applied: Counter,
    leader_changes: Counter,
    quarantined: Counter,
    written: Counter,
    errors: Counter,
    syncs: Histogram,
    /// Of syncs that overlap, only the first is timed.
    syncing: Option<(BlockOp, Instant)>,
}

impl Metrics {
    pub(super) fn new() -> Self {
        let [applied, leader_changes, quarantined, written, errors] = std::array::from_fn(|_| Counter::default());
        let syncs = Histogram::new(exponential_buckets(0.000_5, 2.0, 14));
        Self { applied, leader_changes, quarantined, written, errors, syncs, syncing: None }
    }

    pub(super) fn register(self, registry: &mut Registry) {
        registry.register("bocage_raft_entries_applied", "Log entries applied", self.applied);
        registry.register("bocage_raft_leader_changes", "Times a replica learnt of a new leader", self.leader_changes);
        registry.register("bocage_raft_replicas_quarantined", "Replicas stopped as damaged", self.quarantined);
        registry.register("bocage_disk_written_bytes", "Bytes written to the segment store", self.written);
        registry.register("bocage_disk_errors", "Failed operations of the segment store", self.errors);
        registry.register("bocage_disk_sync_duration_seconds", "Time from request to end of an fsync", self.syncs);
    }

    pub(super) fn notice(&self, notice: &Notice) {
        match notice {
            Notice::Applied { .. } => self.applied.inc(),
            Notice::Leader { leader: Some(_), .. } => self.leader_changes.inc(),
            Notice::CellQuarantined { .. } => self.quarantined.inc(),
            _ => return,
        };
    }

    pub(super) fn submitted(&mut self, operation: &store::Output) {
        if let store::Output::Write { bytes, .. } = operation {
            self.written.inc_by(bytes.len() as u64);
        } else if let store::Output::Sync { op, .. } = operation {
            self.syncing.get_or_insert((*op, Instant::now()));
        }
    }

    pub(super) fn completed(&mut self, report: &store::Input) {
        let (store::Input::Done { op, .. } | store::Input::Failed { op, .. }) = report else { return };
        if let Some((_, began)) = self.syncing.take_if(|(timed, _)| timed == op) {
            self.syncs.observe(began.elapsed().as_secs_f64());
        }
        if matches!(report, store::Input::Failed { .. }) {
            self.errors.inc();
        }
    }
}
