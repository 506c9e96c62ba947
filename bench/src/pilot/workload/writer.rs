//! The client that writes to one app for as long as it exists, and asks `status` about it during long outages.
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    task::JoinSet,
    time::{sleep, sleep_until},
};

use super::{
    Endpoint,
    history::History,
    ledger::{Ledger, Write},
    timeline::{Timeline, now_ms},
};
use crate::pilot::{
    checks::truth::HEALTHY_OUTAGE_MAX,
    harness::{
        cli::{Cli, Tenant},
        status::Status,
    },
};

/// A write that hangs is joined by another after this long, so that a timeout does not lengthen the measured outage.
const HEDGE_AFTER: Duration = Duration::from_secs(1);
const HURRIED_INTERVAL: Duration = Duration::from_millis(20);
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Stops when it is dropped.
pub(crate) struct Writer {
    record: Shared,
    _tasks: JoinSet<()>,
}

pub(crate) struct Record {
    pub(crate) ledger: Ledger,
    pub(crate) history: History,
    pub(crate) timeline: Timeline,
    /// The writer does not rest, so that even a short outage is measured.
    pub(crate) is_hurried: bool,
    is_paused: bool,
    in_flight: usize,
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
        let record = Record {
            ledger: Ledger::default(),
            history: History::new(Instant::now(), interval),
            timeline: Timeline::new(),
            is_hurried: false,
            is_paused: false,
            in_flight: 0,
        };
        let record = Shared(Arc::new(Mutex::new(record)));
        let mut tasks = JoinSet::new();
        tasks.spawn(watch(cli.clone(), target.app.clone(), target.tenant, record.clone()));
        tasks.spawn(write_forever(cli.clone(), target, interval, record.clone()));
        Self { record, _tasks: tasks }
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock()
    }

    /// Stops writing before a restore, and waits for the writes that are under way.
    pub(crate) async fn pause(&self) {
        self.record().is_paused = true;
        while self.record().in_flight > 0 {
            sleep(PAUSE_POLL_INTERVAL).await;
        }
        self.record().timeline.end_era(now_ms());
    }

    /// Goes on from the rows that the restore has brought back.
    pub(crate) fn resume(&self, rows: BTreeSet<u64>) {
        let mut record = self.record();
        record.ledger.restore(rows.clone());
        record.timeline.begin_era(now_ms(), rows);
        record.history.excuse_until(Instant::now());
        record.is_paused = false;
    }
}

impl Record {
    /// `None` while the writer is paused.
    fn begin_write(&mut self) -> Option<Write> {
        if self.is_paused {
            return None;
        }
        let write = self.ledger.begin();
        self.timeline.send(write, now_ms());
        self.in_flight += 1;
        Some(write)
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
                   Some(()) = in_flight.next() => {
        let rest = if record.lock().is_hurried { HURRIED_INTERVAL } else { interval };
        next = next.min(Instant::now() + rest);
        }
               }
    }
}

async fn write_once(cli: &Cli, target: &Target, record: &Shared) {
    let Some(write) = record.lock().begin_write() else { return };
    let sent = Instant::now();
    let result = target.endpoint.write(&cli.entrance(target.client).edge, write).await;
    let mut record = record.lock();
    record.in_flight -= 1;
    match result {
        Ok(()) => {
            record.timeline.acknowledge(write, now_ms());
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
        if asked - silence.start < HEALTHY_OUTAGE_MAX || record.lock().is_paused {
            continue;
        }
        let status = cli.tenant(tenant, &["status", &app, "--allow-stale"]).query::<Status>().await;
        if status.is_ok_and(|status| status.is_healthy()) {
            record.lock().history.called_healthy.push(asked..Instant::now());
        }
    }
}
