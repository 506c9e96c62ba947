//! Each app has a payer or a notice: a member of the mesh can invoice its tenant, or the tenant is told that none can.
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::Deserialize;

use super::Property;
use crate::{
    demo::Node,
    pilot::{
        harness::{cli::Tenant, retry},
        model::App,
        session::Session,
    },
};

const NOTICE: &str = "bocage contract transfer";
const NOTICE_PATIENCE: Duration = Duration::from_mins(1);

#[derive(Deserialize)]
struct Invite {
    token: String,
}

#[derive(Deserialize)]
struct Login {
    tenant: String,
}

#[derive(Deserialize)]
struct Contract {
    /// `None`: each operator invoices the tenant.
    billing_hoster: Option<String>,
}

pub(crate) async fn check(session: &Session<'_>) -> anyhow::Result<()> {
    for app in session.model.serving() {
        let is_settled = async || {
            let Some(hoster) = hoster_of(session, app).await? else { return Ok(()) };
            let (is_member, summary) = (session.mesh.node(&hoster).is_ok(), session.status(app).await?.health.summary);
            ensure!(is_member != summary.contains(NOTICE), "its billing hoster is {hoster}, and it says: {summary}");
            Ok(())
        };
        let settled = retry(NOTICE_PATIENCE, is_settled).await;
        settled.map_err(|error| Property::Payment.violation(format!("{}: {error:#}", app.name())))?;
    }
    Ok(())
}

/// Makes the node's operator the billing hoster of all of the tenant's apps. Returns the tenant's id.
pub(crate) async fn become_customer(session: &Session<'_>, tenant: Tenant, node: &Node) -> anyhow::Result<String> {
    let cli = session.cli();
    let invite = cli.operator(node, &["tenant", "invite"]).run().await?;
    let Invite { token } = serde_json::from_str(&invite).context("cannot parse the invite")?;
    let login: Login = serde_json::from_str(&cli.tenant(tenant, &["login", &token]).run().await?)?;
    cli.tenant(tenant, &["contract", "transfer"]).run().await?;
    for app in session.model.serving().filter(|app| app.tenant == tenant) {
        let hoster = hoster_of(session, app).await?;
        ensure!(hoster.as_ref() == Some(&node.operator), "{} is billed by {hoster:?} after its transfer", app.name());
    }
    Ok(login.tenant)
}

async fn hoster_of(session: &Session<'_>, app: &App) -> anyhow::Result<Option<String>> {
    let contract: Contract = session.cli().tenant(app.tenant, &["contract", "show", app.name()]).query().await?;
    Ok(contract.billing_hoster)
}
