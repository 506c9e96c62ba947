//! The daemon, as `bocage-customers` sees it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_billing::Report;
use bocage_customers::{
    INVITE_PREFIX, Provider,
    provider::{AppReport, Config, Contract, Positions},
};
use bocage_protocol::{
    cell::billing::{Month, Trial},
    id::{CellId, ContentHash, OperatorId, TenantId},
    refusal::{Code, Refusal},
    resources::Currency,
    time::Timestamp,
};
use bocage_task::blocking;

use crate::{
    apps::Host,
    billing::Billing,
    contracts::{Contracts, Order},
    public::invites::to_text,
    settings::Hosting,
    time,
};

pub(super) struct Node {
    pub(super) host: Arc<Host>,
    pub(super) contracts: Arc<Contracts>,
    pub(super) billing: Arc<Billing>,
    pub(super) origin: String,
}

impl Node {
    /// An order that every app rejects is taken back, and fails.
    async fn restrict(&self, tenant: TenantId, order: Order) -> Result<(), Refusal> {
        let apps = self.contracts.order_for_apps(tenant, order).await?;
        if apps.foreign.is_empty() || !apps.applied.is_empty() || !apps.unreachable.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "no app took the order ({}): another hoster bills them, or they have a voter older than 0.4.0 and obey only \
             the node that issued the invite",
            apps.foreign.join(", ")
        );
        Err(Refusal::definite(Code::Conflict, detail))
    }
}

#[async_trait::async_trait]
impl Provider for Node {
    fn now(&self) -> Timestamp {
        time::now()
    }

    async fn config(&self) -> Result<Config, Refusal> {
        let mut config = Config::default();
        (config.directory, config.origin) = (self.host.folder.clone(), self.origin.clone());
        let read = move || {
            let Hosting { customers, mail, billing, clauses, .. } =
                Hosting::read(&config.directory).map_err(|error| error.to_string())?;
            customers.check(mail.as_ref(), &billing)?;
            (config.customers, config.mail, config.seller, config.clauses) = (customers, mail, billing, clauses);
            Ok(config)
        };
        blocking(read).await.map_err(|why: String| Refusal::definite(Code::Conflict, why))
    }

    async fn operators(&self) -> Result<Vec<(String, OperatorId, Timestamp)>, Refusal> {
        Ok(self.contracts.members().await?.iter().map(|(id, name, since)| (name.clone(), *id, *since)).collect())
    }

    async fn invite(&self, lifetime: Duration, trial: Option<Trial>) -> Result<(ContentHash, String), Refusal> {
        self.contracts.invite(lifetime, trial).await.map(|(id, access)| (id, to_text(INVITE_PREFIX, &access)))
    }

    async fn withdraw(&self, invite: ContentHash) -> Result<(), Refusal> {
        self.contracts.withdraw(invite).await
    }

    async fn tenant_of(&self, invite: ContentHash) -> Result<Option<TenantId>, Refusal> {
        self.contracts.tenant_of(invite).await
    }

    async fn contract(&self, tenant: TenantId) -> Result<Contract, Refusal> {
        let (view, mut contract) = (self.contracts.view(tenant).await?, Contract::default());
        (contract.is_trial, contract.deletion_ms) = (view.is_trial, view.deletion_ms);
        (contract.reason, contract.suspension_ms) = view.suspension.map(|it| (it.reason, it.from_ms)).unzip();
        Ok(contract)
    }

    async fn end_trial(&self, tenant: TenantId) -> Result<(), Refusal> {
        self.contracts.order(tenant, Order::EndTrial).await.map(drop)
    }

    async fn suspend(&self, tenant: TenantId, reason: String) -> Result<(), Refusal> {
        self.restrict(tenant, Order::Suspend { reason }).await
    }

    async fn resume(&self, tenant: TenantId) -> Result<(), Refusal> {
        self.contracts.order(tenant, Order::Resume).await.map(drop)
    }

    async fn terminate(&self, tenant: TenantId) -> Result<(), Refusal> {
        self.restrict(tenant, Order::Terminate).await
    }

    async fn usage(&self, tenant: TenantId, month: Month, currency: Option<Currency>) -> Result<Report, Refusal> {
        self.billing.usage(tenant, Some(month), currency).await
    }

    async fn apps(&self, tenant: TenantId, seen: Positions) -> BTreeMap<CellId, Option<AppReport>> {
        super::reports::gather(&self.host, tenant, seen).await
    }
}
