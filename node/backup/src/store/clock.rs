//! The service's clock, as the `Date` headers of its responses show it.
use std::{
    sync::Mutex,
    time::{Duration, Instant, UNIX_EPOCH},
};

use bocage_task::lock;
use http::{HeaderMap, header::DATE};

use crate::retention::millis;

#[derive(Debug, Default)]
pub(super) struct ServiceClock(Mutex<Option<Reading>>);

#[derive(Debug, Clone, Copy)]
struct Reading {
    since_epoch: Duration,
    /// Monotonic, so that a step of this machine's clock does not move the service's.
    received: Instant,
}

impl ServiceClock {
    /// A response without a valid `Date` leaves the previous reading in place.
    pub(super) fn observe(&self, headers: &HeaderMap) {
        if let Some(since_epoch) = date(headers) {
            *lock(&self.0) = Some(Reading { since_epoch, received: Instant::now() });
        }
    }

    pub(super) fn now_ms(&self) -> Option<u64> {
        let reading = (*lock(&self.0))?;
        Some(millis(reading.since_epoch + reading.received.elapsed()))
    }
}

fn date(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(DATE)?.to_str().ok()?;
    httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()
}
