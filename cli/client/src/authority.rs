//! The tenant's signed claim to an app, which its bindings carry and which domains and deploy tokens build on.

use bocage_api::app::{AppStatus, Applied};
use bocage_protocol::{
    cell::{AppClaim, Authority, AuthorityAction, TenantAction, state::RULES_OF_AUTHORITY},
    id::CellId,
    identity::Signed,
};

use crate::{
    control::{self, Control},
    failure::Failure,
    invocation::Invocation,
    old_nodes::{self, explain_old_node, too_old},
    tenant::Tenant,
};

/// A tenant's app, and the node to ask about it.
#[derive(Clone)]
pub struct Owned {
    pub tenant: Tenant,
    pub control: Control,
    pub cell: CellId,
}

impl Owned {
    pub fn new(control: &Control, tenant: &Tenant, cell: CellId) -> Self {
        Self { tenant: tenant.clone(), control: control.clone(), cell }
    }

    pub async fn find(at: &Invocation, app: &str) -> Result<Self, Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        Ok(Self { cell: control.cell_of(tenant.id(), app).await?, tenant, control })
    }

    pub async fn authority(&self) -> Result<Option<Authority>, Failure> {
        let bytes = self.control.octets(&format!("/v1/cells/{}/authority", self.cell)).await;
        control::decode(&bytes.map_err(explain_old_node)?)
    }

    /// Claims the app first, unless its claim is current.
    pub async fn change(&self, action: AuthorityAction) -> Result<Applied, Failure> {
        if self.tenant.delegation.is_none() {
            self.renew_claim().await?;
        }
        self.submit(TenantAction::Authority(Box::new(action))).await
    }

    pub async fn submit(&self, action: TenantAction) -> Result<Applied, Failure> {
        self.control.submit(self.cell, &self.tenant.command(Some(self.cell), action)).await
    }

    pub async fn renew_claim(&self) -> Result<(), Failure> {
        self.claim(&self.control.app_status(self.cell).await?).await
    }

    pub(crate) async fn claim(&self, status: &AppStatus) -> Result<(), Failure> {
        if !old_nodes::has_rules(status, RULES_OF_AUTHORITY) {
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
