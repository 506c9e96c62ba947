//! A mesh of real daemons, and the means to drive it from outside: the CLI, signals, disks and a backup target.
pub(super) mod mesh;
pub(super) mod cli;
pub(super) mod status;
pub(super) mod disks;
pub(super) mod vault;
pub(super) mod journal;
pub(super) mod interrupts;

use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Repeats an attempt until it succeeds, and returns its last error once the time is up.
pub(super) async fn retry<T>(
    patience: Duration,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + patience;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}
