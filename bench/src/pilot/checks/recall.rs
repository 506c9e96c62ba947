//! No backup disappears before its time, and a restore yields the rows of its moment.
use std::{collections::BTreeSet, time::Duration};

use super::{Property, Violation};
use crate::pilot::{
    backups::{self, Listing, Moment},
    harness::retry,
    model::App,
    session::Session,
};

/// An app may be electing a leader.
const LIST_PATIENCE: Duration = Duration::from_secs(15);

pub(super) async fn check(session: &mut Session<'_>) {
    let mut listings = Vec::new();
    for app in session.model.backed_up() {
        let listing = retry(LIST_PATIENCE, async || backups::list(session, app).await).await;
        listings.push((app.name().to_owned(), listing));
    }
    for (name, listing) in listings {
        let known = session.model.app_mut(&name).ok().and_then(|app| app.backups.as_mut());
        let problem = match (listing, known) {
            (Ok(listing), Some(known)) => compare_listing(known, listing),
            (Ok(_), None) => None,
            (Err(error), _) => Some(format!("cannot list its backups: {error:#}")),
        };
        session.step.violations.extend(problem.map(|problem| Property::Recall.violation(format!("{name} {problem}"))));
    }
}

/// Downloads all that every app's target holds.
pub(crate) async fn verify_all(session: &Session<'_>) -> anyhow::Result<()> {
    for app in session.model.backed_up() {
        verify(session, app).await?;
    }
    Ok(())
}

pub(crate) async fn verify(session: &Session<'_>, app: &App) -> Result<(), Violation> {
    let verified = session.cli().tenant(app.tenant, &["backups", "verify", app.name()]).run().await;
    verified.map(drop).map_err(|error| Property::Recall.violation(format!("{error:#}")))
}

pub(crate) fn judge_rows(app: &str, moment: &Moment, rows: &BTreeSet<u64>) -> Result<(), Violation> {
    let lacking: Vec<_> = moment.expected.required.difference(rows).collect();
    let surplus: Vec<_> = rows.difference(&moment.expected.possible).collect();
    if lacking.is_empty() && surplus.is_empty() {
        return Ok(());
    }
    let message = format!("{app}, restored with {}, lacks the rows {lacking:?} and has {surplus:?} too", moment.flag);
    Err(Property::Recall.violation(message))
}

/// Adds the new backups to those that are known, and returns what is wrong.
fn compare_listing(known: &mut BTreeSet<String>, listing: Listing) -> Option<String> {
    let listed: BTreeSet<_> = listing.backups.into_iter().map(|backup| backup.id).collect();
    let lost: Vec<_> = known.difference(&listed).cloned().collect();
    known.extend(listed);
    if !lost.is_empty() {
        return Some(format!("lost the backups {lost:?}"));
    }
    listing.damaged.first().map(|damage| format!("has a damaged backup: {damage}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pilot::workload::timeline::Expected;

    #[test]
    fn a_backup_that_was_listed_stays_listed() {
        let mut known = BTreeSet::new();
        for (ids, damaged, is_right) in [
            (&["a"][..], &[][..], true),
            (&["a", "b"], &[], true),
            (&["b", "c"], &[], false),
            (&["a", "b", "c"], &["d is truncated"], false),
        ] {
            let backups: Vec<_> = ids.iter().map(|id| json!({ "id": id })).collect();
            let listing = json!({ "backups": backups, "damaged": damaged, "restorable": [] });
            let problem = compare_listing(&mut known, serde_json::from_value(listing).unwrap());
            assert_eq!(problem.is_none(), is_right, "{ids:?}: {problem:?}");
        }
    }

    #[test]
    fn a_restore_has_the_required_rows_and_only_possible_ones() {
        let expected = Expected { required: [1].into(), possible: [1, 2].into() };
        let moment = Moment { flag: String::new(), expected };
        for (rows, is_right) in [(&[1][..], true), (&[1, 2], true), (&[2], false), (&[1, 3], false)] {
            assert_eq!(judge_rows("shop", &moment, &rows.iter().copied().collect()).is_ok(), is_right, "{rows:?}");
        }
    }
}
