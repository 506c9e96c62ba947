//! `bocage backups list`.

use std::{fmt::Write as _, time::Duration};

use bocage_backup::{Entry, Kind};
use bocage_client::{failure::Failure, invocation::Invocation, vault};
use serde::Serialize;

use super::Opened;
use crate::say::{self, Results as _};

#[derive(Serialize)]
struct Listed {
    target: String,
    backups: Vec<Backup>,
    damaged: Vec<String>,
    archived_until_ms: Option<u64>,
    restorable: Vec<Range>,
}

/// Every time in it can be restored with `--at`.
#[derive(Serialize)]
struct Range {
    from_ms: u64,
    until_ms: u64,
}

#[derive(Serialize)]
pub(super) struct Backup {
    id: String,
    app: String,
    kind: String,
    release: u64,
    time_ms: u64,
    size_bytes: u64,
    sent_bytes: u64,
}

impl Backup {
    pub(super) fn of(entry: &Entry) -> Result<Self, Failure> {
        let (label, Entry { id, time_ms, size_bytes, sent_bytes, .. }) = (vault::label(entry)?, entry.clone());
        Ok(Self {
            id: id.to_string(),
            app: label.app,
            kind: label.kind,
            release: label.release,
            time_ms,
            size_bytes,
            sent_bytes,
        })
    }

    pub(super) fn table(backups: &[Self]) -> String {
        let rows = backups.iter().map(|it| {
            [
                it.id.clone(),
                say::time(it.time_ms),
                say::printable(&it.app),
                it.release.to_string(),
                say::in_bytes(it.size_bytes),
                say::in_bytes(it.sent_bytes),
            ]
        });
        if backups.is_empty() {
            String::new()
        } else {
            say::table(["BACKUP", "TAKEN", "APP", "RELEASE", "SIZE", "SENT"], rows)
        }
    }
}

pub(super) async fn run(at: &Invocation, Opened { reader, target, .. }: Opened) -> Result<(), Failure> {
    let (listing, journal) = (vault::backups(&reader).await?, reader.list(Kind::Journal, ..).await?);
    let restorable = vault::restorable(&listing, &journal)?.into_iter();
    let listed = Listed {
        target,
        backups: listing.entries.iter().map(Backup::of).collect::<Result<_, _>>()?,
        damaged: listing.damaged.iter().chain(&journal.damaged).map(|it| it.error.to_string()).collect(),
        archived_until_ms: journal.entries.last().map(|entry| entry.time_ms),
        restorable: restorable.map(|range| Range { from_ms: *range.start(), until_ms: *range.end() }).collect(),
    };
    listed.damaged.iter().for_each(say::warning);
    at.say.result(&listed, |it| {
        let mut text = if it.backups.is_empty() {
            format!("{} has no finished backup.\n", it.target)
        } else {
            Backup::table(&it.backups)
        };
        if let Some(until) = it.archived_until_ms {
            let _ = writeln!(text, "\nChanges to the volumes are archived until {}.", say::time(until));
        }
        text + &describe(&it.restorable)
    });
    Ok(())
}

fn describe(ranges: &[Range]) -> String {
    let mut text = String::from(if ranges.is_empty() { "" } else { "\nTimes that --at can restore:\n" });
    for (number, range) in ranges.iter().enumerate() {
        let _ = writeln!(text, "  {} to {}", say::time(range.from_ms), say::time(range.until_ms));
        if let Some(next) = ranges.get(number + 1) {
            let length = Duration::from_secs((next.from_ms - range.until_ms).div_ceil(1_000));
            let _ = writeln!(text, "  then a gap of {}", say::duration(length));
        }
    }
    text
}
