//! Turns one DNS query into its response, without sockets.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hickory_proto::op::{Edns, Header, HeaderCounts, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::HINFO;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};
use hickory_server::net::xfer::Protocol;
use hickory_server::server::Request;
use hickory_server::zone_handler::MessageResponseBuilder;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::name::{is_hostname_char, plain};
use crate::zone::{Records, push_new};
use crate::{Zone, ZoneError};

/// The most directory lookups in progress. Further queries get SERVFAIL, and resolvers try another nameserver.
pub const LOOKUPS_MAX: usize = 512;
/// A directory lookup that takes longer is dropped and treated as [`Lookup::Unavailable`].
pub const LOOKUP_TIME_MAX: Duration = Duration::from_secs(2);
/// The largest UDP payload that no IPv6 path fragments.
const DATAGRAM_BYTES_MAX: u16 = 1232;

/// The source of addresses for the names in a zone.
pub trait Directory: Send + Sync {
    /// `name` is a full lowercase hostname in the zone, or the apex, without a trailing dot. `client` is the query's
    /// source, usually a recursive resolver.
    fn lookup(&self, name: &str, client: IpAddr) -> BoxFuture<'_, Lookup>;
}

/// What a [`Directory`] knows about a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// Served in this order. An empty list gives NODATA.
    Addresses(Vec<IpAddr>),
    /// NXDOMAIN. Resolvers conclude that no name below this one exists either (RFC 8020), so the parent of an existing
    /// name needs an empty `Addresses`.
    Missing,
    /// SERVFAIL, which sends the resolver to another nameserver.
    Unavailable,
}

/// How a query arrived, which limits the size of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

/// The logic of [`crate::serve`].
pub struct Responder {
    zone: Records,
    directory: Arc<dyn Directory>,
    lookups: Semaphore,
}

#[derive(Default)]
struct Reply {
    code: ResponseCode,
    truncated: bool,
    answers: Vec<Record>,
    soa: Option<Record>,
    glue: Vec<Record>,
}

impl Responder {
    pub fn new(zone: &Zone, directory: Arc<dyn Directory>) -> Result<Self, ZoneError> {
        Ok(Self::of(Records::new(zone)?, directory))
    }

    pub fn of(zone: Records, directory: Arc<dyn Directory>) -> Self {
        Self { zone, directory, lookups: Semaphore::new(LOOKUPS_MAX) }
    }

    /// The response to `message`, or `None` if it is not a query: two servers must never answer each other in a loop.
    pub async fn respond(&self, message: Vec<u8>, client: SocketAddr, transport: Transport) -> Option<Vec<u8>> {
        let header = Header::from_bytes(&message).ok().filter(|header| header.message_type == MessageType::Query)?;
        let protocol = match transport {
            Transport::Udp => Protocol::Udp,
            Transport::Tcp => Protocol::Tcp,
        };
        // The parser allocates for the counts in the header. Real queries carry at most an SOA, OPT and TSIG record.
        let HeaderCounts { queries, answers, authorities, additionals } = header.counts;
        let plausible = queries == 1 && answers.max(authorities).max(additionals) <= 2;
        let Some(Ok(request)) = plausible.then(|| Request::from_bytes(message, client, protocol)) else {
            return unreadable(&header);
        };
        let reply = if header.op_code != OpCode::Query {
            Reply::empty(ResponseCode::NotImp)
        } else if request.version() > 0 {
            Reply::empty(ResponseCode::BADVERS)
        } else {
            self.answer(request.queries.queries().first()?.original(), client.ip().to_canonical()).await
        };
        let bytes = reply.encode(&request)?;
        if transport == Transport::Udp && bytes.len() > usize::from(request.max_payload().min(DATAGRAM_BYTES_MAX)) {
            // The encoder's own truncation leaves part of a record set, and can drop the OPT record.
            return Reply { truncated: true, ..Reply::empty(reply.code) }.encode(&request);
        }
        Some(bytes)
    }

    async fn answer(&self, query: &Query, client: IpAddr) -> Reply {
        let (name, kind) = (query.name(), query.query_type());
        let transfer = matches!(kind, RecordType::AXFR | RecordType::IXFR);
        if transfer || query.query_class() != DNSClass::IN || !self.zone.apex.zone_of(name) {
            return Reply::empty(ResponseCode::Refused);
        }
        let is_address = |record: &&Record| record.record_type().is_ip_addr();
        let fixed: Vec<_> = self.zone.fixed.iter().filter(|record| record.name == *name).collect();
        // The resolver follows an alias itself.
        let kind = if fixed.iter().any(|it| it.record_type() == RecordType::CNAME) { RecordType::CNAME } else { kind };
        let exists = self.zone.fixed.iter().any(|record| name.zone_of(&record.name));
        let settled = exists && (!kind.is_ip_addr() || fixed.iter().any(is_address));
        let mut data: Vec<_> = fixed.iter().map(|record| (record.ttl, record.data.clone())).collect();
        if !settled {
            match self.lookup(name, client).await {
                Lookup::Addresses(all) => data.extend(all.iter().map(|ip| (self.zone.ttl, ip.to_canonical().into()))),
                Lookup::Missing if exists => {}
                Lookup::Missing => return self.negative(ResponseCode::NXDomain),
                Lookup::Unavailable => return Reply::empty(ResponseCode::ServFail),
            }
        }
        data.retain(|(_, data)| data.record_type() == kind);
        if kind == RecordType::ANY {
            // One small record (RFC 8482) makes ANY useless for amplification.
            data.push((self.zone.ttl, RData::HINFO(HINFO::new("RFC8482".to_owned(), String::new()))));
        }
        if data.is_empty() {
            return self.negative(ResponseCode::NoError);
        }
        let mut reply = Reply::default();
        for (ttl, data) in data {
            // The owner repeats the question's spelling, which resolvers randomise against spoofing.
            push_new(&mut reply.answers, Record::from_rdata(name.clone(), ttl, data));
        }
        if kind == RecordType::NS {
            let is_named = |it: &&Record| fixed.iter().any(|ns| matches!(&ns.data, RData::NS(ns) if ns.0 == it.name));
            reply.glue = self.zone.fixed.iter().filter(is_address).filter(is_named).cloned().collect();
        }
        reply
    }

    async fn lookup(&self, name: &Name, client: IpAddr) -> Lookup {
        let name = plain(name);
        if !name.chars().all(is_hostname_char) {
            return Lookup::Missing;
        }
        let Ok(_permit) = self.lookups.try_acquire() else { return Lookup::Unavailable };
        timeout(LOOKUP_TIME_MAX, self.directory.lookup(&name, client)).await.unwrap_or(Lookup::Unavailable)
    }

    fn negative(&self, code: ResponseCode) -> Reply {
        Reply { soa: Some(self.zone.negative.clone()), ..Reply::empty(code) }
    }
}

impl Reply {
    fn empty(code: ResponseCode) -> Self {
        Self { code, ..Self::default() }
    }

    fn encode(&self, request: &Request) -> Option<Vec<u8>> {
        let mut metadata = Metadata::response_from_request(&request.metadata);
        metadata.response_code = self.code;
        metadata.truncation = self.truncated;
        metadata.authoritative = matches!(self.code, ResponseCode::NoError | ResponseCode::NXDomain);
        let edns = request.edns.as_ref().map(|theirs| {
            let mut ours = Edns::new();
            ours.set_max_payload(DATAGRAM_BYTES_MAX).set_dnssec_ok(theirs.flags().dnssec_ok);
            ours
        });
        let mut bytes = Vec::new();
        MessageResponseBuilder::new(&request.queries, edns.as_ref())
            .build(metadata, &self.answers, [], &self.soa, &self.glue)
            .destructive_emit(&mut BinEncoder::new(&mut bytes))
            .inspect_err(|error| tracing::debug!(%error, "cannot encode a DNS response"))
            .ok()?;
        Some(bytes)
    }
}

fn unreadable(header: &Header) -> Option<Vec<u8>> {
    let mut metadata = Metadata::response_from_request(header);
    metadata.response_code = if header.op_code == OpCode::Query { ResponseCode::FormErr } else { ResponseCode::NotImp };
    Header { metadata, counts: HeaderCounts::default() }.to_bytes().ok()
}
