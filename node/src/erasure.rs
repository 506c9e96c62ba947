//! Erases all that this node has of an app that was purged or has expired, and then confirms that to its cell.
//!
//! Every step can be repeated, so a restart begins again.

use std::{fs::File, sync::Arc, time::Duration};

use bocage_blob::{Hash, Owner};
use bocage_protocol::{
    cell::deletion::Deletion,
    command::{Command, Reply},
    id::CellId,
};
use bocage_task::{
    blocking,
    internal::{Backoff, Interval},
};
use tokio::sync::oneshot;

use crate::{
    apps::tombstones::Tombstone,
    content::Contents,
    driver::scrub,
    history::logs,
    runtime::{BoxError, WasmRuntime},
    time,
    transfer::ContentStore as _,
    workloads::Workloads,
};

const AGAIN: Duration = Duration::from_secs(5);
/// The wall clock can jump, so no wait for an expiry is longer.
const CLOCK_CHECK: Duration = Duration::from_mins(10);
/// A node that returns within this time learns from the others that an app was erased.
const TOMBSTONE_AGE_MAX: Duration = Duration::from_hours(365 * 24);

pub(crate) struct Eraser {
    pub(crate) workloads: Arc<Workloads>,
    pub(crate) contents: Arc<Contents>,
    pub(crate) wasm: Arc<WasmRuntime>,
    pub(crate) scrubs: scrub::Requests,
}

impl Eraser {
    pub(crate) async fn run(self: Arc<Self>) {
        let (this, host) = (&self, &self.workloads.host);
        let follow = host.apps.reconcile(|cell| async move {
            this.step(cell).await.unwrap_or_else(|error| {
                tracing::info!(%cell, %error, "the erasure of a deleted app is not complete yet");
                Some(AGAIN)
            })
        });
        let sweep = Interval::every(CLOCK_CHECK).run(|| async {
            for cell in host.tombstones.cells(|it| it.erased.is_none() && it.due <= time::passed()) {
                host.apps.changed(Some(cell));
            }
            for cell in host.tombstones.cells(|it| it.erased.is_some_and(|at| at + TOMBSTONE_AGE_MAX < time::passed()))
            {
                let _ = host.tombstones.set(cell, None).await;
            }
        });
        tokio::join!(follow, sweep);
    }

    async fn step(&self, cell: CellId) -> Result<Option<Duration>, BoxError> {
        let host = &self.workloads.host;
        let app = host.apps.get(cell).await;
        if let Some(app) = &app {
            // A recovery can undo a deletion.
            let erased = host.tombstones.get(cell).and_then(|it| it.erased).filter(|_| app.is_erased());
            host.tombstones.set(cell, Tombstone::of(app).map(|it| Tombstone { erased, ..it })).await?;
        }
        let Some(mut tombstone) = host.tombstones.get(cell) else { return Ok(None) };
        let passed = time::passed();
        if passed < tombstone.due {
            return Ok(Some(tombstone.due.since(passed)));
        }
        if let Some(app) = app.as_ref().filter(|app| !app.is_erased()) {
            // Under older rules, or without a quorum, the state machine drops the replica instead.
            if app.deletion().is_some() {
                host.apps.report(app, Deletion::expiry()).await?;
            }
            return Ok(Some(AGAIN));
        }
        if tombstone.erased.is_none() {
            self.erase(cell, &tombstone).await?;
            tombstone.erased = Some(time::now());
            host.tombstones.set(cell, Some(tombstone.clone())).await?;
        }
        if let Some((app, at)) = app.zip(tombstone.erased)
            && app.deletion().is_some_and(|it| !it.confirmations.contains_key(&host.apps.me))
            && host.apps.report(&app, Deletion::confirmation(at)).await.is_err()
        {
            // A new leader changes the description, which repeats this sooner.
            return Ok(Some(AGAIN * 6));
        }
        Ok(None)
    }

    async fn erase(&self, cell: CellId, tombstone: &Tombstone) -> Result<(), BoxError> {
        let Workloads { host, containers, buckets, .. } = &*self.workloads;
        self.scrub().await?;
        // A runner that is down must neither keep the rest on disk, nor cause one scrub after another.
        let mut backoff = Backoff::new(Duration::from_millis(250), AGAIN * 12);
        loop {
            let pods = if tombstone.has_containers { containers.erase(cell, tombstone.tenant).await } else { Ok(()) };
            let chunks = buckets.erase(cell).await.map_err(BoxError::from);
            let Err(error) = self.erase_files(cell, tombstone).await.and(pods).and(chunks) else { break };
            if backoff.pause() > AGAIN {
                tracing::warn!(%cell, %error, "cannot erase a deleted app");
            }
            backoff.wait().await;
            if !host.tombstones.is_due(cell, host.apps.get(cell).await.as_deref()) {
                return Err("the app was recovered".into());
            }
        }
        // Otherwise a power cut could bring files back after the confirmation.
        let directory = File::open(&host.folder)?;
        Ok(blocking(move || rustix::fs::syncfs(directory)).await?)
    }

    async fn scrub(&self) -> Result<(), BoxError> {
        let (request, done) = oneshot::channel();
        self.scrubs.send(request)?;
        // Wakes the driver.
        let _ = self.workloads.host.apps.ask(Command::Status).await;
        Ok(done.await?)
    }

    /// Its logs and snapshots, and the releases that no other app uses.
    async fn erase_files(&self, cell: CellId, tombstone: &Tombstone) -> Result<(), BoxError> {
        let (host, contents, wasm) = (self.workloads.host.clone(), self.contents.clone(), self.wasm.clone());
        let Reply::Needed(needed) = host.apps.ask(Command::Needed).await? else {
            return Err("unexpected response type from the node".into());
        };
        let (unused, owner) = (&tombstone.contents - &needed, Owner(tombstone.tenant.0));
        blocking(move || {
            host.logs.erase(cell);
            host.meters.erase(cell);
            logs::erase(&host.folder, cell)?;
            crate::history::samples::files::erase(&host.folder, cell)?;
            contents.erase_snapshots(cell)?;
            for content in &unused {
                contents.remove(*content)?;
                wasm.erase_compiled(*content)?;
            }
            let roots: Vec<_> = unused.iter().map(|root| Hash(root.0)).collect();
            if host.trees.store.erase(owner, &roots)? { Ok(()) } else { Err("its files are still in use".into()) }
        })
        .await
    }
}
