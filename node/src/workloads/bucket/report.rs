//! The data report of a bucket's replica.

use std::{
    fs::{self, File},
    io::{self, Write as _},
};

use bocage_protocol::cell::{
    Description,
    data::{DataReport, DataState},
};
use bocage_task::blocking;

use super::{Buckets, INDEX_DISK_BYTES};

impl Buckets {
    pub(super) async fn data_report(&self, app: &Description) -> Option<DataReport> {
        let member = app.members.iter().rfind(|it| it.node == self.host.apps.me).filter(|_| app.removed.is_none())?;
        let (health, is_complete) = (self.health(app.cell).unwrap_or_default(), self.has_objects_of(app));
        let directory = self.bucket_path(app.cell);
        let free_bytes = blocking(move || {
            // A write that fails makes the replica incomplete, so only then is the disk in doubt.
            if !is_complete {
                fs::create_dir_all(&directory)?;
                let mut probe = File::create(directory.join("probe"))?;
                probe.write_all(b"\n")?;
                probe.sync_data()?;
            }
            io::Result::Ok(rustix::fs::statvfs(&directory).map(|it| it.f_bavail * it.f_frsize)?)
        })
        .await;
        let mut report = DataReport::default();
        report.state = match &free_bytes {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => DataState::Full,
            Err(_) => DataState::Failed,
            Ok(_) if health.is_full => DataState::Full,
            Ok(_) if is_complete => DataState::Current,
            Ok(_) if member.votes => DataState::Behind,
            Ok(_) => DataState::Copying,
        };
        let expected = app.policy.replica.disk_bytes.saturating_sub(INDEX_DISK_BYTES).max(1);
        report.copied_permille = (health.stored_bytes.saturating_mul(1_000) / expected).min(1_000) as u32;
        report.problem = free_bytes.as_ref().err().map(|error| error.kind().to_string());
        (report.votes, report.free_bytes) = (member.votes, free_bytes.unwrap_or(0));
        (report.stored_bytes, report.missing_chunks) = (health.stored_bytes, health.missing_chunks);
        report.object_bytes = self.replica(app.cell).and_then(|it| it.object_bytes());
        let has_lost = self.replica(app.cell).is_some_and(|it| it.has_lost_snapshots());
        report.snapshot_problem = has_lost.then(|| "a damaged disk has lost its earlier snapshots".into());
        Some(report)
    }
}
