//! Signs an app's billing terms: its current voters, its budget and the hoster who invited the tenant.

use std::time::Duration;

use bocage_api::{access::Access, words::Code};
use bocage_billing::text::percent;
use bocage_protocol::{
    cell::billing::{Clauses, Mandate, Sponsorship, Terms},
    codec,
};
use http::Method;

use crate::{
    authority::Owned,
    control,
    failure::{Exit, Failure},
    logins,
    old_nodes::explain_old_node,
    say::{self, Say},
    tenant::Tenant,
};

/// The signed terms, if any, and a draft of the next.
pub async fn read(Owned { control, cell, .. }: &Owned) -> Result<(Option<Terms>, Terms), Failure> {
    control::decode(&control.octets(&format!("/v1/cells/{cell}/terms")).await.map_err(explain_old_node)?)
}

/// The contract of the tenant's login to this mesh.
pub async fn of_login(tenant: &Tenant, control: &control::Control) -> Result<Option<Sponsorship>, Failure> {
    let mut logins = logins::available();
    logins.retain(|login| login.tenant == tenant.id());
    if logins.is_empty() {
        return Ok(None);
    }
    let mesh = control.status().await?.mesh;
    Ok(logins.into_iter().find(|it| it.access.mesh.to_string() == mesh).and_then(|it| it.sponsorship))
}

/// Does nothing if the terms stay the same.
pub async fn amend(app: &Owned, change: impl FnOnce(&mut Terms)) -> Result<(), Failure> {
    let (Owned { tenant, control, cell }, (current, mut terms)) = (app, read(app).await?);
    if terms.sponsorship.is_none() {
        terms.sponsorship = of_login(tenant, control).await?;
    }
    change(&mut terms);
    if current.as_ref() == Some(&terms) {
        return Ok(());
    }
    let terms = Terms { cell: *cell, serial: terms.serial.saturating_add(1), ..terms };
    let lineage = tenant.key.lineage().expect("a tenant's key file has a genesis");
    let mandate = Mandate { tenant: lineage, terms: bocage_protocol::identity::Signed::seal(&tenant.key.keys, &terms) };
    control.call(Method::POST, &format!("/v1/cells/{cell}/mandate"), codec::encode(&mandate).0).await.map(drop)
}

/// Gives a tier that has no budget its main app's, so that it counts what it spends.
pub(crate) async fn share_budget(main: &Owned, tier: &Owned) -> Result<(), Failure> {
    let Some(budget) = read(main).await?.1.budget else { return Ok(()) };
    amend(tier, |terms| terms.budget = terms.budget.or(Some(budget))).await
}

/// Part of every deploy, which works without it.
pub async fn confirm(app: &Owned) {
    if app.tenant.delegation.is_none()
        && let Err(failure) = amend(app, |_| ()).await
        && !matches!(failure.code(), Code::TooOld | Code::Unsupported)
    {
        say::warning(format!("cannot sign the app's billing terms, so the next deploy will: {}", failure.what));
    }
}

/// Takes the hoster who issued the invite as the tenant's billing hoster.
pub fn accept(invite: &Access, tenant: &Tenant, say: Say) -> Result<Option<Sponsorship>, Failure> {
    let Some(sponsorship) = invite.sponsorship(tenant.id()) else { return Ok(None) };
    let hoster = sponsorship.verify(invite.mesh, tenant.id()).map_err(|why| {
        Failure::new(Exit::Usage, "invite", format!("the invite is damaged: {why}"))
            .next("check that it was copied completely")
    })?;
    say.step(describe(&hoster.operator, hoster.notice_ms, &sponsorship.clauses()).trim_end());
    Ok(Some(sponsorship))
}

pub fn describe(hoster: &str, notice_ms: u64, clauses: &Clauses) -> String {
    let time = |ms| say::duration(Duration::from_millis(ms));
    let newcomers = match clauses.operator_notice_ms {
        0 => "announced when they join".into(),
        ms => format!("announced {} before they may hold your data", time(ms)),
    };
    let mut lines = vec![
        ("Billing hoster", hoster.into()),
        ("Margin", format!("{}% on the operators' prices", percent(clauses.margin_basis_points))),
        ("Suspension", format!("{} after a notice, and deletion at least 30 days later", time(notice_ms))),
        ("Hold", if clauses.may_hold { "it can stop an app without notice" } else { "not allowed" }.into()),
        ("New operators", newcomers),
    ];
    lines.extend(clauses.trial.map(|it| {
        let (apps, [memory, disk]) =
            (say::counted(it.apps as usize, "app"), [it.memory_bytes, it.disk_bytes].map(say::in_bytes));
        ("Trial", format!("{apps}, each with up to {memory} of memory and {disk} of disk"))
    }));
    say::fields(&lines)
}
