//! Counts what the caches serve: as each app's traffic, and by hits and misses for a day.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bocage_api::{
    cache::{CacheHistory, CacheUse},
    traffic::{TIERS, tier},
};
use bocage_edge::internal::{Accounts, AppCache, Counts};
use bocage_protocol::{id::CellId, time::millis};
use bocage_task::lock;
use futures::future::BoxFuture;
use http::{Request, Response};

use crate::{
    apps::Host,
    instances::Instances,
    runtime::Body,
    settings::wall,
    traffic::{Exchange, Meter},
};

/// Applies the hoster's bandwidth to cached pages too.
pub(super) struct Counted {
    cell: CellId,
    meter: Arc<Meter>,
    /// `None` for a remote cache, which keeps no record of visitors.
    instances: Option<Arc<Instances>>,
}

impl Counted {
    pub(super) fn new(host: &Host, cell: CellId, instances: Option<Arc<Instances>>) -> Self {
        Self { cell, meter: host.meters.of(cell), instances }
    }
}

impl Accounts for Counted {
    fn served(
        &self,
        request: Request<Body>,
        response: Response<Body>,
        began: Instant,
    ) -> BoxFuture<'_, Response<Body>> {
        Box::pin(async move {
            let (mut exchange, _) = Exchange::begin(self.meter.clone(), request, began).await;
            let served = Ok(response);
            match &self.instances {
                Some(instances) => instances.traffic.observe(self.cell, began, &served),
                None => exchange.skip_log(),
            }
            exchange.end(served).await.unwrap_or_default()
        })
    }
}

/// The counts since the last call.
pub(super) fn taken_from(cache: &AppCache) -> CacheUse {
    let Counts { hits, stale, misses, bypassed } = cache.take_counts();
    CacheUse { hits, stale, misses, bypassed }
}

/// In the same intervals as the requests. A voter's include what remote caches have reported to it.
#[derive(Default)]
pub(crate) struct Uses(Mutex<BTreeMap<CellId, [CacheHistory; 2]>>);

impl Uses {
    pub(super) fn add(&self, cell: CellId, counted: CacheUse) {
        if counted == CacheUse::default() {
            return;
        }
        let now_ms = wall().0;
        for (intervals, (length, kept)) in lock(&self.0).entry(cell).or_default().iter_mut().zip(TIERS) {
            let sum = intervals.entry(now_ms - now_ms % length).or_default();
            *sum = sum.plus(counted);
            intervals.retain(|time_ms, _| time_ms.abs_diff(now_ms) <= millis(kept));
        }
    }

    pub(crate) fn read(&self, cell: CellId, window: Duration) -> CacheHistory {
        let mut intervals = lock(&self.0).get(&cell).map(|tiers| tiers[tier(window)].clone()).unwrap_or_default();
        let now_ms = wall().0;
        intervals.retain(|time_ms, _| time_ms.abs_diff(now_ms) <= millis(window));
        intervals
    }

    pub(super) fn forget(&self, cell: CellId) {
        lock(&self.0).remove(&cell);
    }
}
