//! What a leader and the voters need from the state to keep a [successor](crate::cell::successor).

use bocage_base::{codec, id::NodeId};
use bocage_scheduling::{
    internal::needs_successor,
    placement::{HOURS_A_MONTH, MICRO},
};

use super::State;
use crate::cell::{
    Annotation, Description,
    successor::{InstanceBudget, Promise, Successor},
};

impl State {
    pub(in crate::cell) fn successor(&self) -> Option<NodeId> {
        let record = self.hosting.as_ref()?.annotations.get(Promise::KEY)?;
        Successor::in_force(record, &self.policy, self.members(), self.leases()).map(|successor| successor.node)
    }

    /// Only the state knows what the replicas cost.
    pub(super) fn with_instance_budget(&self, mut app: Description) -> Description {
        let Some(most) = self.policy.max_price.filter(|_| needs_successor(&self.policy)) else { return app };
        let whole = u128::from(most.minor) * u128::from(MICRO) / u128::from(HOURS_A_MONTH);
        let replicas: u128 = self.members.costs([None, None]).map(|cost| u128::from(cost.per_hour)).sum();
        let per_hour = u64::try_from(whole.saturating_sub(replicas)).unwrap_or(u64::MAX);
        let value = codec::encode(&InstanceBudget { per_hour, currency: most.currency });
        let annotation = Annotation { version: 1, by: NodeId::default(), value };
        app.hosting.get_or_insert_default().annotations.insert(InstanceBudget::KEY.into(), annotation);
        app
    }
}
