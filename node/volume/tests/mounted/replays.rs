//! Bases and change streams, loaded into a group or read offline.
use std::{fs, path::Path};

use bocage_volume::{Error, Export, Position, REPLAY_END, Replay, Result, Snapshot, Source, Span};
use tokio::io::AsyncReadExt;

use crate::{
    cluster::{Cluster, GROUP, MIB, listing, shell},
    history::{HOUR, moment, step},
};

/// A base after `FILES`, and the changes of `EDITS`. Never write it again: backups must stay readable.
const GOLDEN: &[u8] = include_bytes!("replay-1.bin");
const FILES: &str = r#"umask 022; mkdir -p a/b empty; seq 2000 > a/b/text; ln a/b/text hard; ln -s a/b/text soft
    mkfifo pipe
    truncate -s 8M sparse; echo end >> sparse; echo x > gone; chown -h 70:71 hard soft a; chmod 4750 hard; chmod 700 .
    python3 -c "import os; os.setxattr('hard', 'user.a', b'b')"; sync ."#;
const EDITS: &str = "rm gone; truncate -s 3000 hard; mv pipe a; find . -exec touch -hd @1234567.89 {} +; sync .";

impl Cluster {
    pub(crate) fn drain(&self, mut export: Export) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.run(export.read_to_end(&mut bytes)).unwrap();
        bytes
    }

    pub(crate) fn base(&self, index: u8, source: Source) -> (Span, Vec<u8>) {
        let (span, export) = self.run(self.client(index).base(GROUP, source)).unwrap();
        (span, self.drain(export))
    }

    fn changes(&self, index: u8, after: Position) -> Result<(Span, Vec<u8>)> {
        self.run(self.client(index).changes(GROUP, after)).map(|(span, export)| (span, self.drain(export)))
    }

    pub(crate) fn load(&self, streams: &[u8], until_ms: Option<u64>) -> Result<Snapshot> {
        self.run(self.client(0).load(GROUP, streams.chain(REPLAY_END), until_ms, None))
    }
}

fn extract(replay: &[u8], until_ms: Option<u64>) -> tempfile::TempDir {
    let into = tempfile::tempdir().unwrap();
    Replay::open(replay, until_ms, into.path()).unwrap().extract("data", &[], into.path()).unwrap();
    into
}

/// Without the header.
fn body(base: &[u8]) -> &[u8] {
    &base[20 + u32::from_le_bytes(base[16..20].try_into().unwrap()) as usize..]
}

#[test]
fn streams_from_different_replicas_restore_every_state() {
    let cluster = Cluster::new(3, 16 * MIB);
    let (writer, data) = cluster.attach(0, 1);
    cluster.keep_history(HOUR);
    let start = cluster.history(0).position;
    let (mut model, (mut span, mut replay)) = (vec![step(&data, 0)], cluster.base(1, Source::Now));
    model.extend((1..5).map(|number| step(&data, number)));
    cluster.run(writer.detach()).unwrap();
    let overlapping = cluster.changes(0, start).unwrap();
    let (idle, empty) = cluster.changes(2, overlapping.0.to).unwrap();
    assert!(overlapping.0.continues(span.to) && !idle.continues(idle.from) && cluster.history(2).position == idle.to);
    replay.extend([overlapping.1, empty].concat());
    let (_writer, data) = cluster.attach(1, 2);
    for index in 0..3 {
        model.push(step(&data, 5 + u64::from(index)));
        if index == 2 {
            cluster.run(cluster.client(0).empty(GROUP, "data")).unwrap();
        }
        let (next, stream) = cluster.changes(index, span.to).unwrap();
        assert!(next.continues(span.to) && next.from_ms <= span.until_ms);
        replay.extend(stream);
        span = next;
    }
    assert!(matches!(cluster.changes(0, span.to), Err(Error::NotFound(_))), "a swap ends the chain");
    for (time, expected) in &model {
        assert_eq!(&listing(extract(&replay, Some(*time)).path()), expected);
    }
    let other = Cluster::new(1, 4 * MIB);
    other.load(&replay, Some(model[6].0)).unwrap();
    assert_eq!(listing(&other.attach(0, 1).1), model[6].1);
}

#[test]
fn unchanged_data_gives_unchanged_bytes() {
    let mut cluster = Cluster::new(2, 16 * MIB);
    cluster.change(|desired| desired.volumes.extend([("logs".into(), 4 * MIB)]));
    cluster.keep_history(HOUR);
    let (writer, data) = cluster.attach(0, 1);
    shell(
        &data,
        &format!("for n in $(seq 50); do echo $n | tee -a both {}/$n; done", writer.path("logs").unwrap().display()),
    );
    shell(&data, FILES);
    cluster.run(writer.detach()).unwrap();
    let (time, (_, first)) = (moment(), cluster.base(0, Source::Now));
    cluster.run(cluster.client(0).restore_at(GROUP, time, None)).unwrap();
    for source in [Source::Now, Source::Local, Source::At(time)] {
        assert!(body(&cluster.base(1, source).1) == body(&first), "{source:?}");
    }
    let mut other = Cluster::new(1, MIB);
    other.change(|desired| desired.volumes.extend([("cache".into(), MIB), ("logs".into(), MIB)]));
    other.load(&first, None).unwrap();
    assert!(body(&other.base(0, Source::Now).1) == body(&first));
}

#[test]
fn a_failed_load_changes_nothing() {
    let mut cluster = Cluster::new(1, 16 * MIB);
    let (client, (_writer, data)) = (cluster.client(0), cluster.attach(0, 1));
    step(&data, 0);
    let ((span, base), (_, expected)) = (cluster.base(0, Source::Now), step(&data, 1));
    let check = |result: Result<Snapshot>, text: &str| {
        assert!(result.as_ref().is_err_and(|error| error.to_string().contains(text)), "{result:?}");
        assert_eq!(listing(&data), expected);
    };
    check(cluster.run(client.load(GROUP, &base[..], None, None)), "truncated");
    check(cluster.load(&base[..base.len() / 2], None), "truncated");
    check(cluster.load(&base[1..], None), "no header");
    check(cluster.load(&base, Some(span.until_ms + 1)), "lacks changes");
    check(cluster.run(client.load(GROUP, &base[..], None, Some("logs"))), r#"has the volumes ["data"]"#);
    cluster.change(|desired| desired.volumes.extend([("data".into(), MIB)]));
    check(cluster.load(&base, None), "needs at least 2 MiB, and the volume has 1 MiB");
}

#[test]
fn a_new_and_the_golden_replay_give_the_same_files() {
    let details = |root: &Path| {
        let script = r#"find . -printf '%p %T@\n' | sort; test $(stat -c %b sparse) -lt 999
            python3 -c "import os; print(os.getxattr('hard', 'user.a'))""#;
        listing(root) + &shell(root, script)
    };
    let cluster = Cluster::new(1, MIB);
    cluster.keep_history(HOUR);
    let (_writer, data) = cluster.attach(0, 1);
    shell(&data, FILES);
    let (span, base) = cluster.base(0, Source::Now);
    shell(&data, EDITS);
    let (new, expected) = ([base, cluster.changes(0, span.to).unwrap().1, REPLAY_END.into()].concat(), details(&data));
    for bytes in [&new, GOLDEN] {
        assert_eq!(details(extract(bytes, None).path()), expected);
        cluster.run(cluster.client(0).load(GROUP, bytes, None, None)).unwrap();
        assert_eq!(details(&cluster.attach(0, 1).1), expected);
    }

    let (into, mut archive) = (tempfile::tempdir().unwrap(), Vec::new());
    let replay = Replay::open(GOLDEN, None, into.path()).unwrap();
    replay.export("data", &mut archive).unwrap();
    assert!(archive == cluster.export(0, None) && replay.volumes()[0].size == MIB);
    for missing in ["gone", "../a", "soft/x"] {
        assert!(matches!(
            replay.extract("data", &["hard".into(), missing.into()], into.path()),
            Err(Error::NotFound(_))
        ));
    }
    replay.extract("data", &["/a/b/".into(), "./soft".into()], into.path()).unwrap();
    assert_eq!(shell(into.path(), "find * | sort | xargs"), "a a/b a/b/text soft");
    assert_eq!(fs::read(into.path().join("soft")).unwrap().len(), 3000);
}

mod slow {
    use super::*;
    use crate::cluster::{noise, write_synced};

    #[test]
    #[ignore = "slow"]
    fn a_backlog_comes_in_several_streams() {
        let cluster = Cluster::new(1, 256 * MIB);
        cluster.keep_history(HOUR);
        let ((_writer, data), (span, base)) = (cluster.attach(0, 1), cluster.base(0, Source::Now));
        (0..30).for_each(|seed| write_synced(data.join("file"), &noise(seed, 10 * MIB)).unwrap());
        let (time, (span, first)) = (moment(), cluster.changes(0, span.to).unwrap());
        assert!(span.until_ms < time && first.len() < 264 << 20);
        let replay = [base, first, cluster.changes(0, span.to).unwrap().1].concat();
        assert_eq!(listing(extract(&replay, Some(time)).path()), listing(&data));
    }
}
