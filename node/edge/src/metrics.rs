//! Visitors' requests, counted at the edge that reads them.

use std::time::Duration;

use http::StatusCode;
use prometheus_client::{
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

pub(super) struct Metrics {
    by_class: [Counter; 5],
    latency: Histogram,
}

impl Metrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let requests = Family::<[(&str, &str); 1], Counter>::default();
        let by_class = ["1xx", "2xx", "3xx", "4xx", "5xx"].map(|it| requests.get_or_create(&[("class", it)]).clone());
        let latency = Histogram::new(exponential_buckets(0.001, 2.0, 16));
        registry.register("bocage_http_requests", "Visitors' requests, by status class", requests);
        registry.register("bocage_http_response_seconds", "Time to the head of a response", latency.clone());
        Self { by_class, latency }
    }

    pub(super) fn observe(&self, status: StatusCode, took: Duration) {
        self.by_class[usize::from(status.as_u16() / 100).clamp(1, 5) - 1].inc();
        self.latency.observe(took.as_secs_f64());
    }
}
