//! Deletes, lists, recalls and expires volumes.
use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use super::Group;
use crate::{
    DeletedVolume, Error, Result, Snapshot,
    host::unix_ms,
    replica::{
        command::{Action, Reason},
        trash::Trashed,
        version,
    },
};

const EXPIRE_EVERY: Duration = Duration::from_mins(10);

impl Group {
    pub(crate) async fn delete_volume(self: &Arc<Self>, name: String) -> Result<()> {
        if self.has_trash().await? {
            return self.request(Action::TrashVolume(name, unix_ms())).await.map(drop);
        }
        let control = self.control();
        if control.volumes.contains_key(&name) && !control.is_listed(&name) {
            self.snapshot(Reason::Safety).await?;
        }
        self.request(Action::DeleteVolume(name)).await.map(drop)
    }

    pub(crate) async fn purge_volume(&self, name: String) -> Result<()> {
        let action = if self.has_trash().await? { Action::PurgeVolume } else { Action::DeleteVolume };
        self.request(action(name)).await.map(drop)
    }

    async fn has_trash(&self) -> Result<bool> {
        self.request(Action::Barrier).await.map(|_| self.control().version() >= version::THIRD)
    }

    pub(crate) async fn deleted(&self) -> Result<Vec<DeletedVolume>> {
        self.with(|running| {
            let describe = |Trashed { name, volume, deleted_ms }| {
                Ok(DeletedVolume { name, size: volume.size, used: running.store().used(volume.tree)?, deleted_ms })
            };
            running.replica.control().trashed().iter().cloned().map(describe).collect()
        })
        .await?
    }

    /// Copies the tree, because the history does not follow the trash.
    pub(crate) async fn undelete_volume(self: &Arc<Self>, name: &str, into: String) -> Result<Snapshot> {
        let view = self.current_view().await?;
        let trashed = view.control.trashed().iter().rfind(|trashed| trashed.name == name);
        let volume =
            trashed.ok_or_else(|| Error::NotFound(format!("there is no deleted volume named {name:?}")))?.volume;
        if !view.control.listed().contains_key(&into) {
            return Err(Error::NotFound(format!(
                "the app has no volume named {into:?}\nAdd it to the manifest and deploy first."
            )));
        }
        let replacing = self.replace([(into.clone(), volume.size)].into(), move |overlay, staged| {
            let tree = staged[&into].tree;
            Ok(view.each_batch(volume.tree, |batch| Ok(overlay.push(batch.moved_to(tree)).or(Err(Error::Fenced))?))?)
        });
        let safety = replacing.await?;
        // If this fails, the spare copy expires. From version 4 on, the swap has discarded it.
        let _ = self.request(Action::DiscardTree(volume.tree)).await;
        Ok(safety)
    }

    pub(super) async fn expire_trash(&self) {
        loop {
            sleep(EXPIRE_EVERY).await;
            self.discard_expired().await;
        }
    }

    async fn discard_expired(&self) {
        for tree in self.with(|running| running.ageing.expired_trees()).await.unwrap_or_default() {
            if let Err(error) = self.request(Action::DiscardTree(tree)).await {
                tracing::debug!(group = ?self.id, %error, "cannot erase a deleted volume yet");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Desired, GroupId, Node, Service, host::boot_time};

    #[tokio::test]
    async fn a_deleted_volume_expires_by_uptime_whatever_its_date() {
        let (directory, id, me) = (tempfile::tempdir().unwrap(), GroupId([1; 32]), Node([1; 32]));
        let service = Service::open(directory.path()).unwrap();
        for (revision, name) in [(1, "old"), (2, "new")] {
            let desired = Desired {
                me,
                revision,
                recovery: 0,
                founders: vec![me],
                may_found: true,
                voters: vec![me],
                learners: Vec::new(),
                volumes: [(name.into(), 1 << 20)].into(),
                snapshots_kept: 0,
            };
            service.shared.configure(id, desired).await.unwrap();
            assert!(service.shared.group(id).unwrap().has_trash().await.unwrap());
        }
        let group = service.shared.group(id).unwrap();
        group.request(Action::TrashVolume("old".into(), 0)).await.unwrap();
        for (hours, left) in [(167, 1), (2, 0)] {
            let pass = group.with(move |running| {
                for hours in [0, hours] {
                    running.ageing.tick(boot_time() + Duration::from_hours(hours), [1].into_iter());
                }
            });
            pass.await.unwrap();
            group.discard_expired().await;
            assert_eq!((group.deleted().await.unwrap().len(), group.control().trees().len()), (left, left + 1));
        }
        service.shutdown().await;
    }
}
