//! What the runner needs from replicated volumes. Only child processes touch their mounts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

pub trait Volumes: Send + Sync {
    /// Mounts an app's volumes in the runner's mount namespace. `id_base` is the host id of the containers' root, by
    /// which the file system shifts owners. The future is dropped if the pod is stopped first.
    fn attach(&self, key: &str, id_base: u32) -> BoxFuture<'_, Result<Arc<dyn Attached>, String>>;
}

pub trait Attached: Send + Sync {
    fn path(&self, volume: &str) -> Option<PathBuf>;
    /// True until [`Self::mark_seeded`]. The runner **empties** a new volume, then copies the image's files into it.
    fn is_new(&self, volume: &str) -> bool;
    fn mark_seeded(&self, volume: &str) -> BoxFuture<'_, Result<(), String>>;
    /// Called before each write to a connection, so it must be cheap.
    fn is_leased(&self) -> bool;
    /// When the lease lapses unless it is renewed, on `CLOCK_BOOTTIME`. With `None`, the runner relays all connections.
    fn lease_end(&self) -> Option<Duration> {
        None
    }
    /// Resolves once another writer has taken over.
    fn fenced(&self) -> BoxFuture<'_, ()>;
    /// Resolves when the pod should stop in order and detach, because a restore or import replaces its volumes.
    fn stop_requested(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
    /// Fails all pending and future file operations. It may be called more than once.
    fn abort(&self);
    /// Called once, when the pod's processes are gone, after [`Self::abort`] too.
    fn detach(&self) -> BoxFuture<'_, ()>;
}
