//! Stores apps' access logs beside their [output](super::logs), which bounds and erases both. They are never copied.

use std::{fs, path::Path, time::Duration};

use bocage_edge::internal::write_visit;
use bocage_protocol::id::CellId;
use bocage_task::{blocking, internal::Interval, lock};

use super::logs::{append, encode_by, visit_paths};
use crate::{
    apps::Host,
    traffic::{Meters, VISITS_PAGE_MAX, Visit},
};

/// Each of an app's two access log files.
const ACCESS_BYTES_MAX: u64 = 2 << 20;
const FLUSH: Duration = Duration::from_secs(1);

pub(super) async fn run(host: &Host) {
    let round = || async {
        host.meters.visited.notified().await;
        let (folder, meters) = (host.folder.clone(), host.meters.clone());
        blocking(move || flush(&folder, &meters, &mut lock(&meters.filing))).await;
    };
    Interval::every(FLUSH).run(round).await;
}

fn flush(folder: &Path, meters: &Meters, unchecked_bytes: &mut u64) {
    for (cell, visits) in meters.take_visits() {
        let lines = encode_by(&visits, write_visit);
        if let Err(error) = append(folder, visit_paths(folder, cell), ACCESS_BYTES_MAX, &lines, unchecked_bytes) {
            tracing::debug!(%error, %cell, "cannot store an access log");
        }
    }
}

/// The page that follows an ID, or else the newest. Readers take turns, which bounds their memory.
pub(crate) fn read(folder: &Path, meters: &Meters, cell: CellId, after: Option<u64>) -> Vec<Visit> {
    let mut filing = lock(&meters.filing);
    flush(folder, meters, &mut filing);
    let files = visit_paths(folder, cell).map(|path| fs::read(path).unwrap_or_default());
    let lines = files.iter().flat_map(|file| file.rsplit(|byte| *byte == b'\n'));
    let newest_first = lines.filter_map(|line| serde_json::from_slice::<Visit>(line).ok());
    let visits: Vec<_> = match after {
        Some(id) => newest_first.take_while(|it| it.id > id).collect(),
        None => newest_first.take(VISITS_PAGE_MAX).collect(),
    };
    visits.into_iter().rev().take(VISITS_PAGE_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_bounded_read_in_pages_and_erased() {
        let (home, meters, cell) = (tempfile::tempdir().unwrap(), Meters::default(), CellId::default());
        let folder = home.path();
        let visits: Vec<_> =
            (1..=5_000).map(|id| bocage_formats::fill!(Visit { id, path: "x".repeat(1_500) })).collect();
        for batch in visits.chunks(1_000) {
            append(folder, visit_paths(folder, cell), ACCESS_BYTES_MAX, &encode_by(batch, write_visit), &mut 0)
                .unwrap();
        }
        let ids = |after| read(folder, &meters, cell, after).into_iter().map(|it| it.id);
        assert!(ids(None).eq(4_001..=5_000) && ids(Some(0)).eq(3_001..=4_000) && ids(Some(3_500)).eq(3_501..=4_500));
        super::super::logs::erase(folder, cell).unwrap();
        assert_eq!(ids(None).len(), 0);
    }
}
