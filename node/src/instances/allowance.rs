//! A later release gets no new grant, so the host checks it against the hoster's conditions before it starts.

use bocage_protocol::{
    app::Kind,
    capacity::{Capabilities, Usage},
    cell::{Description, PARKED},
    internal::Obstacle,
    io::Start,
    resources::Resources,
};

use crate::apps::Host;

/// What an instance was last allowed to use.
pub(super) struct Allowance(pub(super) Resources);

impl Allowance {
    /// Only growth is checked against quota and offer: a hoster who lowers them does not stop what already runs.
    pub(super) async fn check_update(&mut self, host: &Host, app: &Description, start: &Start) -> Result<(), String> {
        let grows = !self.0.covers(&start.resources);
        let reserve = if grows { host.booking().await.reserve() } else { Resources::default() };
        self.check(host, app, start, &reserve).await
    }

    async fn check(&mut self, host: &Host, app: &Description, start: &Start, kept: &Resources) -> Result<(), String> {
        let missing = app.policy.instance_needs().without(host.conditions.borrow().capabilities);
        if start.release > 1 && missing != Capabilities::NONE {
            return Err(format!("this node does not offer {missing}"));
        }
        let wanted = start.resources;
        if !self.0.covers(&wanted) {
            let check = |usage| host.conditions.borrow().check_quota(start.tenant, &usage).map_err(|it| it.detail);
            let offer = host.offer().await;
            // The tenant's own usage takes reading every app, and is at most the node's.
            if offer.is_none_or(|(_, used)| check(Usage { apps: 0, resources: used.plus(&wanted) }).is_err()) {
                check(usage(host, start).await)?;
            }
            // The node already counts the new size. A failover may have overbooked a resource that does not grow.
            let growth = wanted.less(&self.0);
            let free = offer.map(|(total, used)| total.less(&used.less(&growth).plus(kept)));
            if let Some(obstacle) = free.and_then(|free| Obstacle::of_room(&free, &growth)) {
                return Err(format!(
                    "this node has no room for {wanted}, {obstacle}: ask for less, or ask its hoster to offer more"
                ));
            }
        }
        self.0 = wanted;
        Ok(())
    }

    /// A parked lease reserves next to nothing, so waking containers is growth. Other kinds share the daemon's memory.
    /// It may use the reserve, because the app is down without it.
    pub(super) async fn check_wake(&mut self, host: &Host, start: &Start) -> Result<(), String> {
        let app = host.apps.get(start.instance.cell).await;
        let Some(app) = app.filter(|app| Kind::of(&start.workload, &app.policy) == Kind::Container) else {
            return Ok(());
        };
        self.0 = PARKED;
        self.check(host, &app, start, &Resources::default()).await
    }
}

async fn usage(host: &Host, start: &Start) -> Usage {
    let mut usage = Usage::default();
    for app in host.apps.all().await.iter().filter(|app| app.tenant == start.tenant && app.removed.is_none()) {
        let reserved = app.reserved_with(host.apps.me, |lease| lease.is_parked() && lease.instance != start.instance);
        usage.resources = usage.resources.plus(&reserved);
    }
    usage
}
