//! Carries the hoster's order to suspend or resume a tenant to each of its apps, including later and unreachable ones.

use std::{collections::BTreeMap, time::Duration};

use bocage_billing::Error;
use bocage_protocol::{
    cell::{HostAction, billing::Action},
    command::{Command, Reply},
    id::{CellId, TenantId},
    refusal::{Code, Refusal},
};
use futures::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use super::{Billing, on_disk, read_all, unexpected, write_json};
use crate::settings::wall;

const VERSION: u32 = 1;
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// An app that names no or another billing hoster is asked again after this.
const FOREIGN_AGAIN: Duration = Duration::from_hours(1);

/// Each app's answer to its tenant's newest order: whether it accepted, and when.
pub(super) type Delivered = BTreeMap<TenantId, BTreeMap<CellId, (bool, Instant)>>;

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    version: u32,
    tenant: TenantId,
    serial: u64,
    reason: Option<String>,
}

/// The apps that a suspension or resumption concerned, grouped by its result.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Suspended {
    pub applied: Vec<String>,
    /// Apps for which this node is not the billing hoster.
    pub foreign: Vec<String>,
    /// Apps that could not be reached. The node keeps trying.
    pub unreachable: Vec<String>,
}

impl Billing {
    /// Without a reason, it resumes the tenant.
    pub(crate) async fn suspend(&self, tenant: TenantId, reason: Option<String>) -> Result<Suspended, Refusal> {
        let mut delivered = self.orders.lock().await;
        let before = self.stored_orders().await?.into_iter().find(|it| it.tenant == tenant).map_or(0, |it| it.serial);
        let order = Order { version: VERSION, tenant, serial: wall().0.max(before.saturating_add(1)), reason };
        let (path, stored) = (self.directory.join(format!("suspensions/{tenant}.json")), order.clone());
        delivered.remove(&tenant);
        on_disk(move || write_json(path, &stored)).await?;
        self.carry(&order, &mut delivered).await
    }

    pub(super) async fn enforce(&self) {
        loop {
            sleep(LOOK_EVERY).await;
            let mut delivered = self.orders.lock().await;
            let orders =
                self.stored_orders().await.inspect_err(|error| tracing::warn!(%error, "cannot read suspensions"));
            for order in orders.unwrap_or_default() {
                let _ = self.carry(&order, &mut delivered).await;
            }
        }
    }

    async fn stored_orders(&self) -> Result<Vec<Order>, Refusal> {
        let directory = self.directory.join("suspensions");
        on_disk(move || match read_all::<Order>(&directory)? {
            orders if orders.iter().all(|it| it.version == VERSION) => Ok(orders),
            _ => Err(Error::Invalid(format!("{} was written by a newer version", directory.display()))),
        })
        .await
    }

    async fn carry(&self, order: &Order, delivered: &mut Delivered) -> Result<Suspended, Refusal> {
        let Reply::Apps(mut apps) = self.host.apps.ask(Command::Apps { tenant: order.tenant, app: None }).await? else {
            return Err(unexpected());
        };
        let answered = delivered.entry(order.tenant).or_default();
        answered.retain(|cell, (accepted, at)| {
            apps.iter().any(|app| app.cell == *cell) && (*accepted || at.elapsed() < FOREIGN_AGAIN)
        });
        apps.retain(|app| !answered.contains_key(&app.cell));
        let mut answers =
            stream::iter(apps).map(|app| async move { (self.tell(app.cell, order).await, app) }).buffered(16);
        let mut result = Suspended::default();
        while let Some((accepted, app)) = answers.next().await {
            answered.extend(accepted.map(|accepted| (app.cell, (accepted, Instant::now()))));
            match accepted {
                Some(true) => result.applied.push(app.app),
                Some(false) => result.foreign.push(app.app),
                None => result.unreachable.push(app.app),
            }
        }
        Ok(result)
    }

    async fn tell(&self, cell: CellId, order: &Order) -> Option<bool> {
        match self.relay(cell, Action::Suspend { serial: order.serial, reason: order.reason.clone() }).await {
            Ok(()) => Some(true),
            Err(refusal) => {
                matches!(refusal.code, Code::Unauthorised | Code::Invalid | Code::Unsupported).then_some(false)
            }
        }
    }

    /// Reports to a cell that need not be on this node.
    pub(crate) async fn relay(&self, cell: CellId, action: Action) -> Result<(), Refusal> {
        let app = self.host.apps.current(cell).await;
        let app =
            app.ok_or_else(|| Refusal::definite(Code::Unreachable, "a quorum of the app's voters is unreachable"))?;
        self.host.apps.report(&app, HostAction::Billing(Box::new(action))).await
    }
}
