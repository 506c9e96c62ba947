//! The warrant with which an operation replaces an app's volumes.
//!
//! The tenant signed the order long before, and for no particular node. So each replica's daemon checks the permit
//! against its own copy of the cell, where apply has checked that signature and admitted one runner.

use bocage_protocol::{
    codec,
    id::CellId,
    internal::operation::{Operation, Phase},
};
use bocage_volume::{Deed, Node, Order};
use minicbor::{Decode, Encode};

use crate::time;

/// It starts with a number, so it cannot be read as a tenant's signed request.
#[derive(Encode, Decode)]
pub(crate) struct Permit {
    #[n(0)]
    operation: u64,
    #[n(1)]
    attempt: u32,
    /// The replicas check that it is recent.
    #[n(2)]
    time_ms: u64,
    /// Deletes this snapshot of a new app instead.
    #[n(3)]
    discard: Option<u64>,
}

impl Permit {
    pub(super) fn new(operation: &Operation, discard: Option<u64>) -> Self {
        Self { operation: operation.id, attempt: operation.attempts, time_ms: time::now().0, discard }
    }

    /// `None` unless it is for the running attempt. Each attempt can replace the volumes once.
    pub(crate) fn order(&self, cell: CellId, operation: &Operation) -> Option<Order> {
        let is_running =
            (operation.id, operation.attempts, operation.phase) == (self.operation, self.attempt, Phase::Copying);
        let runner = operation.runner.filter(|_| is_running)?;
        let deed = match self.discard {
            None => Deed::Replace(operation.order.as_ref()?.only.clone()),
            Some(snapshot) => operation.is_new.then_some(Deed::DeleteSnapshot(snapshot))?,
        };
        let hash = blake3::hash(&codec::encode(&(cell, self.operation, self.attempt, self.discard)));
        let nonce = *hash.as_bytes().first_chunk()?;
        Some(Order::new(Node(runner.node.0), deed, self.time_ms, nonce, codec::encode(self).to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{
        id::{ContentHash, NodeId},
        internal::operation::{self, Data, Kind, Runner},
        time::Timestamp,
    };

    use super::*;

    fn in_place() -> Operation {
        let (source, only) = (ContentHash::default(), Some("data".into()));
        Operation {
            id: 7,
            source,
            is_new: false,
            phase: Phase::Copying,
            since: Timestamp(0),
            order: Some(operation::Order {
                kind: Kind::Restore,
                source,
                release: 1,
                data: Data::Present,
                only,
                scale: None,
                secrets: None,
            }),
            runner: Some(Runner { node: NodeId([3; 32]), heard: Timestamp(0), copied_bytes: 0 }),
            attempts: 2,
            failure: None,
            chain: None,
            loaded: operation::Loaded::default(),
        }
    }

    #[test]
    fn a_permit_holds_only_for_the_running_attempt_and_what_the_tenant_ordered() {
        let (cell, permit) = (CellId([1; 32]), Permit::new(&in_place(), None));
        let order = permit.order(cell, &in_place()).unwrap();
        assert_eq!((order.node, order.deed), (Node([3; 32]), Deed::Replace(Some("data".into()))));
        let later = Permit { time_ms: permit.time_ms + 1, ..Permit::new(&in_place(), None) };
        assert_eq!(later.order(cell, &in_place()).unwrap().nonce, order.nonce, "a new date is no new permit");

        let changes: [fn(&mut Operation); _] = [
            |operation| operation.id += 1,
            |operation| operation.attempts += 1,
            |operation| operation.phase = Phase::Done,
            |operation| operation.runner = None,
        ];
        for change in changes {
            let mut operation = in_place();
            change(&mut operation);
            assert!(permit.order(cell, &operation).is_none(), "{operation:?}");
        }
        assert!(
            Permit::new(&in_place(), Some(1)).order(cell, &in_place()).is_none(),
            "the app's snapshots are its own"
        );
    }
}
