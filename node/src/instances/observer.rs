//! Gives the health, rollout and data controllers what this node sees of its instances and copies.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};

use bocage_protocol::{
    app::{Kind, data::DataReporter, health::Reporter, rollout::Judge},
    cell::{
        Description,
        data::DataReport,
        rollout::{Observation, Severity, Trouble},
    },
    id::InstanceId,
};
use bocage_task::lock;

use super::{Instances, Serving, driver::Drivers};
use crate::apps::Executor;

const POLL: Duration = Duration::from_secs(1);

pub(super) async fn run(instances: &Arc<Instances>) {
    let apps = &instances.host.apps;
    tokio::join!(
        apps.control::<Reporter>(instances.clone()),
        apps.control::<Judge>(instances.clone()),
        watch(instances)
    );
}

/// Wakes the reporter of each instance whose trouble or slow start has changed.
async fn watch(instances: &Instances) {
    let mut before = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL).await;
        let ids: Vec<_> = lock(&instances.slots).keys().copied().collect();
        let seen = ids.into_iter().filter_map(|id| Some((id, instances.observe(id)?)));
        let now: BTreeMap<_, _> = seen.filter(|(_, it)| it.trouble.is_some() || it.starting.is_some()).collect();
        for id in before.keys().chain(now.keys()).filter(|id| before.get(*id) != now.get(*id)) {
            instances.host.apps.changed(Some(id.cell));
        }
        before = now;
    }
}

impl Instances {
    fn observe(&self, instance: InstanceId) -> Option<Observation> {
        let activator = lock(&self.activators).get(&instance)?.clone();
        let mut seen = lock(&activator.vitals).observation(Instant::now());
        let trouble = lock(&self.slots).get(&instance).and_then(|slot| match &*slot.serving.borrow() {
            Serving::Running(running) => running.trouble(),
            Serving::Held if activator.is_parked() && seen.starting.is_none() => None,
            Serving::Held | Serving::Paused(_) => Some(Trouble::new(Severity::Starting, "an instance is restarting")),
            Serving::Nothing => None,
        });
        seen.trouble = trouble.or(seen.trouble);
        Some(seen)
    }
}

impl Executor<Reporter> for Instances {
    async fn facts(&self, app: &Description) -> Option<Observation> {
        self.observe(app.leases.iter().find(|lease| lease.node == self.host.apps.me)?.instance)
    }

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}

impl Executor<Judge> for Instances {
    async fn facts(&self, _: &Description) {}

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}

pub(super) struct Copies(pub(super) Arc<Drivers>);

impl Executor<DataReporter> for Copies {
    async fn facts(&self, app: &Description) -> Option<DataReport> {
        self.0.get(&Kind::of_app(app))?.report(app).await
    }

    async fn execute(&self, _: &Description, task: Infallible) -> Infallible {
        task
    }
}
