//! Ports for nodes that share one machine: those of a demo, a test or a bench.
//!
//! A node's port is written into its settings and known to its peers, so it must be free whenever the node starts. One that was
//! asked of the system (port 0) is not: while the node is down, the system gives it to whoever dials or listens next.
use std::{
    io,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    ops::Range,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

/// Below those that Linux hands out by itself (`ip_local_port_range`, from 32768 unless changed), and above most that servers ask for.
const CLAIMED_FROM: Range<u16> = 12_000..30_000;

/// A port that is free for UDP and TCP. Nobody else who asks here is given it, in whatever process, until this one ends: for so long
/// it costs a file descriptor.
///
/// # Errors
/// When none is free, or the system gives no socket.
pub fn claim() -> io::Result<u16> {
    // Not from the lowest: a demo that has stopped wants its ports again.
    let skipped = getrandom::u32().map_err(io::Error::other)? as usize % CLAIMED_FROM.len();
    claim_among(CLAIMED_FROM.cycle().skip(skipped).take(CLAIMED_FROM.len()))
}

fn claim_among(ports: impl IntoIterator<Item = u16>) -> io::Result<u16> {
    for port in ports {
        match hold(port) {
            Ok(held) => {
                std::mem::forget(held);
                return Ok(port);
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
}

/// The port itself is left for the node. What is held is its name among the abstract sockets, which leave no file behind.
fn hold(port: u16) -> io::Result<UnixDatagram> {
    let name = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("bocage/port/{port}"))?)?;
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?;
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_given_once_though_nobody_listens_on_it() {
        let port = claim().expect("a port");
        assert!(CLAIMED_FROM.contains(&port));
        assert_eq!(claim_among([port]).map_err(|error| error.kind()), Err(io::ErrorKind::AddrInUse));
    }

    #[test]
    fn a_port_that_another_program_has_is_passed_over() {
        let udp = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
        let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
        let taken = [udp.local_addr(), tcp.local_addr()].map(|addr| addr.expect("it is bound").port());
        let port = claim_among(taken.into_iter().chain(CLAIMED_FROM)).expect("a port");
        assert!(!taken.contains(&port));
    }
}
