//! Finds out where the app runs that another should be near. If it does not answer, placement goes on without it.

use std::sync::Arc;

use super::{GATHER_MAX, Goal, Output, Sponsor, Stage};
use crate::{
    birth::preview,
    caller::{Answer, What},
    cell::{self, Barrier, Description, Query, Seeking, TenantAction},
    id::{CellId, TenantId},
    network::Network,
    placement::{Location, RoundTrips},
    time::Now,
};

/// The other app's nodes that distances are taken to. Further ones are ignored.
const NEAR_NODES_MAX: usize = 32;

impl Goal {
    /// The app to be near, if this goal chooses a node for an instance.
    pub(crate) fn near(&self) -> Option<(TenantId, String)> {
        match self {
            Self::Plan { policy } => preview::near(policy),
            Self::Deploy { release, .. } => {
                let command = release.open().ok()?;
                let TenantAction::Release(release) = command.action else { return None };
                Some((command.tenant, Network::of(&release.env).near?))
            }
            Self::Seek { description, need, .. } if need.role == Seeking::Instance && need.node.is_none() => {
                Some((description.tenant, Network::of(&description.env).near?))
            }
            Self::Seek { .. } | Self::Release { .. } => None,
        }
    }
}

impl Sponsor {
    /// Sets the round trips for the next goal, and the cell of the app that it should be near.
    pub(crate) fn locate(&mut self, round_trips: Arc<RoundTrips>, near: Option<CellId>) {
        (self.round_trips, self.near) = (round_trips, near);
    }

    pub(super) fn find_near(&mut self, now: Now, id: u64) {
        let Some(project) = self.projects.get_mut(&id) else { return };
        project.locality.round_trips = self.round_trips.clone();
        let Some(cell) = self.near.take() else { return self.gather(now, id) };
        let what = What::Read { barrier: Barrier::AtLeast(0), queries: vec![Query::Describe] };
        self.outbox.push(Output::Call { call: id, context: project.context, cell, what });
        self.await_strangers(now, id, GATHER_MAX);
    }

    pub(super) fn found_near(&mut self, now: Now, id: u64, answer: Option<Answer>) {
        let Some(project) = self.projects.get_mut(&id).filter(|it| matches!(it.stage, Stage::Describing)) else {
            return;
        };
        if let Some(Answer::Answered(answered)) = answer
            && let [cell::Answer::Description(app)] = &answered.answers[..]
            && app.removed.is_none()
        {
            project.locality.near = locations(app);
        }
        self.gather(now, id);
    }
}

/// Its instances, or without any its voters, beside which the next one will run.
fn locations(app: &Description) -> Vec<Location> {
    let instances = app.leases.iter().map(|it| (it.node, it.jurisdiction));
    let voters = app.members.iter().filter(|it| it.votes && app.leases.is_empty()).map(|it| (it.node, it.jurisdiction));
    instances.chain(voters).take(NEAR_NODES_MAX).collect()
}
