//! An app's deleted volumes, which its replicas keep for seven days.

use bocage_api::deleted::DeletedVolume;
use bytes::Bytes;

use super::{choice::Wanted, replica::Replica};
use crate::{
    control::{Repeat, encode},
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
    tenant::Tenant,
};

impl Replica<'_> {
    pub async fn undelete(&self, tenant: &Tenant, name: &str, into: &str) -> Result<(), Failure> {
        let (deleted, predecessor) = match self.newest_deleted(name).await? {
            Some(deleted) => (deleted, None),
            None => self.deleted_in_predecessor(tenant, name).await?,
        };
        if self.volume(into).is_ok() {
            return Err(Failure::new(Exit::Conflict, "exists", format!("the app already has a volume named {into}"))
                .next("choose another name with --name"));
        }
        self.resize(tenant, into, deleted.size_bytes).await?;
        if let Some(predecessor) = predecessor {
            let path = format!("{}/deleted/export?volume={}", predecessor.path, encode(name));
            let copied = async {
                // This one's list of volumes is from before the new one.
                let replica = Self::find(self.control, self.cell, Wanted::Current).await?;
                replica.import(into, self.control.download(&path).await?).await
            };
            return copied.await.map(drop).map_err(|failure| {
                failure
                    .next(format!("delete the empty volume with `bocage volumes rm APP {into} --purge`, and try again"))
            });
        }
        let path = format!("{}/undelete?volume={}&into={}", self.path, encode(name), encode(into));
        self.control.post(&path, Bytes::new(), Repeat::Never).await.map(drop).map_err(|failure| {
            failure.next(format!("if `bocage volumes list APP` shows {into} as empty, try again with another --name"))
        })
    }

    /// An undelete leaves the deleted volumes with the deleted app, which outlasts them.
    pub async fn deleted_in_predecessor(
        &self,
        tenant: &Tenant,
        name: &str,
    ) -> Result<(DeletedVolume, Option<Self>), Failure> {
        let app = self.control.app_status(self.cell).await?.app;
        let earlier = crate::deleted::list(self.control, tenant.id(), Some(&app)).await.unwrap_or_default();
        for earlier in earlier.iter().filter(|earlier| earlier.kept_until_ms.is_some()) {
            if let Ok(replica) = Self::find(self.control, earlier.cell, Wanted::Readable).await
                && let Some(deleted) = replica.newest_deleted(name).await?
            {
                return Ok((deleted, Some(replica)));
            }
        }
        Err(Failure::new(Exit::NotFound, "not-found", format!("there is no deleted volume {name:?}"))
            .next("list them with: bocage volumes list APP"))
    }

    pub async fn unlist(&self, tenant: &Tenant, name: &str) -> Result<(), Failure> {
        if self.volume(name)?.mounted {
            return Err(Failure::new(Exit::Conflict, "mounted", format!("the current release mounts {name}"))
                .next("remove it from the manifest or compose file, and deploy first"));
        }
        self.resize(tenant, name, 0).await
    }

    pub async fn deleted(&self) -> Result<Vec<DeletedVolume>, Failure> {
        self.control.get(&format!("{}/deleted", self.path)).await.map_err(explain_old_node)
    }

    pub async fn newest_deleted(&self, name: &str) -> Result<Option<DeletedVolume>, Failure> {
        Ok(self.deleted().await?.into_iter().filter(|it| it.name == name).max_by_key(|it| it.deleted_ms))
    }
}
