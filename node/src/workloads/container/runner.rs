//! The privileged process: containers, and the volumes that they mount.

use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bocage_container::{Attached, Config, Volumes};
use bocage_protocol::{cell::Description, id::CellId};
use bocage_volume::{Attachment, Epoch, GroupId, Service};
use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use serde::{Deserialize, Serialize};

use crate::runtime::BoxError;

/// Where the packaged runner listens.
pub const SOCKET: &str = crate::settings::RUNNER_SOCKET;

/// Which volumes a pod mounts, and under which lease.
#[derive(Serialize, Deserialize)]
pub(super) struct VolumeKey {
    cell: CellId,
    recovery: u64,
    lease: u64,
}

/// Once all voters know of rescue sessions, each lease number is followed by this many epochs for them.
const EPOCHS_PER_LEASE: u64 = 1 << 32;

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

/// Serves until `shutdown`, and then stops all pods. Call [`bocage_container::enter`] first.
///
/// Volumes stay available for up to `linger` more, for writers on other runners that are stopping too.
pub async fn serve(
    config: Config,
    linger: Duration,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), BoxError> {
    if let Err(reason) = Service::probe() {
        tracing::warn!("this runner offers no volumes: {reason}");
        return Ok(bocage_container::serve(config, None, shutdown).await?);
    }
    let (service, socket) = (Service::open(config.dir.join("volumes"))?, config.socket.clone());
    let is_shared = config.group.is_some();
    let volumes = async {
        // The same group may use both sockets.
        while bocage_container::Client::new(&socket).info().await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(service.serve(&volume_socket(&socket), is_shared.then_some(socket.metadata()?.gid())).await?)
    };
    let pods = async {
        bocage_container::serve(config, Some(Arc::new(Mounter(service.clone()))), shutdown).await?;
        let (client, began) = (bocage_volume::Client::new(volume_socket(&socket)), tokio::time::Instant::now());
        let is_written = |group: &bocage_volume::Status| group.writer.is_some() && group.leader.is_some();
        while began.elapsed() < linger && client.list().await.unwrap_or_default().iter().any(is_written) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = pods => result,
        result = volumes => result,
    };
    service.shutdown().await;
    result
}

struct Mounter(Service);

impl Volumes for Mounter {
    fn attach(&self, key: &str, id_base: u32) -> BoxFuture<'_, Result<Arc<dyn Attached>, String>> {
        let key = serde_json::from_str(key);
        let attach = async move {
            let VolumeKey { cell, recovery, lease } = key?;
            Ok(Arc::new(Mounted(self.0.attach(GroupId(cell.0), Epoch { recovery, lease }, id_base).await?)) as _)
        };
        attach.map_err(|error: BoxError| error.to_string()).boxed()
    }
}

struct Mounted(Attachment);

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
