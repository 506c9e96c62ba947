//! Sends each app's newest lines to its voters, so that the last ones outlive the node that printed them.
//!
//! It is best effort, outside the cell's log, and drops lines when an app prints faster than its share.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

use bocage_protocol::id::{CellId, NodeId};
use bocage_task::{blocking, internal::Interval, lock};
use tokio::{sync::Notify, time::timeout};

use super::logs;
use crate::{apps::Host, runtime::LogLine};

pub(crate) const PEER_PATH: &str = "/v1/peer/logs";
/// Between two batches.
const PAUSE: Duration = Duration::from_millis(500);
/// An app's text in one batch of copied log lines. Older lines are left out.
const SHARE_BYTES_MAX: usize = 32 << 10;
/// What a line counts beside its text.
const LINE_OVERHEAD_BYTES: usize = 160;
/// A batch for one node is split at this size.
const BATCH_BYTES_MAX: usize = 1 << 20;
const SEND_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Outbox {
    /// With their size.
    lines: Mutex<BTreeMap<CellId, (VecDeque<LogLine>, usize)>>,
    filled: Notify,
}

impl Outbox {
    pub(super) fn add(&self, lines: Vec<LogLine>) {
        let (mut all, size) = (lock(&self.lines), |line: &LogLine| line.text.len() + LINE_OVERHEAD_BYTES);
        for line in lines {
            let (queue, bytes) = all.entry(line.instance.cell).or_default();
            *bytes += size(&line);
            while *bytes > SHARE_BYTES_MAX
                && let Some(oldest) = queue.pop_front()
            {
                *bytes -= size(&oldest);
            }
            queue.push_back(line);
        }
        self.filled.notify_one();
    }

    pub(super) async fn run(&self, host: &Host) {
        let round = || async {
            self.filled.notified().await;
            let (waiting, mut batches) = (std::mem::take(&mut *lock(&self.lines)), BTreeMap::<_, Vec<u8>>::new());
            for (cell, (mut lines, _)) in waiting {
                let Some(app) = host.apps.get(cell).await else { continue };
                let bytes = logs::encode(lines.make_contiguous());
                for voter in app.voters().filter(|node| *node != host.apps.me && host.mesh.is_up(*node)) {
                    let batch = batches.entry(voter).or_default();
                    if batch.len() > BATCH_BYTES_MAX {
                        send(host, voter, std::mem::take(batch));
                    }
                    batch.extend_from_slice(&bytes);
                }
            }
            for (voter, batch) in batches {
                send(host, voter, batch);
            }
        };
        Interval::every(PAUSE).run(round).await;
    }
}

fn send(host: &Host, to: NodeId, batch: Vec<u8>) {
    let (mesh, request) = (host.mesh.clone(), http::Request::post(PEER_PATH).body(batch.into()).expect("it is valid"));
    tokio::spawn(async move { drop(timeout(SEND_MAX, mesh.request(to, request)).await) });
}

/// Stores the lines of the apps that `from` hosts, unless they name another node's instance.
pub(crate) async fn receive(host: &Host, from: NodeId, batch: &[u8]) {
    let mut by_app = BTreeMap::<_, Vec<_>>::new();
    for line in logs::parse(batch) {
        by_app.entry(line.instance.cell).or_default().push(line);
    }
    for (cell, mut lines) in by_app {
        let Some(app) = host.apps.get(cell).await.filter(|app| app.is_hosted_by(from) && !app.is_erased()) else {
            continue;
        };
        lines.retain(|line| app.leases.iter().all(|lease| lease.instance != line.instance || lease.node == from));
        let folder = host.folder.clone();
        if let Err(error) = blocking(move || logs::store_copies(&folder, cell, &lines)).await {
            tracing::debug!(%error, "cannot store another node's log lines");
        }
    }
}
