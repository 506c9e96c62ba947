//! Quorum writes of chunks.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use bocage_blob::Owner;
use bocage_task::lock;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use tokio::{sync::Semaphore, time::timeout};

use super::Gateway;
use crate::{
    Data, Error, Members, Message, Node, Result,
    error::{self, ensure},
    model::Extent,
};

/// Acknowledged chunks that a node is still sending to slower replicas. Beyond it, those fetch them later.
const LAGGING_BYTES_MAX: usize = 16 << 20;
/// What a small chunk counts for, so that their number is bounded too.
const LAGGING_BYTES_MIN: u32 = 16 << 10;
/// A link that is briefly down should not fail a long upload.
const RETRY_PAUSES_MS: [u64; 3] = [200, 1_000, 3_000];
/// A member that takes longer to store a page has failed to.
const PAGE_ANSWER_MAX: Duration = Duration::from_secs(10);

static LAGGING: Semaphore = Semaphore::const_new(LAGGING_BYTES_MAX);

/// Marks a replica as behind if its copy fails or is cancelled.
struct Pending {
    node: Option<Node>,
    hints: Arc<Mutex<BTreeMap<Node, bool>>>,
}

impl Drop for Pending {
    fn drop(&mut self) {
        lock(&self.hints).extend(self.node.map(|node| (node, true)));
    }
}

impl Gateway {
    pub(super) async fn store(&self, session: u64, data: Data) -> Result<Extent> {
        let extent = Extent::of(Owner(self.cell.id()), &data.0);
        self.pin(session, extent, true)?;
        self.store_on_quorum(&data).await.map(|()| extent)
    }

    /// A page holds the rows of old objects, and a recovery may be left with any one voter. So it goes to all of them
    /// while the cell has room to wait.
    pub(super) async fn store_page(&self, data: Data) -> Result {
        if lock(&self.backlog).accepts_quorum {
            return self.store_on_quorum(&data).await;
        }
        let Members { voters, learners } = self.cell.members();
        let members: Vec<_> = voters.iter().chain(&learners).copied().collect();
        let copies: Vec<_> =
            members.iter().map(|node| timeout(PAGE_ANSWER_MAX, self.copy(*node, data.clone()))).collect();
        let mut copied = join_all(copies).await;
        copied.truncate(voters.len());
        ensure!(!voters.is_empty(), ServiceUnavailable, "The bucket's voters are not known yet.");
        copied.into_iter().try_for_each(|it| it.map_err(error::unavailable)?.map(drop).map_err(|(error, _)| error))
    }

    async fn store_on_quorum(&self, data: &Data) -> Result {
        for pause in RETRY_PAUSES_MS {
            match self.replicate(data).await {
                Err(error) if !error::is_full(&error) => tokio::time::sleep(Duration::from_millis(pause)).await,
                result => return result,
            }
        }
        self.replicate(data).await
    }

    async fn replicate(&self, data: &Data) -> Result {
        let Members { voters, learners } = self.cell.members();
        let mut copies: FuturesUnordered<_> =
            voters.iter().chain(&learners).map(|node| self.copy(*node, data.clone())).collect();
        // Failures are reported only at the end, when a repair can find the chunk.
        let (mut needed, mut failures) = (voters.len() / 2 + 1, Vec::new());
        // While a learner joins, any voter may be about to leave, so every reachable node must have the chunk.
        while (needed > 0 || !learners.is_empty())
            && let Some(copied) = copies.next().await
        {
            match copied {
                Ok(node) => needed = needed.saturating_sub(voters.contains(&node).into()),
                Err(failure) => failures.push(failure),
            }
        }
        if needed > 0 {
            let full = failures.into_iter().map(|(error, _)| error).find(error::is_full);
            return Err(full.unwrap_or_else(|| error::unavailable("Too few of the bucket's nodes stored the data.")));
        }
        let size = u32::try_from(data.0.len()).unwrap_or(u32::MAX);
        if let Ok(room) = LAGGING.try_acquire_many(size.max(LAGGING_BYTES_MIN)) {
            tokio::spawn(async move {
                copies.count().await;
                drop(room);
            });
        }
        Ok(())
    }

    fn copy(
        &self,
        node: Node,
        data: Data,
    ) -> impl Future<Output = std::result::Result<Node, (Error, Pending)>> + use<> {
        let (cell, pending) = (self.cell.clone(), Pending { node: Some(node), hints: self.hints.clone() });
        async move {
            let mut pending = pending;
            if let Err(error) = cell.send(node, Message::Put(data)).await {
                return Err((error, pending));
            }
            pending.node.take();
            Ok(node)
        }
    }
}
