//! The daemon's listening sockets. A task serves a duplicate, so clients queue while it restarts.

use std::{future::ready, io, net::SocketAddr, os::unix, path::Path};

use bocage_task::accept;
use tokio::net::{TcpListener, UdpSocket, UnixListener};

use super::StartError;
use crate::{control, sockets::Kept};

/// Connections that wait to be accepted. With the default of 128, a burst of clients waits for SYN retransmissions.
const BACKLOG_MAX: i32 = 4_096;

pub(super) struct Tcp {
    socket: std::net::TcpListener,
    /// A service manager holds it too, and so keeps it open while the daemon restarts.
    pub(super) is_kept: bool,
}

pub(super) struct Dns {
    udp: std::net::UdpSocket,
    tcp: Tcp,
}

pub(super) struct Unix(unix::net::UnixListener);

impl Tcp {
    /// Takes the inherited socket for the address, or else binds one.
    pub(super) async fn listen(what: &'static str, addr: SocketAddr, kept: &mut Kept) -> Result<Self, StartError> {
        let error = |source| StartError::Port { what, addr, source };
        if let Some(socket) = kept.take(addr) {
            socket.set_nonblocking(true).map_err(error)?;
            return Ok(Self { socket, is_kept: true });
        }
        let listener = TcpListener::bind(addr).await.map_err(error)?;
        rustix::net::listen(&listener, BACKLOG_MAX).map_err(|errno| error(errno.into()))?;
        Ok(Self { socket: listener.into_std().map_err(error)?, is_kept: false })
    }

    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Like the other duplicates, it waits out a shortage of descriptors.
    pub(super) async fn duplicate(&self) -> TcpListener {
        accept(|| ready(self.socket.try_clone().and_then(TcpListener::from_std))).await
    }
}

impl Dns {
    pub(super) async fn listen(addr: SocketAddr, kept: &mut Kept) -> Result<Self, StartError> {
        let what = "dns.listen";
        let udp = UdpSocket::bind(addr).await.and_then(UdpSocket::into_std);
        let udp = udp.map_err(|source| StartError::Port { what, addr, source })?;
        Ok(Self { udp, tcp: Tcp::listen(what, addr, kept).await? })
    }

    pub(super) async fn duplicate(&self) -> (UdpSocket, TcpListener) {
        let udp = accept(|| ready(self.udp.try_clone().and_then(UdpSocket::from_std))).await;
        (udp, self.tcp.duplicate().await)
    }
}

impl Unix {
    pub(super) fn listen(path: &Path) -> io::Result<Self> {
        control::listen_unix(path)?.into_std().map(Self)
    }

    pub(super) async fn duplicate(&self) -> UnixListener {
        accept(|| ready(self.0.try_clone().and_then(UnixListener::from_std))).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_client_that_connects_during_a_restart_is_served_after_it() {
        let addr = SocketAddr::from(([127, 0, 0, 1], 0));
        let port = Tcp::listen("edge", addr, &mut Kept::default()).await.unwrap();
        drop(port.duplicate().await);
        let client = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
        let (_, from) = port.duplicate().await.accept().await.unwrap();
        assert_eq!(from, client.local_addr().unwrap());
    }
}
