//! An app that has no instance at the moment may still have routes to other apps. Any of its voters can follow those.

use std::time::Duration;

use bocage_protocol::{
    id::{InstanceId, NodeId},
    route::{AppRoute, Target},
};

/// In place of an instance's number, it means the node as a voter of the app. An older node has no such instance.
#[doc(hidden)]
pub const STANDBY: u64 = u64::MAX;

/// The voter to offer a request to. Only public nodes know the voters, so any other tries itself.
pub(super) fn choose(route: &AppRoute, me: NodeId, is_linked: impl Fn(NodeId) -> bool) -> Option<Target> {
    let has_failed = |node: &NodeId| route.targets.iter().any(|target| target.node == *node);
    let node = if route.voters.is_empty() || route.voters.contains(&me) {
        me
    } else {
        route.voters.iter().copied().find(|voter| !has_failed(voter) && is_linked(*voter))?
    };
    let instance = InstanceId { cell: route.cell, number: STANDBY };
    let target = Target { instance, generation: 0, node, local: node == me, up: true, round_trip: Duration::ZERO };
    (!route.is_stopped).then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_goes_to_this_node_or_a_linked_voter_whose_instance_has_not_failed_it() {
        let node = |number: u8| NodeId([number; 32]);
        for (voters, instance_at, is_stopped, expected) in [
            (&[1, 0, 2][..], None, false, Some(0)),
            (&[], None, false, Some(0)),
            (&[9, 1, 2], None, false, Some(1)),
            (&[9, 1, 2], Some(1), false, Some(2)),
            (&[9, 1], Some(1), false, None),
            (&[1, 0, 2], None, true, None),
        ] {
            let mut route = AppRoute::default();
            let failed = choose(&route, node(0), |_| true).unwrap();
            route.targets.extend(instance_at.map(|at| Target { node: node(at), ..failed }));
            (route.voters, route.is_stopped) = (voters.iter().copied().map(node).collect(), is_stopped);
            let chosen = choose(&route, node(0), |voter| voter != node(9));
            assert_eq!(chosen.map(|target| target.node), expected.map(node), "{voters:?}");
        }
    }
}
