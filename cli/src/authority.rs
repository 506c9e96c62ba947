//! The tenant's signed claim to an app, which its bindings carry and which domains and deploy tokens build on.

use bocage_node::control::api::{AppStatus, Applied};
use bocage_protocol::{
    cell::{AppClaim, Authority, AuthorityAction, TenantAction, state::RULES_OF_AUTHORITY},
    id::CellId,
    identity::Signed,
};

use crate::{
    control::{self, Control},
    failure::{Exit, Failure},
    invocation::Invocation,
    say,
    tenant::Tenant,
    verb::billing,
};

/// A tenant's app, and the node to ask about it.
#[derive(Clone)]
pub(crate) struct Owned {
    pub(crate) tenant: Tenant,
    pub(crate) control: Control,
    pub(crate) cell: CellId,
}

impl Owned {
    pub(crate) fn new(control: &Control, tenant: &Tenant, cell: CellId) -> Self {
        Self { tenant: tenant.clone(), control: control.clone(), cell }
    }

    pub(crate) async fn find(at: &Invocation, app: &str) -> Result<Self, Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        Ok(Self { cell: control.cell_of(tenant.id(), app).await?, tenant, control })
    }

    pub(crate) async fn authority(&self) -> Result<Option<Authority>, Failure> {
        let bytes = self.control.octets(&format!("/v1/cells/{}/authority", self.cell)).await;
        control::decode(&bytes.map_err(explain_old_node)?)
    }

    /// Claims the app first, unless its claim is current.
    pub(crate) async fn change(&self, action: AuthorityAction) -> Result<Applied, Failure> {
        if self.tenant.delegation.is_none() {
            self.renew_claim().await?;
        }
        self.submit(TenantAction::Authority(Box::new(action))).await
    }

    pub(crate) async fn submit(&self, action: TenantAction) -> Result<Applied, Failure> {
        self.control.submit(self.cell, &self.tenant.command(Some(self.cell), action)).await
    }

    pub(crate) async fn renew_claim(&self) -> Result<(), Failure> {
        self.claim(&self.control.app_status(self.cell).await?).await
    }

    async fn claim(&self, status: &AppStatus) -> Result<(), Failure> {
        if status.cells.iter().any(|cell| cell.rules < RULES_OF_AUTHORITY) {
            return Err(too_old());
        }
        let nodes = status.cells.iter().flat_map(|cell| &cell.replicas).filter_map(|it| it.node_id.parse().ok());
        let claim = AppClaim { cell: self.cell, app: status.app.clone(), nodes: nodes.collect() };
        let claim = Signed::seal(&self.tenant.key.keys, &claim);
        if self.authority().await?.is_none_or(|authority| authority.claim != claim) {
            let action = AuthorityAction::Claim { tenant: self.tenant.genesis.clone(), claim };
            self.submit(TenantAction::Authority(Box::new(action))).await?;
        }
        Ok(())
    }
}

/// Part of every deploy, which works without it.
pub(crate) async fn claim(control: &Control, tenant: &Tenant, cell: CellId, status: &AppStatus) {
    let app = Owned { tenant: tenant.clone(), control: control.clone(), cell };
    billing::view::warn(&status.app, &status.billing);
    billing::terms::confirm(&app).await;
    if tenant.delegation.is_none()
        && let Err(failure) = app.claim(status).await
        && failure.code != too_old().code
    {
        say::warning(format!("cannot sign the app's hostnames, so the next deploy will: {}", failure.what));
    }
}

/// An older node has no such route.
pub(crate) fn explain_old_node(failure: Failure) -> Failure {
    if failure.code == "no-control" { too_old() } else { failure }
}

pub(crate) fn too_old() -> Failure {
    Failure::new(Exit::Conflict, "too-old", "this node or one of the app's voters is too old for this command")
        .next("ask the operators in `bocage status` to upgrade")
}
