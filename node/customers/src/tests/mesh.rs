//! Invites, one tenant's contract and its apps, in memory.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use bocage_billing::Report;
use bocage_protocol::{
    cell::billing::{Month, Trial},
    id::{CellId, ContentHash, OperatorId, TenantId},
    refusal::{Code, Refusal},
    resources::Currency,
    time::Timestamp,
};
use bocage_task::lock;

use super::{DAY, TENANT};
use crate::provider::{AppReport, Config, Contract, Positions, Provider};

#[derive(Default)]
pub(super) struct Mesh {
    pub(super) now: Timestamp,
    pub(super) config: Config,
    pub(super) invites: BTreeMap<ContentHash, Option<Trial>>,
    pub(super) used: Option<ContentHash>,
    pub(super) logs_in_during_withdrawal: bool,
    pub(super) contract: Contract,
    pub(super) app: Option<AppReport>,
}

impl Mesh {
    pub(super) fn wait(&mut self, time: Duration) {
        self.now = self.now + time;
    }

    pub(super) fn log_in(&mut self) {
        let (id, trial) = self.invites.pop_first().unwrap();
        (self.used, self.contract.is_trial) = (Some(id), trial.is_some());
    }

    pub(super) fn app(&mut self) -> &mut AppReport {
        self.app.get_or_insert_with(|| AppReport { app: "shop".into(), has_quorum: true, ..AppReport::default() })
    }
}

#[async_trait::async_trait]
impl Provider for Mutex<Mesh> {
    fn now(&self) -> Timestamp {
        lock(self).now
    }

    async fn config(&self) -> Result<Config, Refusal> {
        Ok(lock(self).config.clone())
    }

    async fn operators(&self) -> Result<Vec<(String, OperatorId, Timestamp)>, Refusal> {
        Ok(vec![("<b>birch".into(), OperatorId::default(), self.now())])
    }

    async fn invite(&self, _: Duration, trial: Option<Trial>) -> Result<(ContentHash, String), Refusal> {
        let text = crate::random::<8>();
        let id = ContentHash::of(text.as_bytes());
        lock(self).invites.insert(id, trial);
        Ok((id, text))
    }

    async fn withdraw(&self, invite: ContentHash) -> Result<(), Refusal> {
        let mut mesh = lock(self);
        if mesh.logs_in_during_withdrawal {
            mesh.log_in();
        }
        mesh.invites.remove(&invite).map(drop).ok_or(Refusal::definite(Code::Conflict, "used"))
    }

    async fn tenant_of(&self, invite: ContentHash) -> Result<Option<TenantId>, Refusal> {
        Ok((lock(self).used == Some(invite)).then_some(TENANT))
    }

    async fn contract(&self, _: TenantId) -> Result<Contract, Refusal> {
        Ok(lock(self).contract.clone())
    }

    async fn end_trial(&self, _: TenantId) -> Result<(), Refusal> {
        lock(self).contract.is_trial = false;
        Ok(())
    }

    async fn suspend(&self, _: TenantId, reason: String) -> Result<(), Refusal> {
        let Mesh { contract, now, .. } = &mut *lock(self);
        (contract.reason, contract.suspension_ms) = (Some(reason), contract.suspension_ms.or(Some((*now + DAY).0)));
        Ok(())
    }

    async fn resume(&self, _: TenantId) -> Result<(), Refusal> {
        lock(self).contract = Contract::default();
        Ok(())
    }

    async fn terminate(&self, _: TenantId) -> Result<(), Refusal> {
        let contract = &mut lock(self).contract;
        contract.deletion_ms = Some((Timestamp(contract.suspension_ms.expect("it has had notice")) + DAY * 30).0);
        Ok(())
    }

    async fn usage(&self, _: TenantId, _: Month, currency: Option<Currency>) -> Result<Report, Refusal> {
        Ok(Report { currency, total_micros: 5, ..Report::default() })
    }

    async fn apps(&self, _: TenantId, _: Positions) -> BTreeMap<CellId, Option<AppReport>> {
        [(CellId::default(), lock(self).app.clone())].into()
    }
}
