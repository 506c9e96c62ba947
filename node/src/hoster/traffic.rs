//! Counters of the bytes of this node's apps.

use std::{
    fmt,
    sync::{Arc, Mutex},
};

use bocage_protocol::cell::Description;
use bocage_task::lock;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, counter::ConstCounter},
    registry::Registry,
};

use crate::traffic::{Meters, Transfer};

type Labels = [(&'static str, String); 3];

/// A collector, so that the series of an app end when it leaves.
#[derive(Clone, Debug)]
pub(super) struct Counters {
    by_app: bool,
    measured: Arc<Mutex<Measured>>,
}

#[derive(Debug, Default)]
struct Measured {
    total: Transfer,
    apps: Vec<(Labels, Transfer)>,
}

impl Counters {
    pub(super) fn register(registry: &mut Registry, by_app: bool) -> Self {
        let counters = Self { by_app, measured: Arc::default() };
        registry.register_collector(Box::new(counters.clone()));
        counters
    }

    pub(super) fn update(&self, meters: &Meters, apps: &[Arc<Description>]) {
        let apps = apps.iter().filter(|_| self.by_app).map(|it| {
            // The encoder does not escape label values.
            let name = it.app.replace(['"', '\\', '\n'], "_");
            ([("tenant", it.tenant.to_string()), ("app", name), ("cell", it.cell.short())], meters.total_of(it.cell))
        });
        *lock(&self.measured) = Measured { total: meters.total(), apps: apps.collect() };
    }
}

impl Collector for Counters {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let measured = lock(&self.measured);
        let mut encode = |part: &str, help: &str, bytes: fn(&Transfer) -> u64| {
            let [total, by_app] = ["traffic", "app"].map(|scope| format!("bocage_{scope}_{part}_bytes"));
            ConstCounter::new(bytes(&measured.total)).encode(encoder.encode_descriptor(
                &total,
                help,
                None,
                MetricType::Counter,
            )?)?;
            if self.by_app {
                let mut family = encoder.encode_descriptor(&by_app, help, None, MetricType::Counter)?;
                for (labels, transfer) in &measured.apps {
                    ConstCounter::new(bytes(transfer)).encode(family.encode_family(labels)?)?;
                }
            }
            Ok(())
        };
        encode("received", "Bytes that apps received.", |it| it.received_bytes)?;
        encode("sent", "Bytes that apps sent.", |it| it.sent_bytes)?;
        encode("throttled", "Bytes that waited for the offer's bandwidth.", |it| it.throttled_bytes)
    }
}
