//! The operator's settings.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use ipnet::IpNet;

#[derive(Clone, Debug)]
pub struct Config {
    /// Holds the layer cache and scratch space. One runner uses it at a time.
    pub dir: PathBuf,
    /// Its directory's path may be of any length.
    pub socket: PathBuf,
    /// May use the socket, besides the runner's user.
    pub group: Option<String>,
    /// An OCI runtime with runc's command line: a path, or a name in `PATH`.
    pub runtime: PathBuf,
    pub outbound: Outbound,
    /// Where containers' DNS queries are forwarded. Empty: only service names resolve.
    pub resolvers: Vec<SocketAddr>,
    /// Run without root, and so without memory, CPU and process limits.
    pub allow_rootless: bool,
}

/// The operator's policy. Private addresses, this machine and its on-link networks are always denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outbound {
    pub enabled: bool,
    pub denied_ports: Vec<u16>,
    pub denied_networks: Vec<IpNet>,
}

impl Default for Outbound {
    fn default() -> Self {
        Self { enabled: true, denied_ports: vec![25], denied_networks: Vec::new() }
    }
}

impl Config {
    /// The defaults, with the resolvers of `/etc/resolv.conf`.
    pub fn new(dir: impl Into<PathBuf>, socket: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            socket: socket.into(),
            group: None,
            runtime: "runc".into(),
            outbound: Outbound::default(),
            resolvers: resolvers(&String::from_utf8_lossy(&std::fs::read("/etc/resolv.conf").unwrap_or_default())),
            allow_rootless: false,
        }
    }
}

fn resolvers(text: &str) -> Vec<SocketAddr> {
    let address = |line: &str| line.trim().strip_prefix("nameserver")?.split(['#', ';']).next()?.trim().parse().ok();
    let listed: Vec<_> = text.lines().filter_map(address).map(|ip| SocketAddr::new(ip, 53)).collect();
    // The C library has the same fallback.
    if listed.is_empty() { vec![(Ipv4Addr::LOCALHOST, 53).into()] } else { listed }
}

#[cfg(test)]
mod tests {
    #[test]
    fn resolvers_skip_comments_and_other_options() {
        let found = super::resolvers("#nameserver 192.0.2.9\nsearch lan\n nameserver\t192.0.2.1 # a\r\nnameserver ::1");
        assert_eq!(found, ["192.0.2.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()]);
    }
}
