//! Sends a tenant's directive to every node of its apps, including later and unreachable ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_protocol::{
    cell::{billing::Action, contract::Directive},
    command::{AppShown, Command, Reply},
    id::{CellId, NodeId},
    identity::Signed,
    refusal::{Code, Refusal},
};
use bocage_task::{internal::Interval, lock};
use futures::{StreamExt as _, future::join_all, stream};
use tokio::time::Instant;

use super::{
    Contracts, HANDLED_AT_ONCE, LOOK_EVERY, Order,
    orders::Orders,
    peers::{Call, Receipt},
};
use crate::billing::Suspended;

/// An app under older rules that names no or another billing hoster is asked again after this.
const FOREIGN_AGAIN: Duration = Duration::from_mins(5);

/// How far one directive has come.
#[derive(Clone, Default)]
pub(super) struct Delivered {
    serial: u64,
    peers: BTreeSet<NodeId>,
    apps: BTreeMap<CellId, Progress>,
}

#[derive(Clone, Default)]
struct Progress {
    nodes: BTreeMap<NodeId, Receipt>,
    /// Whether a cell under older rules took the suspension, and when it answered.
    suspension: Option<(bool, Instant)>,
    /// Some nodes lack the directive.
    is_partial: bool,
}

impl Progress {
    fn has(&self, receipt: Receipt) -> bool {
        self.nodes.values().any(|it| *it == receipt)
    }

    /// `None` while the order is not known to be in force. `false`: this node is not the billing hoster.
    fn outcome(&self, order: &Order) -> Option<bool> {
        let took_suspension = self.suspension.map(|it| it.0);
        match order {
            _ if self.has(Receipt::Applied) => Some(true),
            _ if self.has(Receipt::Foreign) || took_suspension == Some(false) => Some(false),
            Order::Suspend { .. } | Order::Resume | Order::EndTrial => took_suspension,
            Order::Hold { .. } => (!self.is_partial).then_some(true),
            Order::Release { .. } => took_suspension.filter(|_| !self.is_partial),
            Order::Terminate | Order::Leave => None,
        }
    }
}

impl Contracts {
    pub(super) async fn deliver_orders(&self) {
        let round = || async {
            let unchecked: Vec<_> =
                lock(&self.used).keys().filter(|tenant| !lock(&self.caught_up).contains(tenant)).copied().collect();
            // Until the next round, if no peer answers.
            for tenant in unchecked {
                if !matches!(self.catch_up(tenant).await, Ok(true)) {
                    break;
                }
            }
            let all = self.orders().await.map(|all| all.values().cloned().collect::<Vec<_>>());
            let all = all.inspect_err(|error| tracing::warn!(%error, "cannot read the orders for tenants"));
            let deliver = |orders| async move { drop(self.deliver(&orders, None).await) };
            stream::iter(all.unwrap_or_default()).for_each_concurrent(HANDLED_AT_ONCE, deliver).await;
        };
        Interval::every(LOOK_EVERY).after(LOOK_EVERY).run(round).await;
    }

    /// Returns what has become of `order`, for the apps that it concerns.
    pub(super) async fn deliver(&self, orders: &Orders, order: Option<&Order>) -> Result<Suspended, Refusal> {
        let (tenant, serial, directive) = (orders.tenant, orders.serial, &self.sign(orders));
        let before = lock(&self.delivered).get(&tenant).filter(|it| it.serial == serial).cloned().unwrap_or_default();
        let to_apps = stream::iter(self.apps_of(tenant).await?).map(|app| {
            let progress = before.apps.get(&app.cell).cloned().unwrap_or_default();
            async move { (self.send_to_app(&app, orders, directive, progress).await, app) }
        });
        let (sent, peers): (Vec<_>, _) = tokio::join!(
            to_apps.buffered(HANDLED_AT_ONCE).collect(),
            self.send_to_peers(directive, before.peers.clone())
        );
        let mut result = Suspended::default();
        for (progress, app) in &sent {
            let list = match order {
                Some(Order::Hold { app: Some(name), .. } | Order::Release { app: Some(name) }) if *name != app.app => {
                    continue;
                }
                _ => match order.and_then(|order| progress.outcome(order)) {
                    Some(true) => &mut result.applied,
                    Some(false) => &mut result.foreign,
                    None => &mut result.unreachable,
                },
            };
            list.push(app.app.clone());
        }
        let apps = sent.into_iter().map(|(progress, app)| (app.cell, progress)).collect();
        lock(&self.delivered).insert(tenant, Delivered { serial, peers, apps });
        Ok(result)
    }

    async fn send_to_app(
        &self,
        app: &AppShown,
        orders: &Orders,
        directive: &Signed<Directive>,
        mut progress: Progress,
    ) -> Progress {
        let mut nodes: BTreeSet<_> = app.replicas.iter().copied().collect();
        // An instance serves without a quorum, so its own node has to learn of a hold and of its end.
        if (!orders.holds.is_empty() || !progress.has(Receipt::Applied))
            && let Some(route) = self.route_of(app).await
        {
            nodes.extend(route.targets.iter().map(|it| it.node));
        }
        let call = &Call::Direct(directive.clone(), Some(app.cell));
        let lacking = nodes.iter().copied().filter(|node| !progress.nodes.contains_key(node));
        let calls: Vec<_> =
            lacking.map(|node| async move { Some((node, self.call::<Receipt>(node, call).await?)) }).collect();
        progress.nodes.extend(join_all(calls).await.into_iter().flatten());
        progress.is_partial = nodes.is_empty() || nodes.iter().any(|node| !progress.nodes.contains_key(node));
        let is_due = progress.suspension.is_none_or(|(took, at)| !took && at.elapsed() > FOREIGN_AGAIN);
        if is_due && progress.nodes.values().all(|it| *it == Receipt::OldRules) {
            let action = Action::Suspend { serial: orders.serial, reason: orders.reason.clone() };
            progress.suspension = match self.billing.relay(app.cell, action).await.map_err(|it| it.code) {
                Ok(()) => Some((true, Instant::now())),
                Err(Code::Unauthorised | Code::Invalid | Code::Unsupported) => Some((false, Instant::now())),
                Err(_) => None,
            };
        }
        progress
    }

    /// So that endpoints can check the tenant's new apps while this node is down. Returns the peers that have it.
    async fn send_to_peers(&self, directive: &Signed<Directive>, mut told: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await else { return told };
        let call = &Call::Direct(directive.clone(), None);
        let lacking =
            status.peers.iter().map(|it| it.node).filter(|it| !told.contains(it) && self.host.mesh.is_up(*it));
        let calls: Vec<_> =
            lacking.map(|node| async move { self.call::<Receipt>(node, call).await.map(|_| node) }).collect();
        told.extend(join_all(calls).await.into_iter().flatten());
        told
    }
}
