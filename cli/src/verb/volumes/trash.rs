//! Lists, deletes and purges volumes.

use bocage_api::{
    deleted::DeletedVolume,
    volumes::{FullVolumes, VolumeAction},
};
use bocage_client::{
    control::{Repeat, encode},
    failure::Failure,
    tenant::Tenant,
    volumes::replica::Replica,
};
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use super::Confirmed;
use crate::say::{self, Results as _};

#[derive(Serialize)]
struct Listing<'a> {
    #[serde(flatten)]
    live: &'a FullVolumes,
    deleted: Vec<DeletedVolume>,
}

pub(super) async fn list(replica: &Replica<'_>) {
    // An older node keeps none.
    let listing = Listing { live: &replica.state, deleted: replica.deleted().await.unwrap_or_default() };
    replica.control.say.result(&listing, |Listing { live, deleted }| {
        let rows =
            deleted.iter().map(|it| [it.name.clone(), say::in_bytes(it.used_bytes), say::time(it.kept_until_ms)]);
        let table = (!deleted.is_empty()).then(|| say::table(["DELETED VOLUME", "USED", "KEPT UNTIL"], rows));
        [super::shown(live)].into_iter().chain(table).collect::<Vec<_>>().join("\n")
    });
}

pub(super) async fn delete(replica: &Replica<'_>, tenant: &Tenant, of: &Confirmed, name: &str) -> Result<(), Failure> {
    let app = &of.app;
    of.confirm(&format!("deletes volume {name} of {app}"))?;
    replica.unlist(tenant, name).await?;
    replica.act::<()>(&VolumeAction::Delete { volume: name.into() }).await?;
    let until = replica.newest_deleted(name).await.ok().flatten().map(|it| it.kept_until_ms);
    let fate = match until.map(say::time) {
        Some(until) => {
            format!("It is kept for 7 days, until {until}.\nTo bring it back: bocage undelete {app} --volume {name}")
        }
        None => "Its nodes do not list it as kept, and may be too old for that. Snapshots keep their copies.".into(),
    };
    replica.control.say.done(&json!({ "deleted": name, "kept_until_ms": until }), format!("Deleted {name}. {fate}"));
    Ok(())
}

/// Leaves a live volume alone if a deleted one has its name.
pub(super) async fn purge(replica: &Replica<'_>, tenant: &Tenant, of: &Confirmed, name: &str) -> Result<(), Failure> {
    let is_deleted = replica.newest_deleted(name).await?.is_some();
    let what = format!("{} {name} of {}", if is_deleted { "every deleted volume named" } else { "volume" }, of.app);
    of.confirm(&format!("permanently erases {what}"))?;
    if !is_deleted {
        replica.unlist(tenant, name).await?;
    }
    replica
        .control
        .post(&format!("{}/purge?volume={}", replica.path, encode(name)), Bytes::new(), Repeat::Never)
        .await?;
    let text =
        format!("Erased {what}. Snapshots, point-in-time history and backups keep their copies until they expire.");
    replica.control.say.done(&json!({ "deleted": name, "kept_until_ms": null }), text);
    Ok(())
}
