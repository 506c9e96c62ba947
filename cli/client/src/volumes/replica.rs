//! Operations on an app's volumes, through one of their replicas.

use std::{
    io::Write,
    time::{Duration, Instant},
};

use bocage_api::volumes::{FullVolumes, Snapshot, Volume, VolumeAction, Volumes};
use bocage_protocol::{cell::TenantAction, id::CellId, placement};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::io::AsyncRead;

use crate::{
    changes::Changes,
    control::{self, Control, Repeat, encode},
    copies,
    failure::{Exit, Failure},
    say,
    tenant::Tenant,
    volumes::{
        choice::{Wanted, choose},
        download,
    },
};

/// The wait for a replica to apply a volume's new size.
const RESIZE_MAX: Duration = Duration::from_secs(10);

pub struct Replica<'a> {
    pub control: &'a Control,
    pub cell: CellId,
    pub path: String,
    pub state: FullVolumes,
    /// Its node's prefix in the control API.
    pub node: String,
}

impl<'a> Replica<'a> {
    pub async fn find(control: &'a Control, cell: CellId, wanted: Wanted<'_>) -> Result<Self, Failure> {
        let (node, state) = choose(control, cell, wanted).await?;
        if let Some(copy) = state.copy.as_ref().filter(|_| !state.seen.current) {
            let (node, age) = (say::short(&copy.node_id), copies::age(copy.complete_until_ms));
            say::warning(format!("using the copy on node {node}, which is not in step with a quorum: it is {age}"));
        }
        Ok(Self { control, cell, path: format!("{node}/volumes"), state, node })
    }

    pub fn snapshot_by_id(&self, id: u64) -> Option<Snapshot> {
        self.state.seen.snapshots.iter().find(|snapshot| snapshot.id == id).cloned()
    }

    pub const fn is_current(&self) -> bool {
        self.state.seen.current
    }

    pub fn volume(&self, name: &str) -> Result<&Volume, Failure> {
        self.state.seen.volumes.iter().find(|it| it.name == name).ok_or_else(|| {
            let names: Vec<_> = self.state.seen.volumes.iter().map(|it| &it.name[..]).collect();
            Failure::new(Exit::NotFound, "not-found", format!("there is no volume {name:?}"))
                .next(format!("use one of: {}", names.join(", ")))
        })
    }

    pub async fn act<T: DeserializeOwned>(&self, action: &VolumeAction) -> Result<T, Failure> {
        let body = serde_json::to_vec(action).expect("it is plain JSON").into();
        let answer = self.control.post(&self.path, body, Repeat::Never).await;
        control::read(&answer.map_err(|failure| failure.next("see the current state: bocage volumes list APP"))?)
    }

    pub async fn snapshot(&self) -> Result<Snapshot, Failure> {
        self.act(&VolumeAction::Snapshot).await
    }

    /// Returns the snapshot of what it held.
    pub async fn empty(&self, name: &str) -> Result<Snapshot, Failure> {
        self.volume(name)?;
        let path = format!("{}/empty?volume={}", self.path, encode(name));
        control::read(&self.control.post(&path, Bytes::new(), Repeat::Never).await?)
    }

    pub async fn extend(&self, tenant: &Tenant, name: &str, size_bytes: u64) -> Result<(), Failure> {
        let current = self.volume(name)?.size_bytes;
        if size_bytes < current {
            let what = format!("{name} has {}, and a volume cannot shrink", say::in_bytes(current));
            return Err(Failure::new(Exit::Usage, "size", what).next("export it, and import it into a new volume"));
        }
        self.resize(tenant, name, size_bytes).await
    }

    /// Commits the size in a release, and waits a while for the replicas to apply it.
    pub async fn resize(&self, tenant: &Tenant, name: &str, size_bytes: u64) -> Result<(), Failure> {
        let mut release = self.control.current_release(self.cell).await?;
        let snapshots = release.policy.volumes.iter().find(|it| it.name == name).map_or(0, |it| it.snapshots);
        release.policy.set_volume(placement::Volume { name: name.into(), size_bytes, snapshots });
        self.control
            .submit(self.cell, &tenant.command(Some(self.cell), TenantAction::Release(Box::new(release))))
            .await?;
        let (began, mut changes) = (Instant::now(), Changes::of_app(self.cell));
        while began.elapsed() < RESIZE_MAX {
            let state: Volumes = self.control.get(&self.path).await?;
            if state.volumes.iter().any(|it| it.name == name && it.size_bytes == size_bytes) {
                break;
            }
            changes.wait_for_effect(self.control).await;
        }
        Ok(())
    }

    pub async fn export(&self, name: &str, snapshot: Option<u64>, to: impl Write) -> Result<(), Failure> {
        let total = self.volume(name).map(|it| it.used_bytes).or_else(|absent| snapshot.map(|_| 0).ok_or(absent))?;
        let which = snapshot.map_or_else(|| format!("&stale={}", !self.is_current()), |id| format!("&snapshot={id}"));
        let body =
            self.control.stream(&format!("{}/export?volume={}{which}", self.path, encode(name))).await?.into_body();
        download::receive(self.control, name, total, body, to).await
    }

    /// Returns the snapshot of what was replaced.
    pub async fn import(&self, name: &str, archive: impl AsyncRead + Unpin) -> Result<Snapshot, Failure> {
        self.volume(name)?;
        self.control.say.step(format!("importing volume {name}"));
        self.control.send_stream(&format!("{}/import?volume={}", self.path, encode(name)), archive).await
    }

    /// Like an import, from a replay up to `until_ms`. With `time_ms`, the timeline records a restore to that time.
    pub async fn load(
        &self,
        replay: impl AsyncRead + Unpin,
        until_ms: Option<u64>,
        time_ms: Option<u64>,
        only: Option<&str>,
    ) -> Result<Snapshot, Failure> {
        let query = [
            until_ms.map(|it| format!("at_ms={it}")),
            time_ms.map(|it| format!("time_ms={it}")),
            only.map(|it| format!("only={}", encode(it))),
        ];
        let query: Vec<_> = query.into_iter().flatten().collect();
        self.control.send_stream(format!("{}/load?{}", self.path, query.join("&")).trim_end_matches('?'), replay).await
    }

    /// Like an import, from the replica's history.
    pub async fn rewind(&self, at_ms: u64, only: Option<&str>) -> Result<Snapshot, Failure> {
        let only = only.map(|name| format!("&volume={}", encode(name))).unwrap_or_default();
        let path = format!("{}/rewind?at_ms={at_ms}{only}", self.path);
        control::read(&self.control.post(&path, Bytes::new(), Repeat::Never).await?)
    }

    pub async fn export_at(&self, name: &str, at_ms: u64, to: impl Write) -> Result<(), Failure> {
        let response =
            self.control.stream(&format!("{}/export?volume={}&at_ms={at_ms}", self.path, encode(name))).await?;
        download::receive(self.control, name, 0, response.into_body(), to).await
    }
}

impl Replica<'_> {
    pub fn warn_of_unmounted(&self, app: &str) {
        for volume in self.state.seen.volumes.iter().filter(|volume| !volume.mounted) {
            say::warning(format!(
                "this release of {app} does not mount volume {}, so it neither sees nor updates that data",
                volume.name
            ));
        }
    }
}
