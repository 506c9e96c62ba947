//! Connections from the internet. The edge only finds the app, and the instance's node admits and decrypts them.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use bocage_edge::{Frontend, PeerStream, tcp::proxy_header};
use bocage_protocol::{
    app::{ports::Ports, subdomains},
    cell::Description,
    id::{CellId, InstanceId},
    network::{Network, TcpPort, Tls},
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};
use tokio::{io::AsyncWriteExt as _, time::timeout};
use tokio_rustls::TlsAcceptor;

use super::{
    Connections, Declined, Purpose, Socket,
    accept::{START_MAX, not_running},
    pump::pump,
    quota::Quota,
    sessions::Incoming,
};
use crate::{instances::InUse, sources::Source};

/// The time for a client of a shared TCP port to name its app, and again to finish the TLS handshake.
pub(crate) const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// Public TCP connections from one network to one app, at each edge and each instance. Further ones are reset.
const SOURCE_CONNECTIONS_MAX: usize = 128;
/// A public TCP connection without a byte for this long is reset.
const IDLE_MAX: Duration = Duration::from_hours(24);

/// A kind of listener at an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Entrance {
    #[n(0)]
    Tls,
    #[n(1)]
    Postgres,
    #[n(2)]
    Own(#[n(0)] u16),
}

/// What the edge knows of a connection.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Visit {
    pub(crate) entrance: Entrance,
    /// The TLS server name, or else the app's hostname.
    pub(crate) host: String,
    pub(crate) client: SocketAddr,
    pub(crate) edge: SocketAddr,
}

pub(super) struct Visitors {
    /// Unset unless the operator allows public TCP.
    certificates: OnceLock<Weak<dyn Frontend>>,
    opened: Quota<(CellId, Source)>,
    accepted: Quota<(CellId, Source)>,
}

impl Default for Visitors {
    fn default() -> Self {
        let quota = || Quota::new(SOURCE_CONNECTIONS_MAX, usize::MAX);
        Self { certificates: OnceLock::new(), opened: quota(), accepted: quota() }
    }
}

impl Connections {
    pub(crate) fn allow_public(&self, certificates: Weak<dyn Frontend>) {
        self.visitors.certificates.get_or_init(|| certificates);
    }

    /// On the edge. Returns when the connection has ended.
    pub(crate) async fn carry_public(self: &Arc<Self>, client: impl PeerStream, cell: CellId, visit: Visit) {
        let Some(_share) = self.visitors.opened.take((cell, visit.client.ip().into())) else { return };
        match self.open(&visit.host, cell, Purpose::Public(visit.clone()), None).await {
            Ok(opened) => self.carry(client, opened, None, IDLE_MAX).await,
            Err(declined) => tracing::debug!(%declined, host = visit.host, "a public TCP connection was declined"),
        }
    }

    pub(super) async fn accept_public(
        &self,
        app: &Description,
        instance: InstanceId,
        visit: &Visit,
        incoming: Incoming,
    ) {
        let admission = async {
            let port = visit.admit(app, &self.zone)?;
            let share = self.visitors.accepted.take((app.cell, visit.client.ip().into()));
            let share = share.ok_or_else(|| Declined::Denied("the client has too many connections".into()))?;
            let tls = self.acceptor(app.cell, visit)?;
            let connected = timeout(START_MAX, self.connect_public(instance, &port, visit)).await;
            Ok((port, tls, connected.ok().flatten().ok_or_else(not_running)?, share))
        };
        let Some((channel, (port, tls, (socket, _in_use), _share))) = incoming.accept_if(admission).await else {
            return;
        };
        let client: Box<dyn PeerStream> = match tls {
            Some(tls) => {
                let Ok(Ok(secured)) = timeout(HANDSHAKE_MAX, tls.accept(channel)).await else { return };
                Box::new(secured)
            }
            None => Box::new(channel),
        };
        let meter = self.host.meters.of(app.cell);
        tokio::select! {
            () = pump(socket, client, Some(&meter), IDLE_MAX) => {}
            () = self.until_revoked(app, instance, |now| visit.admitted_by(&now.tcp, &port).is_some()) => {}
        }
    }

    /// What serves must allow it too: a release that adds a password and a port must not expose its predecessor.
    async fn connect_public(&self, instance: InstanceId, port: &TcpPort, visit: &Visit) -> Option<(Socket, InUse)> {
        let in_use = self.instances.enter(instance).await?;
        let running = self.instances.running(instance).await?;
        let proxy_protocol = visit.admitted_by(&running.public_ports(), port)?.proxy_protocol;
        let mut socket = Socket::from(running.connect_public(&port.to).await?);
        if let Some(version) = proxy_protocol {
            socket.write_all(&proxy_header(version, visit.client, visit.edge)).await.ok()?;
        }
        Some((socket, in_use))
    }

    fn acceptor(&self, cell: CellId, visit: &Visit) -> Result<Option<TlsAcceptor>, Declined> {
        let certificates = self.visitors.certificates.get().and_then(Weak::upgrade);
        let certificates = certificates.ok_or_else(|| Declined::Unavailable("its node allows no public TCP".into()))?;
        let protocols = match visit.entrance {
            Entrance::Own(_) => return Ok(None),
            Entrance::Tls => Vec::new(),
            Entrance::Postgres => vec![b"postgresql".to_vec()],
        };
        let identity = certificates.identity(cell, &visit.host);
        let mut config = identity.ok_or_else(|| Declined::Unavailable("it has no certificate".into()))?.server_config();
        Arc::make_mut(&mut config).alpn_protocols = protocols;
        Ok(Some(config.into()))
    }
}

impl Visit {
    fn admit(&self, app: &Description, zone: &str) -> Result<TcpPort, Declined> {
        let (network, ports) = (Network::of(&app.env), Ports::of(app));
        let port = match self.entrance {
            Entrance::Tls => subdomains::shared_port(&network, Tls::Terminate, &self.host, zone),
            Entrance::Postgres => subdomains::shared_port(&network, Tls::Postgres, &self.host, zone),
            // The edge may have learnt of a new port first.
            own @ Entrance::Own(_) => {
                Some(network.tcp.iter().find(|it| Entrance::of(it, &ports) == Some(own)).ok_or_else(not_running)?)
            }
        };
        let allowed = port.filter(|it| it.allows(self.client.ip())).cloned();
        allowed.ok_or_else(|| Declined::Denied("the app has no such port for this client".into()))
    }

    /// The same entry in another release, if it allows this client.
    fn admitted_by<'a>(&self, ports: &'a [TcpPort], port: &TcpPort) -> Option<&'a TcpPort> {
        ports.iter().find(|it| it.to == port.to && it.tls == port.tls && it.allows(self.client.ip()))
    }
}

impl Entrance {
    /// `None` until its port is allotted.
    pub(crate) fn of(tcp: &TcpPort, ports: &Ports) -> Option<Self> {
        match tcp.tls {
            Tls::None => ports.find(&tcp.to.to_string()).map(Self::Own),
            Tls::Postgres => Some(Self::Postgres),
            _ => Some(Self::Tls),
        }
    }

    pub(crate) fn all_of(app: &Description) -> Vec<Self> {
        let ports = Ports::of(app);
        Network::of(&app.env).tcp.iter().filter_map(|it| Self::of(it, &ports)).collect()
    }
}
