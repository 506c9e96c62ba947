//! Turns the counters of this node's instances into one sample per app and minute.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bocage_api::samples::{MINUTE_MS, Sample, ServiceUse, VolumeUse};
use bocage_container::PodReport;
use bocage_protocol::{
    id::{CellId, InstanceId},
    time::Timestamp,
};
use bocage_volume::internal::{sync_totals, written_bytes};
use futures::FutureExt as _;
use tokio::time::timeout;

use crate::workloads::{
    Workloads,
    container::pod::{Label, Pod},
};

const VOLUMES_MAX: Duration = Duration::from_secs(3);

pub(super) struct Sampler {
    minute_ms: u64,
    open: BTreeMap<CellId, Sample>,
    /// The counters at the last look, by instance and service.
    services: BTreeMap<(InstanceId, String), ServiceUse>,
    /// The counters at the end of the last minute, or at the first look if that was later.
    volumes: BTreeMap<CellId, VolumeUse>,
}

impl Sampler {
    pub(super) fn new(now: Timestamp) -> Self {
        Self { minute_ms: minute_of(now), open: BTreeMap::new(), services: BTreeMap::new(), volumes: BTreeMap::new() }
    }

    /// Returns the samples of a minute that has ended.
    pub(super) async fn look(&mut self, workloads: &Workloads, now: Timestamp) -> Vec<(CellId, Sample)> {
        let known = self.cells();
        let pods = serving_pods(workloads);
        self.count_services(&pods);
        for (cell, pod) in
            pods.iter().filter_map(|(instance, _)| Some((instance.cell, find_pod(workloads, *instance)?)))
        {
            self.count_requests(cell, &pod);
        }
        // Until an app runs here, its volumes count what this node writes as a replica.
        let arrived = &self.cells() - &known;
        if !arrived.is_empty() {
            self.volumes.retain(|cell, _| !arrived.contains(cell));
            let counters = volume_counters(workloads).await;
            self.volumes.extend(counters.into_iter().filter(|(cell, _)| arrived.contains(cell)));
        }
        if minute_of(now) == self.minute_ms {
            return Vec::new();
        }
        let time_ms = std::mem::replace(&mut self.minute_ms, minute_of(now));
        if !self.open.is_empty() {
            self.count_volumes(volume_counters(workloads).await);
        }
        // Requests are dated by this node's own clock, which its peers may outvote.
        let own_minute_ms = minute_of(crate::settings::wall()).saturating_sub(MINUTE_MS);
        for (cell, requests) in workloads.instances.traffic.between(own_minute_ms, own_minute_ms + MINUTE_MS) {
            self.open.entry(cell).or_default().requests = Some(requests);
        }
        let node = workloads.host.apps.me.short();
        let close = |(cell, sample)| (cell, Sample { time_ms, node: node.clone(), minutes: 1, ..sample });
        std::mem::take(&mut self.open).into_iter().map(close).collect()
    }

    fn cells(&self) -> BTreeSet<CellId> {
        self.services.keys().map(|(instance, _)| instance.cell).collect()
    }

    fn count_services(&mut self, pods: &[(InstanceId, PodReport)]) {
        let before = std::mem::take(&mut self.services);
        for (instance, report) in pods {
            for service in &report.status.services {
                let now = ServiceUse {
                    cpu_micros: service.cpu_micros,
                    memory_bytes: service.memory_bytes,
                    written_bytes: report.written_bytes_by_service.get(&service.name).copied().unwrap_or(0),
                    read_bytes: report.read_bytes_by_service.get(&service.name).copied().unwrap_or(0),
                    ..ServiceUse::default()
                };
                let key = (*instance, service.name.clone());
                // What it used before the first look belongs to no known minute.
                let last = before.get(&key).unwrap_or(&now);
                let sum = self.open.entry(instance.cell).or_default().services.entry(service.name.clone()).or_default();
                sum.cpu_micros += increase(last.cpu_micros, now.cpu_micros);
                sum.written_bytes += increase(last.written_bytes, now.written_bytes);
                sum.read_bytes += increase(last.read_bytes, now.read_bytes);
                sum.memory_bytes = sum.memory_bytes.max(now.memory_bytes);
                self.services.insert(key, now);
            }
        }
    }

    fn count_requests(&mut self, cell: CellId, pod: &Pod) {
        for (service, requests, errors) in pod.exposure.take_counts().filter(|(_, requests, _)| *requests > 0) {
            let sum = self.open.entry(cell).or_default().services.entry(service.clone()).or_default();
            sum.requests += requests;
            sum.errors += errors;
        }
    }

    /// Only the node that runs the app counts, although every replica writes.
    fn count_volumes(&mut self, counters: BTreeMap<CellId, VolumeUse>) {
        let before = std::mem::replace(&mut self.volumes, counters);
        for (cell, sample) in &mut self.open {
            sample.volumes = before.get(cell).zip(self.volumes.get(cell)).map(|(last, now)| VolumeUse {
                written_bytes: increase(last.written_bytes, now.written_bytes),
                commits: increase(last.commits, now.commits),
                commit_micros: increase(last.commit_micros, now.commit_micros),
            });
        }
    }
}

const fn minute_of(time: Timestamp) -> u64 {
    time.0 - time.0 % MINUTE_MS
}

/// A counter that has fallen has started again.
fn increase(last: u64, now: u64) -> u64 {
    now.checked_sub(last).unwrap_or(now)
}

/// During an update an instance has two pods, which share services. This is the one that serves.
fn serving_pods(workloads: &Workloads) -> Vec<(InstanceId, PodReport)> {
    let Ok(runner) = workloads.containers.runner() else { return Vec::new() };
    let reports: Vec<_> = runner.census.borrow().pods.iter().flat_map(BTreeMap::values).cloned().collect();
    let serving = |report: PodReport| {
        let instance = Label::of(&report.status)?.instance();
        (find_pod(workloads, instance)?.name == report.status.pod).then_some((instance, report))
    };
    reports.into_iter().filter_map(serving).collect()
}

fn find_pod(workloads: &Workloads, instance: InstanceId) -> Option<Arc<Pod>> {
    workloads.instances.find::<Pod>(instance).now_or_never()?
}

/// An older volume service counts no commits.
async fn volume_counters(workloads: &Workloads) -> BTreeMap<CellId, VolumeUse> {
    let Ok(runner) = workloads.containers.runner() else { return BTreeMap::new() };
    let client = &runner.volumes.client;
    let asked = timeout(VOLUMES_MAX, async { tokio::join!(written_bytes(client), sync_totals(client)) }).await;
    let Ok((Ok(written), syncs)) = asked else { return BTreeMap::new() };
    let syncs: BTreeMap<_, _> = syncs.into_iter().flatten().collect();
    let counters = |(group, written_bytes): (bocage_volume::GroupId, u64)| {
        let totals = syncs.get(&group).copied().unwrap_or_default();
        (CellId(group.0), VolumeUse { written_bytes, commits: totals.count, commit_micros: totals.micros })
    };
    written.into_iter().map(counters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_has_the_increases_and_the_peak_even_if_a_service_restarts() {
        let (mut sampler, instance) = (Sampler::new(Timestamp(0)), InstanceId { cell: CellId::default(), number: 1 });
        for (cpu_micros, memory_bytes) in [(1_000, 5), (1_200, 9), (30, 2), (50, 3)] {
            let service = serde_json::json!({
                "name": "web", "state": "running", "restarts": 0, "memory_bytes": memory_bytes, "cpu_micros": cpu_micros
            });
            let report = serde_json::json!({ "pod": "a", "label": "", "ready": true, "services": [service] });
            sampler.count_services(&[(instance, serde_json::from_value(report).unwrap())]);
        }
        let expected = ServiceUse { cpu_micros: 250, memory_bytes: 9, ..ServiceUse::default() };
        assert_eq!(sampler.open[&instance.cell].services["web"], expected);
    }
}
