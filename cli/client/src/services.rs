//! The services of a container app, as its instances' nodes report them.

use std::collections::BTreeMap;

use bocage_api::{
    app::AppStatus,
    words::{AppKind, InstanceState},
};
use bocage_formats::services::ServiceReport;
use bocage_protocol::id::CellId;

use crate::{
    control::{Control, hosts},
    say,
};

/// Instances whose services `status` lists.
const SHOWN_INSTANCES_MAX: usize = 16;

#[derive(serde::Serialize)]
pub struct Service {
    instance: u64,
    #[serde(flatten)]
    report: ServiceReport,
}

pub async fn list(control: &Control, cell: CellId, status: &AppStatus) -> Vec<Service> {
    let running = status
        .instances
        .iter()
        .filter(|it| status.kind() == AppKind::Container && it.state() == InstanceState::Running);
    let asked = running.take(SHOWN_INSTANCES_MAX).map(async |it| {
        let services: Option<Vec<_>> = control.probe(&format!("{}/services", hosts::prefix(cell, &it.node_id))).await;
        services.into_iter().flatten().map(|report| Service { instance: it.number, report }).collect::<Vec<_>>()
    });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

pub fn table(services: &[Service]) -> String {
    let rows = services.iter().map(|Service { instance, report: ServiceReport { status: it, unhealthy, .. } }| {
        [
            it.name.clone(),
            instance.to_string(),
            if unhealthy.is_some() { "unhealthy".into() } else { it.state.to_string() },
            say::in_bytes(it.memory_bytes),
            it.restarts.to_string(),
            it.last_exit.clone().unwrap_or_default(),
        ]
    });
    say::table(["SERVICE", "INSTANCE", "STATE", "MEMORY", "RESTARTS", "LAST EXIT"], rows)
}

/// One for each service and kind, however many instances it applies to.
pub fn warnings(services: &[Service]) -> Vec<String> {
    let (mut checks, mut writes, mut inits) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for Service { report, .. } in services {
        let name = &report.status.name;
        if let Some(cause) = &report.unhealthy {
            checks.insert(name, format!("service {name} is running, but {cause}\nSee why: bocage logs APP"));
        }
        if report.lacks_init {
            let text = format!(
                "service {name} runs without `init`, because its node has no init program. It may ignore its stop \
                 signal and collect zombies.\n\
                 Ask the node's operator to install tini, or put one in the image's entrypoint."
            );
            inits.insert(name, text);
        }
        if let Some(written) = &report.outside_volumes {
            let place = written.directory.as_ref().map(|it| format!(", mostly in {it}")).unwrap_or_default();
            let text = format!(
                "service {name} has written {} outside volumes{place}. A deploy, restart or failover discards it.\n\
                 To keep it, first copy it out with `bocage exec`, then mount a volume there.",
                say::in_bytes(written.bytes)
            );
            writes.insert(name, text);
        }
    }
    checks.values().chain(inits.values()).chain(writes.values()).map(|text| say::printable(text)).collect()
}
