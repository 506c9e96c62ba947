//! Warns when a bucket comes close to a limit.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bocage_task::lock;
use tokio::{sync::broadcast, time::Instant};

use super::Limits;
use crate::model::Root;

const PERCENTS: [u8; 2] = [80, 95];
/// A bucket that hovers around one of them repeats its warning no more often.
const REPEAT_PAUSE_MIN: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Filling {
    /// The limit is that of the rows in the cell, and otherwise the bucket's size.
    pub is_index: bool,
    /// The threshold that was passed.
    pub percent: u8,
}

pub(super) struct Warnings {
    pub(super) sender: broadcast::Sender<Filling>,
    sent: Mutex<BTreeMap<Filling, Instant>>,
    /// The bucket's size at the last commit.
    bytes: AtomicU64,
}

impl Default for Warnings {
    fn default() -> Self {
        Self { sender: broadcast::channel(PERCENTS.len() * 2).0, sent: Mutex::default(), bytes: 0.into() }
    }
}

impl Warnings {
    pub(super) fn commit(&self, before: &Root, after: &Root, limits: &Limits) {
        self.bytes.store(after.bytes, Relaxed);
        if after.bytes > before.bytes {
            self.check_size(limits.bytes);
        }
        // Only a rise counts, because a full index that is migrating to disk needs no warning.
        let [before, after] = [before, after].map(|root| passed(root.index_bytes, limits.index_bytes));
        if let Some(percent) = after.filter(|_| after > before) {
            self.send(Filling { is_index: true, percent });
        }
    }

    pub(super) fn check_size(&self, limit: Option<u64>) {
        if let Some(percent) = limit.and_then(|limit| passed(self.bytes.load(Relaxed), limit)) {
            self.send(Filling { is_index: false, percent });
        }
    }

    fn send(&self, filling: Filling) {
        let mut sent = lock(&self.sent);
        if sent.get(&filling).is_none_or(|at| at.elapsed() >= REPEAT_PAUSE_MIN) {
            sent.insert(filling, Instant::now());
            let _ = self.sender.send(filling);
        }
    }
}

fn passed(bytes: u64, limit: u64) -> Option<u8> {
    PERCENTS.into_iter().rfind(|percent| u128::from(bytes) * 100 >= u128::from(limit) * u128::from(*percent))
}
