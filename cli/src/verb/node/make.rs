//! What must be known to make a node: said by flags, asked of a person where flags leave it open, and checked against the
//! machine and the world before anything is written.
use std::{
    io::IsTerminal as _,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use bocage_api::{keyfile::KeyFile, time::wall};
use bocage_client::{
    failure::{Exit, Failure},
    tenant::first_key::Recovery,
};
use bocage_node::{
    hoster::Conditions,
    hosting::runner,
    settings::{Folder as NodeFolder, ListenSettings, MeshSettings, NodeSettings, OfferSettings, Settings},
    transport::{ADDRESS_HELP, node_of_address, parse_addresses},
};
use bocage_protocol::{
    id::{MeshId, NodeId},
    quantity::{self, OfferPrice, QuantityError, Region},
    resources::Site,
};
use clap::Args;
use dialoguer::Input;

use super::{
    init::{not_an_address, operator, refused},
    machine::Machine,
    public::PublicEdge,
};
use crate::{quantity::euro, verb::offer::set::Terms};

/// The port for other nodes, UDP and TCP.
const MESH_PORT: u16 = 4_001;

/// The zone of a mesh that has no domain.
pub(super) const LOCAL_ZONE: &str = "localhost";

/// Node setup flags shared by `node init`, `node join` and `mesh found`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Make {
    /// Operator name
    #[arg(long, value_name = "OPERATOR")]
    name: Option<String>,
    /// Existing operator key file [default: create one in the node directory]
    #[arg(long, value_name = "FILE")]
    pub(crate) operator_key: Option<PathBuf>,
    #[command(flatten)]
    recovery: Recovery,
    /// The node's jurisdiction as an ISO 3166-1 code, such as FR
    #[arg(long, value_name = "CODE")]
    jurisdiction: Option<Region>,
    /// Site name, shared by nodes with the same building, power feed or uplink
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// Additional failure domain, such as power:A (repeatable)
    #[arg(long = "domain", value_name = "NAME")]
    domains: Vec<String>,
    /// Bootstrap peer, as HOST:PORT or a multiaddress, ending in /p2p/PEER (repeatable)
    #[arg(long, value_name = "ADDR")]
    pub(crate) bootstrap: Vec<String>,
    /// DNS suffix for app hostnames [default: the invite's, or localhost]
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// UDP and TCP port for mesh traffic [default: 4001]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// HOST:PORT or multiaddress to announce to peers, if different from the listen address (repeatable)
    #[arg(long, value_name = "ADDR", value_parser = address)]
    announce: Vec<String>,
    /// Listen address for app HTTP traffic [default: port 8080, or 80 with --public]
    #[arg(long, value_name = "ADDR")]
    edge: Option<SocketAddr>,
    /// Listen address for the control API; TCP requests must be signed [default: 127.0.0.1:4080]
    #[arg(long, value_name = "ADDR")]
    control: Option<SocketAddr>,
    /// Discover nodes on the local network
    #[arg(long)]
    mdns: bool,
    /// Also host containers and volumes; `bocage runner` must run on this machine
    #[arg(long)]
    containers: bool,
    #[command(flatten)]
    public: PublicEdge,
    #[command(flatten)]
    terms: Terms,
    /// Fail instead of prompting for missing values
    #[arg(long)]
    no_input: bool,
}

/// A node that can be made.
#[derive(Debug)]
pub(crate) struct Made {
    pub(crate) operator: KeyFile,
    pub(crate) operator_key: PathBuf,
    /// Its recovery keys.
    pub(crate) apart: Vec<PathBuf>,
    pub(crate) node: NodeId,
    pub(crate) port: u16,
}

impl Make {
    /// Whether any flag was given: a folder that is made already takes none.
    pub(crate) fn says_something(&self) -> bool {
        let Self {
            name,
            operator_key: _,
            jurisdiction,
            site,
            domains,
            bootstrap,
            zone,
            port,
            announce,
            edge,
            control,
            ..
        } = self;
        let words = name.is_some() || jurisdiction.is_some() || site.is_some() || zone.is_some();
        let places = port.is_some() || edge.is_some() || control.is_some() || self.mdns;
        words
            || places
            || self.containers
            || self.public != PublicEdge::default()
            || !domains.is_empty()
            || !bootstrap.is_empty()
            || !announce.is_empty()
            || !self.terms.is_empty()
    }

    /// Asks what is open, checks all of it, and makes keys and settings in `path`.
    pub(crate) fn make(&self, path: &Path, flag: &str, mesh: Option<MeshId>) -> Result<Made, Failure> {
        let bootstrap = peers(&self.bootstrap)?;
        let operator_key = self.operator_key.clone().unwrap_or_else(|| path.join("keys/operator.key"));
        let asks = Asks { may: !self.no_input && std::io::stdin().is_terminal() && std::io::stderr().is_terminal() };
        let name = match &self.name {
            Some(name) => Some(name.clone()),
            None if operator_key.exists() => None,
            None => Some(asks.text("name", "Operator name", None)?),
        };
        let jurisdiction = match self.jurisdiction {
            Some(region) => {
                region.country().map_err(|error| Failure::new(Exit::Usage, "jurisdiction", error.to_string()))?
            }
            None => asks.parsed("jurisdiction", "Jurisdiction (ISO 3166-1 code, for example FR)", None, |text| {
                text.parse::<Region>()?.country()
            })?,
        };
        if let Some(warning) = quantity::country_warning(jurisdiction) {
            crate::say::warning(warning);
        }
        let site = match &self.site {
            Some(site) => site.clone(),
            None => asks.text("site", "Site (shared building, power feed or uplink)", None)?,
        };
        let domains = match &self.domains[..] {
            [] if asks.may => asks.list("Other failure domains (optional, comma-separated, for example power:A)")?,
            domains => domains.to_vec(),
        };
        let machine = Machine::here(path);
        let offer = self.offer(&asks, &machine)?;
        machine.check(&offer)?;
        let port = self.port.unwrap_or(MESH_PORT);
        let settings = Settings {
            mesh: MeshSettings {
                id: mesh,
                zone: self.zone.clone().unwrap_or_else(|| LOCAL_ZONE.to_owned()),
                bootstrap,
                wire_newest: None,
            },
            node: NodeSettings { jurisdiction, site: Site(site), domains },
            listen: ListenSettings {
                mesh: everywhere(port),
                announce: if self.announce.is_empty() {
                    self.public.default_announce(port)
                } else {
                    expand(&self.announce)
                },
                edge: self.edge.unwrap_or_else(|| self.public.default_edge()),
                control: self.control.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 4_080))),
                mdns: self.mdns,
            },
            offer: Some(offer),
            relay: None,
        };
        let (operator, apart) = operator(&operator_key, name.as_deref(), self.recovery)?;
        let node = NodeFolder::create(path, &settings, &operator, wall()).map_err(|error| refused(&error, flag))?;
        Conditions::initial().write(path).map_err(|error| refused(&error, flag))?;
        self.public.write(path)?;
        if self.containers {
            super::edit::enable_runner(path, runner::SOCKET)?;
        }
        Ok(Made { operator, operator_key, apart, node, port })
    }

    /// What flags say; asked where they say nothing and somebody is there.
    fn offer(&self, asks: &Asks, machine: &Machine) -> Result<OfferSettings, Failure> {
        let usual = machine.at_most_half(modest());
        if !asks.may || !self.terms.is_empty() {
            return self.terms.over(&usual);
        }
        let cores = format!("{}.{:03}", usual.cpu_millis / 1_000, usual.cpu_millis % 1_000);
        let cpu_millis = asks.with_default("CPU cores to offer", &cores, quantity::cpu)?;
        let memory_mib =
            asks.with_default("Memory to offer", &format!("{}MiB", usual.memory_mib), quantity::mebibytes)?;
        let disk_gib =
            asks.with_default("Disk space to offer", &format!("{}GiB", usual.disk_gib), quantity::gibibytes)?;
        let currency = asks.with_default("Currency (ISO 4217 code)", euro().as_str(), quantity::currency)?;
        let price = |what: &str, cents: u64| {
            asks.with_default(what, &cents.to_string(), |text| text.parse::<OfferPrice>()?.minor_units(currency))
        };
        Ok(OfferSettings {
            cpu_millis,
            memory_mib,
            disk_gib,
            currency,
            cpu_core_month: price("Monthly price per core, in cents", usual.cpu_core_month)?,
            memory_gib_month: price("Monthly price per GiB of memory, in cents", usual.memory_gib_month)?,
            disk_gib_month: price("Monthly price per GiB of disk, in cents", usual.disk_gib_month)?,
        })
    }
}

/// An address that a node may be dialled at.
pub(crate) fn address(text: &str) -> Result<String, String> {
    parse_addresses(text).map(|_| text.to_owned()).ok_or_else(|| ADDRESS_HELP.to_owned())
}

/// The multiaddresses of values that passed [`address`].
pub(crate) fn expand(typed: &[String]) -> Vec<String> {
    typed.iter().filter_map(|text| parse_addresses(text)).flatten().collect()
}

/// The multiaddresses of values that must each name a peer.
pub(super) fn peers(typed: &[String]) -> Result<Vec<String>, Failure> {
    let names_peer = |text: &str| parse_addresses(text).is_some_and(|all| node_of_address(&all[0]).is_some());
    typed.iter().find(|text| !names_peer(text)).map_or_else(|| Ok(expand(typed)), |wrong| Err(not_an_address(wrong)))
}

/// A port on every address: IPv4 and IPv6 where one socket takes both, and otherwise IPv4.
pub(crate) fn any_address(port: u16) -> SocketAddr {
    let is_dual_stack = std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only").is_ok_and(|it| it.trim() == "0");
    if is_dual_stack { (std::net::Ipv6Addr::UNSPECIFIED, port).into() } else { ([0, 0, 0, 0], port).into() }
}

/// What is offered where nobody says otherwise: a part of a small machine.
pub(crate) fn modest() -> OfferSettings {
    OfferSettings {
        cpu_millis: 1_000,
        memory_mib: 1_024,
        disk_gib: 10,
        currency: euro(),
        cpu_core_month: 400,
        memory_gib_month: 150,
        disk_gib_month: 5,
    }
}

/// Asks a person, if one is there.
struct Asks {
    may: bool,
}

impl Asks {
    fn text(&self, flag: &str, question: &str, default: Option<String>) -> Result<String, Failure> {
        if !self.may {
            return Err(Failure::new(Exit::Usage, "missing", format!("--{flag} is required in non-interactive mode"))
                .next(format!("pass --{flag}; for all flags, see: bocage node init --help")));
        }
        let mut input = Input::new().with_prompt(question);
        if let Some(default) = default {
            input = input.show_default(!default.is_empty()).default(default);
        }
        input.interact_text().map_err(|error| Failure::new(Exit::Interrupted, "interrupted", error.to_string()))
    }

    /// Names with commas between them, or nothing.
    fn list(&self, question: &str) -> Result<Vec<String>, Failure> {
        let said = self.text("domain", question, Some(String::new()))?;
        Ok(said.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect())
    }

    /// Repeats the question until `parser` accepts the answer.
    fn parsed<T>(
        &self,
        flag: &str,
        question: &str,
        default: Option<&str>,
        parser: impl Fn(&str) -> Result<T, QuantityError>,
    ) -> Result<T, Failure> {
        loop {
            match parser(&self.text(flag, question, default.map(str::to_owned))?) {
                Ok(value) => return Ok(value),
                Err(error) => crate::say::to_stderr(&format!("{error}\n")),
            }
        }
    }

    fn with_default<T>(
        &self,
        question: &str,
        default: &str,
        parser: impl Fn(&str) -> Result<T, QuantityError>,
    ) -> Result<T, Failure> {
        self.parsed("no-input", question, Some(default), parser)
    }
}

/// Every address of this machine, IPv6 first where there is any: no NAT is in between there.
fn everywhere(port: u16) -> Vec<String> {
    let has_ip6 = std::net::UdpSocket::bind((std::net::Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    let ips = if has_ip6 { vec!["/ip6/::", "/ip4/0.0.0.0"] } else { vec!["/ip4/0.0.0.0"] };
    ips.into_iter().flat_map(|ip| [format!("{ip}/udp/{port}/quic-v1"), format!("{ip}/tcp/{port}")]).collect()
}
