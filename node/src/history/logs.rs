//! Copies apps' output to disk, as two rotating files of JSON lines per app.
//!
//! Two smaller files hold the [copies](super::log_copies) of other nodes' lines.
//! Requests never wait for it, and it does not sync. Readers add the lines that are only in memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_protocol::{id::CellId, time::Timestamp};
use bocage_task::{blocking, internal::Interval, lock};

use super::log_copies::Outbox;
use crate::{
    apps::Host,
    runtime::{LogLine, Logs, Stream},
    settings::wall,
};

/// Within the node's directory. It names the format.
const DIRECTORY: &str = "logs/1";
/// Each of an app's two log files.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Each of an app's two files of other nodes' lines.
const COPY_BYTES_MAX: u64 = 128 << 10;
/// All log files of a node. Beyond it the older files go first, and then the largest.
const LOGS_BYTES_MAX: u64 = 256 << 20;
/// The total is checked whenever this much has been written.
const CHECK_BYTES: u64 = 8 << 20;
const FLUSH: Duration = Duration::from_millis(100);
/// The files of an app that has left the node are deleted within this time.
const SWEEP: Duration = Duration::from_mins(10);

struct Writer {
    folder: PathBuf,
    output: Arc<Logs>,
    started: Timestamp,
    unchecked_bytes: u64,
    is_failing: bool,
}

pub(super) async fn run(host: &Host, output: &Arc<Logs>) {
    let writer = Arc::new(Mutex::new(Writer::new(&host.folder, output.clone())));
    let outbox = Outbox::default();
    let write = Interval::every(FLUSH).run(|| async {
        output.printed().await;
        let writer = writer.clone();
        outbox.add(blocking(move || lock(&writer).flush()).await);
    });
    let sweep = Interval::every(SWEEP).after(SWEEP).run(|| async {
        let hosted = host.apps.all().await.iter().filter(|app| !app.is_erased()).map(|app| app.cell).collect();
        host.meters.keep_only(&hosted);
        let folder = host.folder.clone();
        blocking(move || keep_only(&folder, &hosted)).await;
    });
    tokio::join!(write, sweep, outbox.run(host));
}

/// An app's lines in the node's `folder`, oldest first.
pub(crate) fn stored(folder: &Path, cell: CellId) -> Vec<LogLine> {
    read(paths(folder, cell))
}

/// The lines that other nodes have sent, in the order of their arrival.
pub(crate) fn copied(folder: &Path, cell: CellId) -> Vec<LogLine> {
    read(copy_paths(folder, cell))
}

pub(super) fn store_copies(folder: &Path, cell: CellId, lines: &[LogLine]) -> io::Result<()> {
    static UNCHECKED_BYTES: Mutex<u64> = Mutex::new(0);
    append(folder, copy_paths(folder, cell), COPY_BYTES_MAX, &encode(lines), &mut lock(&UNCHECKED_BYTES))
}

pub(crate) fn erase(folder: &Path, cell: CellId) -> io::Result<()> {
    paths(folder, cell)
        .iter()
        .chain(&copy_paths(folder, cell))
        .chain(&visit_paths(folder, cell))
        .filter(|path| path.exists())
        .try_for_each(fs::remove_file)
}

fn read(paths: [PathBuf; 2]) -> Vec<LogLine> {
    // The newer file first: a rotation in between then repeats lines, which are left out, and loses no recent ones.
    let [newer, older] = paths.map(|path| fs::read(path).unwrap_or_default());
    let is_repeated = older.starts_with(&newer);
    parse(&older).chain(parse(&newer).filter(|_| !is_repeated)).collect()
}

/// Skips what a crash has torn.
pub fn parse(file: &[u8]) -> impl Iterator<Item = LogLine> {
    file.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok())
}

/// The `lines` that `stored` lacks. Equal lines are counted, because an app may repeat one within a millisecond.
pub(crate) fn missing(mut lines: Vec<LogLine>, stored: &[LogLine]) -> Vec<LogLine> {
    let (oldest, mut counts) = (lines.iter().map(|line| line.at).min(), BTreeMap::<_, usize>::new());
    for line in stored.iter().filter(|line| oldest.is_some_and(|oldest| line.at >= oldest)) {
        *counts.entry(line.clone()).or_default() += 1;
    }
    lines.retain(|line| counts.get_mut(line).filter(|count| **count > 0).map(|count| *count -= 1).is_none());
    lines
}

impl Writer {
    fn new(folder: &Path, output: Arc<Logs>) -> Self {
        Self { folder: folder.into(), output, started: wall(), unchecked_bytes: CHECK_BYTES, is_failing: false }
    }

    /// Returns the new lines, even if the disk did not take them.
    fn flush(&mut self) -> Vec<LogLine> {
        let mut all = Vec::new();
        for (lines, dropped) in self.output.take_new() {
            let lines = self.unstored(lines, dropped);
            let Some(paths) = lines.first().map(|line| paths(&self.folder, line.instance.cell)) else { continue };
            let error = append(&self.folder, paths, FILE_BYTES_MAX, &encode(&lines), &mut self.unchecked_bytes).err();
            all.extend(lines);
            if !std::mem::replace(&mut self.is_failing, error.is_some())
                && let Some(error) = error
            {
                tracing::warn!(%error, "cannot store apps' logs");
            }
        }
        all
    }

    fn unstored(&self, mut lines: Vec<LogLine>, dropped: usize) -> Vec<LogLine> {
        let Some(first) = lines.first().cloned() else { return lines };
        let cell = first.instance.cell;
        if first.at < self.started {
            // The runner replays the output of a pod that outlived the last daemon.
            lines = missing(lines, &stored(&self.folder, cell));
        } else if dropped > 0 {
            let text = format!("bocage: {dropped} lines came too fast to be stored").into();
            lines.insert(0, LogLine { stream: Stream::Stderr, text, ..first });
        }
        lines
    }
}

pub(super) fn append(
    folder: &Path,
    [newer, older]: [PathBuf; 2],
    file_bytes_max: u64,
    bytes: &[u8],
    unchecked_bytes: &mut u64,
) -> io::Result<()> {
    *unchecked_bytes += bytes.len() as u64;
    if *unchecked_bytes >= CHECK_BYTES {
        *unchecked_bytes = bytes.len() as u64;
        // Own lines, copies and visits are counted separately.
        shrink(folder, LOGS_BYTES_MAX - 3 * CHECK_BYTES);
    }
    match newer.metadata() {
        Ok(file) if file.len() + bytes.len() as u64 > file_bytes_max => fs::rename(&newer, older)?,
        Ok(_) => {}
        Err(_) => fs::DirBuilder::new().recursive(true).mode(0o700).create(folder.join(DIRECTORY))?,
    }
    File::options().create(true).append(true).open(newer)?.write_all(bytes)
}

pub(super) fn encode(lines: &[impl serde::Serialize]) -> Vec<u8> {
    encode_by(lines, |line, bytes| serde_json::to_writer(bytes, line).expect("it is plain JSON"))
}

/// The line break comes first, so that a torn line does not spoil the next one.
pub(super) fn encode_by<T>(lines: &[T], write: impl Fn(&T, &mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in lines {
        bytes.push(b'\n');
        write(line, &mut bytes);
    }
    bytes
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.flush();
    }
}

fn paths(folder: &Path, cell: CellId) -> [PathBuf; 2] {
    ["jsonl", "old"].map(|extension| folder.join(format!("{DIRECTORY}/{cell}.{extension}")))
}

fn copy_paths(folder: &Path, cell: CellId) -> [PathBuf; 2] {
    ["copy", "old-copy"].map(|extension| folder.join(format!("{DIRECTORY}/{cell}.{extension}")))
}

pub(super) fn visit_paths(folder: &Path, cell: CellId) -> [PathBuf; 2] {
    ["access", "old-access"].map(|extension| folder.join(format!("{DIRECTORY}/{cell}.{extension}")))
}

fn files(folder: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder.join(DIRECTORY)).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn shrink(folder: &Path, bytes_max: u64) {
    let rank =
        |path: PathBuf| Some((path.extension()?.to_str()?.starts_with("old"), path.metadata().ok()?.len(), path));
    let mut total = 0;
    for (_, bytes, path) in files(folder).filter_map(rank).collect::<BTreeSet<_>>() {
        total += bytes;
        if total > bytes_max {
            let _ = fs::remove_file(path);
        }
    }
}

fn keep_only(folder: &Path, hosted: &BTreeSet<CellId>) {
    let cell = |path: &Path| path.file_stem()?.to_str()?.parse::<CellId>().ok();
    for path in files(folder).filter(|path| cell(path).is_some_and(|cell| !hosted.contains(&cell))) {
        let _ = fs::remove_file(path);
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::id::InstanceId;

    use super::*;
    use crate::runtime::LogSink as _;

    const QUIET: CellId = CellId([1; 32]);
    const CHATTY: CellId = CellId([2; 32]);
    const LATER: u64 = u64::MAX / 2;

    /// One life of a daemon.
    fn print(folder: &Path, cell: CellId, at: u64, texts: &[&str]) {
        let writer = Writer::new(folder, Arc::default());
        for text in texts {
            let instance = InstanceId { cell, number: 1 };
            writer.output.line(LogLine {
                at: Timestamp(at),
                instance,
                release: 1,
                stream: Stream::Stdout,
                text: (*text).into(),
            });
        }
    }

    fn texts(folder: &Path, cell: CellId) -> Vec<String> {
        stored(folder, cell).iter().map(|line| line.text.to_string()).collect()
    }

    #[test]
    fn a_torn_line_and_a_replay_lose_and_repeat_nothing() {
        let folder = tempfile::tempdir().unwrap();
        print(folder.path(), QUIET, 1, &["a", "a"]);
        File::options().append(true).open(&paths(folder.path(), QUIET)[0]).unwrap().write_all(b"\n{\"at\":\0").unwrap();
        print(folder.path(), QUIET, 1, &["a", "a", "a", "b"]);
        assert_eq!(texts(folder.path(), QUIET), ["a", "a", "a", "b"]);
    }

    #[test]
    fn a_chatty_app_is_bounded_and_loses_its_lines_first() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path();
        print(folder, QUIET, LATER, &["kept"]);
        for round in 0..45 {
            print(folder, CHATTY, LATER + round, &[&"x".repeat(200 << 10)]);
        }
        print(folder, CHATTY, LATER, &["burst"; 1_005]);
        assert!(files(folder).all(|path| path.metadata().unwrap().len() <= FILE_BYTES_MAX));
        assert_eq!(texts(folder, CHATTY)[25], "bocage: 5 lines came too fast to be stored");
        shrink(folder, 1 << 10);
        keep_only(folder, &[QUIET].into());
        assert_eq!((texts(folder, QUIET).len(), texts(folder, CHATTY).len()), (1, 0));
        keep_only(folder, &BTreeSet::new());
        assert_eq!(files(folder).count(), 0);
    }
}
