//! Requests that this edge has in flight, by instance.
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use bocage_protocol::id::InstanceId;

#[derive(Clone, Default)]
pub(super) struct Load(Arc<Mutex<BTreeMap<InstanceId, usize>>>);

/// Counts one request until it is dropped.
pub(super) struct InFlight(Load, InstanceId);

impl Load {
    pub(super) fn of(&self, instance: InstanceId) -> usize {
        self.lock().get(&instance).copied().unwrap_or(0)
    }

    pub(super) fn begin(&self, instance: InstanceId) -> InFlight {
        *self.lock().entry(instance).or_default() += 1;
        InFlight(self.clone(), instance)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<InstanceId, usize>> {
        bocage_task::lock(&self.0)
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut counts = self.0.lock();
        match counts.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.remove(&self.1),
        }
    }
}
