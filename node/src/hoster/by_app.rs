//! Each app's health and use of this node as metrics, for an operator who has set `metrics_by_app`.

use std::{
    fmt,
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};

use super::{HostedApp, Measured};

/// The length of a cell's short id, which the traffic series use too.
const SHORT_ID_CHARS: usize = 8;

/// The name after `bocage_app_`, the description, the type and the value.
type Series = (&'static str, &'static str, MetricType, fn(&Measured) -> Option<u64>);

const SERIES: [Series; 4] = [
    ("cpu_microseconds", "CPU time of the app's instances here.", MetricType::Counter, |used| used.cpu_micros),
    ("memory_bytes", "Memory that the app's instances use here.", MetricType::Gauge, |used| used.memory_bytes),
    ("disk_bytes", "The app's releases, volumes and objects here.", MetricType::Gauge, Measured::disk_bytes),
    ("written_bytes", "Bytes written to its volumes and scratch space.", MetricType::Counter, |it| it.written_bytes),
];

/// A collector, so that the series of an app end when it leaves.
#[derive(Clone, Debug, Default)]
pub(super) struct AppSeries(Arc<Mutex<Vec<HostedApp>>>);

impl AppSeries {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let series = Self::default();
        registry.register_collector(Box::new(series.clone()));
        series
    }

    pub(super) fn update(&self, apps: Vec<HostedApp>) {
        *lock(&self.0) = apps;
    }
}

impl Collector for AppSeries {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let apps = lock(&self.0);
        for (name, help, kind, value) in SERIES {
            let name = format!("bocage_app_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, kind)?;
            for (labels, value) in apps.iter().filter_map(|app| Some((labels(app), value(&app.used)?))) {
                let metric = family.encode_family(&labels)?;
                match kind {
                    MetricType::Counter => ConstCounter::new(value).encode(metric)?,
                    _ => ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)).encode(metric)?,
                }
            }
        }
        let help = "1 for the health that the app's tenant sees.";
        let mut family = encoder.encode_descriptor("bocage_app_health", help, None, MetricType::Gauge)?;
        for (app, health) in apps.iter().filter_map(|app| Some((app, app.health.as_ref()?))) {
            let labels = [labels(app), vec![("health", health.state.clone())]].concat();
            ConstGauge::new(1_i64).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn labels(app: &HostedApp) -> Vec<(&'static str, String)> {
    // The encoder does not escape label values.
    let name = app.app.replace(['"', '\\', '\n'], "_");
    vec![("tenant", app.tenant_id.clone()), ("app", name), ("cell", app.cell.chars().take(SHORT_ID_CHARS).collect())]
}
