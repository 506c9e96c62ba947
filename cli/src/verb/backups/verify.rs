//! `bocage backups verify`.

use bocage_backup::{Error, Kind};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
    vault,
};
use serde_json::json;

use super::Opened;
use crate::say::{self, Results as _};

/// Problems that `backups verify` prints.
const SHOWN_MAX: usize = 40;

pub(super) async fn run(at: &Invocation, Opened { reader, target, app, .. }: Opened) -> Result<(), Failure> {
    let recorded = match &app {
        Some((app, _)) => app.control.full_status(app.cell).await?.backups,
        None => None,
    };
    let (journal, backups) = (reader.list(Kind::Journal, ..).await?, vault::backups(&reader).await?);
    let mut problems: Vec<_> = backups.damaged.iter().chain(&journal.damaged).map(|it| it.error.to_string()).collect();
    let entries = [&backups.entries[..], &journal.entries].concat();
    // Only the app knows that the newest entries ever existed.
    if let Some(status) = recorded {
        let lost = status.last.filter(|last| backups.entries.iter().all(|it| it.id.to_string() != last.id));
        problems.extend(lost.map(|it| format!("the newest backup, {}, is missing", it.id)));
        let lost = status.archived_until_ms.filter(|until| entries.iter().all(|it| it.time_ms < *until));
        problems.extend(lost.map(|it| format!("the changes until {} are missing", say::time(it))));
    }
    problems.extend(
        vault::gaps(&backups, &journal)?.into_iter().map(|it| format!("changes after {} are missing", say::time(it))),
    );
    problems.extend(backups.entries.is_empty().then(|| "there is no finished backup".into()));
    let counts = format!(
        "{} and {} of changes",
        say::counted(backups.entries.len(), "backup"),
        say::counted(journal.entries.len(), "set")
    );
    at.say.step(format!("reading {counts}"));
    let mut intact = None;
    let errors = reader.verify(&entries).await?;
    let unlisted = backups.damaged.iter().chain(&journal.damaged).map(|damage| &damage.error);
    let archived = unlisted.chain(errors.iter().flatten()).find(|error| matches!(error, Error::Archived { .. }));
    for (entry, errors) in entries.iter().zip(&errors) {
        match (entry.kind, errors.first()) {
            (Kind::Backup, None) => intact = Some(entry),
            (Kind::Backup, Some(error)) => problems.push(format!("backup {}: {error}", entry.id)),
            (_, error) => problems.extend(error.map(|it| format!("changes until {}: {it}", say::time(entry.time_ms)))),
        }
    }
    if problems.is_empty() {
        let result = json!({ "target": target, "backups": backups.entries.len(), "changes": journal.entries.len() });
        at.say.result(&result, |_| format!("{counts} at {target} are intact.\n"));
        return Ok(());
    }
    let advice = if intact.is_some_and(|it| backups.entries.last().is_some_and(|last| it.id == last.id)) {
        "older backups expire as usual. If recent changes are affected: bocage backups now APP --full"
    } else {
        "if the app still runs: bocage backups now APP --full"
    };
    let advice = match archived {
        Some(error) => format!("{} Otherwise, {advice}", error.advice()),
        None => advice.into(),
    };
    let count = say::counted(problems.len(), "problem");
    problems.truncate(SHOWN_MAX);
    let intact = intact.map_or("no backup is intact".into(), |it| {
        format!("the newest intact backup is {} from {}", it.id, say::time(it.time_ms))
    });
    Err(Failure::new(Exit::Failed, "damaged", format!("{target} has {count}, and {intact}:\n{}", problems.join("\n")))
        .next(advice))
}
