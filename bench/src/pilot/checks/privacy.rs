//! The edge cache gives no visitor another's page, a private page twice, or the page of an earlier release.
use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use http::{HeaderName, header};

use super::Property;
use crate::{
    client::Client,
    pilot::{
        model::App,
        session::Session,
        workload::{Endpoint, LEDGER_PATH},
    },
};

/// In this order, each with the name that the app knows it by.
const VISITORS: [(HeaderName, &str, &str); 5] = [
    (header::COOKIE, "session=first", "session=first"),
    (header::COOKIE, "_ga=1", ANONYMOUS),
    (header::AUTHORIZATION, "Bearer second", "Bearer second"),
    (header::COOKIE, "_ga=2; session=third", "_ga=2; session=third"),
    (header::COOKIE, "_fbp=3", ANONYMOUS),
];
const ANONYMOUS: &str = "anonymous";

/// What `cli/tests/images/ledger.sh` says in a page.
#[derive(Debug)]
pub(in crate::pilot) struct Page {
    release: u64,
    /// No two responses of the app have the same.
    pub(in crate::pilot) id: String,
    visitor: String,
}

struct Visit<'a> {
    scope: &'a str,
    /// The value of the request's cookie or authorisation.
    sent: &'a str,
    /// What the app sees of that through the cache.
    visitor: &'a str,
}

pub(super) async fn check(session: &mut Session<'_>) {
    // After another violation, an app may be down or at another release.
    if !session.step.violations.is_empty() {
        return;
    }
    let mut errors = Vec::new();
    for app in session.model.cached() {
        errors.extend(check_app(session, app).await.with_context(|| app.name().to_owned()).err());
    }
    session.step.violations.extend(errors.into_iter().map(|error| Property::Privacy.violation(format!("{error:#}"))));
}

async fn check_app(session: &Session<'_>, app: &App) -> anyhow::Result<()> {
    let mut seen = BTreeSet::new();
    for node in session.cli().entrances() {
        for scope in ["public", "private"] {
            for (field, value, visitor) in VISITORS {
                let page = fetch(app, &node.edge, scope, (field, value)).await?;
                let is_repeated = !seen.insert(page.id.clone());
                judge(&page, &Visit { scope, sent: value, visitor }, app.project.release, is_repeated)?;
            }
        }
    }
    Ok(())
}

pub(in crate::pilot) async fn fetch(
    app: &App,
    edge: &str,
    scope: &str,
    (field, value): (HeaderName, &'static str),
) -> anyhow::Result<Page> {
    let Endpoint::Database { hostname } = &app.endpoint else { anyhow::bail!("only a database has pages") };
    let mut client = Client::new(edge, hostname).with_field(field, value);
    let response = client.get(&format!("{LEDGER_PATH}?page={scope}&utm_source=pilot")).await?;
    let text = String::from_utf8_lossy(response.body());
    ensure!(response.status().is_success(), "{}: {text}", response.status());
    let mut words = text.trim().splitn(3, ' ').map(str::to_owned);
    let mut word = || words.next().with_context(|| format!("{text:?} is no page"));
    Ok(Page { release: word()?.parse()?, id: word()?, visitor: word()? })
}

fn judge(page: &Page, visit: &Visit<'_>, release: u64, is_repeated: bool) -> anyhow::Result<()> {
    // A request that bypasses the cache, as just after a failover, keeps its ignored cookie.
    let visitor = if page.visitor == visit.sent { visit.sent } else { visit.visitor };
    let may_repeat = visit.scope == "public" && visitor == ANONYMOUS;
    ensure!(page.visitor == visitor, "{visitor} got the page of {}", page.visitor);
    ensure!(may_repeat || !is_repeated, "{visitor} got a private page that had been served before");
    ensure!(page.release == release, "{visitor} got a page of release {}, and not {release}", page.release);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_must_be_the_visitors_own_and_of_the_current_release() {
        let tracked = Visit { scope: "public", sent: "_ga=1", visitor: ANONYMOUS };
        let private = Visit { scope: "private", ..tracked };
        let signed_in = Visit { scope: "public", sent: "session=first", visitor: "session=first" };
        for (visit, made_for, release, is_repeated, is_right) in [
            (&tracked, ANONYMOUS, 2, true, true),
            (&tracked, ANONYMOUS, 3, false, false),
            (&tracked, "_ga=1", 2, false, true),
            (&tracked, "_ga=1", 2, true, false),
            (&tracked, "_fbp=3", 2, false, false),
            (&private, ANONYMOUS, 2, false, true),
            (&private, ANONYMOUS, 2, true, false),
            (&signed_in, "session=first", 2, false, true),
            (&signed_in, "session=first", 2, true, false),
            (&signed_in, ANONYMOUS, 2, false, false),
        ] {
            let page = Page { release: 2, id: "a".into(), visitor: made_for.into() };
            assert_eq!(judge(&page, visit, release, is_repeated).is_ok(), is_right, "{} got {page:?}", visit.sent);
        }
    }
}
