//! Signs an app's billing terms: its current voters, its budget and the hoster who invited the tenant.

use bocage_node::public::invites::Access;
use bocage_protocol::{
    cell::billing::{Mandate, Sponsorship, Terms},
    codec,
};
use http::Method;

use crate::{
    authority::{Owned, explain_old_node},
    control,
    failure::{Exit, Failure},
    logins,
    say::{self, Say},
    tenant::Tenant,
};

/// The signed terms, if any, and a draft of the next.
pub(crate) async fn read(Owned { control, cell, .. }: &Owned) -> Result<(Option<Terms>, Terms), Failure> {
    control::decode(&control.octets(&format!("/v1/cells/{cell}/terms")).await.map_err(explain_old_node)?)
}

/// The contract of the tenant's login to this mesh.
pub(crate) async fn of_login(tenant: &Tenant, control: &control::Control) -> Result<Option<Sponsorship>, Failure> {
    let mut logins = logins::available();
    logins.retain(|login| login.tenant == tenant.id());
    if logins.is_empty() {
        return Ok(None);
    }
    let mesh = control.status().await?.mesh;
    Ok(logins.into_iter().find(|it| it.access.mesh.to_string() == mesh).and_then(|it| it.sponsorship))
}

/// Does nothing if the terms stay the same.
pub(crate) async fn amend(app: &Owned, change: impl FnOnce(&mut Terms)) -> Result<(), Failure> {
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

/// Part of every deploy, which works without it.
pub(crate) async fn confirm(app: &Owned) {
    if app.tenant.delegation.is_none()
        && let Err(failure) = amend(app, |_| ()).await
        && !matches!(failure.code.as_str(), "too-old" | "unsupported")
    {
        say::warning(format!("cannot sign the app's billing terms, so the next deploy will: {}", failure.what));
    }
}

/// Takes the hoster who issued the invite as the tenant's billing hoster.
pub(crate) fn accept(invite: &Access, tenant: &Tenant, say: Say) -> Result<Option<Sponsorship>, Failure> {
    let Some(sponsorship) = invite.sponsorship(tenant.id()) else { return Ok(None) };
    let hoster = sponsorship.verify(invite.mesh, tenant.id()).map_err(|why| {
        Failure::new(Exit::Usage, "invite", format!("the invite is damaged: {why}"))
            .next("check that it was copied completely")
    })?;
    say.step(crate::verb::contract::describe(&hoster.operator, hoster.notice_ms, &sponsorship.clauses()).trim_end());
    Ok(Some(sponsorship))
}
