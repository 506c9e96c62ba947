//! Stores samples as JSON lines, in one file per app and day. It does not sync.
//!
//! An app keeps its newest files, whatever the date, so that no wrong clock deletes them at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use bocage_api::samples::{SAMPLES_KEPT, Sample, interval_ms};
use bocage_protocol::{id::CellId, time::millis};

use crate::history::logs;

/// Within the node's directory. It names the format.
const DIRECTORY: &str = "metrics/1";
pub(super) const DAY_MS: u64 = 86_400_000;
/// A week, and today.
const DAYS_MAX: usize = 8;
/// An app's samples of one day, from all its nodes. Further ones are dropped.
pub(super) const DAY_BYTES_MAX: u64 = 16 << 20;
/// The samples of all apps on a node. Beyond it the oldest days go first.
const SAMPLES_BYTES_MAX: u64 = 512 << 20;

fn directory(folder: &Path, cell: CellId) -> PathBuf {
    folder.join(DIRECTORY).join(cell.to_string())
}

fn path(folder: &Path, cell: CellId, day: u64) -> PathBuf {
    directory(folder, cell).join(format!("{day}.jsonl"))
}

fn days(directory: &Path) -> BTreeMap<u64, PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter_map(|path| Some((path.file_stem()?.to_str()?.parse().ok()?, path))).collect()
}

pub(super) fn append(folder: &Path, cell: CellId, samples: &[Sample]) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory(folder, cell))?;
    for same_day in samples.chunk_by(|one, next| one.time_ms / DAY_MS == next.time_ms / DAY_MS) {
        let (path, bytes) = (path(folder, cell, same_day[0].time_ms / DAY_MS), logs::encode(same_day));
        let mut file = File::options().create(true).append(true).open(path)?;
        if file.metadata()?.len() + bytes.len() as u64 <= DAY_BYTES_MAX {
            file.write_all(&bytes)?;
        }
    }
    Ok(())
}

/// Appends those of a day's samples that it lacks.
pub(super) fn merge(folder: &Path, cell: CellId, day: u64, mut samples: Vec<Sample>) -> io::Result<()> {
    let mut known: BTreeSet<_> =
        parse(&of_day(folder, cell, day)).map(|sample| (sample.time_ms, sample.node)).collect();
    samples.retain(|sample| sample.time_ms / DAY_MS == day && known.insert((sample.time_ms, sample.node.clone())));
    if samples.is_empty() { Ok(()) } else { append(folder, cell, &samples) }
}

pub(crate) fn of_day(folder: &Path, cell: CellId, day: u64) -> Vec<u8> {
    fs::read(path(folder, cell, day)).unwrap_or_default()
}

pub(super) fn newest_day(folder: &Path, cell: CellId) -> Option<u64> {
    days(&directory(folder, cell)).into_keys().next_back()
}

/// Skips what a crash has torn.
pub(super) fn parse(file: &[u8]) -> impl Iterator<Item = Sample> {
    file.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok())
}

/// Each node's samples in a window that ends now, summed over the window's interval.
pub(crate) fn read(folder: &Path, cell: CellId, now_ms: u64, window: Duration) -> Vec<Sample> {
    let interval_ms = interval_ms(window);
    let from_ms = now_ms.saturating_sub(millis(window.min(SAMPLES_KEPT))) / interval_ms * interval_ms;
    let mut sums = BTreeMap::<_, Sample>::new();
    for day in from_ms / DAY_MS..=now_ms / DAY_MS {
        let (file, mut seen) = (of_day(folder, cell, day), BTreeSet::new());
        let is_new = |sample: &Sample| sample.time_ms >= from_ms && seen.insert((sample.time_ms, sample.node.clone()));
        for sample in parse(&file).filter(is_new) {
            let (time_ms, node) = (sample.time_ms / interval_ms * interval_ms, sample.node.clone());
            let sum = sums.entry((time_ms, node.clone()));
            sum.or_insert_with(|| Sample { time_ms, node, ..Sample::default() }).extend(&sample);
        }
    }
    sums.into_values().collect()
}

pub(crate) fn erase(folder: &Path, cell: CellId) -> io::Result<()> {
    match fs::remove_dir_all(directory(folder, cell)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Deletes the files of apps that have left, and the oldest beyond the limits.
pub(super) fn sweep(folder: &Path, hosted: &BTreeSet<CellId>) {
    let remove = |path: &Path| {
        if let Err(error) = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
            tracing::debug!(%error, "cannot delete an app's metrics");
        }
    };
    let mut kept = BTreeSet::new();
    for app in fs::read_dir(folder.join(DIRECTORY)).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let cell = app.file_name().and_then(|name| name.to_str()?.parse().ok());
        if cell.is_some_and(|cell| !hosted.contains(&cell)) {
            remove(&app);
            continue;
        }
        let mut newest_first = days(&app).into_iter().rev();
        kept.extend(newest_first.by_ref().take(DAYS_MAX));
        newest_first.for_each(|(_, path)| remove(&path));
    }
    let mut total_bytes = 0;
    for (_, path) in kept.iter().rev() {
        total_bytes += path.metadata().map_or(0, |file| file.len());
        if total_bytes > SAMPLES_BYTES_MAX {
            remove(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use bocage_api::samples::{MINUTE_MS, ServiceUse};

    use super::*;

    const CELL: CellId = CellId([1; 32]);

    fn sample(node: &str, time_ms: u64) -> Sample {
        let used = ServiceUse { cpu_micros: 10, memory_bytes: time_ms / MINUTE_MS % 60, ..ServiceUse::default() };
        Sample { time_ms, node: node.into(), minutes: 1, services: [("web".into(), used)].into(), ..Sample::default() }
    }

    #[test]
    fn a_week_is_kept_and_each_minute_counts_once() {
        let home = tempfile::tempdir().unwrap();
        let (folder, end_ms) = (home.path(), 10 * DAY_MS);
        let samples: Vec<_> = (0..end_ms).step_by(600_000).map(|time_ms| sample("a", time_ms)).collect();
        append(folder, CELL, &samples).unwrap();
        append(folder, CELL, &samples[samples.len() - 2..]).unwrap();
        merge(folder, CELL, 9, vec![sample("a", 9 * DAY_MS), sample("b", end_ms - MINUTE_MS), sample("b", 0)]).unwrap();
        sweep(folder, &[CELL].into());
        assert!(days(&directory(folder, CELL)).into_keys().eq(2..10));

        let week = read(folder, CELL, end_ms, SAMPLES_KEPT);
        let (of_a, of_b): (Vec<_>, Vec<_>) = week.iter().partition(|sum| sum.node == "a");
        assert_eq!((of_a.len(), of_b.len()), (7 * 24, 1));
        let hour = ServiceUse { cpu_micros: 60, memory_bytes: 50, ..ServiceUse::default() };
        assert!(of_a.iter().all(|sum| sum.minutes == 6 && sum.services["web"] == hour));

        sweep(folder, &BTreeSet::new());
        assert_eq!(newest_day(folder, CELL), None);
    }

    #[test]
    fn a_stored_line_stays_readable() {
        let line = br#"{"time_ms":60000,"node":"a","minutes":1,"services":{"web":{"cpu_micros":10,"memory_bytes":1,"written_bytes":0}}}
{"time_ms":120000,"node":"a","minu"#;
        assert_eq!(parse(line).collect::<Vec<_>>(), [sample("a", MINUTE_MS)]);
    }
}
