//! What the runner holds for a [`Base`], and its release.

use std::sync::Arc;
use std::time::Duration;

use tokio::process::Child;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::{Pod, service::KILL_TIMEOUT};
use crate::Attached;
use crate::host::{directory::remove_tree, privilege::IdRange, queue::ShortQueue};
use crate::server::Runner;

/// For volumes to flush. Without a quorum they never would.
pub(super) const DETACH_TIMEOUT: Duration = Duration::from_secs(20);

/// Outlives the future that fills it, which may be dropped at any point.
#[derive(Default)]
pub(super) struct Resources {
    pub(super) ids: Option<IdRange>,
    pub(super) volumes: Option<Arc<dyn Attached>>,
    pub(super) holder: Option<Child>,
    /// Applied in the background, so that it does not delay the start.
    pub(super) scratch_queue: Option<JoinHandle<Option<ShortQueue>>>,
}

impl Resources {
    /// `pod` is the last member of the base.
    pub(super) async fn release(mut self, runner: &Runner, pod: &Pod) {
        pod.base.disconnect.cancel();
        let volumes = self.volumes.as_deref();
        if let Some(holder) = &mut self.holder {
            let _ = holder.start_kill();
            // It can be reaped only after every other process of its namespace.
            finish(pod, volumes, KILL_TIMEOUT, holder.wait()).await;
        }
        if let Some(attached) = volumes {
            finish(pod, volumes, DETACH_TIMEOUT, async { attached.detach().await }).await;
        }
        if let Some(applying) = self.scratch_queue.take() {
            let queue = applying.await;
            let _ = spawn_blocking(|| drop(queue)).await;
        }
        let (cgroups, prefix) = (runner.cgroups.clone(), pod.base.prefix.clone());
        let scratch = runner.directory.temporary().join(&prefix);
        let removed = spawn_blocking(move || {
            cgroups.remove(&prefix);
            remove_tree(&scratch)
        });
        if let Ok(Err(error)) = removed.await {
            tracing::warn!(pod = pod.name, %error, "cannot remove scratch space");
        }
    }
}

/// Waits for a step that stalled volumes can block, and aborts them if it takes too long or the pod is killed.
async fn finish(pod: &Pod, volumes: Option<&dyn Attached>, patience: Duration, step: impl Future) {
    tokio::pin!(step);
    if pod.base.kill.run_until_cancelled(timeout(patience, &mut step)).await.is_some_and(|it| it.is_ok()) {
        return;
    }
    if let Some(volumes) = volumes {
        volumes.abort();
    }
    if timeout(DETACH_TIMEOUT, step).await.is_err() {
        tracing::warn!(pod = pod.name, "gave up waiting for a pod's processes or volumes");
    }
}
