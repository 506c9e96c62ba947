//! The client that writes to one app for as long as it exists, and asks `status` about it during long outages.
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    task::JoinSet,
    time::{sleep, sleep_until},
};

use super::{Endpoint, history::History, ledger::Ledger};
use crate::pilot::{
    checks::truth::HEALTHY_OUTAGE_MAX,
    harness::{
        cli::{Cli, Tenant},
        status::Status,
    },
};

/// A write that hangs is joined by another after this long, so that a timeout does not lengthen the measured outage.
const HEDGE_AFTER: Duration = Duration::from_secs(1);
const STATUS_INTERVAL: Duration = Duration::from_secs(2);

/// Stops when it is dropped.
pub(crate) struct Writer {
    record: Shared,
    _tasks: JoinSet<()>,
}

pub(crate) struct Record {
    pub(crate) ledger: Ledger,
    pub(crate) history: History,
}

pub(crate) struct Target {
    pub(crate) app: String,
    pub(crate) tenant: Tenant,
    pub(crate) endpoint: Endpoint,
    /// Selects the edge.
    pub(crate) client: usize,
}

#[derive(Clone)]
struct Shared(Arc<Mutex<Record>>);

impl Writer {
    pub(crate) fn start(cli: &Cli, target: Target, interval: Duration) -> Self {
        let record = Record { ledger: Ledger::default(), history: History::new(Instant::now(), interval) };
        let record = Shared(Arc::new(Mutex::new(record)));
        let mut tasks = JoinSet::new();
        tasks.spawn(watch(cli.clone(), target.app.clone(), target.tenant, record.clone()));
        tasks.spawn(write_forever(cli.clone(), target, interval, record.clone()));
        Self { record, _tasks: tasks }
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock()
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Record> {
        self.0.lock().expect("no thread panics with a record")
    }
}

async fn write_forever(cli: Cli, target: Target, interval: Duration, record: Shared) {
    let mut in_flight = FuturesUnordered::new();
    let mut next = Instant::now();
    loop {
        tokio::select! {
            () = sleep_until(next.into()) => {
                in_flight.push(write_once(&cli, &target, &record));
                next = Instant::now() + interval.max(HEDGE_AFTER);
            }
            Some(()) = in_flight.next() => next = next.min(Instant::now() + interval),
        }
    }
}

async fn write_once(cli: &Cli, target: &Target, record: &Shared) {
    let write = record.lock().ledger.begin();
    let sent = Instant::now();
    let result = target.endpoint.write(&cli.entrance(target.client).edge, write).await;
    let mut record = record.lock();
    match result {
        Ok(()) => {
            record.ledger.acknowledge(write);
            record.history.record(sent..Instant::now());
        }
        Err(error) => record.history.last_error = Some(format!("{error:#}")),
    }
}

async fn watch(cli: Cli, app: String, tenant: Tenant, record: Shared) {
    loop {
        sleep(STATUS_INTERVAL).await;
        let asked = Instant::now();
        let silence = record.lock().history.silence_around(asked, asked);
        if asked - silence.start < HEALTHY_OUTAGE_MAX {
            continue;
        }
        let status = cli.tenant(tenant, &["status", &app, "--allow-stale"]).query::<Status>().await;
        if status.is_ok_and(|status| status.is_healthy()) {
            record.lock().history.called_healthy.push(asked..Instant::now());
        }
    }
}
