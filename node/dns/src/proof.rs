//! Checks in DNS that a domain's owner has assigned it to an app. The resolvers are trusted: DNSSEC is left to them.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::select_ok;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use tokio::time::{Instant, sleep, timeout_at};

use crate::name::{absolute, plain};

/// The label, below a domain, of the TXT record that proves it.
pub const PROOF_LABEL: &str = "_bocage";
/// The longest that [`Prover::check`] and [`Prover::addresses`] take.
pub const CHECK_TIME_MAX: Duration = Duration::from_secs(5);
/// The head start of each resolver over the next.
const RESOLVER_STAGGER: Duration = Duration::from_millis(400);
const CNAME_HOPS_MAX: usize = 8;
/// Bounds what a [`Proof::Absent`] quotes from DNS.
const QUOTED_BYTES_MAX: usize = 400;

/// The records that would prove a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// The value of the TXT record.
    pub token: String,
    /// The app's hostname in the mesh's zone. If it is empty, only the TXT record is accepted.
    pub host: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    Proven,
    /// DNS answered and holds no proof. The text tells the tenant what was found.
    Absent(String),
    /// A lookup failed. This is no reason to revoke an earlier proof.
    Unknown(String),
}

/// Looks up proofs without a cache, search domains or the hosts file.
#[derive(Clone, Debug)]
pub struct Prover {
    resolvers: Vec<SocketAddr>,
}

impl Prover {
    /// `resolvers` are recursive resolvers in order of preference. If it is empty, each lookup reads the system's.
    #[must_use]
    pub fn new(resolvers: &[SocketAddr]) -> Self {
        Self { resolvers: resolvers.to_vec() }
    }

    /// A domain is proven if a TXT record at `_bocage.DOMAIN` equals the token. If that name has no TXT record at all,
    /// a CNAME chain from the domain to the host also proves it. An owner can thus override a CNAME record.
    pub async fn check(&self, domain: &str, expected: &Expected) -> Proof {
        match absolute(domain) {
            Ok(name) if is_reserved(&name) => Proof::Absent(format!("{domain} is a reserved name outside public DNS")),
            Ok(name) => self.prove(&name, expected).await.unwrap_or_else(Proof::Unknown),
            Err(error) => Proof::Absent(error.to_string()),
        }
    }

    /// The domain's IPv4 and then IPv6 addresses, after following CNAME records. The list is empty for a missing or
    /// reserved name, and the error describes a failed lookup.
    pub async fn addresses(&self, domain: &str) -> Result<Vec<IpAddr>, String> {
        let name = absolute(domain).map_err(|error| error.to_string())?;
        let deadline = Instant::now() + CHECK_TIME_MAX;
        let (v4, v6) = tokio::try_join!(
            self.lookup(&name, RecordType::A, deadline),
            self.lookup(&name, RecordType::AAAA, deadline)
        )?;
        Ok(v4.iter().chain(&v6).filter_map(|record| record.data.ip_addr()).collect())
    }

    async fn prove(&self, domain: &Name, expected: &Expected) -> Result<Proof, String> {
        let deadline = Instant::now() + CHECK_TIME_MAX;
        let texts: Vec<_> = match domain.prepend_label(PROOF_LABEL.as_bytes()) {
            Ok(name) => self.lookup(&name, RecordType::TXT, deadline).await?.iter().filter_map(text).collect(),
            // The domain is too long to have the record.
            Err(_) => Vec::new(),
        };
        if !expected.token.is_empty() && texts.contains(&expected.token) {
            return Ok(Proof::Proven);
        }
        let shown = plain(domain);
        if !texts.is_empty() {
            let found = shorten(texts.iter().map(|text| format!("{text:?}")).collect::<Vec<_>>().join(", "));
            return Ok(Proof::Absent(format!("{PROOF_LABEL}.{shown} has TXT {found}, not {:?}", expected.token)));
        }

        let host = absolute(&expected.host).ok();
        let mut chain: Vec<Name> = Vec::new();
        while chain.len() < CNAME_HOPS_MAX {
            match self.cname(chain.last().unwrap_or(domain), deadline).await? {
                Some(target) if Some(&target) == host.as_ref() => return Ok(Proof::Proven),
                Some(target) if !chain.contains(&target) => chain.push(target),
                _ => break,
            }
        }
        let found = if chain.is_empty() {
            "has no CNAME record".to_owned()
        } else {
            format!("is a CNAME for {}", shorten(chain.iter().map(plain).collect::<Vec<_>>().join(", then ")))
        };
        Ok(Proof::Absent(format!("{PROOF_LABEL}.{shown} has no TXT record, and {shown} {found}")))
    }

    /// One hop at a time, so that a proof does not depend on the host having addresses.
    async fn cname(&self, name: &Name, deadline: Instant) -> Result<Option<Name>, String> {
        Ok(self.lookup(name, RecordType::CNAME, deadline).await?.into_iter().find_map(|record| match record.data {
            RData::CNAME(target) if record.name == *name => Some(target.0),
            _ => None,
        }))
    }

    /// The first definite answer. Hickory's own pool would give up at the first resolver that answers SERVFAIL.
    async fn lookup(&self, name: &Name, kind: RecordType, deadline: Instant) -> Result<Vec<Record>, String> {
        if is_reserved(name) {
            return Ok(Vec::new());
        }
        let mut attempts = Vec::new();
        for (server, rank) in self.servers()?.into_iter().zip(0..) {
            attempts.push(Box::pin(async move {
                sleep(RESOLVER_STAGGER * rank).await;
                query(server, name, kind).await
            }));
        }
        match timeout_at(deadline, select_ok(attempts)).await.unwrap_or(Err(NetError::Timeout)) {
            Ok((records, _)) => Ok(records),
            Err(error) => Err(format!("the {kind} lookup of {} failed: {error}", plain(name))),
        }
    }

    /// Never empty.
    fn servers(&self) -> Result<Vec<SocketAddr>, String> {
        if !self.resolvers.is_empty() {
            return Ok(self.resolvers.clone());
        }
        let (config, _) = hickory_resolver::system_conf::read_system_conf()
            .map_err(|error| format!("cannot read the system's DNS resolvers: {error}"))?;
        match config.name_servers() {
            [] => Err("the system has no DNS resolver".to_owned()),
            servers => Ok(servers.iter().map(|server| SocketAddr::new(server.ip, 53)).collect()),
        }
    }
}

async fn query(address: SocketAddr, name: &Name, kind: RecordType) -> Result<Vec<Record>, NetError> {
    let mut server = NameServerConfig::udp_and_tcp(address.ip());
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    let config = ResolverConfig::from_name_servers(vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let options = builder.options_mut();
    options.cache_size = 0;
    options.use_hosts_file = ResolveHosts::Never;
    options.timeout = CHECK_TIME_MAX;
    match builder.build()?.lookup(name.clone(), kind).await {
        Ok(lookup) => Ok(lookup.answers().to_vec()),
        Err(NetError::Dns(DnsError::NoRecordsFound(none))) => {
            // A referral also has no answers, but tells nothing about the name (RFC 2308, section 2.2).
            let referral = none.response_code == ResponseCode::NoError && none.soa.is_none() && none.ns.is_some();
            if referral { Err(format!("{address} is not a recursive resolver").into()) } else { Ok(Vec::new()) }
        }
        Err(error) => Err(error),
    }
}

/// Some DNS control panels store the quotes and spaces that were pasted with a value.
fn text(record: &Record) -> Option<String> {
    let RData::TXT(txt) = &record.data else { return None };
    Some(String::from_utf8_lossy(&txt.txt_data.concat()).trim().trim_matches('"').to_owned())
}

fn is_reserved(name: &Name) -> bool {
    matches!(plain(&name.trim_to(1)).as_str(), "localhost" | "local" | "invalid")
}

fn shorten(mut text: String) -> String {
    if text.len() > QUOTED_BYTES_MAX {
        text.truncate(text.floor_char_boundary(QUOTED_BYTES_MAX));
        text.push('…');
    }
    text
}
