//! Stores each tenant's [`Budget`] of new names in a file.

use std::{collections::BTreeMap, fs, time::Duration};

use bocage_protocol::{
    app::certificates::{Budget, Certificates, Failure},
    cell::Description,
    codec,
    id::{CellId, TenantId},
};
use bocage_task::blocking;

use super::{
    Public,
    accounts::{DIRECTORY, persist},
};
use crate::settings::wall;

impl Public {
    /// Returns the failures of the names that exceed the budget.
    pub(super) async fn spend_budget(&self, app: &Description, names: &[String]) -> BTreeMap<String, Failure> {
        let Some(limit) = self.setup.new_names_per_week else { return BTreeMap::new() };
        let (stored, names) = (Certificates::of(app), self.in_zone(names));
        self.change_budget(app.tenant, |budget| budget.spend(&stored, &names, limit, wall())).await
    }

    /// Counts the names that the app's other members have ordered.
    pub(super) async fn observe_budget(&self, cell: CellId) -> Option<Duration> {
        let app = self.host.apps.get(cell).await?;
        let stored = Some(Certificates::of(&app)).filter(|all| all.issued.iter().any(|it| it.new_names.is_some()))?;
        let names = self.in_zone(&self.hostnames(&app));
        self.change_budget(app.tenant, |budget| budget.observe(&stored, &names, wall())).await;
        None
    }

    fn in_zone(&self, names: &[String]) -> Vec<String> {
        names.iter().filter(|name| self.setup.is_in_zone(name)).cloned().collect()
    }

    /// A disk error never withholds a certificate.
    async fn change_budget<T>(&self, tenant: TenantId, change: impl FnOnce(&mut Budget) -> T) -> T {
        let _turn = self.budgets.lock().await;
        let path = self.host.folder.join(DIRECTORY).join("budgets").join(tenant.to_string());
        let source = path.clone();
        let bytes = blocking(move || fs::read(source)).await.unwrap_or_default();
        let before: Budget = codec::decode("a budget", &bytes).unwrap_or_default();
        let mut after = before.clone();
        let result = change(&mut after);
        if after != before
            && let Err(error) = blocking(move || persist(&path, &codec::encode(&after))).await
        {
            tracing::warn!(%error, %tenant, "cannot store a tenant's budget of new names");
        }
        result
    }
}
