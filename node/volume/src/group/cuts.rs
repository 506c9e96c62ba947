//! The work at a cut: computing the root of the data, and storing this replica's own snapshot.
use std::{sync::Arc, time::Duration};

use bocage_base::id::ContentHash;
use bocage_blob::Tree;
use bocage_task::{lock, try_blocking};
use tokio::task::JoinHandle;

use super::{Group, REQUEST_MAX, running::Running};
use crate::{
    Error, Result,
    host::boot_time,
    replica::{
        command::{Action, Content, Reason},
        integrity::Anchor,
    },
    store::View,
};

/// Snapshots for other members that are being written or wait for their turn.
pub(super) const QUEUED_MAX: usize = 4;
/// One that the group lists later than this is copied from a peer.
const UNLISTED_FOR: Duration = Duration::from_hours(1);

/// The store at a cut.
pub(super) struct Frozen {
    pub view: View,
    /// The fingerprint of the control state.
    state: ContentHash,
    root: JoinHandle<Result<ContentHash>>,
    since: Duration,
}

impl Running {
    pub(super) fn start_cuts(&mut self, now: Duration) {
        self.frozen.retain(|_, frozen| now < frozen.since + REQUEST_MAX);
        for [measured, view] in std::mem::take(&mut self.replica.disk_mut().frozen) {
            let (group, state) = (self.group.clone(), view.control.fingerprint());
            let root = group.runtime.spawn(group.clone().measure(measured, state));
            let Some(cut) = view.control.cut() else { continue };
            let frozen = Frozen { view, state, root, since: now };
            match (cut.reason, group.queued_cuts.clone().try_acquire_owned()) {
                _ if cut.member == self.member && self.frozen.len() < QUEUED_MAX => {
                    self.frozen.insert(cut.index, frozen);
                }
                (Some(reason), Ok(place)) => drop(self.group.runtime.spawn(async move {
                    if let Ok((_, _, tree)) = group.store_cut(frozen, reason).await {
                        *lock(&group.last_cut) = Some((tree, boot_time() + UNLISTED_FOR));
                    }
                    drop(place);
                })),
                _ => self.replica.stored(state, None),
            }
        }
    }
}

impl Group {
    /// Commits a cut, and returns this replica's view of it.
    pub(super) async fn cut(&self, reason: Option<Reason>) -> Result<Frozen> {
        let member = self.with(|running| running.member).await?;
        let index = self.request(Action::Cut { member, reason }).await?;
        let busy = || Error::Unavailable("this replica is busy with other snapshots\nTry again.".into());
        self.with(move |running| running.frozen.remove(&index)).await?.ok_or_else(busy)
    }

    async fn measure(self: Arc<Self>, view: View, state: ContentHash) -> Result<ContentHash> {
        let result = try_blocking::<_, Error>(move || Ok(view.root()?)).await;
        let root = result.as_ref().ok().copied();
        self.with(move |running| running.replica.measured(state, root)).await.and(result)
    }

    pub(super) async fn store_cut(
        self: &Arc<Self>,
        frozen: Frozen,
        reason: Reason,
    ) -> Result<(Anchor, Content, Arc<Tree>)> {
        let (index, Frozen { mut view, state, root, .. }) = (frozen.view.control.applied, frozen);
        view.control = view.control.for_snapshot();
        let view = async {
            // The space of snapshots that were deleted or never listed counts as free.
            lock(&self.last_cut).take();
            let _ = self.collect().await;
            Ok(view)
        };
        let written = self.write_blob(view, reason).await;
        let content = written.as_ref().ok().map(|(content, _)| *content);
        self.with(move |running| running.replica.stored(state, content)).await?;
        let (content, tree) = written?;
        Ok(((index, root.await.map_err(|_| Error::stopped())??), content, tree))
    }
}
