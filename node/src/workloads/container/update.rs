//! Decides whether a release updates the pod that serves, and whether there is memory for two selves of a service.

use std::sync::{Arc, Mutex};

use bocage_container::{Client, PodSpec, Update};
use bocage_task::lock;
use futures::StreamExt as _;

use super::{
    Containers,
    pod::{Label, Pod},
};
use crate::{
    apps::Host,
    instances::driver::{Failed, Takeover},
};

pub(super) struct Planned {
    pub(super) update: Update,
    pub(super) takeover: Takeover,
    pub(super) loan: Option<Loan>,
}

/// `None` if the release needs a pod of its own.
pub(super) async fn plan(
    containers: &Containers,
    old: &Pod,
    new: &Label,
    spec: &PodSpec,
) -> Result<Option<Planned>, Failed> {
    let runner = containers.runner()?;
    // The pod before the old one may still be draining, and a pod of this name may still be stopping.
    runner
        .retiring
        .wait(new.instance(), |name| old.label.updates.as_deref() == Some(name) || name == spec.launch.pod)
        .await;
    let mut update = Update::default();
    update.of.clone_from(&old.name);
    let routes = old.label.network.routes.iter().chain(&new.network.routes);
    update.routed = routes.filter_map(|route| route.to.service.clone()).collect();
    update.has_room = true;
    let compare = |update: Update| {
        let mut spec = spec.clone();
        spec.update = Some(update);
        runner.pods.compare(spec)
    };
    let Some(mut changes) = compare(update.clone()).await? else { return Ok(None) };
    let wanted = changes.extra_memory_total_bytes();
    let loan = if wanted > 0 { runner.loans.take(&containers.host, wanted).await } else { None };
    if wanted > 0 && loan.is_none() {
        let names = changes.extra_memory_bytes.keys().cloned().collect::<Vec<_>>().join(" and ");
        let text = format!(
            "bocage: this node lacks {} MiB of free memory, so {names} must stop before the new release starts",
            wanted.div_ceil(1 << 20)
        );
        containers.note(new.instance(), new.release, text);
        update.has_room = false;
        let Some(without_room) = compare(update.clone()).await? else { return Ok(None) };
        changes = without_room;
    }
    let takeover = if changes.interrupts { Takeover::Paused } else { Takeover::Beside };
    Ok(Some(Planned { update, takeover, loan }))
}

/// What is neither booked nor in the reserve for failovers.
pub(crate) async fn spare_memory_bytes(host: &Host) -> u64 {
    let Some((total, used)) = host.offer().await else { return 0 };
    total.less(&used.plus(&host.booking().await.reserve())).memory_bytes
}

/// The bytes that updates use beyond their apps' reservations.
#[derive(Default)]
pub(super) struct Loans(Arc<Mutex<u64>>);

/// Dropping it returns the memory.
pub(super) struct Loan {
    lent: Arc<Mutex<u64>>,
    bytes: u64,
}

impl Loans {
    async fn take(&self, host: &Host, bytes: u64) -> Option<Loan> {
        self.take_from(spare_memory_bytes(host).await, bytes)
    }

    fn take_from(&self, free_bytes: u64, bytes: u64) -> Option<Loan> {
        let mut lent = lock(&self.0);
        *lent = lent.checked_add(bytes).filter(|sum| *sum <= free_bytes)?;
        Some(Loan { lent: self.0.clone(), bytes })
    }
}

impl Loan {
    /// Keeps the memory until this pod is gone.
    pub(super) fn return_after(self, runner: Client, pod: String) {
        tokio::spawn(async move {
            if let Ok(lines) = runner.logs(&pod).await {
                lines.count().await;
            }
            drop(self);
        });
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        *lock(&self.lent) -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_updates_cannot_borrow_the_same_memory() {
        let loans = Loans::default();
        let first = loans.take_from(100, 60);
        assert!(first.is_some() && loans.take_from(100, 60).is_none());
        drop(first);
        assert!(loans.take_from(100, 60).is_some());
    }
}
