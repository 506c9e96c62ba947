//! Every acknowledged write is there, and nothing deleted returns.
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, future::join_all, stream};

use super::{Property, Violation};
use crate::pilot::{
    harness::retry,
    model::{App, DeletedApp},
    session::{QUERIES_AT_ONCE, Session},
    workload::{Depth, ledger::Ledger},
};

const READ_PATIENCE: Duration = Duration::from_secs(10);
/// Edges learn of a deletion within this time.
const DELETION_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default, PartialEq, Eq)]
struct Difference {
    lost: Vec<u64>,
    returned: Vec<u64>,
}

pub(super) async fn check(session: &mut Session<'_>) {
    check_rows(session, Depth::Recent).await;
    // An edge searches for an unknown app for seconds.
    let violations = join_all(session.model.deleted.iter().map(|app| check_deleted(session, app))).await;
    session.step.violations.extend(violations.into_iter().flatten());
}

/// Also runs the databases' integrity checks, and downloads every object.
pub(crate) async fn check_everything(session: &mut Session<'_>) {
    check_rows(session, Depth::Everything).await;
}

/// In the apps that can be read. [`check`] reports the others.
pub(crate) async fn count_lost_writes(session: &Session<'_>) -> usize {
    let differences = read_all(session, Depth::Recent).await.into_iter().filter_map(|(_, difference)| difference.ok());
    differences.map(|difference| difference.lost.len() + difference.returned.len()).sum()
}

async fn check_rows(session: &mut Session<'_>, depth: Depth) {
    let began = Instant::now();
    let is_down =
        |name: &str| session.model.app(name).is_ok_and(|app| !app.writer.record().history.has_served_since(began));
    let mut messages = Vec::new();
    for (app, difference) in read_all(session, depth).await {
        match difference {
            Ok(Difference { lost, returned }) => {
                messages.extend((!lost.is_empty()).then(|| format!("{app} lost the acknowledged rows {lost:?}")));
                messages.extend((!returned.is_empty()).then(|| format!("{app} has the deleted rows {returned:?}")));
            }
            // The availability check has reported it.
            Err(_) if is_down(&app) && !session.step.violations.is_empty() => {}
            Err(error) => messages.push(format!("{app} cannot be read: {error:#}")),
        }
    }
    session.step.violations.extend(messages.into_iter().map(|message| Property::Durability.violation(message)));
}

async fn read_all(session: &Session<'_>, depth: Depth) -> Vec<(String, anyhow::Result<Difference>)> {
    let read =
        async |app: &App| (app.name().to_owned(), retry(READ_PATIENCE, async || read(session, app, depth).await).await);
    stream::iter(session.model.serving()).map(read).buffered(QUERIES_AT_ONCE).collect().await
}

async fn read(session: &Session<'_>, app: &App, depth: Depth) -> anyhow::Result<Difference> {
    // Not the writer's edge, so that a stale route would show.
    let edge = session.cli().entrance(app.project.number + 1).edge;
    let before = app.writer.record().ledger.clone();
    let rows = app.endpoint.rows(&edge, depth).await?;
    Ok(rows.map(|rows| compare(&before, &rows, &app.writer.record().ledger)).unwrap_or_default())
}

/// The writer goes on during a read, so only what held both before and after it binds.
fn compare(before: &Ledger, rows: &BTreeSet<u64>, after: &Ledger) -> Difference {
    Difference {
        lost: before.present.intersection(&after.present).filter(|row| !rows.contains(row)).copied().collect(),
        returned: before.deleted.intersection(rows).copied().collect(),
    }
}

async fn check_deleted(session: &Session<'_>, app: &DeletedApp) -> Option<Violation> {
    let is_gone = async || {
        let edge = session.cli().entrance(0).edge;
        anyhow::ensure!(app.endpoint.release(&edge).await.is_err(), "{} was deleted, but serves at {edge}", app.name);
        Ok(())
    };
    retry(DELETION_MAX, is_gone).await.err().map(|error| Property::Durability.violation(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(present: &[u64], deleted: &[u64]) -> Ledger {
        let mut ledger = Ledger::default();
        ledger.present.extend(present);
        ledger.deleted.extend(deleted);
        ledger
    }

    #[test]
    fn only_writes_that_were_acknowledged_before_a_read_bind_it() {
        let before = ledger(&[1, 2], &[3]);
        for (story, rows, after, lost, returned) in [
            ("intact", &[1, 2][..], ledger(&[1, 2], &[3]), &[][..], &[][..]),
            ("a lost row", &[1], ledger(&[1, 2], &[3]), &[2], &[]),
            ("an empty database", &[], ledger(&[1, 2], &[3]), &[1, 2], &[]),
            ("a deleted row returns", &[1, 2, 3], ledger(&[1, 2], &[3]), &[], &[3]),
            ("an unacknowledged row", &[1, 2, 4], ledger(&[1, 2], &[3]), &[], &[]),
            ("an insert after the read", &[1, 2], ledger(&[1, 2, 4], &[3]), &[], &[]),
            ("a deletion during the read", &[1], ledger(&[1], &[3]), &[], &[]),
            ("a deletion after the read", &[1, 2], ledger(&[1], &[2, 3]), &[], &[]),
        ] {
            let expected = Difference { lost: lost.to_vec(), returned: returned.to_vec() };
            assert_eq!(compare(&before, &rows.iter().copied().collect(), &after), expected, "{story}");
        }
    }
}
