//! Every command has had its whole effect, or none: each tenant has exactly the model's apps, at the model's releases.
use std::time::Duration;

use anyhow::ensure;
use serde::Deserialize;

use super::Property;
use crate::pilot::{
    harness::{
        cli::{TENANTS, Tenant},
        retry,
    },
    model::App,
    session::Session,
};

/// Lists and routes spread by gossip.
const SPREAD_MAX: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
struct Listed {
    app: String,
}

pub(super) async fn check(session: &mut Session<'_>) {
    // An app that is down would only repeat the other checks' findings, slowly.
    if !session.step.violations.is_empty() {
        return;
    }
    let mut results = Vec::new();
    for tenant in TENANTS {
        results.push(retry(SPREAD_MAX, async || check_list(session, tenant).await).await);
    }
    for app in session.model.serving() {
        results.push(retry(SPREAD_MAX, async || check_release(session, app).await).await);
    }
    let errors = results.into_iter().filter_map(Result::err);
    session.step.violations.extend(errors.map(|error| Property::Completion.violation(format!("{error:#}"))));
}

async fn check_list(session: &Session<'_>, tenant: Tenant) -> anyhow::Result<()> {
    let expected: Vec<_> =
        session.model.apps.iter().filter(|app| app.tenant == tenant).flat_map(|app| app.project.apps()).collect();
    // A tenant that has never deployed has no key.
    if expected.is_empty() && session.model.deleted.iter().all(|app| app.tenant != tenant) {
        return Ok(());
    }
    let listed: Vec<Listed> = session.cli().tenant(tenant, &["apps"]).query().await?;
    compare_lists(listed.iter().map(|listed| &*listed.app).collect(), expected.iter().map(String::as_str).collect())
}

fn compare_lists(mut listed: Vec<&str>, mut expected: Vec<&str>) -> anyhow::Result<()> {
    listed.sort_unstable();
    expected.sort_unstable();
    ensure!(listed == expected, "a tenant has the apps {listed:?}, and should have {expected:?}");
    Ok(())
}

async fn check_release(session: &Session<'_>, app: &App) -> anyhow::Result<()> {
    let expected = app.project.release;
    if let Some(served) = app.endpoint.release(&session.cli().entrance(app.project.number).edge).await? {
        ensure!(served == expected, "{} serves release {served}, and should serve {expected}", app.name());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_has_each_app_once_and_no_other() {
        for (listed, is_right) in [
            (&["shop", "blog"][..], true),
            (&["blog"], false),
            (&["blog", "shop", "shop"], false),
            (&["blog", "half-made", "shop"], false),
        ] {
            assert_eq!(compare_lists(listed.to_vec(), vec!["blog", "shop"]).is_ok(), is_right, "{listed:?}");
        }
    }
}
