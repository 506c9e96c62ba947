//! Chooses the backup and the archived changes that restore one moment. It never settles for another moment.

use std::io;

use bocage_backup::{Entry, EntryId, Kind, Listing, Reader};
use bocage_node::{
    backups::format::{EXTRAS, Extras, STATE, VOLUMES},
    settings::wall,
};
use bocage_protocol::{cell::Capture, codec, time::millis};
use bocage_task::bridge;
use bocage_volume::Span;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio_util::{
    io::{ReaderStream, StreamReader},
    task::AbortOnDropHandle,
};

use super::{label, unreadable};
use crate::{
    failure::{Exit, Failure},
    say,
    streams::{self, BUFFER_BYTES},
};

/// Batches of changes that a restore fetches ahead.
const AHEAD: usize = 4;

#[derive(Clone, Copy)]
pub(crate) enum When {
    Latest,
    At(u64),
    Backup(EntryId),
}

pub(crate) struct Point {
    reader: Reader,
    pub(crate) backup: Entry,
    /// The base of the volumes, and then their changes.
    volumes: Vec<Entry>,
    /// Where the replay stops, if that is before its end.
    pub(crate) until_ms: Option<u64>,
    pub(crate) time_ms: u64,
}

impl Point {
    pub(crate) async fn find(reader: Reader, when: When) -> Result<Self, Failure> {
        let backups = reader.list(Kind::Backup, ..).await?;
        let backup = choose(&backups, when)?.clone();
        if let (When::Latest, Some(other)) = (when, backups.entries.iter().rfind(|it| it.series != backup.series)) {
            let (time, id) = (say::time(other.time_ms), other.id);
            say::warning(format!("the app was created anew after {time}. For the one before it, add --backup {id}"));
        }
        let mut point = Self { reader, volumes: vec![backup.clone()], until_ms: None, time_ms: backup.time_ms, backup };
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
        Err(Failure::new(
            Exit::Failed,
            code,
            format!("backup {} reaches only to {}: {why}", point.backup.id, say::time(reached)),
        )
        .next(format!("restore that moment with {before}{after}")))
    }

    /// The time of the last batch that can matter. Another app's batches may lie between this one's.
    async fn horizon(&self, at: Option<u64>) -> Result<u64, Failure> {
        let Some(at) = at else { return Ok(u64::MAX) };
        Ok(self.reader.times(Kind::Journal).await?.into_iter().filter(|time| *time >= at).nth(64).unwrap_or(u64::MAX))
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.volumes.iter().map(|it| it.size_bytes).fold(0, u64::saturating_add)
    }

    pub(crate) async fn state(&self) -> Result<(Capture, Extras), Failure> {
        let capture = Capture::decode(&streams::read_all("state", self.open(STATE)).await?);
        let extras = codec::decode("secrets", &streams::read_all("secrets", self.open(EXTRAS)).await?);
        capture.and_then(|capture| Ok((capture, extras?))).map_err(|error| unreadable(&error))
    }

    /// The volumes are followed by their changes.
    pub(crate) fn open(&self, part: &'static str) -> bridge::Reader {
        let entries = if part == VOLUMES { self.volumes.clone() } else { vec![self.backup.clone()] };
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
        return Err(Failure::from(damage.error.clone()).next("choose another from `bocage backups list` with --backup"));
    }
    found.ok_or_else(|| {
        let what = match (when, backups.entries.first()) {
            (When::Backup(id), _) => format!("there is no backup {id}"),
            (When::At(at), Some(oldest)) => {
                format!("the oldest backup is from {}, after {}", say::time(oldest.time_ms), say::time_with_zone(at))
            }
            _ => "the repository has no finished backup".into(),
        };
        Failure::new(Exit::NotFound, "not-found", what).next("see what there is with `bocage backups list`")
    })
}

fn batches<'a>(journal: &'a Listing, backup: &Entry) -> Result<Vec<(Span, &'a Entry)>, Failure> {
    let own = journal.entries.iter().filter(|it| it.series == backup.series);
    let mut batches =
        own.map(|it| Ok((label(it)?.volumes.unwrap_or_default(), it))).collect::<Result<Vec<_>, Failure>>()?;
    batches.sort_by_key(|(span, _)| span.to.count);
    Ok(batches)
}

/// The batches that lead from `base` to the time `at` or as far as they go, and the time that they reach.
fn follow<T: Copy>(base: Span, batches: &[(Span, T)], at: Option<u64>) -> (Vec<T>, u64) {
    let (mut used, mut last) = (Vec::new(), base);
    for (span, batch) in batches {
        let extends = span.continues(last.to) || (span.to == last.to && span.until_ms > last.until_ms);
        if extends && at.is_none_or(|at| last.until_ms < at) {
            used.push(*batch);
            last = *span;
        }
    }
    (used, last.until_ms)
}

/// The times within the newest backup's window after which a batch is missing from the middle of a chain.
pub(crate) fn gaps(backups: &Listing, journal: &Listing) -> Result<Vec<u64>, Failure> {
    let Some(newest) = backups.entries.last() else { return Ok(Vec::new()) };
    let window_from_ms = wall().0.saturating_sub(millis(label(newest)?.window));
    let (batches, mut gaps, mut next_ms) = (batches(journal, newest)?, Vec::new(), u64::MAX);
    for backup in backups.entries.iter().rev().filter(|it| it.series == newest.series) {
        let Some(base) = label(backup)?.volumes.filter(|_| next_ms > window_from_ms) else { break };
        let reached = follow(base, &batches, None).1;
        gaps.extend(
            batches.iter().any(|(span, _)| reached < span.until_ms && span.until_ms < next_ms).then_some(reached),
        );
        next_ms = backup.time_ms;
    }
    Ok(gaps)
}

fn exact(ms: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(ms.cast_signed()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span((chain, from, to, until_ms): (u64, u64, u64, u64)) -> Span {
        let mut span = Span::default();
        (span.from.chain, span.to.chain, span.from.count, span.to.count, span.until_ms) =
            (chain, chain, from, to, until_ms);
        span
    }

    #[test]
    fn a_chain_skips_repeats_and_other_chains_and_stops_at_a_gap() {
        let spans =
            [(1, 0, 4, 9), (1, 4, 7, 20), (1, 4, 7, 20), (2, 7, 8, 25), (1, 7, 9, 30), (1, 9, 9, 40), (1, 10, 12, 50)];
        let batches: Vec<_> = spans.into_iter().map(span).zip(0..).collect();
        for (at, used, reached) in
            [(Some(10), &[][..], 10), (Some(11), &[1], 20), (Some(21), &[1, 4], 30), (None, &[1, 4, 5], 40)]
        {
            assert_eq!(follow(span((1, 5, 5, 10)), &batches, at), (used.to_vec(), reached), "{at:?}");
        }
    }
}
