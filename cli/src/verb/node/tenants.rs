//! `bocage tenant block`, `unblock` and `quota`: one node's conditions for a tenant.

use std::process::ExitCode;

use bocage_client::{failure::Failure, invocation::Invocation, whose::Whose};
use bocage_node::hoster::Change;
use clap::{Args, Subcommand};
use serde_json::json;

use super::{
    hosted::{Hosted, Removal},
    quota::Quotas,
};
use crate::say::Results as _;

#[derive(Debug, Subcommand)]
pub(crate) enum Tenants {
    /// Stop serving a tenant's apps on your node at once, move their data away and refuse new ones
    Block(Block),
    /// Accept a blocked tenant's apps again
    Unblock(Unblock),
    /// Show or change how much tenants may reserve on your node
    Quota(Quotas),
}

#[derive(Debug, Args)]
pub(crate) struct Block {
    /// Tenant ID or alias, as listed by `bocage node apps`
    tenant: String,
    #[command(flatten)]
    removal: Removal,
    #[command(flatten)]
    whose: Whose,
}

#[derive(Debug, Args)]
pub(crate) struct Unblock {
    /// Tenant ID or alias, as listed by `bocage tenant quota`
    tenant: String,
    #[command(flatten)]
    whose: Whose,
}

impl Tenants {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        match self {
            Self::Block(block) => block.run(at).await,
            Self::Unblock(unblock) => unblock.run(at).await.map(|()| ExitCode::SUCCESS),
            Self::Quota(quota) => quota.run(at).await.map(|()| ExitCode::SUCCESS),
        }
    }
}

impl Block {
    async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let hosted = Hosted::load(&self.whose, at).await?;
        let tenant = hosted.tenant(&self.tenant).await?;
        hosted.change(&Change::Block { tenant, reason: Some(self.removal.reason.clone()) }).await?;
        at.say.step(format!("Blocked tenant {}: this node no longer serves its apps.", tenant.short()));
        let result = json!({ "tenant_id": tenant, "blocked": true });
        hosted.follow(&self.removal, |app| app.tenant_id == tenant.to_string(), result).await
    }
}

impl Unblock {
    async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let hosted = Hosted::load(&self.whose, at).await?;
        let tenant = hosted.tenant(&self.tenant).await?;
        hosted.change(&Change::Block { tenant, reason: None }).await?;
        let state = if hosted.conditions.blocked.contains_key(&tenant) { "is no longer" } else { "was not" };
        let text = format!("Tenant {} {state} blocked on this node.", tenant.short());
        at.say.done(&json!({ "tenant_id": tenant, "blocked": false }), text);
        Ok(())
    }
}
