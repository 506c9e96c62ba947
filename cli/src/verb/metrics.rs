//! `bocage metrics APP`: requests, errors and latency, summed over the app's nodes.

use std::{collections::BTreeMap, time::Duration};

use bocage_node::{
    control::events::AppHealth,
    settings::wall,
    traffic::{HISTORY_MAX, TrafficSample, interval_ms},
};
use bocage_protocol::time::millis;
use clap::Args;
use futures::StreamExt as _;
use serde::Serialize;

use crate::{
    failure::{Exit, Failure},
    hosts,
    invocation::Invocation,
    quantity::Time,
    say,
};

/// Nodes that are asked at once.
const PARALLEL_MAX: usize = 16;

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
        // One voter's view needs no quorum, so the metrics stay readable in an outage.
        let status = match control.probe(&format!("/v1/cells/{cell}/last-status")).await {
            Some(status) => status,
            None => control.app_status(cell).await?,
        };
        // A replica's node may have run an instance earlier.
        let replicas = status.cells.iter().flat_map(|it| &it.replicas).map(|it| (&it.node_id, &it.operator));
        let nodes: BTreeMap<_, _> =
            status.instances.iter().map(|it| (&it.node_id, &it.operator)).chain(replicas).collect();
        let asked = futures::stream::iter(nodes).map(|(node, operator)| async move {
            let path = format!("{}/traffic?seconds={}", hosts::prefix(cell, node), window.as_secs());
            control.probe::<Vec<TrafficSample>>(&path).await.ok_or_else(|| operator.clone())
        });
        let mut report = Report::sum(asked.buffered(PARALLEL_MAX).collect().await, wall().0, window);
        report.health = status.health.clone();
        if !at.say.is_json() {
            at.say.step(super::status::verdict(&status));
        }
        for operator in &report.missing {
            say::warning(format!("a node of {} did not answer, so its requests are missing", say::printable(operator)));
        }
        at.say.result(&report, Report::table);
        Ok(())
    }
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
        }
    }

    fn table(&self) -> String {
        let rows = self.points.iter().filter(|it| it.requests > 0).map(|it| it.row(say::time(it.time_ms)));
        let headers = ["TIME", "REQUESTS", "4XX", "5XX", "P50", "P95", "P99"];
        say::table(headers, rows.chain([self.total.row("total".into())]))
    }
}

impl Point {
    fn of(time_ms: u64, sample: &TrafficSample) -> Self {
        let TrafficSample { requests, client_errors, errors, .. } = *sample;
        let [p50_ms, p95_ms, p99_ms] = [50, 95, 99].map(|percent| sample.percentile_ms(percent));
        Self { time_ms, requests, client_errors, errors, p50_ms, p95_ms, p99_ms }
    }

    fn row(&self, label: String) -> [String; 7] {
        let [p50, p95, p99] = [self.p50_ms, self.p95_ms, self.p99_ms]
            .map(|ms| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms")));
        [label, self.requests.to_string(), self.client_errors.to_string(), self.errors.to_string(), p50, p95, p99]
    }
}
