//! Adds the crashes of this node's components and containers to their apps' timelines.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bocage_container::ServiceState;
use bocage_protocol::{
    cell::{HostAction, history::Note},
    id::CellId,
};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    apps::Host,
    workloads::container::{Containers, pod::Label},
};

const POLL: Duration = Duration::from_secs(2);
/// A node reports one crash of a service in this time, so that visitors cannot fill a cell's log.
const QUIET: Duration = Duration::from_mins(1);

/// An app, the service unless it is a component, and the error.
type Crash = (CellId, Option<String>, String);
/// By pod and service.
type Exits = BTreeMap<(String, String), u32>;

pub(super) async fn run(host: &Arc<Host>, containers: &Containers) {
    let (mut exits, mut reported) = (None, BTreeMap::<_, Instant>::new());
    loop {
        let mut crashes = of_containers(containers, &mut exits).await.unwrap_or_default();
        crashes.extend(host.logs.take_crashes().into_iter().map(|(cell, error)| (cell, None, error)));
        reported.retain(|_, at| at.elapsed() < QUIET);
        for crash in crashes {
            reported.entry((crash.0, crash.1.clone())).or_insert_with(|| {
                tokio::spawn(report(host.clone(), crash));
                Instant::now()
            });
        }
        sleep(POLL).await;
    }
}

async fn report(host: Arc<Host>, (cell, service, error): Crash) {
    // The rest is a backtrace, which the app's log has.
    let note = Note::Crashed { service, error: error.lines().next().unwrap_or_default().to_owned() };
    let began = Instant::now();
    while let Some(app) = host.apps.get(cell).await.filter(|app| app.history().is_some() && began.elapsed() < QUIET)
        && host.apps.report(&app, HostAction::Note(note.clone())).await.is_err()
    {
        sleep(POLL).await;
    }
}

/// The first call finds none, because the previous daemon reported those of the pods that outlived it.
async fn of_containers(containers: &Containers, known: &mut Option<Exits>) -> Option<Vec<Crash>> {
    let pods = timeout(QUIET, containers.runner().ok()?.pods.list()).await.ok()?.ok()?;
    let (mut crashes, mut all) = (Vec::new(), Exits::new());
    // A pod that never gets ready is a failed start, which its lease reports.
    for pod in pods.into_iter().filter(|pod| pod.ready) {
        let Some(Label { cell, .. }) = Label::of(&pod) else { continue };
        for service in pod.services {
            let is_down = matches!(service.state, ServiceState::Restarting | ServiceState::Failed);
            let (key, exits) =
                ((pod.pod.clone(), service.name.clone()), service.restarts.saturating_add(is_down.into()));
            if known.as_ref().is_some_and(|known| exits > known.get(&key).copied().unwrap_or(0)) {
                crashes.extend(service.last_exit.map(|error| (cell, Some(service.name), error)));
            }
            all.insert(key, exits);
        }
    }
    *known = Some(all);
    Some(crashes)
}
