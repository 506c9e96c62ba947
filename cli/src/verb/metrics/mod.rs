//! `bocage metrics APP`: requests, errors, latency, bytes and resource use, summed over the app's nodes and parts.

mod gather;
mod report;
mod usage;
mod prometheus;

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use bocage_api::{app::AppStatus, bandwidth::Bandwidth, samples::SAMPLES_KEPT, time::wall};
use bocage_client::{
    authority::Owned,
    control::Control,
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_protocol::id::CellId;
use clap::Args;

use self::{gather::Gathered, report::Report};
use crate::{
    quantity::Time,
    say::{self, Results as _},
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage metrics shop --since 2h
  bocage metrics shop --listen 127.0.0.1:9464
  bocage metrics shop --since 7d --openmetrics > shop.txt")]
pub(crate) struct Metrics {
    /// App name
    app: String,
    /// Period to show, from 10s to 7d
    #[arg(long, value_name = "TIME", default_value = "15m")]
    since: Time,
    /// Print the period with timestamps, for `promtool tsdb create-blocks-from openmetrics`
    #[arg(long)]
    openmetrics: bool,
    /// Serve the last minute to Prometheus at this address, until interrupted
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["since", "openmetrics"])]
    listen: Option<SocketAddr>,
}

impl Metrics {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let window = self.since.0;
        if !(Duration::from_secs(10)..=SAMPLES_KEPT).contains(&window) {
            let what = format!("cannot show metrics for {}", say::duration(window));
            return Err(Failure::new(Exit::Usage, "since", what).next("pass --since with a time from 10s to 7d"));
        }
        let app = Owned::find(at, &self.app).await?;
        if let Some(address) = self.listen {
            return prometheus::serve(at, app, address).await;
        }
        let gathered = Gathered::of(&app, window).await?;
        let report = Report::of(&gathered, wall().0, window);
        for operator in &report.missing {
            say::warning(format!(
                "a node of {} did not answer, so its last requests are missing",
                say::printable(operator)
            ));
        }
        if self.openmetrics {
            say::to_stdout(&prometheus::history(&gathered.status.app, &report.usage));
            return Ok(());
        }
        if !at.say.is_json() {
            for (operator, history) in gathered.live.iter().map(|node| (&node.operator, &node.bytes)) {
                let throttled: u64 = history.intervals.values().map(|bytes| bytes.throttled_bytes).sum();
                if throttled > 0 {
                    say::warning(format!(
                        "a node of {} throttled {}; its bandwidth per app is {}",
                        say::printable(operator),
                        say::in_bytes(throttled),
                        Bandwidth::from(history.bandwidth_bytes_per_second)
                    ));
                }
            }
            at.say.step(bocage_client::status::verdict(&gathered.status));
        }
        at.say.result(&report, |report| report.table() + &report.usage.table());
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
