//! The syntax of `ports` and `expose`.

use std::net::IpAddr;

use crate::{error::Result, keys, node::Node, translate::Translator};

/// Entries under `ports` in one project. A range is one entry.
const PORTS_MAX: usize = 1_024;
/// The ports of one service that the runner is told of.
const DECLARED_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub(crate) service: String,
    /// In the container. Of a range, the first.
    pub(crate) target: u16,
    pub(crate) last: u16,
    pub(crate) published: Option<u16>,
    pub(crate) tcp: bool,
    /// Bound to one address, such as loopback or a VPN's, so not meant for the world.
    pub(crate) restricted: bool,
    /// From `app_protocol`.
    pub(crate) http: Option<bool>,
}

impl Translator<'_> {
    pub(crate) fn port(&mut self, service: &str, node: &Node) -> Result {
        let field = |key| node.optional(key, Node::text).map(Option::unwrap_or_default);
        let parts = if node.is_map() {
            self.check_keys(node, &keys::PORT)?;
            [field("host_ip")?, field("published")?, node.required("target")?.text()?, field("protocol")?]
        } else {
            split(node.text()?)
        };
        let mut port = parse(service, parts)
            .ok_or_else(|| node.expected("a port", "\"8080:80\" or \"80\", with ports from 1 to 65535"))?;
        port.http = node
            .optional("app_protocol", Node::text)?
            .map(|it| matches!(&*it.to_lowercase(), "http" | "http2" | "h2c" | "grpc" | "ws"));
        self.declare_port(&port);
        let ports = &mut self.project.pending.ports;
        if ports.len() == PORTS_MAX {
            return Err(self
                .root
                .error(format!("there are over {PORTS_MAX} ports"), "Remove those that only other services use."));
        }
        ports.push(port);
        Ok(())
    }

    /// Services reach each other on every port, so `expose` only completes an `x-bocage.public` without a port.
    pub(crate) fn expose(&mut self, service: &str, node: &Node) -> Result {
        for node in node.list("expose") {
            let port = parse(service, split(node.text()?))
                .ok_or_else(|| node.expected("a port", "a number from 1 to 65535"))?;
            self.declare_port(&port);
            self.project.pending.exposed.push(port);
        }
        Ok(())
    }

    /// Tells the runner that finding this port open is no sign of a mistake.
    fn declare_port(&mut self, port: &Port) {
        let known = &mut self.project.options_of(&port.service).ports;
        let room = if port.tcp { DECLARED_MAX - known.len() } else { 0 };
        known.extend((port.target..=port.last).take(room));
    }
}

/// `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`.
fn split(text: &str) -> [&str; 4] {
    let (rest, protocol) = text.split_once('/').unwrap_or((text, ""));
    let (rest, target) = rest.rsplit_once(':').unwrap_or(("", rest));
    let (address, published) = rest.rsplit_once(':').unwrap_or(("", rest));
    [address, published, target, protocol].map(str::trim)
}

fn parse(service: &str, [address, published, target, protocol]: [&str; 4]) -> Option<Port> {
    let (target, last) = range(target).filter(|(first, _)| *first != 0)?;
    let published = if published.is_empty() { None } else { Some(range(published)?.0) };
    let restricted = match address.trim_matches(['[', ']']) {
        "" => false,
        "localhost" => true,
        address => !address.parse::<IpAddr>().ok()?.is_unspecified(),
    };
    let tcp = match &*protocol.to_lowercase() {
        "" | "tcp" => true,
        "udp" | "sctp" => false,
        _ => return None,
    };
    Some(Port { service: service.into(), target, last, published, tcp, restricted, http: None })
}

fn range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some((first.parse().ok()?, last.parse().ok()?)).filter(|(first, last)| first <= last)
}
