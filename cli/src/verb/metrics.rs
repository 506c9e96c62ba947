//! `bocage metrics APP`: requests, errors, latency and bytes, summed over the app's nodes.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{
    app::AppStatus,
    bandwidth::Bandwidth,
    events::AppHealth,
    time::wall,
    traffic::{HISTORY_MAX, TrafficSample, Transfer, TransferHistory, interval_ms},
};
use bocage_client::{
    control::{
        Control,
        hosts::{self, PARALLEL_MAX},
    },
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::{id::CellId, time::millis};
use clap::Args;
use futures::StreamExt as _;
use serde::Serialize;

use crate::{
    quantity::Time,
    say::{self, Results as _},
};

#[derive(Debug, Args)]
pub(crate) struct Metrics {
    /// App name
    app: String,
    /// Period to show, from 10s to 24h
    #[arg(long, value_name = "TIME", default_value = "15m")]
    since: Time,
}

#[derive(Serialize)]
struct Report {
    health: AppHealth,
    interval_ms: u64,
    total: Point,
    /// Oldest first. The last interval is still open.
    points: Vec<Point>,
    /// Operators of the nodes that did not answer.
    missing: Vec<String>,
    /// By node ID, for the nodes that limit it.
    bandwidth_bytes_per_second: BTreeMap<String, u64>,
}

#[derive(Serialize)]
struct Point {
    time_ms: u64,
    requests: u64,
    client_errors: u64,
    errors: u64,
    p50_ms: Option<f64>,
    p95_ms: Option<f64>,
    p99_ms: Option<f64>,
    #[serde(flatten)]
    bytes: Transfer,
}

impl Metrics {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let window = self.since.0;
        if !(Duration::from_secs(10)..=HISTORY_MAX).contains(&window) {
            let what = format!("cannot show metrics for {}", say::duration(window));
            return Err(Failure::new(Exit::Usage, "since", what).next("pass --since with a time from 10s to 24h"));
        }
        let tenant = at.tenant()?;
        let control = &at.control(&tenant)?;
        let cell = control.cell_of(tenant.id(), &self.app).await?;
        let (status, nodes) = serving_nodes(control, cell).await?;
        let asked = futures::stream::iter(&nodes).map(|(node, operator)| async move {
            let [requests, bytes] = ["traffic", "transfer"]
                .map(|it| format!("{}/{it}?seconds={}", hosts::prefix(cell, node), window.as_secs()));
            let (requests, bytes) = tokio::join!(control.probe(&requests), control.probe::<TransferHistory>(&bytes));
            // An older node counts no bytes.
            (requests.ok_or_else(|| operator.clone()), (node, bytes.unwrap_or_default()))
        });
        let (requests, bytes): (Vec<_>, Vec<_>) = asked.buffered(PARALLEL_MAX).unzip().await;
        let mut report = Report::sum(requests, wall().0, window);
        for (node, history) in bytes {
            let throttled = report.add_bytes(node, &history);
            if throttled > 0 && !at.say.is_json() {
                let (operator, limit) =
                    (say::printable(&nodes[node]), Bandwidth::from(history.bandwidth_bytes_per_second));
                say::warning(format!(
                    "a node of {operator} throttled {}; its bandwidth per app is {limit}",
                    say::in_bytes(throttled)
                ));
            }
        }
        report.health = status.health.clone();
        if !at.say.is_json() {
            at.say.step(bocage_client::status::verdict(&status));
        }
        for operator in &report.missing {
            say::warning(format!("a node of {} did not answer, so its requests are missing", say::printable(operator)));
        }
        at.say.result(&report, Report::table);
        Ok(())
    }
}

/// The nodes that may have served the app, with their operators.
pub(super) async fn serving_nodes(
    control: &Control,
    cell: CellId,
) -> Result<(AppStatus, BTreeMap<String, String>), Failure> {
    // One voter's view needs no quorum, so it stays readable in an outage.
    let status = match control.probe(&format!("/v1/cells/{cell}/last-status")).await {
        Some(status) => status,
        None => control.app_status(cell).await?,
    };
    // A replica's node may have run an instance earlier.
    let replicas = status.cells.iter().flat_map(|it| &it.replicas).map(|it| (&it.node_id, &it.operator));
    let nodes = status.instances.iter().map(|it| (&it.node_id, &it.operator)).chain(replicas);
    let nodes = nodes.map(|(node, operator)| (node.clone(), operator.clone())).collect();
    Ok((status, nodes))
}

impl Report {
    fn sum(answers: Vec<Result<Vec<TrafficSample>, String>>, now_ms: u64, window: Duration) -> Self {
        let interval_ms = interval_ms(window);
        let first = now_ms.saturating_sub(millis(window)) / interval_ms + 1;
        let mut sums: BTreeMap<_, _> =
            (first..=now_ms / interval_ms).map(|index| (index * interval_ms, TrafficSample::default())).collect();
        let mut total = TrafficSample::default();
        for sample in answers.iter().flatten().flatten() {
            if let Some(sum) = sums.get_mut(&sample.time_ms) {
                sum.merge(sample);
                total.merge(sample);
            }
        }
        Self {
            interval_ms,
            health: AppHealth::default(),
            total: Point::of(first * interval_ms, &total),
            points: sums.iter().map(|(time_ms, sum)| Point::of(*time_ms, sum)).collect(),
            missing: answers.into_iter().filter_map(Result::err).collect(),
            bandwidth_bytes_per_second: BTreeMap::new(),
        }
    }

    /// Returns how many of them were throttled.
    fn add_bytes(&mut self, node: &str, history: &TransferHistory) -> u64 {
        self.bandwidth_bytes_per_second.extend(history.bandwidth_bytes_per_second.map(|rate| (node.to_owned(), rate)));
        let mut sum = Transfer::default();
        for point in &mut self.points {
            let bytes = history.intervals.get(&point.time_ms).copied().unwrap_or_default();
            (point.bytes, sum) = (point.bytes.plus(bytes), sum.plus(bytes));
        }
        self.total.bytes = self.total.bytes.plus(sum);
        sum.throttled_bytes
    }

    fn table(&self) -> String {
        let rows = self
            .points
            .iter()
            .filter(|it| it.requests > 0 || it.bytes != Transfer::default())
            .map(|it| it.row(say::time(it.time_ms)));
        let headers = ["TIME", "REQUESTS", "4XX", "5XX", "P50", "P95", "P99", "IN", "OUT"];
        say::table(headers, rows.chain([self.total.row("total".into())]))
    }
}

impl Point {
    fn of(time_ms: u64, sample: &TrafficSample) -> Self {
        let TrafficSample { requests, client_errors, errors, .. } = *sample;
        let [p50_ms, p95_ms, p99_ms] = [50, 95, 99].map(|percent| sample.percentile_ms(percent));
        Self { time_ms, requests, client_errors, errors, p50_ms, p95_ms, p99_ms, bytes: Transfer::default() }
    }

    fn row(&self, label: String) -> [String; 9] {
        let [p50, p95, p99] = [self.p50_ms, self.p95_ms, self.p99_ms]
            .map(|ms| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms")));
        let [requests, client_errors, errors] =
            [self.requests, self.client_errors, self.errors].map(|it| it.to_string());
        let [received, sent] = [self.bytes.received_bytes, self.bytes.sent_bytes].map(say::in_bytes);
        [label, requests, client_errors, errors, p50, p95, p99, received, sent]
    }
}
