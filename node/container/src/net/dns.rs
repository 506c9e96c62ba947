//! A pod's resolver. It answers service names itself, and forwards public names to the host's resolvers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use bocage_base::outbound::forbidden;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, PTR};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

use super::outbound::Gateway;
use super::topology::{hostname, names, neighbours, share_slot};
use super::{hairpin, routes};

/// Per resolver, so that a second one is tried within the 5 s that clients wait.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(3);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const TTL_SECONDS: u32 = 600;
const OWN_TTL_SECONDS: u32 = 30;
/// Names that only the operator's own network could answer.
const PRIVATE_SUFFIXES: [&str; 6] = [".local", ".localhost", ".localdomain", ".lan", ".internal", ".home.arpa"];

type Answer = Result<Vec<Record>, ResponseCode>;

impl Gateway {
    pub(super) async fn answer_stream(&self, service: usize, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let query = timeout(IDLE_TIMEOUT, read_framed(&mut stream)).await??;
            let Some(answer) = self.answer(service, &query, false).await else { return Ok(()) };
            write_framed(&mut stream, &answer).await?;
            // Only new connections are paced by the listener.
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// `None` if the bytes are not a query.
    pub(super) async fn answer(&self, service: usize, bytes: &[u8], datagram: bool) -> Option<Vec<u8>> {
        let request = Message::from_vec(bytes).ok().filter(|it| it.metadata.message_type == MessageType::Query)?;
        let mut response = Message::response(request.metadata.id, request.metadata.op_code);
        response.metadata.recursion_desired = request.metadata.recursion_desired;
        response.metadata.recursion_available = true;
        let answer = match (&request.queries[..], request.metadata.op_code) {
            ([query], OpCode::Query) => {
                response.add_query(query.clone());
                self.resolve(service, query).await
            }
            _ => Err(ResponseCode::NotImp),
        };
        match answer {
            Ok(records) => response.answers = records,
            Err(code) => response.metadata.response_code = code,
        }
        let bytes = response.to_vec().ok()?;
        if datagram && bytes.len() > request.max_payload().into() {
            response.truncate().to_vec().ok()
        } else {
            Some(bytes)
        }
    }

    async fn resolve(&self, service: usize, query: &Query) -> Answer {
        let name = query.name.to_ascii().trim_end_matches('.').to_ascii_lowercase();
        let local = self.resolve_locally(service, query, &name);
        if let Some(rank) = self.sandbox.hairpin_rank(service, &name)
            && matches!(query.query_type, RecordType::A | RecordType::AAAA)
            && !matches!(local, Some(Ok(_)))
        {
            return Ok(self.resolve_own(service, query, &name, rank > 0 && local.is_none()).await);
        }
        if let Some(answer) = local {
            return answer;
        }
        if let Err(reason) = self.policy.check_name(&self.sandbox.plan.services()[service], &name) {
            if query.query_type != RecordType::AAAA {
                self.report(service, &format!("DNS lookup of {name} refused: {reason}"));
            }
            return Err(ResponseCode::NXDomain);
        }
        let mut records = match query.query_type {
            RecordType::AAAA if !self.has_ipv6(service) => Vec::new(),
            RecordType::AXFR | RecordType::IXFR | RecordType::ANY => return Err(ResponseCode::NotImp),
            _ => self.forward(query).await?,
        };
        records.retain(|record| {
            let Some(ip) = record.data.ip_addr() else { return true };
            if let Some(kind) = forbidden(ip) {
                self.report(service, &format!("DNS answer for {name} dropped: it is {kind}"));
                return false;
            }
            self.policy.learn(&name, ip);
            // The app cannot fall back to the other family, since its `connect` succeeds.
            !self.has_ipv6(service) || routes::source_for(ip).is_ok()
        });
        Ok(records)
    }

    /// A custom domain may lead to a CDN or a mail server, so it keeps its addresses if the pod can reach them all.
    async fn resolve_own(&self, service: usize, query: &Query, name: &str, is_custom: bool) -> Vec<Record> {
        if query.query_type == RecordType::AAAA {
            return Vec::new();
        }
        if is_custom
            && self.policy.check_name(&self.sandbox.plan.services()[service], name).is_ok()
            && let Ok(Ok(records)) = timeout(UPSTREAM_TIMEOUT, self.forward(query)).await
        {
            let ips = records.iter().filter_map(|it| it.data.ip_addr());
            let is_remote = |ip| forbidden(ip).is_none() && routes::is_local(ip).is_ok_and(|it| !it);
            if ips.clone().next().is_some() && ips.clone().all(is_remote) {
                ips.for_each(|ip| self.policy.learn(name, ip));
                return records;
            }
        }
        vec![Record::from_rdata(query.name.clone(), OWN_TTL_SECONDS, RData::A(A(hairpin::ADDRESS)))]
    }

    fn resolve_locally(&self, service: usize, query: &Query, name: &str) -> Option<Answer> {
        let peers = neighbours(&self.sandbox.plan, service);
        let (found, is_private): (Vec<_>, _) = if let Ok(network) = query.name.parse_arpa_name() {
            let owners = peers.filter(|(ip, _)| matches!(network.addr(), IpAddr::V4(asked) if share_slot(*ip, asked)));
            let names = owners.filter_map(|(_, peer)| Name::from_ascii(format!("{}.", hostname(peer))).ok());
            (names.map(|name| RData::PTR(PTR(name))).collect(), forbidden(network.addr()).is_some())
        } else {
            let named = peers.filter(|(_, peer)| names(peer).any(|it| it.eq_ignore_ascii_case(name)));
            let ips = named.map(|(ip, _)| ip).chain((name == "localhost").then_some(Ipv4Addr::LOCALHOST));
            let is_private = !name.contains('.') || PRIVATE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
            let mut ips: Vec<_> = ips.chain(self.sandbox.resolve_bucket(name)).collect();
            if ips.is_empty() {
                ips.extend(self.sandbox.resolve_private(service, name));
            }
            (ips.into_iter().map(|ip| RData::A(A(ip))).collect(), is_private)
        };
        if found.is_empty() {
            return is_private.then_some(Err(ResponseCode::NXDomain));
        }
        let records = found.into_iter().map(|data| Record::from_rdata(query.name.clone(), TTL_SECONDS, data));
        Some(Ok(records.filter(|record| record.record_type() == query.query_type).collect()))
    }

    /// Sends a message of our own, so that a tenant's bytes never reach the operator's resolver.
    async fn forward(&self, query: &Query) -> Answer {
        let mut request = Message::query();
        request.metadata.recursion_desired = true;
        request.add_query(Query::query(query.name.clone(), query.query_type));
        for resolver in &self.resolvers {
            // Waiting longer would use up the pod's queries, and service names must keep resolving.
            timeout(UPSTREAM_TIMEOUT, self.sandbox.lease.held()).await.map_err(|_| ResponseCode::ServFail)?;
            let Ok(Ok(response)) = timeout(UPSTREAM_TIMEOUT, exchange(*resolver, &request)).await else { continue };
            match response.metadata.response_code {
                ResponseCode::NoError => return Ok(response.answers),
                ResponseCode::NXDomain => return Err(ResponseCode::NXDomain),
                _ => {}
            }
        }
        Err(ResponseCode::ServFail)
    }
}

async fn exchange(resolver: SocketAddr, request: &Message) -> io::Result<Message> {
    let decode = |bytes: &[u8]| {
        Message::from_vec(bytes)
            .ok()
            .filter(|it| it.metadata.id == request.metadata.id && it.queries == request.queries)
    };
    let bytes = request.to_vec().map_err(io::Error::other)?;
    let any: IpAddr = if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(resolver).await?;
    socket.send(&bytes).await?;
    let mut buffer = vec![0; 4_096];
    let length = socket.recv(&mut buffer).await?;
    if let Some(response) = decode(&buffer[..length]).filter(|it| !it.metadata.truncation) {
        return Ok(response);
    }
    let mut stream = TcpStream::connect(resolver).await?;
    write_framed(&mut stream, &bytes).await?;
    decode(&read_framed(&mut stream).await?).ok_or(io::ErrorKind::InvalidData.into())
}

async fn read_framed(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write_framed(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}
