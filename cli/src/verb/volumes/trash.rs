//! Deleting a volume, bringing it back and purging it.

use bocage_node::control::{
    deleted_volumes::DeletedVolume,
    volumes::{FullVolumes, VolumeAction},
};
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use super::{Confirmed, Replica, Wanted};
use crate::{
    authority::explain_old_node,
    control::{Repeat, encode},
    failure::{Exit, Failure},
    say,
    tenant::Tenant,
};

#[derive(Serialize)]
struct Listing<'a> {
    #[serde(flatten)]
    live: &'a FullVolumes,
    deleted: Vec<DeletedVolume>,
}

impl Replica<'_> {
    pub(super) async fn list(&self) {
        // An older node keeps none.
        let listing = Listing { live: &self.state, deleted: self.deleted().await.unwrap_or_default() };
        self.control.say.result(&listing, |Listing { live, deleted }| {
            let rows =
                deleted.iter().map(|it| [it.name.clone(), say::in_bytes(it.used_bytes), say::time(it.kept_until_ms)]);
            let table = (!deleted.is_empty()).then(|| say::table(["DELETED VOLUME", "USED", "KEPT UNTIL"], rows));
            [super::shown(live)].into_iter().chain(table).collect::<Vec<_>>().join("\n")
        });
    }

    pub(super) async fn delete(&self, tenant: &Tenant, of: &Confirmed, name: &str) -> Result<(), Failure> {
        let app = &of.app;
        of.confirm(&format!("deletes volume {name} of {app}"))?;
        self.unlist(tenant, name).await?;
        self.act::<()>(&VolumeAction::Delete { volume: name.into() }).await?;
        let until = self.newest_deleted(name).await.ok().flatten().map(|it| it.kept_until_ms);
        let fate = match until.map(say::time) {
            Some(until) => format!(
                "It is kept for 7 days, until {until}.\nTo bring it back: bocage undelete {app} --volume {name}"
            ),
            None => {
                "Its nodes do not list it as kept, and may be too old for that. Snapshots keep their copies.".into()
            }
        };
        self.control.say.done(&json!({ "deleted": name, "kept_until_ms": until }), format!("Deleted {name}. {fate}"));
        Ok(())
    }

    /// Leaves a live volume alone if a deleted one has its name.
    pub(super) async fn purge(&self, tenant: &Tenant, of: &Confirmed, name: &str) -> Result<(), Failure> {
        let is_deleted = self.newest_deleted(name).await?.is_some();
        let what = format!("{} {name} of {}", if is_deleted { "every deleted volume named" } else { "volume" }, of.app);
        of.confirm(&format!("permanently erases {what}"))?;
        if !is_deleted {
            self.unlist(tenant, name).await?;
        }
        self.control.post(&format!("{}/purge?volume={}", self.path, encode(name)), Bytes::new(), Repeat::Never).await?;
        let text =
            format!("Erased {what}. Snapshots, point-in-time history and backups keep their copies until they expire.");
        self.control.say.done(&json!({ "deleted": name, "kept_until_ms": null }), text);
        Ok(())
    }

    pub(crate) async fn undelete(&self, tenant: &Tenant, name: &str, into: &str) -> Result<(), Failure> {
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
    async fn deleted_in_predecessor(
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

    async fn unlist(&self, tenant: &Tenant, name: &str) -> Result<(), Failure> {
        if self.volume(name)?.mounted {
            return Err(Failure::new(Exit::Conflict, "mounted", format!("the current release mounts {name}"))
                .next("remove it from the manifest or compose file, and deploy first"));
        }
        self.resize(tenant, name, 0).await
    }

    async fn deleted(&self) -> Result<Vec<DeletedVolume>, Failure> {
        self.control.get(&format!("{}/deleted", self.path)).await.map_err(explain_old_node)
    }

    async fn newest_deleted(&self, name: &str) -> Result<Option<DeletedVolume>, Failure> {
        Ok(self.deleted().await?.into_iter().filter(|it| it.name == name).max_by_key(|it| it.deleted_ms))
    }
}
