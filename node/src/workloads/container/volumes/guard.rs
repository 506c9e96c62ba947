//! Gives a replica this daemon's own view of its app.

use bocage_protocol::{
    cell::{Description, Member},
    internal::pause::Pauses,
};
use bocage_volume::{Desired, Error, GroupId, Guard, Node};

use super::{super::runner::EPOCHS_PER_LEASE, Volumes};

impl Volumes {
    pub(super) async fn configure_replica(
        &self,
        app: &Description,
        desired: Desired,
        has_left: bool,
    ) -> Result<(), Error> {
        let group = GroupId(app.cell.0);
        // Older rules do not publish the leases and copies that a guard needs.
        if has_left || app.data().is_some() {
            let mut guard = self.guard(app);
            guard.has_left = has_left;
            match self.client.configure_guarded(group, desired.clone(), guard).await {
                // An older service has no such call.
                Err(Error::Invalid(_)) => {}
                result => return result,
            }
        }
        self.client.configure(group, desired).await
    }

    fn guard(&self, app: &Description) -> Guard {
        let (mut guard, plan, data) =
            (Guard::new(&self.host.apps.keys), app.volume_plan(), app.data().unwrap_or_default());
        bocage_volume::internal::set_tenant(&mut guard, app.tenant.0);
        bocage_volume::internal::set_paused_member(&mut guard, Pauses::of(app).under_way().is_some());
        let desired =
            || app.members.iter().filter(|it| plan.voters.contains(&it.node) || plan.learners.contains(&it.node));
        guard.operators = desired().map(|it| (Node(it.node.0), it.operator.0)).collect();
        let holds = |member: &&Member| {
            data.of(member.replica).is_some_and(|it| it.votes && it.position.is_some_and(|at| at.0 == plan.epoch))
        };
        guard.holders = desired().filter(holds).map(|it| Node(it.node.0)).collect();
        let epoch = |lease: u64| lease.saturating_mul(EPOCHS_PER_LEASE);
        for lease in &app.leases {
            guard.writers.push((Node(lease.node.0), epoch(lease.instance.number)..=epoch(lease.instance.number)));
        }
        if app.policy.scale.max == 0 {
            let rescues = epoch(data.last_lease)..=epoch(data.last_lease).saturating_add(app.applied);
            guard.writers.extend(app.voters().map(|node| (Node(node.0), rescues.clone())));
        }
        guard
    }
}
