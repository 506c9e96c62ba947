//! Restore and import. Both fill new trees through the log while the app keeps running, and one entry swaps them in.
use std::{collections::BTreeMap, io::Read, sync::Arc};

use bocage_task::try_blocking;

use super::{Group, REQUEST_MAX, Volumes};
use crate::{
    Error, Result, Snapshot, archive,
    fs::Fs,
    overlay::Overlay,
    replica::command::{Action, Reason},
};

impl Group {
    pub(crate) async fn restore(self: &Arc<Self>, snapshot: u64, only: Option<String>) -> Result<Snapshot> {
        let mut image = self.open_snapshot(snapshot).await?;
        let mut volumes = image.control.volumes.clone();
        if let Some(name) = only {
            let missing = || Error::NotFound(format!("snapshot {snapshot} has no volume named {name:?}"));
            volumes = [volumes.remove_entry(&name).ok_or_else(missing)?].into();
        }
        let sizes = volumes.iter().map(|(name, volume)| (name.clone(), volume.size)).collect();
        self.replace(sizes, move |overlay, staged| {
            let targets: BTreeMap<_, _> =
                volumes.iter().map(|(name, volume)| (volume.tree, staged[name].tree)).collect();
            while let Some((tree, batch)) = image.next_batch()? {
                if let Some(target) = targets.get(&tree) {
                    overlay.push(batch.moved_to(*target)).or(Err(Error::Fenced))?;
                }
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn import(self: &Arc<Self>, name: String, input: impl Read + Send + 'static) -> Result<Snapshot> {
        let (view, tree) = self.read_volume(&name, None).await?;
        let root = try_blocking::<_, Error>(move || Ok(archive::root(&view, tree)?)).await?;
        self.replace([(name.clone(), 0)].into(), move |overlay, staged| {
            archive::import(Fs::open(overlay.clone(), staged[&name].tree).or(Err(Error::Fenced))?, &root, input)
        })
        .await
    }

    /// Returns the safety snapshot. That is taken last, so that it misses as few writes as possible.
    async fn replace(
        &self,
        volumes: BTreeMap<String, u64>,
        fill: impl FnOnce(&Arc<Overlay>, &Volumes) -> Result<()> + Send + 'static,
    ) -> Result<Snapshot> {
        let (session, member) = self.with(|running| (running.open_session(), running.member)).await?;
        let (overlay, stream) = (session.overlay.clone(), session.overlay.stream);
        let steps = async {
            self.request(Action::Stage { stream, member, volumes }).await?;
            let staged = self.control().stream(stream).ok_or(Error::Fenced)?.volumes.clone();
            tokio::select! {
                filled = try_blocking::<_, Error>(move || fill(&overlay, &staged).and_then(|()| overlay.sync())) => filled?,
                error = self.quorum_lost() => return Err(error),
            }
            let safety = self.snapshot(Reason::Safety).await?;
            self.request(Action::Swap { stream }).await.map(|_| safety)
        };
        steps.await.map_err(|error| match error {
            Error::Fenced => Error::Unavailable(
                "another restore or import, or a failure of this replica, interrupted this one\n\
                 Nothing changed. Try again."
                    .into(),
            ),
            error => error,
        })
    }

    async fn quorum_lost(&self) -> Error {
        loop {
            tokio::time::sleep(REQUEST_MAX).await;
            if let Err(error) = self.request(Action::Barrier).await {
                return error;
            }
        }
    }
}
