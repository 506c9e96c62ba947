//! Stores the replica's vault, and answers the calls about orders and retained snapshots.
use bocage_blob::Hash;
use bocage_task::{lock, try_blocking};

use super::{Group, record, running::Running};
use crate::{Order, Result, Snapshot};

pub(super) const VAULT: &str = "vault";

impl Running {
    /// A full disk must still take deletions, so a failure only leads to another attempt at the next review.
    pub(super) fn save_vault(&mut self) {
        if !std::mem::take(&mut self.replica.has_reviewed_vault) {
            return;
        }
        let (group, vault) = (&self.group, self.replica.vault());
        if *lock(&group.vault) != *vault || self.is_vault_unsaved {
            self.is_vault_unsaved = record::save(&group.directory, VAULT, vault).is_err();
            *lock(&group.vault) = vault.clone();
            group.garbage.notify_one();
        }
    }
}

impl Group {
    pub(crate) async fn authorise_order(&self, order: Order) -> Result<()> {
        self.with(|running| {
            running.replica.authorise(order);
            running.save_vault();
        })
        .await
    }

    /// It needs no running replica, and then includes the snapshots that the status cannot show.
    pub(crate) async fn retained(&self) -> Result<Vec<Snapshot>> {
        let (listed, blobs) = (self.status().await?.snapshots, self.blobs()?);
        let mut kept: Vec<_> = lock(&self.vault).all().collect();
        kept.retain(|(id, content)| !listed.contains(&content.describe(*id)));
        kept.sort_by_key(|(id, content)| (content.time, *id));
        let held = kept.into_iter().filter(move |(_, content)| blobs.is_complete(Hash(content.root)));
        try_blocking(move || Ok(held.map(|(id, content)| content.describe(id)).collect())).await
    }
}
