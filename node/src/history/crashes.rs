//! Adds the crashes of this node's components and containers to their apps' timelines.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_container::ServiceState;
use bocage_protocol::{
    cell::{
        HostAction,
        history::{Incident, Note},
    },
    id::CellId,
};
use tokio::time::{Instant, sleep};

use crate::{
    apps::Host,
    workloads::container::{Containers, pod::Label},
};

const POLL: Duration = Duration::from_secs(1);
/// A node reports one crash of a service in this time, so that visitors cannot fill a cell's log.
const QUIET: Duration = Duration::from_mins(1);

struct Crash {
    cell: CellId,
    /// `None` for a component.
    service: Option<String>,
    error: String,
    /// The memory limit, if it reached that.
    exhausted: Option<u64>,
}

/// The numbers of exits and of out-of-memory kills, by pod and service.
type Counts = BTreeMap<(String, String), (u32, u32)>;

pub(super) async fn run(host: &Arc<Host>, containers: &Containers) {
    let (mut counts, mut reported) = (None, BTreeMap::<_, Instant>::new());
    loop {
        let mut crashes = of_containers(containers, &mut counts).unwrap_or_default();
        let (errors, limits) = (host.logs.take_crashes(), host.logs.take_out_of_memory());
        let of_component = |(cell, error)| Crash { cell, service: None, error, exhausted: limits.get(&cell).copied() };
        crashes.extend(errors.into_iter().map(of_component));
        reported.retain(|_, at| at.elapsed() < QUIET);
        for crash in crashes {
            reported.entry((crash.cell, crash.service.clone(), crash.exhausted)).or_insert_with(|| {
                tokio::spawn(report(host.clone(), crash));
                Instant::now()
            });
        }
        sleep(POLL).await;
    }
}

async fn report(host: Arc<Host>, Crash { cell, service, error, exhausted }: Crash) {
    let has_incidents = host.apps.get(cell).await.is_some_and(|app| app.rollout().is_some());
    let action = match exhausted.filter(|_| has_incidents) {
        Some(limit_bytes) => Incident::OutOfMemory { service, limit_bytes }.report(),
        // The rest is a backtrace, which the app's log has.
        None => HostAction::Note(Note::Crashed { service, error: error.lines().next().unwrap_or_default().to_owned() }),
    };
    host.apps.record(cell, action).await;
}

/// The first call finds none, because the previous daemon reported those of the pods that outlived it.
fn of_containers(containers: &Containers, known: &mut Option<Counts>) -> Option<Vec<Crash>> {
    let census = containers.runner().ok()?.census.borrow();
    let (mut crashes, mut all) = (Vec::new(), Counts::new());
    // A pod that never gets ready is a failed start, which its lease reports.
    for pod in census.pods.as_ref()?.values().filter(|pod| pod.status.ready) {
        let Some(Label { cell, .. }) = Label::of(&pod.status) else { continue };
        for service in &pod.status.services {
            let is_down = matches!(service.state, ServiceState::Restarting | ServiceState::Failed);
            let memory = pod.out_of_memory.get(&service.name).copied().unwrap_or_default();
            let key = (pod.status.pod.clone(), service.name.clone());
            let now = (service.restarts.saturating_add(is_down.into()), memory.count);
            let before = known.as_ref().map_or(now, |known| known.get(&key).copied().unwrap_or_default());
            let exhausted = (now.1 > before.1).then_some(memory.limit_bytes);
            let has_crashed = now.0 > before.0 && !pod.repeating.contains(&service.name);
            let error = service.last_exit.as_deref().filter(|_| has_crashed);
            if let Some(error) = error.or(exhausted.map(|_| "ran out of memory")) {
                crashes.push(Crash { cell, service: Some(service.name.clone()), error: error.into(), exhausted });
            }
            all.insert(key, now);
        }
    }
    *known = Some(all);
    Some(crashes)
}
