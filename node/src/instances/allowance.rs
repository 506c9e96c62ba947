//! A later release gets no new grant, so the host checks it against the hoster's conditions before it starts.

use bocage_protocol::{capacity::Usage, cell::PARKED, io::Start};
use bocage_task::lock;

use super::Host;

impl Host {
    /// Only growth is checked against quota and offer: a hoster who lowers them does not stop what already runs.
    pub(super) async fn check_update(&self, start: &Start) -> Result<(), String> {
        let admitted = *lock(&self.admitted).entry(start.instance).or_insert(start.resources);
        if start.release > 1
            && let Some(app) = self.apps.get(start.instance.cell).await
        {
            let missing = app.policy.instance_needs().without(self.conditions.borrow().capabilities).to_string();
            if !missing.is_empty() {
                return Err(format!("this node does not offer {missing}"));
            }
        }
        if !admitted.covers(&start.resources) {
            let usage = self.usage(start).await;
            self.conditions.borrow().check_quota(start.tenant, &usage).map_err(|refusal| refusal.detail)?;
            if self.offer().await.is_some_and(|(total, used)| !total.covers(&used)) {
                let wanted = start.resources;
                return Err(format!(
                    "this node has no room for {wanted}: ask for less, or stop the app and deploy again"
                ));
            }
        }
        lock(&self.admitted).entry(start.instance).and_modify(|admitted| *admitted = start.resources);
        Ok(())
    }

    /// A parked lease reserves next to nothing, so waking it is growth.
    pub(super) async fn check_wake(&self, start: &Start) -> Result<(), String> {
        lock(&self.admitted).insert(start.instance, PARKED);
        self.check_update(start).await
    }

    async fn usage(&self, start: &Start) -> Usage {
        let mut usage = Usage::default();
        for app in self.apps.all().await.iter().filter(|app| app.tenant == start.tenant && app.removed.is_none()) {
            let reserved =
                app.reserved_with(self.apps.me, |lease| lease.is_parked() && lease.instance != start.instance);
            usage.resources = usage.resources.plus(&reserved);
        }
        usage
    }
}
