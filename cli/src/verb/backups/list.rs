//! `bocage backups list`.

use std::fmt::Write as _;

use bocage_backup::{Entry, Kind};
use serde::Serialize;

use super::Opened;
use crate::{failure::Failure, invocation::Invocation, say, vault};

#[derive(Serialize)]
struct Listed {
    target: String,
    backups: Vec<Backup>,
    damaged: Vec<String>,
    archived_until_ms: Option<u64>,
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
    let (listing, changes) = tokio::try_join!(reader.list(Kind::Backup, ..), reader.times(Kind::Journal))?;
    let listed = Listed {
        target,
        backups: listing.entries.iter().map(Backup::of).collect::<Result<_, _>>()?,
        damaged: listing.damaged.iter().map(|it| it.error.to_string()).collect(),
        archived_until_ms: changes.last().copied(),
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
        text
    });
    Ok(())
}
