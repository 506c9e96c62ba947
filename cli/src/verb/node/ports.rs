//! The part of `--check-config` that tries the listeners.

use std::{
    io::{self, ErrorKind},
    net::{TcpListener, UdpSocket},
    path::Path,
    time::Duration,
};

use bocage_api::time::wall;
use bocage_client::folders;
use bocage_node::{
    daemon::StartError,
    settings::{Folder, Hosting},
    transport::{self, TransportError},
};

pub(super) fn check(folder: &Folder) -> Result<(), StartError> {
    // Another check holds a port for only a moment.
    try_listeners(folder).or_else(|_| {
        std::thread::sleep(Duration::from_millis(200));
        try_listeners(folder)
    })
}

/// Whether another process holds one of the ports of a node that is not running.
pub(crate) fn is_one_taken(dir: &Path) -> bool {
    let tried = Folder::open(dir, wall()).map(|folder| try_listeners(&folder));
    matches!(tried, Ok(Err(StartError::Port { .. } | StartError::Transport(TransportError::AddressInUse(_)))))
}

fn try_listeners(folder: &Folder) -> Result<(), StartError> {
    let (listen, runs) = (&folder.settings.listen, folders::is_running(&folder.path));
    // systemd may hold a socket for the node, and does not pass it to `ExecStartPre`.
    let may_be_own = runs || std::env::var_os("STATE_DIRECTORY").is_some();
    let is_excused =
        |error: &io::Error| may_be_own && matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied);
    let hosting = Hosting::read(&folder.path)?;
    let tcp = |what, addr| (what, addr, TcpListener::bind(addr).map(drop));
    let tried = [
        Some(tcp("edge", listen.edge)),
        Some(tcp("control", listen.control)),
        hosting.public.https.map(|addr| tcp("public.https", addr)),
        hosting.dns.listen.map(|addr| tcp("dns.listen", addr)),
        hosting.dns.listen.map(|addr| ("dns.listen", addr, UdpSocket::bind(addr).map(drop))),
    ];
    for (what, addr, bound) in tried.into_iter().flatten() {
        if let Some(source) = bound.err().filter(|error| !is_excused(error)) {
            return Err(StartError::Port { what, addr, source });
        }
    }
    for address in &listen.mesh {
        match transport::probe(address) {
            Err(TransportError::AddressInUse(_)) if runs => {}
            Err(TransportError::Listen(_, error)) if runs && is_excused(&error) => {}
            result => result?,
        }
    }
    Ok(())
}
