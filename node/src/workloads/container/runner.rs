//! The privileged process: containers, and the mounts of their volumes.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use bocage_container::{Attached, Config, Volumes};
use bocage_protocol::{cell::Description, id::CellId};
use bocage_volume::{Epoch, GroupId, Mounter, Mounts, Service};
use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::runtime::BoxError;

/// Where the packaged runner listens.
pub const SOCKET: &str = crate::settings::RUNNER_SOCKET;
/// The runner waits this long for its volume service to start or stop.
const SERVICE_WAIT_MAX: Duration = Duration::from_secs(10);

/// Which volumes a pod mounts, and under which lease.
#[derive(Serialize, Deserialize)]
pub(super) struct VolumeKey {
    cell: CellId,
    recovery: u64,
    lease: u64,
}

/// Once all voters know of rescue sessions, each lease number is followed by this many epochs for them.
pub(super) const EPOCHS_PER_LEASE: u64 = 1 << 32;

impl VolumeKey {
    pub(super) fn of_lease(app: &Description, number: u64) -> Self {
        // A lease that has ended must not outrank a successor that attached under the older rules.
        let is_scaled = app.data().is_some() && app.leases.iter().any(|it| it.instance.number == number);
        let lease = if is_scaled { number.saturating_mul(EPOCHS_PER_LEASE) } else { number };
        Self { cell: app.cell, recovery: app.volume_epoch(), lease }
    }

    /// Above all past leases and below all future ones. The cell's log index orders the sessions in between.
    pub(super) fn of_rescue(app: &Description) -> Option<Self> {
        let lease = app.data()?.last_lease.checked_mul(EPOCHS_PER_LEASE)? + app.applied.min(EPOCHS_PER_LEASE - 1);
        Some(Self { cell: app.cell, recovery: app.volume_epoch(), lease })
    }

    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).expect("it is plain JSON")
    }
}

pub(super) fn volume_socket(runner_socket: &Path) -> PathBuf {
    runner_socket.with_added_extension("volumes")
}

/// As [`serve_isolated`], but the volume service runs in this process, with its privileges.
pub async fn serve(
    config: Config,
    linger: Duration,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), BoxError> {
    let Some(mounter) = mounter(&config)? else { return Ok(bocage_container::serve(config, None, shutdown).await?) };
    bocage_task::internal::agreed::await_peers();
    let service = Service::open(config.dir.join("volumes"))?;
    service.serve_runner(&config.dir)?;
    let result = serve_pods(config, mounter, linger, shutdown).await;
    service.shutdown().await;
    result
}

/// Serves until `shutdown`, and then stops all pods. Call [`bocage_container::enter`] first.
///
/// Unless a volume service already runs on the directory, the runner keeps `service` running as its child, which must
/// exit when its standard input closes. That stays for up to `linger` more, for writers on other runners that are
/// stopping too.
pub async fn serve_isolated(
    config: Config,
    service: Command,
    linger: Duration,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), BoxError> {
    let Some(mounter) = mounter(&config)? else { return Ok(bocage_container::serve(config, None, shutdown).await?) };
    if Mounter::has_service(&config.dir) {
        return serve_pods(config, mounter, Duration::ZERO, shutdown).await;
    }
    tracing::info!("starting a volume service, which stops with this runner");
    let (directory, stop) = (config.dir.clone(), CancellationToken::new());
    let pods = serve_pods(config, mounter, linger, shutdown).inspect(|_| stop.cancel());
    tokio::join!(pods, supervise(service.into(), &directory, &stop)).0
}

fn mounter(config: &Config) -> Result<Option<Mounter>, BoxError> {
    let probed = Service::probe().inspect_err(|reason| tracing::warn!("this runner offers no volumes: {reason}"));
    Ok(probed.ok().map(|()| Mounter::open(&config.dir)).transpose()?)
}

async fn supervise(mut service: tokio::process::Command, directory: &Path, stop: &CancellationToken) {
    service.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true);
    while !stop.is_cancelled() {
        match (!Mounter::has_service(directory)).then(|| service.spawn()) {
            Some(Ok(mut child)) => {
                let _lifeline = child.stdin.take();
                if let Some(Ok(status)) = stop.run_until_cancelled(child.wait()).await {
                    tracing::error!(%status, "the volume service has stopped");
                }
                if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                    let _ = kill_process(pid, Signal::TERM);
                }
                let _ = timeout(SERVICE_WAIT_MAX, child.wait()).await;
            }
            Some(Err(error)) => tracing::error!(%error, "cannot start the volume service"),
            None => {}
        }
        stop.run_until_cancelled(sleep(Duration::from_secs(1))).await;
    }
}

async fn serve_pods(
    config: Config,
    mounter: Mounter,
    linger: Duration,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), BoxError> {
    let (socket, group) = (volume_socket(&config.socket), config.group.clone());
    let (volumes, published) = (Arc::new(Replicated(mounter)), CancellationToken::new());
    let publish = async {
        loop {
            let gone = volumes.0.publish(&socket, group.as_deref()).await?;
            published.cancel();
            gone.await;
            sleep(Duration::from_millis(100)).await;
        }
    };
    let pods = async {
        let _ = timeout(SERVICE_WAIT_MAX, published.cancelled()).await;
        bocage_container::serve(config, Some(volumes.clone()), shutdown).await?;
        let (client, began) = (bocage_volume::Client::new(&socket), tokio::time::Instant::now());
        let is_written = |group: &bocage_volume::Status| group.writer.is_some() && group.leader.is_some();
        while began.elapsed() < linger && client.list().await.unwrap_or_default().iter().any(is_written) {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    tokio::select! { result = pods => result, result = publish => result }
}

struct Replicated(Mounter);

impl Volumes for Replicated {
    fn attach(&self, key: &str, id_base: u32) -> BoxFuture<'_, Result<Arc<dyn Attached>, String>> {
        let key = serde_json::from_str(key);
        let attach = async move {
            let VolumeKey { cell, recovery, lease } = key?;
            Ok(Arc::new(Mounted(self.0.attach(GroupId(cell.0), Epoch { recovery, lease }, id_base).await?)) as _)
        };
        attach.map_err(|error: BoxError| error.to_string()).boxed()
    }
}

struct Mounted(Mounts);

impl Attached for Mounted {
    fn path(&self, volume: &str) -> Option<PathBuf> {
        self.0.path(volume)
    }

    fn is_new(&self, volume: &str) -> bool {
        self.0.is_new(volume)
    }

    fn mark_seeded(&self, volume: &str) -> BoxFuture<'_, Result<(), String>> {
        let volume = volume.to_owned();
        Box::pin(async move { self.0.mark_seeded(&volume).await.map_err(|error| error.to_string()) })
    }

    fn is_leased(&self) -> bool {
        self.0.is_leased()
    }

    fn lease_end(&self) -> Option<std::time::Duration> {
        Some(self.0.lease_end())
    }

    fn fenced(&self) -> BoxFuture<'_, ()> {
        self.0.fenced().boxed()
    }

    fn stop_requested(&self) -> BoxFuture<'_, ()> {
        self.0.stop_requested().boxed()
    }

    fn abort(&self) {
        self.0.abort();
    }

    fn detach(&self) -> BoxFuture<'_, ()> {
        self.0.detach().unwrap_or_else(|error| tracing::warn!(%error, "volumes were not released cleanly")).boxed()
    }
}
