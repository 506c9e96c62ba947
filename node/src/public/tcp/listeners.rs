//! Listens on the shared ports, and on the own ports of the apps on this node.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use bocage_protocol::id::CellId;
use bocage_task::lock;
use tokio::{net::TcpListener, sync::watch, time::sleep};

use super::{Entrance, edge::TcpEdge};
use crate::public::Public;

const BIND_AGAIN: Duration = Duration::from_secs(1);

/// The app is `None` for a shared port.
pub(super) type Owner = (Entrance, Option<CellId>);

/// Dropping it closes the socket, but not its connections.
pub(super) struct Listener {
    pub(super) owner: Owner,
    pub(super) status: watch::Receiver<Status>,
}

pub(super) enum Status {
    Binding,
    Open,
    /// A demo's nodes share the loopback address. The first has the port, and another takes over when it stops.
    Standby,
    Failed(std::io::Error),
}

impl Public {
    /// Never ends. Should two apps claim a port, the one that has it keeps it.
    pub(super) async fn keep_listeners(&self, edge: Arc<TcpEdge>) {
        let mut denylist = self.host.denylist.subscribe();
        loop {
            let wanted = self.wanted_listeners();
            lock(&self.tcp.listeners).retain(|port, it| wanted.contains(&(*port, it.owner)));
            for (port, owner) in wanted {
                lock(&self.tcp.listeners).entry(port).or_insert_with(|| self.listen(edge.clone(), port, owner));
            }
            tokio::select! {
                () = self.tcp.changed.notified() => {}
                _ = denylist.changed() => {}
            }
        }
    }

    pub(super) fn wanted_listeners(&self) -> Vec<(u16, Owner)> {
        let Some(settings) = self.setup.tcp.as_ref().filter(|_| !self.setup.public.addresses.is_empty()) else {
            return Vec::new();
        };
        let mut wanted =
            vec![(settings.tls_port(), (Entrance::Tls, None)), (settings.postgres_port(), (Entrance::Postgres, None))];
        let denied = self.host.denylist.borrow().cells.clone();
        for (cell, held) in lock(&self.held).iter().filter(|(cell, _)| !denied.contains(cell)) {
            let in_use = held.ports.iter().filter(|port| held.entrances.contains(&Entrance::Own(**port)));
            wanted.extend(in_use.map(|port| (*port, (Entrance::Own(*port), Some(*cell)))));
        }
        wanted
    }

    pub(in crate::public) fn open_entrances(&self, cell: Option<CellId>) -> Option<BTreeMap<Entrance, u16>> {
        let serves = |it: &Listener| match *it.status.borrow() {
            Status::Open => it.owner.1.is_none() || it.owner.1 == cell,
            Status::Standby => it.owner.1.is_none(),
            Status::Binding | Status::Failed(_) => false,
        };
        self.setup.tcp.as_ref()?;
        Some(
            lock(&self.tcp.listeners)
                .iter()
                .filter(|(_, it)| serves(it))
                .map(|(port, it)| (it.owner.0, *port))
                .collect(),
        )
    }

    pub(super) fn tcp_address(&self) -> IpAddr {
        let of_https = self.setup.public.https.map(|it| it.ip());
        self.setup.tcp.as_ref().and_then(|it| it.listen).or(of_https).unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }

    fn listen(&self, edge: Arc<TcpEdge>, port: u16, owner: Owner) -> Listener {
        let ((report, status), address) = (watch::channel(Status::Binding), self.tcp_address());
        let parts = (edge, report, self.leaving.clone());
        self.host.apps.tasks.spawn("TCP listeners", parts, move |(edge, report, mut leaving)| async move {
            let serve = async {
                let listener = loop {
                    report.send_replace(match TcpListener::bind((address, port)).await {
                        Ok(listener) => break listener,
                        Err(error) if error.kind() == ErrorKind::AddrInUse && address.is_loopback() => Status::Standby,
                        Err(error) => Status::Failed(error),
                    });
                    sleep(BIND_AGAIN).await;
                };
                report.send_replace(Status::Open);
                edge.serve(listener, owner).await;
            };
            tokio::select! {
                () = serve => {}
                () = report.closed() => {}
                () = leaving.parting() => {}
            }
        });
        Listener { owner, status }
    }
}
