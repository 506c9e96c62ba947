//! Puts this node's signed reasons for refusing apps in their timelines, and withdraws them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bocage_protocol::{
    cell::contract::Takedown,
    id::{CellId, TenantId},
    identity::Signed,
};
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use super::{Contracts, HANDLED_AT_ONCE, peers::Call};
use crate::{
    billing::{on_disk, write_json},
    settings::wall,
};

/// How soon a refusal reaches a new app, or one that was unreachable.
const AGAIN: Duration = Duration::from_secs(15);

/// The reason that each app has recorded. It is empty after an attempt whose outcome is unknown.
type Sent = BTreeMap<CellId, (TenantId, String)>;

impl Contracts {
    pub(super) async fn deliver_refusals(&self) {
        let (path, mut changes) = (self.host.folder.join("billing/refusals.json"), self.host.denylist.subscribe());
        let mut sent: Sent =
            serde_json::from_slice(&tokio::fs::read(&path).await.unwrap_or_default()).unwrap_or_default();
        loop {
            let before = sent.clone();
            self.send_refusals(&mut sent).await;
            let (path, copy) = (path.clone(), sent.clone());
            if sent != before
                && let Err(error) = on_disk(move || write_json(path, &copy)).await
            {
                tracing::warn!(%error, "cannot record which apps know of their refusal");
            }
            let _ = timeout(AGAIN, changes.changed()).await;
        }
    }

    async fn send_refusals(&self, sent: &mut Sent) {
        let (list, mut due) = (self.host.denylist.borrow().clone(), Vec::new());
        let tenants: BTreeSet<_> =
            list.tenants.keys().chain(list.apps.keys()).chain(sent.values().map(|it| &it.0)).copied().collect();
        for tenant in tenants {
            for app in self.apps_of(tenant).await.unwrap_or_default() {
                let reason = list.reason(tenant, &app.app).map(str::to_owned);
                if reason.as_ref() != sent.get(&app.cell).map(|it| &it.1) {
                    due.push((Takedown::refusal(tenant, app.app.clone(), reason, wall()), app));
                }
            }
        }
        let calls = stream::iter(due).map(|(refusal, app)| async move {
            let call = Call::Refuse(Signed::seal(&self.host.apps.keys, &refusal), app.cell);
            (self.call_app::<()>(&app, &call).await.is_some(), app.cell, refusal)
        });
        for (is_recorded, cell, refusal) in calls.buffer_unordered(HANDLED_AT_ONCE).collect::<Vec<_>>().await {
            match if is_recorded { refusal.reason } else { Some(String::new()) } {
                Some(reason) => sent.insert(cell, (refusal.tenant, reason)),
                None => sent.remove(&cell),
            };
        }
    }
}
