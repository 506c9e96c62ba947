//! Sends each sample to the app's voters, and has a voter fetch what it missed while it was down or not yet one.
//!
//! Both are best effort. Readers merge what all the app's nodes have.

use std::{collections::BTreeMap, time::Duration};

use axum::body::{Body, to_bytes};
use bocage_api::samples::{MINUTE_MS, SAMPLES_KEPT, Sample};
use bocage_protocol::{
    id::{CellId, NodeId},
    time::millis,
};
use bocage_task::{blocking, internal::Interval};
use tokio::time::timeout;

use super::files::{self, DAY_BYTES_MAX, DAY_MS};
use crate::{apps::Host, history::logs, runtime::BoxError, time};

/// A peer posts new samples there, and gets an app's file for a day below it.
pub(crate) const PEER_PATH: &str = "/v1/peer/samples";
/// Samples in one request.
const BATCH_MAX: usize = 256;
/// How far a new sample's time may be from the present.
const SKEW_MAX: Duration = Duration::from_mins(10);
const SEND_MAX: Duration = Duration::from_secs(10);
const FETCH_MAX: Duration = Duration::from_mins(1);
const CATCH_UP_EVERY: Duration = Duration::from_secs(15);

pub(super) async fn share(host: &Host, samples: Vec<(CellId, Sample)>) {
    let mut batches = BTreeMap::<_, Vec<_>>::new();
    for (cell, sample) in samples {
        let Some(app) = host.apps.get(cell).await.filter(|app| !app.is_erased()) else { continue };
        for voter in app.voters().filter(|node| *node != host.apps.me && host.mesh.is_up(*node)) {
            batches.entry(voter).or_default().push((cell, sample.clone()));
        }
        store(host, cell, sample).await;
    }
    for (voter, samples) in batches {
        let bodies: Vec<_> = samples.chunks(BATCH_MAX).map(logs::encode).collect();
        let mesh = host.mesh.clone();
        tokio::spawn(async move {
            for body in bodies {
                let request = http::Request::post(PEER_PATH).body(body.into()).expect("it is valid");
                let _ = timeout(SEND_MAX, mesh.request(voter, request)).await;
            }
        });
    }
}

/// Stores a node's own samples of the apps that it hosts.
pub(crate) async fn receive(host: &Host, from: NodeId, batch: &[u8]) {
    let lines = batch.split(|byte| *byte == b'\n');
    let samples: BTreeMap<CellId, Sample> = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
    for (cell, sample) in samples.into_iter().take(BATCH_MAX) {
        let is_hosted = host.apps.get(cell).await.is_some_and(|app| app.is_hosted_by(from) && !app.is_erased());
        if is_hosted && sample.time_ms % MINUTE_MS == 0 && sample.time_ms.abs_diff(time::now().0) <= millis(SKEW_MAX) {
            store(host, cell, Sample { node: from.short(), minutes: 1, ..sample }).await;
        }
    }
}

async fn store(host: &Host, cell: CellId, sample: Sample) {
    let (folder, is_first) = (host.folder.clone(), !host.samples.knows(cell));
    let stored = blocking(move || {
        let newest_day = is_first.then(|| files::newest_day(&folder, cell));
        files::append(&folder, cell, &[sample]).map(|()| newest_day)
    });
    match stored.await {
        Ok(Some(newest_day)) => host.samples.want(cell, newest_day.unwrap_or(0)),
        Ok(None) => {}
        Err(error) => tracing::debug!(%error, %cell, "cannot store an app's metrics"),
    }
}

/// Never ends. An app that has no new samples costs nothing.
pub(super) async fn catch_up(host: &Host) {
    let round = || async {
        for (cell, first_day) in host.samples.wanted() {
            match fetch(host, cell, first_day).await {
                Ok(()) => host.samples.complete(cell),
                Err(error) => tracing::debug!(%error, %cell, "cannot fetch an app's earlier metrics"),
            }
        }
    };
    Interval::every(CATCH_UP_EVERY).run(round).await;
}

/// From every other voter that is up, because the first may be as new as this one.
async fn fetch(host: &Host, cell: CellId, first_day: u64) -> Result<(), BoxError> {
    let Some(app) = host.apps.get(cell).await.filter(|app| app.voters().any(|node| node == host.apps.me)) else {
        return Ok(());
    };
    let now_ms = time::now().0;
    let days = first_day.max(now_ms.saturating_sub(millis(SAMPLES_KEPT)) / DAY_MS)..=now_ms / DAY_MS;
    for voter in app.voters().filter(|node| *node != host.apps.me && host.mesh.is_up(*node)) {
        for day in days.clone() {
            let request = http::Request::get(format!("{PEER_PATH}/{cell}/{day}")).body(Body::empty())?;
            let response = timeout(SEND_MAX, host.mesh.request(voter, request)).await??;
            // An older node has none.
            if !response.status().is_success() {
                break;
            }
            let file = timeout(FETCH_MAX, to_bytes(response.into_body(), usize::try_from(DAY_BYTES_MAX)?)).await??;
            let folder = host.folder.clone();
            blocking(move || files::merge(&folder, cell, day, files::parse(&file).collect())).await?;
        }
    }
    Ok(())
}
