//! The edge's side of public TCP ports. See `docs/design/ports.md`.

mod allotment;
mod inheritance;
mod listeners;
mod edge;
mod checkup;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock},
};

use bocage_protocol::app::ports::Allotter;
use tokio::sync::Notify;

use super::Public;
pub(super) use crate::network::public::Entrance;
use crate::{instances::Instances, workloads::Workloads};

#[derive(Default)]
pub(super) struct State {
    /// An app with ports of its own has changed.
    pub(super) changed: Notify,
    pub(super) instances: OnceLock<Arc<Instances>>,
    listeners: Mutex<BTreeMap<u16, listeners::Listener>>,
    /// Held while the ledger's file changes.
    ledger: Arc<tokio::sync::Mutex<()>>,
}

impl Public {
    /// The background work, if the operator allows public TCP.
    pub(crate) async fn serve_tcp(self: Arc<Self>, workloads: Arc<Workloads>) {
        self.tcp.instances.get_or_init(|| workloads.instances.clone());
        let Some(settings) = &self.setup.tcp else { return };
        workloads.connections.allow_public(Arc::<Self>::downgrade(&self));
        tokio::join!(
            self.host.apps.control::<Allotter>(self.clone()),
            self.review_ports(&settings.allot),
            self.keep_listeners(edge::TcpEdge::new(self.clone(), workloads.connections.clone())),
        );
    }
}
