//! `bocage logs APP --access`: visitors' requests, from each of the app's nodes.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{
    visits::{VISITS_PAGE_MAX, Visit},
    words::Code,
};
use bocage_client::{
    control::{
        Control,
        hosts::{self, PARALLEL_MAX},
    },
    failure::{Exit, Failure},
};
use bocage_protocol::id::CellId;
use futures::StreamExt as _;

use super::{SORTED_BYTES_MAX, Since, Sorted};
use crate::{say, verb::metrics::serving_nodes};

const POLL: Duration = Duration::from_secs(1);
/// Pages of one node's access log in a row. That is more than it stores, so a busy app cannot keep the command running.
const PAGES_MAX: usize = 32;

#[derive(Default)]
struct Source {
    operator: String,
    after: Option<u64>,
    is_silent: bool,
}

pub(super) async fn show(control: &Control, cell: CellId, since: Option<Since>, follow: bool) -> Result<(), Failure> {
    let after = since.map(|it| it.0.saturating_mul(1_000).saturating_sub(1));
    let (mut sources, mut sorted) = (BTreeMap::<String, Source>::new(), Sorted::default());
    loop {
        let (_, nodes) = serving_nodes(control, cell).await?;
        sources.retain(|node, _| nodes.contains_key(node));
        for (node, operator) in nodes {
            sources.entry(node).or_insert(Source { operator, after, is_silent: false });
        }
        let asked =
            futures::stream::iter(&mut sources).map(|(node, source)| source.read(control, hosts::prefix(cell, node)));
        let mut skipped = 0_u64;
        let keep = |visit: Visit| {
            let line = if control.say.is_json() {
                format!("{}\n", serde_json::json!(visit))
            } else {
                format!("{} {visit}\n", say::dim(&say::time(visit.at)))
            };
            skipped = skipped.saturating_add(visit.skipped);
            sorted.bytes += line.len();
            sorted.lines.push((visit.at, line));
            if sorted.bytes > SORTED_BYTES_MAX {
                sorted.print();
            }
        };
        asked.buffered(PARALLEL_MAX).flat_map(futures::stream::iter).map(keep).collect::<()>().await;
        sorted.print();
        if skipped > 0 {
            say::warning(format!("{skipped} more came too fast to be logged; `bocage metrics` counts all requests"));
        }
        if !follow {
            let failure = || Failure::new(Exit::Failed, Code::Lost, "none of the app's nodes sent an access log");
            return sources.values().any(|it| !it.is_silent).then_some(()).ok_or_else(failure);
        }
        tokio::time::sleep(POLL).await;
    }
}

impl Source {
    /// The entries since the last call.
    async fn read(&mut self, control: &Control, prefix: String) -> Vec<Visit> {
        let mut visits = Vec::new();
        for _ in 0..PAGES_MAX {
            let query = self.after.map(|id| format!("?after={id}")).unwrap_or_default();
            let page = control.probe::<Vec<Visit>>(&format!("{prefix}/access-log{query}")).await;
            if !std::mem::replace(&mut self.is_silent, page.is_none()) && self.is_silent {
                let operator = say::printable(&self.operator);
                say::warning(format!("a node of {operator} is unreachable or too old, so requests may be missing"));
            }
            let Some(page) = page else { break };
            let has_more = self.after.is_some() && page.len() == VISITS_PAGE_MAX;
            self.after = page.last().map(|it| it.id).or(self.after).or(Some(0));
            visits.extend(page);
            if !has_more {
                break;
            }
        }
        visits
    }
}
