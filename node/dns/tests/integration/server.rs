use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;

use bocage_dns::{
    BoxFuture, CONNECTIONS_MAX, Directory, LOOKUPS_MAX, Lookup, Prover, Records, Responder, Transport, Zone, serve,
};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::RecordType;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

const SOA: &str = "mesh.test. 5 IN SOA ns1.dns.mesh.test. hostmaster.mesh.test. 1 14400 3600 1209600 5";
const CLIENT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1000);

struct Apps;

impl Directory for Apps {
    fn lookup(&self, name: &str, client: IpAddr) -> BoxFuture<'_, Lookup> {
        let many = |count| Lookup::Addresses((0..count).map(|last| [192, 0, 2, last].into()).collect());
        Box::pin(std::future::ready(match name {
            "shop.mesh.test" => Lookup::Addresses(ips("192.0.2.9 2001:db8::1 ::ffff:192.0.2.1 192.0.2.9")),
            "client.mesh.test" => Lookup::Addresses(vec![client]),
            "empty.mesh.test" => many(0),
            "forty.mesh.test" => many(40),
            "hundred.mesh.test" => many(100),
            "down.mesh.test" => Lookup::Unavailable,
            "stalled.mesh.test" => return Box::pin(std::future::pending()),
            _ => Lookup::Missing,
        }))
    }
}

fn ips(text: &str) -> Vec<IpAddr> {
    text.split(' ').map(|ip| ip.parse().unwrap()).collect()
}

fn zone() -> Zone {
    Zone {
        name: "Mesh.test.".into(),
        nameservers: vec![
            ("ns1.dns.mesh.test".into(), ips("192.0.2.53 2001:db8::53")),
            ("ns.other.test".into(), ips("192.0.2.54")),
        ],
        caa: vec!["ca.test; accounturi=https://ca.test/1".into(), "0 issuewild \";\"".into()],
        ttl: 20,
    }
}

pub(crate) async fn start() -> SocketAddr {
    let (udp, tcp) = crate::sockets().await;
    let address = udp.local_addr().unwrap();
    tokio::spawn(serve(udp, tcp, zone(), Arc::new(Apps)));
    address
}

/// Asserts that dig prints each of `expected`, ignoring the kind of white space.
async fn dig(server: SocketAddr, arguments: &str, expected: &[&str]) {
    let arguments = format!("-r @{} -p {} +norecurse +time=20 {arguments}", server.ip(), server.port());
    let output = crate::run(Command::new("dig").args(arguments.split(' '))).await;
    let line = output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(expected.iter().all(|part| line.contains(part)), "expected {expected:?}:{output}");
    assert!(!line.contains("malformed") && !line.contains("extra bytes"), "{output}");
}

fn query(name: &str) -> Vec<u8> {
    Message::query().add_query(Query::query(name.parse().unwrap(), RecordType::A)).to_vec().unwrap()
}

fn code(response: &[u8]) -> ResponseCode {
    Message::from_vec(response).unwrap().response_code
}

#[tokio::test]
async fn dig_gets_addresses_in_order_with_its_own_spelling() {
    let server = start().await;
    let both = ["flags: qr aa;", "ANSWER: 2,", "sHoP.MESH.test. 20 IN A 192.0.2.9 sHoP.MESH.test. 20 IN A 192.0.2.1"];
    dig(server, "sHoP.MESH.test A", &both).await;
    dig(server, "+tcp sHoP.MESH.test A", &both).await;
    dig(server, "shop.mesh.test AAAA", &["ANSWER: 1,", "AAAA 2001:db8::1"]).await;
    dig(server, "-b 127.0.0.7 client.mesh.test A", &["IN A 127.0.0.7"]).await;
    dig(server, "+notcp hundred.mesh.test ANY", &["ANSWER: 1,", "HINFO \"RFC8482\""]).await;
}

#[tokio::test]
async fn dig_gets_the_records_for_delegation() {
    let server = start().await;
    dig(server, "mesh.test SOA", &["ANSWER: 1,", "300 IN SOA ns1.dns.mesh.test."]).await;
    dig(server, "mesh.test NS", &["NS ns.other.test.", "ADDITIONAL: 3", "A 192.0.2.53", "AAAA 2001:db8::53"]).await;
    dig(server, "NS1.dns.mesh.test A", &["ANSWER: 1,", "A 192.0.2.53"]).await;
    dig(server, "mesh.test CAA", &["0 issue \"ca.test; accounturi=https://ca.test/1\"", "0 issuewild \";\""]).await;
}

#[tokio::test]
async fn dig_tells_missing_names_from_missing_records_and_failures() {
    let server = start().await;
    for nodata in ["empty.mesh.test A", "shop.mesh.test CAA", "shop.mesh.test NS", "mesh.test A", "dns.mesh.test A"] {
        dig(server, nodata, &["NOERROR", "qr aa;", "ANSWER: 0,", SOA]).await;
    }
    for missing in ["gone.mesh.test A", "gone.mesh.test ANY", "*.mesh.test A", "ns1\\.dns.mesh.test A"] {
        dig(server, missing, &["NXDOMAIN", "qr aa;", SOA]).await;
    }
    for refused in
        ["xmesh.test A", "shop\\.mesh.test A", ". NS", "mesh.test CH TXT", "mesh.test AXFR", "mesh.test IXFR=1"]
    {
        dig(server, &format!("{refused} +comments"), &["REFUSED", "flags: qr;"]).await;
    }
    dig(server, "down.mesh.test A", &["SERVFAIL", "flags: qr;"]).await;
    dig(server, "+opcode=notify mesh.test SOA", &["NOTIMP"]).await;
    dig(server, "+header-only mesh.test SOA", &["FORMERR"]).await;
}

#[tokio::test]
async fn dig_negotiates_edns_and_falls_back_to_tcp() {
    let server = start().await;
    dig(server, "+ignore +noedns forty.mesh.test", &["qr aa tc;", "ANSWER: 0,", "ADDITIONAL: 0"]).await;
    dig(server, "+ignore +dnssec forty.mesh.test", &["qr aa;", "ANSWER: 40,", "flags: do; udp: 1232"]).await;
    dig(server, "+ignore +bufsize=4096 hundred.mesh.test", &["qr aa tc;", "udp: 1232"]).await;
    dig(server, "hundred.mesh.test", &["ANSWER: 100,", "(TCP)"]).await;
    dig(server, "+edns=1 +noednsneg shop.mesh.test", &["BADVERS", "version: 0"]).await;
    dig(server, "+ednsopt=100 +subnet=192.0.2.0/24 shop.mesh.test", &["ANSWER: 2,"]).await;
}

#[tokio::test]
async fn the_prover_reads_addresses_from_the_server() {
    let prover = Prover::new(&[start().await]);
    assert_eq!(prover.addresses("shop.mesh.test").await, Ok(ips("192.0.2.9 192.0.2.1 2001:db8::1")));
    assert_eq!(prover.addresses("hundred.mesh.test").await.unwrap().len(), 100);
    assert_eq!(prover.addresses("gone.mesh.test").await, Ok(vec![]));
    assert!(prover.addresses("down.mesh.test").await.unwrap_err().contains("down.mesh.test"));
}

#[tokio::test]
async fn idle_connections_give_way_to_pipelined_queries() {
    let server = start().await;
    let mut streams = Vec::new();
    for _ in 0..=CONNECTIONS_MAX {
        streams.push(TcpStream::connect(server).await.unwrap());
    }
    assert_eq!(streams[0].read(&mut [0]).await.unwrap(), 0);
    let newest = &mut streams[CONNECTIONS_MAX];
    for message in [query("shop.mesh.test."), query("gone.mesh.test.")] {
        newest.write_u16(message.len().try_into().unwrap()).await.unwrap();
        newest.write_all(&message).await.unwrap();
    }
    for expected in [ResponseCode::NoError, ResponseCode::NXDomain] {
        let mut response = vec![0; newest.read_u16().await.unwrap().into()];
        newest.read_exact(&mut response).await.unwrap();
        assert_eq!(code(&response), expected);
    }
}

#[tokio::test]
async fn stalled_lookups_are_bounded_and_expire() {
    let responder = Responder::new(&zone(), Arc::new(Apps)).unwrap();
    let ask = async |name| code(&responder.respond(query(name), CLIENT, Transport::Udp).await.unwrap());
    let mut stalled: Vec<_> = (0..LOOKUPS_MAX).map(|_| Box::pin(ask("stalled.mesh.test."))).collect();
    for lookup in &mut stalled {
        assert_eq!(futures::poll!(lookup), Poll::Pending);
    }
    assert_eq!(ask("shop.mesh.test.").await, ResponseCode::ServFail);
    assert_eq!(ask("ns1.dns.mesh.test.").await, ResponseCode::NoError);
    assert_eq!(stalled.remove(0).await, ResponseCode::ServFail);
    assert_eq!(ask("shop.mesh.test.").await, ResponseCode::NoError);
}

#[test]
fn mistakes_in_a_zone_are_named() {
    let message = |zone: Zone| zone.check().unwrap_err().to_string();
    assert!(message(Zone { name: "*.mesh.test".into(), ..zone() }).contains("wildcard"));
    assert!(message(Zone { nameservers: vec![("192.0.2.1".into(), vec![])], ..zone() }).contains("IP address"));
    assert!(message(Zone { ttl: u32::MAX, ..zone() }).contains("TTL"));
    for caa in ["", "0 issue", "https://ca.test", "issue ca.test", "0 issue ca.test; accounturi=x"] {
        assert!(message(Zone { caa: vec![caa.into()], ..zone() }).contains("CAA"), "{caa}");
    }
    assert_eq!(Zone { name: "localhost".into(), nameservers: vec![], ..zone() }.check(), Ok(()));
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn only_queries_get_a_reply(edits in prop::collection::vec((0..32_usize, any::<u8>()), 0..3), cut in 0..99_usize) {
        let mut message = query("shop.mesh.test.");
        message[..2].copy_from_slice(&[7, 7]);
        for (index, byte) in edits {
            message[index] = byte;
        }
        message.truncate(cut);
        let responder = Responder::new(&zone(), Arc::new(Apps)).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let response = runtime.block_on(responder.respond(message.clone(), CLIENT, Transport::Udp));
        prop_assert_eq!(response.is_some(), message.len() >= 12 && message[2] & 0x80 == 0);
        if let Some(response) = response {
            prop_assert_eq!(&response[..2], &message[..2]);
            prop_assert_eq!(runtime.block_on(responder.respond(response, CLIENT, Transport::Udp)), None);
        }
    }
}

#[tokio::test]
async fn dig_finds_an_operators_records_beside_the_apps() {
    let (long, mut records) = ("k".repeat(256), Records::new(&zone()).unwrap());
    let cases = [
        ("_dmarc", "txt", "v=DMARC1; p=reject", "TXT _DMARC.mesh.test", "IN TXT \"v=DMARC1; p=reject\""),
        ("Mesh.test", "TXT", "\"v=spf1 \" \"-all\"", "TXT mesh.test", "IN TXT \"v=spf1 -all\""),
        ("a._domainkey.mesh.test.", "TXT", &long, "TXT a._domainkey.mesh.test", "kk\" \"k\""),
        ("b._domainkey", "CNAME", "b._k.mail.test", "TXT b._domainkey.mesh.test", "IN CNAME b._k.mail.test."),
        ("@", "MX", "10 mail.other.test", "MX mesh.test", "IN MX 10 mail.other.test."),
        ("_imaps._tcp", "SRV", "0 1 993 mail.test.", "SRV _imaps._tcp.mesh.test", "IN SRV 0 1 993 mail.test."),
        ("www", "A", "192.0.2.80", "A www.mesh.test", "IN A 192.0.2.80"),
        ("www", "AAAA", "2001:db8::80", "AAAA www.mesh.test", "IN AAAA 2001:db8::80"),
        ("shop", "CAA", "ca.test", "CAA shop.mesh.test", "IN CAA 0 issue \"ca.test\""),
        ("shop", "MX", "0 .", "A shop.mesh.test", "IN A 192.0.2.9"),
    ];
    for (name, kind, value, ..) in cases {
        records.add(name, kind, value).unwrap();
    }
    for (name, kind, value, advice) in [
        ("other.test.", "TXT", "x", "in the zone"),
        ("*", "A", "192.0.2.1", "without *"),
        ("@", "CNAME", "other.test", "only record"),
        ("b._domainkey", "TXT", "x", "only record"),
        ("@", "MX", "mail.other.test", "priority"),
        ("@", "MX", "10 mail", "full hostname"),
        ("@", "NS", "other.test", "type must be"),
    ] {
        assert!(records.add(name, kind, value).unwrap_err().to_string().contains(advice), "{name} {kind}");
    }
    let (udp, tcp) = crate::sockets().await;
    let server = udp.local_addr().unwrap();
    tokio::spawn(Responder::of(records, Arc::new(Apps)).serve(udp, tcp));
    for (.., query, answer) in cases {
        dig(server, query, &[answer]).await;
    }
    dig(server, "A _domainkey.mesh.test", &["NOERROR", "ANSWER: 0"]).await;
    dig(server, "NS mesh.test", &["ADDITIONAL: 3"]).await;
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn any_accepted_record_can_be_served(
        kind in "CAA|CNAME|MX|SRV|TXT",
        value in r#"([0-9]{1,5} ){0,3}([a-z_]{1,70}\.?|[ ;"\\é-]){0,9}"#,
    ) {
        let mut records = Records::new(&zone()).unwrap();
        if records.add("x", &kind, &value).is_ok() {
            let query = Query::query("x.mesh.test.".parse().unwrap(), kind.parse().unwrap());
            let query = Message::query().add_query(query).to_vec().unwrap();
            let responder = Responder::of(records, Arc::new(Apps));
            let response = futures::FutureExt::now_or_never(responder.respond(query, CLIENT, Transport::Tcp));
            prop_assert_eq!(Message::from_vec(&response.flatten().unwrap()).unwrap().answers.len(), 1);
        }
    }
}
