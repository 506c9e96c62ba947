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

/// Does nothing if the terms stay the same.
pub(super) async fn amend(
    Owned { tenant, control, cell }: &Owned,
    change: impl FnOnce(&mut Terms),
) -> Result<(), Failure> {
    let bytes = control.octets(&format!("/v1/cells/{cell}/terms")).await.map_err(explain_old_node)?;
    let (current, mut terms): (Option<Terms>, Terms) = control::decode(&bytes)?;
    let mut logins = logins::available();
    logins.retain(|login| login.tenant == tenant.id());
    if terms.sponsorship.is_none() && !logins.is_empty() {
        let mesh = control.status().await?.mesh;
        terms.sponsorship =
            logins.into_iter().find(|it| it.access.mesh.to_string() == mesh).and_then(|it| it.sponsorship);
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
    let notice = say::duration(std::time::Duration::from_millis(hoster.notice_ms));
    say.step(format!(
        "{} will invoice your apps, and can suspend them {notice} after giving notice.",
        say::printable(&hoster.operator)
    ));
    Ok(Some(sponsorship))
}
