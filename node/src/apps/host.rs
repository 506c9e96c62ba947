//! What drivers, services and the control API share.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bocage_protocol::{
    capacity::{Admission, Capabilities},
    command::{Command, Reply},
    id::OperatorId,
    resources::Resources,
};
use tokio::sync::watch;

use super::{Apps, links::Links, names::Peers, takedowns::Directives, tombstones::Tombstones};
use crate::{runtime::Logs, settings::Bandwidth, traffic::Meters, transport::Mesh, trees::Trees};

pub(crate) struct Host {
    pub(crate) apps: Apps,
    pub(crate) operator: OperatorId,
    pub(crate) mesh: Mesh,
    pub(crate) folder: PathBuf,
    pub(crate) trees: Arc<Trees>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) meters: Arc<Meters>,
    pub(crate) samples: super::samples::Backlog,
    /// What the hoster allows. The offer lists those of its capabilities that no driver reports as missing.
    pub(crate) conditions: watch::Sender<Admission>,
    pub(crate) denylist: watch::Sender<bocage_edge::Denylist>,
    pub(crate) directives: Directives,
    pub(crate) tombstones: Tombstones,
    pub(crate) peers: Peers,
    pub(super) links: Links,
}

impl Host {
    pub(crate) fn open(
        folder: &Path,
        operator: OperatorId,
        apps: Apps,
        mesh: Mesh,
        logs: Arc<Logs>,
    ) -> io::Result<Self> {
        let capabilities = Capabilities::default() | Capabilities::BLOBS;
        Ok(Self {
            trees: Arc::new(Trees::open(folder, apps.node.clone())?),
            conditions: watch::Sender::new(Admission { capabilities, ..Admission::default() }),
            folder: folder.to_owned(),
            tombstones: Tombstones::open(folder.join("deleted")),
            denylist: watch::Sender::default(),
            directives: Directives::open(folder.join("directives")),
            peers: Peers::default(),
            links: Links::default(),
            samples: super::samples::Backlog::default(),
            meters: Arc::default(),
            operator,
            apps,
            mesh,
            logs,
        })
    }

    /// Adds to what the node can run. Drivers call it before the hoster's settings are applied.
    pub(crate) fn provide(&self, capabilities: Capabilities) {
        self.conditions.send_modify(|conditions| conditions.capabilities = conditions.capabilities | capabilities);
    }

    /// Publishes the rate in the node's offer, and throttles each app to it.
    pub(crate) fn set_bandwidth(&self, bandwidth: Bandwidth) {
        self.conditions.send_modify(|conditions| {
            conditions.capabilities = conditions.capabilities.with_bandwidth(bandwidth.bytes_per_second);
            self.meters.set_bandwidth(conditions.capabilities.bandwidth());
        });
    }

    pub(crate) async fn booking(&self) -> super::booking::Booking {
        super::booking::Booking::of(self.apps.me, &self.apps.all().await)
    }

    /// The total and the used part.
    pub(crate) async fn offer(&self) -> Option<(Resources, Resources)> {
        let Ok(Reply::Status(status)) = self.apps.ask(Command::Status).await else { return None };
        status.offer.map(|(terms, used)| (terms.total, used))
    }
}
