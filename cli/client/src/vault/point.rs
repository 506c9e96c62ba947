//! Chooses the backup and the archived changes that restore one moment. It never settles for another moment.

use std::io;

use bocage_api::backup_format::{EXTRAS, Extras, STATE, VOLUMES};
use bocage_backup::{Entry, EntryId, Kind, Listing, Reader, internal::ReadPlan};
use bocage_protocol::{
    cell::Capture,
    codec::{self, Blob},
    internal::operation::ORDER_LASTS,
};
use bocage_task::bridge;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio_util::{
    io::{ReaderStream, StreamReader},
    task::AbortOnDropHandle,
};

use super::{
    backups,
    chain::{batches, follow},
    label, unreadable,
};
use crate::{
    failure::{Exit, Failure},
    say,
    streams::{self, BUFFER_BYTES},
};

/// Batches of changes that a restore fetches ahead.
const AHEAD: usize = 4;

#[derive(Clone, Copy)]
pub enum When {
    Latest,
    At(u64),
    Backup(EntryId),
}

pub struct Point {
    reader: Reader,
    pub backup: Entry,
    /// The base of the volumes, and then their changes.
    volumes: Vec<Entry>,
    /// Where the replay stops, if that is before its end.
    pub until_ms: Option<u64>,
    pub time_ms: u64,
    /// Further roots that the target's certificate needs.
    pub roots: Option<Blob>,
}

impl Point {
    pub async fn find(reader: Reader, when: When) -> Result<Self, Failure> {
        let backups = backups(&reader).await?;
        let backup = choose(&backups, when)?.clone();
        if let (When::Latest, Some(other)) = (when, backups.entries.iter().rfind(|it| it.series != backup.series)) {
            let (time, id) = (say::time(other.time_ms), other.id);
            say::warning(format!("the app was created anew after {time}. For the one before it, add --backup {id}"));
        }
        let mut point = Self {
            reader,
            volumes: vec![backup.clone()],
            until_ms: None,
            time_ms: backup.time_ms,
            backup,
            roots: None,
        };
        let (base, at) = match (label(&point.backup)?.volumes, when) {
            (Some(base), When::At(at)) => (base, Some(at)),
            (Some(base), When::Latest) => (base, None),
            (None, _) | (_, When::Backup(_)) => return Ok(point),
        };
        let journal = point.reader.list(Kind::Journal, base.until_ms..=point.horizon(at).await?).await?;
        let batches = batches(&journal, &point.backup)?;
        let (used, reached) = follow(base, &batches, at);
        point.volumes.extend(used.into_iter().cloned());
        (point.until_ms, point.time_ms) = (at, at.unwrap_or(reached));
        let damage = journal.damaged.iter().find(|it| it.time_ms > reached);
        let has_gap = batches.iter().any(|(span, _)| span.until_ms > reached);
        if at.map_or(damage.is_none() && !has_gap, |at| at <= reached) {
            return Ok(point);
        }
        let next = backups.entries.iter().find(|it| it.time_ms > point.time_ms && it.series == point.backup.series);
        if let Some(next) = next
            && label(next)?.volumes.is_some_and(|it| it.from_ms <= point.time_ms)
        {
            // Nothing was written between the wanted time and that backup. Its release and secrets may be newer.
            return Ok(Self { volumes: vec![next.clone()], until_ms: None, ..point });
        }
        let (code, why) = match damage {
            Some(damage) => ("damaged", damage.error.to_string()),
            None if has_gap || next.is_some() => {
                ("not-covered", "the changes after that are missing or have expired".into())
            }
            None => ("not-covered", "the app wrote nothing after that, or that is not archived yet".into()),
        };
        let before = if point.volumes.len() == 1 {
            format!("--backup {}", point.backup.id)
        } else {
            format!("--at {}", exact(reached))
        };
        let after = next.map(|it| format!(", or the next backup with --backup {}", it.id)).unwrap_or_default();
        let may_arrive = damage.is_none() && !has_gap && next.is_none();
        let wait = if may_arrive { "if the app is running, try again in a minute. Otherwise " } else { "" };
        Err(Failure::new(
            Exit::Failed,
            code,
            format!("backup {} reaches only to {}: {why}", point.backup.id, say::time(reached)),
        )
        .next(format!("{wait}restore that moment with {before}{after}")))
    }

    /// A warning, if the data was written under a later release than the one that the backup holds.
    pub async fn newer_release(&self) -> Result<Option<String>, Failure> {
        let held = label(&self.backup)?.release;
        let mut later = Vec::new();
        for entry in &self.volumes {
            let label = label(entry)?;
            // An entry of release 0.3.0 only shows that the deploy came after its start.
            let deployed_ms = label.deployed_ms.or(label.volumes.map(|span| span.from_ms)).unwrap_or(0);
            later.extend((label.release > held && deployed_ms <= self.time_ms).then_some((label.release, deployed_ms)));
        }
        let (Some((_, first_ms)), Some(&(newest, _))) = (later.first(), later.last()) else { return Ok(None) };
        let before = if *first_ms > self.backup.time_ms {
            format!("--at {}", exact(first_ms - 1))
        } else {
            format!("--backup {}", self.backup.id)
        };
        let all = backups(&self.reader).await?.entries;
        let holds_newest = |entry: &&Entry| {
            entry.series == self.backup.series && label(entry).is_ok_and(|label| label.release == newest)
        };
        let after = match all.iter().find(holds_newest) {
            Some(entry) => format!("restore --backup {} from {}", entry.id, say::time(entry.time_ms)),
            None => "deploy it again afterwards, because no backup holds it".into(),
        };
        Ok(Some(format!(
            "release {newest} may have migrated this data, but the backup holds release {held}.\n\
             For the data of release {held}, restore {before}. For release {newest}, {after}."
        )))
    }

    /// The number of the release that last wrote the data.
    pub fn writing_release(&self) -> Result<u64, Failure> {
        let labels = self.volumes.iter().map(label).collect::<Result<Vec<_>, _>>()?;
        let deployed = labels.iter().filter(|label| label.deployed_ms.is_none_or(|at| at <= self.time_ms));
        Ok(deployed.map(|label| label.release).max().unwrap_or(label(&self.backup)?.release))
    }

    /// The time of the last batch that can matter. Another app's batches may lie between this one's.
    async fn horizon(&self, at: Option<u64>) -> Result<u64, Failure> {
        let Some(at) = at else { return Ok(u64::MAX) };
        Ok(self.reader.times(Kind::Journal).await?.into_iter().filter(|time| *time >= at).nth(64).unwrap_or(u64::MAX))
    }

    pub fn size_bytes(&self) -> u64 {
        self.volumes.iter().map(|it| it.size_bytes).fold(0, u64::saturating_add)
    }

    pub async fn state(&self) -> Result<(Capture, Extras), Failure> {
        let capture = Capture::decode(&streams::read_all("state", self.open(STATE)).await?);
        let extras = codec::decode("secrets", &streams::read_all("secrets", self.open(EXTRAS)).await?);
        capture.and_then(|capture| Ok((capture, extras?))).map_err(|error| unreadable(&error))
    }

    /// The volumes are followed by their changes.
    fn entries(&self, part: &str) -> Vec<Entry> {
        if part == VOLUMES { self.volumes.clone() } else { vec![self.backup.clone()] }
    }

    /// With which a node reads the part itself.
    pub async fn plan(&self, part: &str) -> Result<ReadPlan, Failure> {
        let mut plan = ReadPlan::new(&self.reader, &self.entries(part), part, ORDER_LASTS).await?;
        plan.roots = self.roots.as_deref().map(<[u8]>::to_vec);
        Ok(plan)
    }

    pub fn open(&self, part: &'static str) -> bridge::Reader {
        let entries = self.entries(part);
        let reader = self.reader.clone();
        let opened = stream::iter(entries).map(move |entry| {
            let reader = reader.clone();
            AbortOnDropHandle::new(tokio::spawn(async move {
                let mut stream = BufReader::new(reader.read(&entry, part).await?);
                stream.fill_buf().await?;
                io::Result::Ok(ReaderStream::with_capacity(stream, BUFFER_BYTES))
            }))
        });
        Box::pin(StreamReader::new(opened.buffered(AHEAD).map(|joined| joined?).try_flatten()))
    }
}

fn choose(backups: &Listing, when: When) -> Result<&Entry, Failure> {
    let fits = |id, time_ms| match when {
        When::Latest => true,
        When::At(at) => time_ms <= at,
        When::Backup(wanted) => id == wanted,
    };
    let found = backups.entries.iter().rfind(|it| fits(it.id, it.time_ms));
    let damage = backups.damaged.iter().rfind(|it| fits(it.id, it.time_ms));
    if let Some(damage) = damage.filter(|damage| found.is_none_or(|it| it.time_ms <= damage.time_ms)) {
        return Err(Failure::from(damage.error.clone())
            .next("choose another from `bocage backups list APP_OR_URL` with --backup"));
    }
    found.ok_or_else(|| {
        let what = match (when, backups.entries.first()) {
            (When::Backup(id), _) => format!("there is no backup {id}"),
            (When::At(at), Some(oldest)) => {
                format!("the oldest backup is from {}, after {}", say::time(oldest.time_ms), say::time_with_zone(at))
            }
            _ => "the repository has no finished backup".into(),
        };
        Failure::new(Exit::NotFound, "not-found", what).next("see what there is with `bocage backups list APP_OR_URL`")
    })
}

fn exact(ms: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(ms.cast_signed()).unwrap_or_default()
}
