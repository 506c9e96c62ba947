//! Reads every pack in the background, to find corruption in data that no client reads.

use std::{path::Path, time::Duration};

use tokio::time::{Instant, sleep};

use super::{Pace, Replica};

/// Scrubbing of all buckets on a node.
const SCRUB_BYTES_PER_SECOND_MAX: u32 = 8 << 20;
/// What a small pack counts for, since it costs a seek.
const PACK_BYTES_MIN: u64 = 128 << 10;
/// Between two scrubs of a large bucket. Smaller ones rest 200 times as long as their scrub took.
const SCRUB_PAUSE_MAX: Duration = Duration::from_hours(7 * 24);
const SCRUB_PAUSE_MIN: Duration = Duration::from_mins(1);

pub(crate) static SCRUB: Pace = Pace::new(SCRUB_BYTES_PER_SECOND_MAX);

impl Replica {
    /// `progress` holds a recent pack's number, so that a node that often restarts still reaches the last pack.
    pub(super) async fn scrub(&self, progress: &Path) {
        let mut after = tokio::fs::read_to_string(progress).await.ok().and_then(|it| it.parse().ok()).unwrap_or(0);
        loop {
            let (began, mut saved) = (Instant::now(), Instant::now());
            while let Ok(Some((pack, bytes))) = self.on_disk(move |chunks| chunks.scrub(after)).await {
                after = pack;
                SCRUB.spend(bytes.max(PACK_BYTES_MIN)).await;
                if saved.elapsed() > SCRUB_PAUSE_MIN {
                    saved = Instant::now();
                    let _ = tokio::fs::write(progress, after.to_string()).await;
                }
            }
            after = 0;
            let _ = tokio::fs::remove_file(progress).await;
            sleep((began.elapsed() * 200).clamp(SCRUB_PAUSE_MIN, SCRUB_PAUSE_MAX)).await;
        }
    }
}
