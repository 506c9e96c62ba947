//! Warns when a commit takes a bucket close to a limit.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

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
}

impl Default for Warnings {
    fn default() -> Self {
        Self { sender: broadcast::channel(PERCENTS.len() * 2).0, sent: Mutex::default() }
    }
}

impl Warnings {
    pub(super) fn compare(&self, before: &Root, after: &Root, limits: &Limits) {
        let size = limits.bytes.map(|limit| (false, before.bytes, after.bytes, limit));
        let index = (true, before.index_bytes, after.index_bytes, limits.index_bytes);
        for (is_index, before, after, limit) in size.into_iter().chain([index]) {
            let reaches = |bytes: u64, percent: u8| u128::from(bytes) * 100 >= u128::from(limit) * u128::from(percent);
            let Some(percent) = PERCENTS.into_iter().rfind(|it| !reaches(before, *it) && reaches(after, *it)) else {
                continue;
            };
            let (filling, mut sent) = (Filling { is_index, percent }, lock(&self.sent));
            if sent.get(&filling).is_none_or(|at| at.elapsed() >= REPEAT_PAUSE_MIN) {
                sent.insert(filling, Instant::now());
                let _ = self.sender.send(filling);
            }
        }
    }
}
