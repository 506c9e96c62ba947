//! Checks that a node really runs the instance that it connects for, or is a voter of that app.

use std::{sync::Arc, time::Duration};

use bocage_edge::STANDBY;
use bocage_protocol::{
    id::{InstanceId, NodeId},
    route::AppRoute,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{Connections, Declined};

/// The wait for the caller's cell, before the last known state decides.
const LEASE_CHECK_MAX: Duration = Duration::from_secs(2);
/// How long an instance that stops as planned keeps its open connections, to finish its work.
const RETIRED_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    /// The caller's hostname, which the target builds with its own tenant's id.
    pub(super) host: String,
    pub(super) instance: InstanceId,
    pub(super) node: NodeId,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lease {
    Held,
    /// Its cell has decided to scale down or to move it.
    Retiring,
    /// It ended as planned.
    Retired,
    Fenced,
}

impl Lease {
    const fn ended(self) -> Self {
        match self {
            Self::Retiring | Self::Retired => Self::Retired,
            Self::Held | Self::Fenced => Self::Fenced,
        }
    }
}

pub(super) struct Leased(watch::Receiver<Option<Lease>>);

impl Leased {
    pub(super) async fn until_fenced(mut self) {
        let _ = self.0.wait_for(|it| matches!(it, Some(Lease::Retired | Lease::Fenced))).await;
        if *self.0.borrow() == Some(Lease::Retired) {
            sleep(RETIRED_MAX).await;
        }
    }
}

impl Connections {
    pub(super) async fn check_lease(self: &Arc<Self>, claim: Claim) -> Result<Leased, Declined> {
        let this = self.clone();
        let mut verdict = self.callers.follow(claim.clone(), move |last| this.clone().holds(claim.clone(), last));
        let holds = verdict.wait_for(Option::is_some).await.ok().and_then(|it| *it);
        match holds {
            Some(Lease::Held | Lease::Retiring) => Ok(Leased(verdict)),
            Some(Lease::Retired | Lease::Fenced) => Err(Declined::Denied("the calling instance has no lease".into())),
            None => Err(Declined::Unavailable("its node cannot confirm the calling instance's lease".into())),
        }
    }

    /// The route comes first, because the cell is probably electing a leader.
    async fn votes(&self, route: &AppRoute, node: NodeId) -> bool {
        if !route.voters.is_empty() {
            return route.voters.contains(&node);
        }
        let app = timeout(LEASE_CHECK_MAX, self.host.apps.current(route.cell)).await.ok().flatten();
        app.is_some_and(|app| app.voters().any(|voter| voter == node))
    }

    /// Without a quorum of the caller's cell the last known state decides, so that a partition stops no app.
    async fn holds(self: Arc<Self>, claim: Claim, last: Option<Lease>) -> Option<Lease> {
        let Some(route) = self.find(&claim.host).await else { return last.map(Lease::ended) };
        if route.cell != claim.instance.cell {
            // The app may have been created again, and this node's route may be the older one.
            let _ = self.resolve(&claim.host, LEASE_CHECK_MAX).await;
            return last.map(Lease::ended);
        }
        if claim.instance.number == STANDBY {
            return self.votes(&route, claim.node).await.then_some(Lease::Held).or(last.map(Lease::ended));
        }
        let claimed = (claim.instance, claim.node);
        match timeout(LEASE_CHECK_MAX, self.host.apps.current(route.cell)).await {
            Ok(Some(app)) => Some(match app.leases.iter().find(|it| (it.instance, it.node) == claimed) {
                Some(lease) if lease.retired.is_some() => Lease::Retiring,
                Some(_) => Lease::Held,
                None => last.map_or(Lease::Fenced, Lease::ended),
            }),
            _ => last.or(route.targets.iter().any(|it| (it.instance, it.node) == claimed).then_some(Lease::Held)),
        }
    }
}
