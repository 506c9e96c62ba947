//! Ties each of this node's invites to one tenant. Anyone who has seen an invite can sign its acceptance.

use std::fs;

use bocage_billing::{Archive, Error};
use bocage_protocol::{
    cell::billing::Sponsorship,
    id::{ContentHash, NodeId, TenantId},
    refusal::{Code, Refusal},
};
use futures::future::BoxFuture;

use super::{Contracts, peers::Call};
use crate::{
    billing::{Invites, on_disk},
    durable,
};

/// One file for each invite that has appeared in billing terms, which names its tenant.
pub(super) const DIRECTORY: &str = "billing/sponsored";

impl Invites for Contracts {
    fn disowns<'a>(&'a self, sponsorship: &'a Sponsorship, tenant: TenantId) -> BoxFuture<'a, bool> {
        let (issuer, call) =
            (NodeId(sponsorship.invitation.key().0), Call::Sponsors(sponsorship.clone().into(), tenant));
        Box::pin(async move { self.call(issuer, &call).await == Some(false) })
    }
}

impl Contracts {
    /// Whether the invite is this tenant's. An open one becomes so.
    pub(super) async fn sponsors(&self, sponsorship: Sponsorship, tenant: TenantId) -> Result<bool, Refusal> {
        if !sponsorship.verify(self.billing.mesh, tenant).is_ok_and(|it| it.node == self.host.apps.me) {
            return Ok(false);
        }
        let path = self.host.folder.join(DIRECTORY).join(ContentHash(sponsorship.invitation.hash()).to_string());
        if let Some(user) = tokio::fs::read_to_string(&path).await.ok().and_then(|it| it.parse::<TenantId>().ok()) {
            return Ok(user == tenant);
        }
        let user = if let Some(pass) = self.registered(&sponsorship.invitation).await? {
            match self.claim(&pass, tenant).await {
                Err(expired) if expired.code == Code::Unauthorised => return Ok(false),
                user => user?,
            }
        } else {
            let archive = self.billing.archive.clone();
            on_disk(move || first_billed(&archive, &sponsorship)).await?.unwrap_or(tenant)
        };
        on_disk(move || durable::write(&path, user.to_string()).map_err(|error| Error::Io(path, error))).await?;
        Ok(user == tenant)
    }
}

/// An invite of release 0.2.0 is not in the register, and belongs to the tenant whose statement was stored first.
fn first_billed(archive: &Archive, wanted: &Sponsorship) -> Result<Option<TenantId>, Error> {
    let users = archive.files(None, None)?.into_iter().filter_map(|(_, path)| {
        let statement = Archive::read(&path).ok()?.open().ok()?;
        statement.mandate?.sponsorship().filter(|it| it.invitation == wanted.invitation)?;
        Some((fs::metadata(path).ok()?.modified().ok()?, statement.tenant))
    });
    Ok(users.min().map(|(_, tenant)| tenant))
}
