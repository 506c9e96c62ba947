//! The data report of a bucket's replica.

use std::{
    fs::{self, File},
    io::{self, Write as _},
};

use bocage_api::copies::DISK_FULL;
use bocage_protocol::cell::{
    Description,
    data::{DataReport, DataState},
};
use bocage_task::blocking;

use super::{Buckets, INDEX_DISK_BYTES};

pub(crate) use bocage_api::copies::refuses_uploads;

/// A disk with less room is full. A refused upload leaves up to one batch of chunks unused.
const ROOM_BYTES_MIN: u64 = 2 * bocage_blob::CHUNK_BYTES_MAX as u64;

/// A full disk needs twice the room, so that the garbage of refused uploads does not make the report flap.
fn room_problem(room_bytes: u64, committed: Option<&DataReport>) -> Option<String> {
    let needed_bytes = if committed.is_some_and(refuses_uploads) { 2 * ROOM_BYTES_MIN } else { ROOM_BYTES_MIN };
    (room_bytes < needed_bytes).then(|| DISK_FULL.into())
}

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
        report.problem = match (&free_bytes, self.replica(app.cell)) {
            (Err(error), _) => Some(error.kind().to_string()),
            (Ok(_), Some(replica)) => {
                let room_bytes = blocking(move || replica.disk_room_bytes()).await;
                room_problem(room_bytes, app.data().unwrap_or_default().of(member.replica))
            }
            (Ok(_), None) => None,
        };
        (report.votes, report.free_bytes) = (member.votes, free_bytes.unwrap_or(0));
        (report.stored_bytes, report.missing_chunks) = (health.stored_bytes, health.missing_chunks);
        report.object_bytes = self.replica(app.cell).and_then(|it| it.object_bytes());
        let has_lost = self.replica(app.cell).is_some_and(|it| it.has_lost_snapshots());
        report.snapshot_problem = has_lost.then(|| "a damaged disk has lost its earlier snapshots".into());
        Some(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_full_before_it_refuses_a_chunk_and_until_it_has_room_to_spare() {
        let mut report = DataReport::default();
        for (room_mib, expected) in [(100, false), (9, false), (4, true), (0, true), (9, true), (16, false)] {
            report.problem = room_problem(room_mib << 20, Some(&report));
            assert_eq!(refuses_uploads(&report), expected, "{room_mib} MiB");
        }
    }
}
