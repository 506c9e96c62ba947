//! Holds the replicas' notices until the daemon asks for them.
use std::{collections::VecDeque, mem::discriminant, sync::Mutex};

use bocage_task::lock;
use tokio::sync::Notify;

use crate::{GroupId, Notice};

/// Of one kind and group, so that a flood of warrants displaces no proof.
const QUEUED_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Notices {
    queue: Mutex<VecDeque<(GroupId, Notice)>>,
    arrived: Notify,
}

impl Notices {
    pub(crate) fn push(&self, group: GroupId, notice: Notice) {
        let mut queue = lock(&self.queue);
        let mut alike = queue.iter().filter(|it| it.0 == group && discriminant(&it.1) == discriminant(&notice));
        if alike.clone().count() < QUEUED_MAX && alike.all(|it| it.1 != notice) {
            queue.push_back((group, notice));
            self.arrived.notify_one();
        }
    }

    /// Cancel-safe.
    pub(crate) async fn next(&self) -> (GroupId, Notice) {
        loop {
            if let Some(next) = lock(&self.queue).pop_front() {
                return next;
            }
            self.arrived.notified().await;
        }
    }
}
