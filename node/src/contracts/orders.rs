//! What this node's hoster has ordered for each of its tenants: one file, from which the directive is signed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_billing::Error;
use bocage_protocol::{
    cell::contract::{Directive, HOLDS_MAX, TERMINATION_MIN, Takedown},
    id::TenantId,
    identity::{Keypair, NodeCertificate, Signed},
    refusal::{Code, Refusal},
    time::Timestamp,
};
use bocage_task::{blocking, lock};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use tokio::sync::{MappedMutexGuard, MutexGuard};
use utoipa::ToSchema;

use super::Contracts;
use crate::{
    billing::{Suspended, SuspensionNotice, on_disk, read_all, write_json},
    settings::Hosting,
    time,
};

pub(super) const DIRECTORY: &str = "billing/suspensions";
const VERSION: u32 = 1;
/// The reason for a suspension or a hold.
const REASON_BYTES_MAX: usize = 500;
/// Stands for all of a tenant's apps.
const ALL: &str = "*";

/// One change to a tenant's contract.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "order", rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Order {
    Suspend {
        reason: String,
    },
    /// It also cancels a termination.
    Resume,
    Terminate,
    /// Without `app`, all the tenant's apps.
    Hold {
        app: Option<String>,
        reason: String,
    },
    /// Without `app`, all holds.
    Release {
        app: Option<String>,
    },
    EndTrial,
    /// The hoster leaves the mesh, and the tenant has to find another. `Resume` takes it back.
    Leave,
}

/// A contract as its billing hoster has ordered it. An app that was reached late keeps later dates.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Contract {
    #[schema(value_type = String)]
    pub tenant_id: TenantId,
    pub is_trial: bool,
    pub suspension: Option<SuspensionNotice>,
    pub deletion_ms: Option<u64>,
    /// The reasons, by app. `*` stands for all.
    pub holds: BTreeMap<String, String>,
}

/// Release 0.2.0 wrote only the first four fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Orders {
    version: u32,
    pub(super) tenant: TenantId,
    pub(super) serial: u64,
    pub(super) reason: Option<String>,
    noticed_ms: Option<u64>,
    terminated_ms: Option<u64>,
    /// By app: the reason and the time.
    pub(super) holds: BTreeMap<String, (String, u64)>,
    is_trial_over: bool,
    leaves_ms: Option<u64>,
}

impl Orders {
    fn directive(&self, keys: &Keypair, certificate: Option<Signed<NodeCertificate>>) -> Signed<Directive> {
        let mut directive = Directive::default();
        (directive.certificate, directive.leaves) = (certificate, self.leaves_ms.map(Timestamp));
        (directive.tenant, directive.serial) = (self.tenant, self.serial);
        (directive.terminates, directive.is_trial_over) = (self.terminated_ms.is_some(), self.is_trial_over);
        directive.suspension = self.reason.clone().zip(self.noticed());
        // In reverse, so that an app's own reason comes before the one for all.
        for (app, (reason, made)) in self.holds.iter().rev() {
            let hold = Takedown::hold(self.tenant, (app != ALL).then(|| app.clone()), reason.clone(), Timestamp(*made));
            directive.holds.push(Signed::seal(keys, &hold));
        }
        Signed::seal(keys, &directive)
    }

    /// The orders from which a directive was signed. It does not say when a termination was ordered.
    fn following(&self, directive: &Directive) -> Self {
        let (reason, noticed) = directive.suspension.clone().unzip();
        let hold = |signed: &Signed<Takedown>| {
            let Takedown { app, reason, made, .. } = signed.open().ok()?;
            Some((app.unwrap_or(ALL.into()), (reason?, made.0)))
        };
        Self {
            serial: directive.serial,
            reason,
            noticed_ms: noticed.map(|time| time.0),
            terminated_ms: directive.terminates.then(|| self.terminated_ms.unwrap_or(directive.serial)),
            holds: directive.holds.iter().filter_map(hold).collect(),
            is_trial_over: directive.is_trial_over,
            leaves_ms: directive.leaves.map(|time| time.0),
            ..self.clone()
        }
    }

    fn noticed(&self) -> Option<Timestamp> {
        self.reason.as_ref().map(|_| Timestamp(self.noticed_ms.unwrap_or(self.serial)))
    }

    fn numbered(&self, serial: u64) -> Self {
        Self { serial, noticed_ms: self.noticed().map(|it| it.0), ..self.clone() }
    }

    fn after(&self, order: Order, now: Timestamp) -> Result<Self, Refusal> {
        let conflict = |detail: &str| Err(Refusal::definite(Code::Conflict, detail));
        // Even without a change, so that an order wins over one that a restored directory has forgotten.
        let mut new = self.numbered(now.0.max(self.serial.saturating_add(1)));
        match order {
            Order::Suspend { reason } | Order::Hold { reason, .. } if reason.len() > REASON_BYTES_MAX => {
                return Err(Refusal::definite(
                    Code::Invalid,
                    format!("the reason is limited to {REASON_BYTES_MAX} bytes"),
                ));
            }
            Order::Hold { reason, .. } if reason.trim().is_empty() => {
                return Err(Refusal::definite(Code::Invalid, "a hold needs a reason, which the tenant will see"));
            }
            Order::Terminate if self.reason.is_none() => {
                return conflict("the tenant is not suspended: suspend it first");
            }
            Order::Hold { app: Some(app), .. } if self.holds.len() >= HOLDS_MAX && !self.holds.contains_key(&app) => {
                return conflict("too many of the tenant's apps are held by name: hold the whole tenant");
            }
            Order::Release { app: Some(_) } if self.holds.contains_key(ALL) => {
                return conflict("all the tenant's apps are held together: release the whole tenant");
            }
            Order::Suspend { reason } => (new.reason, new.noticed_ms) = (Some(reason), new.noticed_ms.or(Some(now.0))),
            Order::Resume => (new.reason, new.noticed_ms, new.terminated_ms, new.leaves_ms) = (None, None, None, None),
            Order::Leave => new.leaves_ms = new.leaves_ms.or(Some(now.0)),
            Order::Terminate => new.terminated_ms = new.terminated_ms.or(Some(now.0)),
            Order::Hold { app, reason } => {
                new.holds.entry(app.unwrap_or(ALL.into())).or_insert((String::new(), now.0)).0 = reason;
            }
            Order::Release { app } => new.holds.retain(|held, _| app.as_ref().is_some_and(|app| app != held)),
            Order::EndTrial => new.is_trial_over = true,
        }
        Ok(new)
    }
}

impl Contracts {
    /// Stores the order, and makes a first attempt to deliver it.
    pub(crate) async fn order(&self, tenant: TenantId, order: Order) -> Result<Suspended, Refusal> {
        let (_, orders) = self.record(tenant, &order).await?;
        self.deliver(&orders, Some(&order)).await
    }

    /// Like [`Self::order`], but a restriction that every app rejects is taken back. The operator is told that it
    /// failed, so it must not take effect when the tenant later becomes a customer.
    pub(crate) async fn order_for_apps(&self, tenant: TenantId, order: Order) -> Result<Suspended, Refusal> {
        let (before, orders) = self.record(tenant, &order).await?;
        let apps = self.deliver(&orders, Some(&order)).await?;
        let is_rejected = !apps.foreign.is_empty() && apps.applied.is_empty() && apps.unreachable.is_empty();
        if is_rejected && matches!(order, Order::Suspend { .. } | Order::Terminate | Order::Hold { .. }) {
            let undo = |now: &Orders| {
                Ok(if *now == orders { before.numbered(now.serial.saturating_add(1)) } else { now.clone() })
            };
            self.deliver(&self.change(tenant, undo).await?.1, None).await?;
        }
        Ok(apps)
    }

    pub(super) fn sign(&self, orders: &Orders) -> Signed<Directive> {
        orders.directive(&self.host.apps.keys, lock(&self.certificate).clone())
    }

    /// Takes over a directive of this operator's, unless this node has a later one.
    pub(super) async fn adopt(&self, directive: &Directive) -> Result<(), Refusal> {
        if self.orders().await?.get(&directive.tenant).is_some_and(|own| own.serial >= directive.serial) {
            return Ok(());
        }
        let newer =
            |own: &Orders| Ok(if own.serial < directive.serial { own.following(directive) } else { own.clone() });
        self.change(directive.tenant, newer).await.map(drop)
    }

    async fn record(&self, tenant: TenantId, order: &Order) -> Result<(Orders, Orders), Refusal> {
        self.catch_up_or_refuse(tenant).await?;
        if let Order::Hold { app, .. } = order {
            self.check_hold(tenant, app.as_deref()).await?;
        }
        self.change(tenant, |orders| orders.after(order.clone(), time::now())).await
    }

    /// Returns the orders before and after it.
    async fn change(
        &self,
        tenant: TenantId,
        change: impl FnOnce(&Orders) -> Result<Orders, Refusal>,
    ) -> Result<(Orders, Orders), Refusal> {
        let mut all = self.orders().await?;
        let before = all.get(&tenant).cloned().unwrap_or(Orders { version: VERSION, tenant, ..Orders::default() });
        let orders = change(&before)?;
        let (path, stored) = (self.host.folder.join(format!("{DIRECTORY}/{tenant}.json")), orders.clone());
        on_disk(move || write_json(path, &stored)).await?;
        all.insert(tenant, orders.clone());
        Ok((before, orders))
    }

    /// For any tenant, even an unknown one.
    pub(crate) async fn view(&self, tenant: TenantId) -> Result<Contract, Refusal> {
        self.has_read_invites.get_or_try_init(|| async { self.invites().await.map(drop) }).await?;
        let orders = self.orders().await?.get(&tenant).cloned().unwrap_or_default();
        let (invite, folder) = (lock(&self.used).get(&tenant).cloned(), self.host.folder.clone());
        let notice = match &invite {
            Some(invite) => Duration::from_millis(invite.notice_ms),
            // Release 0.2.0 kept no register of invites.
            None => blocking(move || Hosting::read(&folder).unwrap_or_default().billing.notice).await,
        };
        let from = orders.noticed().map(|at| at + notice);
        Ok(Contract {
            tenant_id: tenant,
            is_trial: !orders.is_trial_over && invite.is_some_and(|it| it.clauses.trial.is_some()),
            deletion_ms: from.zip(orders.terminated_ms).map(|(from, at)| (from.max(Timestamp(at)) + TERMINATION_MIN).0),
            suspension: orders.reason.zip(from).map(|(reason, from)| SuspensionNotice {
                reason,
                from_ms: from.0,
                in_force: from <= time::now(),
            }),
            holds: orders.holds.into_iter().map(|(app, (reason, _))| (app, reason)).collect(),
        })
    }

    /// Of the tenants that have used an invite or are restricted.
    pub(crate) async fn views(&self) -> Result<Vec<Contract>, Refusal> {
        let mut tenants: BTreeSet<_> = self.invites().await?.into_iter().filter_map(|it| it.tenant_id).collect();
        tenants.extend(
            self.orders().await?.values().filter(|it| it.reason.is_some() || !it.holds.is_empty()).map(|it| it.tenant),
        );
        stream::iter(tenants).then(|tenant| self.view(tenant)).try_collect().await
    }

    pub(super) async fn orders(&self) -> Result<MappedMutexGuard<'_, BTreeMap<TenantId, Orders>>, Refusal> {
        let (mut all, directory) = (self.orders.lock().await, self.host.folder.join(DIRECTORY));
        if all.is_none() {
            let read = on_disk(move || match read_all::<Orders>(&directory)? {
                orders if orders.iter().all(|it| it.version == VERSION) => Ok(orders),
                _ => Err(Error::Invalid(format!("{} was written by a newer version", directory.display()))),
            });
            *all = Some(read.await?.into_iter().map(|it| (it.tenant, it)).collect());
        }
        Ok(MutexGuard::map(all, Option::get_or_insert_default))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_suspension_keeps_its_date_through_later_orders() {
        let stored = serde_json::json!({ "version": 1, "tenant": TenantId([1; 32]), "serial": 70, "reason": "unpaid" });
        let mut orders: Orders = serde_json::from_value(stored).unwrap();
        for (order, now) in
            [Order::Terminate, Order::Suspend { reason: "still".into() }, Order::Terminate].into_iter().zip(100..)
        {
            orders = orders.after(order, Timestamp(now)).unwrap();
        }
        assert_eq!((orders.noticed(), orders.terminated_ms), (Some(Timestamp(70)), Some(100)));
        let resumed = orders.after(Order::Resume, Timestamp(5)).unwrap();
        assert_eq!((resumed.serial, resumed.terminated_ms), (103, None));
        assert_eq!(resumed.after(Order::Terminate, Timestamp(200)).unwrap_err().code, Code::Conflict);
    }
}
