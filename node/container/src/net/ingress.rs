//! Connections into a pod. They come from the gateway's address, since many apps trust 127.0.0.1.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::api::Context;
use crate::pod::Sandbox;
use crate::{Error, ErrorKind, Result};

/// Within a pod only a full accept queue delays a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Ingress {
    /// Fetched in batches, so that most connections do not involve the holder.
    sockets: Mutex<Vec<OwnedFd>>,
    /// On the gateway's loopback interface, which no service can reach.
    relay: Mutex<Option<TcpListener>>,
}

impl Sandbox {
    /// A connection for the daemon. Without volumes its bytes never pass through the runner.
    pub(crate) async fn connect(self: &Arc<Self>, service: Option<&str>, port: u16) -> Result<OwnedFd> {
        let mut stream = self.dial_leased(service, port).await?;
        if self.lease.can_lapse() {
            let (outer, inner) = self.pair().await.or_cannot("relay a connection")?;
            let (service, lease) = (std::mem::replace(&mut stream, outer), self.lease.clone());
            self.pod.base.spawn(async move { lease.relay(inner, service, None).await });
        }
        Ok(stream.into_std().or_cannot("pass on a connection")?.into())
    }

    /// The same, but a link leads to a service of another app, as it does for the pod itself.
    pub(crate) async fn connect_or_call(self: &Arc<Self>, service: Option<&str>, port: u16) -> Result<OwnedFd> {
        let Some(name) = service.and_then(|it| self.pod.link(it)) else {
            return self.connect(service, port).await;
        };
        let (outer, inner) = self.pair().await.or_cannot("relay a connection")?;
        self.pod.base.private.backlog.offer(inner, (name, port)).await;
        Ok(outer.into_std().or_cannot("pass on a connection")?.into())
    }

    /// The same without a relay. It also returns whether the caller must check the lease itself.
    pub(crate) async fn connect_direct(self: &Arc<Self>, service: Option<&str>, port: u16) -> Result<(OwnedFd, bool)> {
        if self.lease.end().is_none() || service.is_some_and(|it| self.pod.link(it).is_some()) {
            return Ok((self.connect_or_call(service, port).await?, false));
        }
        Ok((self.dial_leased(service, port).await?.into_std().or_cannot("pass on a connection")?.into(), true))
    }

    async fn dial_leased(&self, service: Option<&str>, port: u16) -> Result<TcpStream> {
        self.lease.held().await;
        match service {
            Some(name) => self.dial(self.index_of(name)?, port).await.map_err(|error| error.in_service(name)),
            None => self.dial_any(port).await,
        }
    }

    /// Connects directly, whatever the lease.
    pub(crate) async fn dial(&self, service: usize, port: u16) -> Result<TcpStream> {
        let connecting = self.socket().await?.connect((self.plan.link_of(service).address(), port).into());
        let connected = timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
        connected.map_err(|error| Error::new(ErrorKind::Refused, format!("cannot connect to port {port}: {error}")))
    }

    async fn dial_any(&self, port: u16) -> Result<TcpStream> {
        let mut services: Vec<_> = (0..self.plan.services().len()).collect();
        services.sort_by_key(|service| self.ingress_port(*service).is_none());
        for service in services {
            match self.dial(service, port).await {
                Err(error) if error.kind == ErrorKind::Refused => {}
                result => return result,
            }
        }
        let message =
            format!("no service accepts connections on port {port}\nCheck that one listens on 0.0.0.0:{port}.");
        Err(Error::new(ErrorKind::Refused, message))
    }

    async fn socket(&self) -> Result<TcpSocket> {
        let mut sockets = self.ingress.sockets.lock().await;
        if sockets.is_empty() {
            *sockets = self.holder.sockets().await?.into();
        }
        Ok(TcpSocket::from_std_stream(sockets.pop().expect("a batch is not empty").into()))
    }

    pub(super) async fn pair(&self) -> io::Result<(TcpStream, TcpStream)> {
        let mut listener = self.ingress.relay.lock().await;
        if listener.is_none() {
            let socket = self.socket().await.map_err(io::Error::other)?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            *listener = Some(socket.listen(1_024)?);
        }
        let listener = listener.as_ref().expect("it was just created");
        let outer = self.socket().await.map_err(io::Error::other)?.connect(listener.local_addr()?).await?;
        loop {
            // A cancelled call may have left its connection in the queue.
            let (inner, peer) = listener.accept().await?;
            if peer == outer.local_addr()? {
                return Ok((outer, inner));
            }
        }
    }
}
