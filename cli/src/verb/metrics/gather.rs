//! Asks each node of each part of an app for its metrics.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{
    app::AppStatus,
    cache::{CacheHistory, CacheUse},
    samples::Sample,
    traffic::{HISTORY_MAX, TrafficSample, TransferHistory},
    words::AppKind,
};
use bocage_client::{
    authority::Owned,
    control::hosts::{self, PARALLEL_MAX},
    failure::Failure,
    group::Group,
};
use bocage_protocol::id::CellId;
use futures::{StreamExt as _, stream};

use super::serving_nodes;
use crate::say;

pub(super) struct Gathered {
    /// The main app's, with the health of all parts.
    pub(super) status: AppStatus,
    pub(super) live: Vec<Live>,
    /// By part, time and the node that measured it.
    pub(super) samples: BTreeMap<(CellId, u64, String), Sample>,
    /// Operators of the nodes that did not answer.
    pub(super) missing: Vec<String>,
}

/// What a node has counted in its memory for one part, up to the present.
pub(super) struct Live {
    pub(super) cell: CellId,
    pub(super) node: String,
    pub(super) operator: String,
    pub(super) requests: Vec<TrafficSample>,
    pub(super) bytes: TransferHistory,
    pub(super) cache: CacheHistory,
}

impl Gathered {
    pub(super) async fn of(app: &Owned, window: Duration) -> Result<Self, Failure> {
        let (status, nodes) = serving_nodes(&app.control, app.cell).await?;
        let may_have_tiers =
            status.kind() == AppKind::Container && status.cells.iter().all(|cell| cell.leader.is_some());
        let group = if may_have_tiers { Group::glance(app).await } else { None };
        let mut gathered = Self { status, live: Vec::new(), samples: BTreeMap::new(), missing: Vec::new() };
        gathered.ask(app, &nodes, window).await;
        let Some(group) = group else { return Ok(gathered) };
        let mut tiers = Vec::new();
        for tier in &group.tiers {
            match serving_nodes(&tier.app.control, tier.app.cell).await {
                Ok((status, nodes)) => {
                    gathered.ask(&tier.app, &nodes, window).await;
                    tiers.push(status);
                }
                Err(failure) => say::warning(format!("the metrics of {} are missing: {}", tier.name, failure.what)),
            }
        }
        let healths: Vec<_> = tiers.iter().map(|tier| (&tier.app[..], &tier.health)).collect();
        gathered.status.health = group.health(&gathered.status.health, &healths);
        gathered.missing.sort();
        gathered.missing.dedup();
        Ok(gathered)
    }

    /// What the cache did in the intervals that began in this period.
    pub(super) fn cache_use(&self, period: std::ops::Range<u64>) -> CacheUse {
        let intervals = self.live.iter().flat_map(|live| live.cache.range(period.clone()));
        intervals.fold(CacheUse::default(), |sum, (_, counted)| sum.plus(*counted))
    }

    async fn ask(&mut self, Owned { control, cell, .. }: &Owned, nodes: &BTreeMap<String, String>, window: Duration) {
        let ask_node = async |(node, operator): (&String, &String)| {
            let path = |name: &str, window: Duration| {
                format!("{}/{name}?seconds={}", hosts::prefix(*cell, node), window.as_secs())
            };
            let [requests, bytes, cache] =
                ["traffic", "transfer", "cache"].map(|name| path(name, window.min(HISTORY_MAX)));
            let samples = path("samples", window);
            let (requests, bytes, cache, samples) = tokio::join!(
                control.probe(&requests),
                control.probe(&bytes),
                control.probe(&cache),
                control.probe::<Vec<Sample>>(&samples)
            );
            // An older node has no bytes, cache or samples.
            let (node, operator, bytes) = (node.clone(), operator.clone(), bytes.unwrap_or_default());
            let live = match requests {
                Some(requests) => {
                    Ok(Live { cell: *cell, node, operator, requests, bytes, cache: cache.unwrap_or_default() })
                }
                None => Err(operator),
            };
            (live, samples.unwrap_or_default())
        };
        for (live, samples) in stream::iter(nodes).map(ask_node).buffered(PARALLEL_MAX).collect::<Vec<_>>().await {
            match live {
                Ok(live) => self.live.push(live),
                Err(operator) => self.missing.push(operator),
            }
            for sample in samples {
                // A node that was down has fewer minutes of an interval.
                let known = self.samples.entry((*cell, sample.time_ms, sample.node.clone())).or_default();
                if sample.minutes > known.minutes {
                    *known = sample;
                }
            }
        }
    }
}
