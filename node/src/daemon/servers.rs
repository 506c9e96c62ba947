//! Starts the tasks that answer clients and peers.

use std::sync::Arc;

use bocage_dns::Responder;
use bocage_task::internal::Tasks;

use super::listeners::{Dns, Tcp, Unix};
use crate::{
    control::{self, Control, Services},
    edge::{self, Entry, PeerClient, Porch, TlsEdge},
    leaving::Leaving,
};

#[derive(Clone)]
pub(super) struct Servers {
    pub(super) control: Arc<Control>,
    pub(super) services: Services,
    pub(super) entry: Arc<Entry>,
    pub(super) porch: Arc<Porch>,
    pub(super) leaving: Leaving,
}

/// Each closes when its task has finished.
pub(super) struct Ports {
    pub(super) edge: Tcp,
    pub(super) https: Option<Tcp>,
    pub(super) dns: Option<Dns>,
    pub(super) control: Tcp,
    pub(super) socket: Unix,
}

impl Servers {
    pub(super) fn spawn(&self, tasks: &Tasks, ports: Ports) {
        tasks.spawn("edge", (self.clone(), Arc::new(ports.edge)), |(this, port)| async move {
            edge::serve(port.duplicate().await, port.is_kept, this.entry, this.leaving).await;
        });
        tasks.spawn("edge for peers", self.clone(), |this| this.porch.serve(this.control.mesh.clone()));
        if let Some(port) = ports.https {
            tasks.spawn("HTTPS edge", (self.clone(), Arc::new(port)), |(this, port)| this.serve_https(port));
        }
        let public = &self.services.public;
        if let Some((port, records)) = ports.dns.zip(public.setup.records.clone()) {
            tasks.spawn("DNS", (public.clone(), records, Arc::new(port)), |(public, records, port)| async move {
                let (udp, tcp) = port.duplicate().await;
                Responder::of(records, public).serve(udp, tcp).await;
            });
        }
        let parts = (self.clone(), Arc::new(ports.socket), Arc::new(ports.control));
        tasks.spawn("control API", parts, |(this, socket, port)| async move {
            let (unix, tcp) = (socket.duplicate().await, port.duplicate().await);
            control::serve_with(this.control, Some(this.services), unix, tcp).await;
        });
        tasks.spawn("logs for peers", self.control.clone(), control::serve_peers);
    }

    async fn serve_https(self, port: Arc<Tcp>) {
        let peers = PeerClient::new(self.control.mesh.clone());
        let unnamed = control::access::endpoint(self.control, &self.services);
        let edge = TlsEdge { entry: self.entry, peers, unnamed, leaving: self.leaving };
        edge.serve(port.duplicate().await, port.is_kept).await;
    }
}
