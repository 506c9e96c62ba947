//! Every address here belongs to a namespace and a server that the test created.

use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_proto::op::Message;
use hickory_proto::rr::{RData, Record, RecordType};
use nix::sched::{CloneFlags, setns, unshare};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use crate::harness::*;

/// Puts a router next to the runner's namespace. Servers on both answer "reached" and count their connections.
pub(crate) async fn surroundings() -> Arc<AtomicUsize> {
    let node = File::open("/proc/thread-self/ns/net").unwrap();
    let mut listeners = vec![TcpListener::bind("[::]:80").await.unwrap()];
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    host(&format!(
        "ip link add far up type veth peer name near netns /proc/{}/fd/{}
        for ip in 11.0.0.1/24 11.0.0.3/24 11.1.0.1 11.1.0.2 11.9.0.1 192.168.77.1; do ip address add $ip dev far; done
        for ip in 2b00::1/64 2b00::3/64 2b00:1::1 2b00:1::2 2b00:9::1 fd77::1 64:ff9b::b09:1; do
            ip address add $ip dev far nodad
        done",
        std::process::id(),
        node.as_raw_fd()
    ));
    for port in [25, 80, 587] {
        listeners.push(TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await.unwrap());
    }
    setns(node, CloneFlags::CLONE_NEWNET).unwrap();
    host("ip address add 11.0.0.2/24 dev near; ip link set near up; ip route add default via 11.0.0.1");
    let count = Arc::new(AtomicUsize::new(0));
    for listener in listeners {
        let count = count.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::Relaxed);
                let _ = stream.write_all(b"reached").await;
            }
        });
    }
    tokio::spawn(resolver(UdpSocket::bind("127.0.0.1:5300").await.unwrap()));
    count
}

async fn resolver(socket: UdpSocket) {
    let mut buffer = [0; 512];
    while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
        let mut message = Message::from_vec(&buffer[..length]).unwrap().into_response();
        let name = message.queries[0].name.clone();
        let ip = if name.to_ascii() == "printer.test." { [192, 168, 77, 1] } else { [11, 1, 0, 1] };
        let data = match message.queries[0].query_type {
            RecordType::AAAA => RData::AAAA(Ipv6Addr::new(0x2b00, 1, 0, 0, 0, 0, 0, 1).into()),
            _ => RData::A(Ipv4Addr::from(ip).into()),
        };
        message.add_answer(Record::from_rdata(name, 60, data));
        socket.send_to(&message.to_vec().unwrap(), client).await.unwrap();
    }
}

async fn expect_refusal(runner: &Runner, target: &str, reason: &str) {
    let (host, port) = target.rsplit_once(':').unwrap();
    assert!(
        !runner.sh("p", &format!("nc {} {port}", host.trim_matches(['[', ']']))).await.contains("reached"),
        "{target}"
    );
    runner.expect_log("p", reason).await;
}

#[tokio::test]
async fn services_find_each_other_only_on_shared_networks() {
    let runner = Runner::new().await;
    let member = |name, networks: &[&str]| Service {
        networks: networks.iter().map(|it| (*it).into()).collect(),
        aliases: vec![format!("my_{name}")],
        healthcheck: Some(http("/")),
        ..service(name, &format!("hostname >/www/index.html; {SERVE}"))
    };
    runner.start(launch("p", [member("api", &["default", "back"]), member("web", &[]), member("db", &["back"])])).await;
    assert_eq!(runner.get("p").await, "web");
    assert_eq!(runner.sh("p/api", "wget -qO- web my_db 10.89.2.2").await, "web\ndb\ndb");
    assert_has(&runner.sh("p/web", "nslookup MY_API 127.0.0.11; nslookup 10.89.0.2").await, &[": 10.89.0.2", "= api"]);
    assert_has(&runner.sh("p/web", "wget -qO- db; wget -qO- 10.89.2.2").await, &["bad address", "refused"]);
    runner.start(web("q", SERVE)).await;
    assert_has(&runner.sh("q", "wget -qO- 10.89.2.2").await, &["unreachable"]);
}

#[tokio::test]
async fn outbound_reaches_public_addresses_only() {
    let runner = Runner::new().await;
    let connections = surroundings().await;
    runner.start(web("p", SERVE)).await;
    assert_eq!(runner.sh("p", "nc api.test 80; nc 11.1.0.2 587").await, "reachedreached");
    assert_has(&runner.sh("p", "nslookup api.test 11.1.0.2").await, &["11.1.0.1"]);
    for (target, reason) in [
        ("192.168.77.1:80", "it is a private address"),
        ("11.0.0.2:80", "it is the node itself"),
        ("11.0.0.3:80", "it is the node itself or on the node's own network"),
        ("11.1.0.1:25", "this node's operator blocks that port"),
        ("11.9.0.1:80", "this node's operator blocks that network"),
    ] {
        assert_eq!(TcpStream::connect(target).await.unwrap().read_u8().await.unwrap(), b'r', "the node can reach it");
        expect_refusal(&runner, target, &format!("{target} refused: {reason}")).await;
    }
    expect_refusal(&runner, "printer.test:80", "printer.test dropped").await;
    assert_eq!(connections.load(Ordering::Relaxed), 2 + 5);
    assert_eq!(host("nft list ruleset; ip -o link show type veth | wc -l"), "1");
}

#[tokio::test]
async fn outbound_ipv6_needs_a_route_and_has_the_same_policy() {
    let runner = Runner::new().await;
    surroundings().await;
    runner.start(web("q", SERVE)).await;
    assert!(!runner.sh("q", "nslookup api.test").await.contains("2b00"));
    host("ip address add 2b00::2/64 dev near nodad; ip route add default via 2b00::1; ip -4 route del default");
    runner.start(web("p", SERVE)).await;
    assert_eq!(runner.sh("p", "nc api.test 80; nc 2b00:1::2 587").await, "reachedreached");
    for (target, reason) in [
        ("[fd77::1]:80", "it is a private address"),
        ("[2b00::2]:80", "it is the node itself"),
        ("[2b00::3]:80", "it is the node itself or on the node's own network"),
        ("[2b00:1::1]:25", "this node's operator blocks that port"),
        ("[2b00:9::1]:80", "this node's operator blocks that network"),
        ("[64:ff9b::b09:1]:80", "this node's operator blocks that network"),
    ] {
        assert_eq!(TcpStream::connect(target).await.unwrap().read_u8().await.unwrap(), b'r', "the node can reach it");
        expect_refusal(&runner, target, &format!("{target} refused: {reason}")).await;
    }
    let mut narrowed = web("r", SERVE);
    narrowed.app.outbound = Some(vec!["api.test".into(), "[2b00:1::2]:80".into()]);
    runner.start(narrowed).await;
    assert_eq!(runner.sh("r", "nc api.test 80; nc 2b00:1::2 80").await, "reachedreached");
    assert!(!runner.sh("r", "nc 2b00:1::2 587").await.contains("reached"));
}

#[tokio::test]
async fn the_manifest_narrows_outbound() {
    let runner = Runner::new().await;
    let connections = surroundings().await;
    let mut launch = launch("p", [service("web", SERVE), Service { internal: true, ..graceful("db", "TERM", "0") }]);
    launch.app.outbound = Some(vec!["*.shop.test:80".into(), "11.1.0.2".into()]);
    runner.start(launch).await;
    expect_refusal(&runner, "11.1.0.1:80", "11.1.0.1:80 refused: it is not in the app's").await;
    assert_eq!(runner.sh("p", "nc api.shop.test 80; nc 11.1.0.2 587").await, "reachedreached");
    expect_refusal(&runner, "api.shop.test:587", "11.1.0.1:587 refused").await;
    expect_refusal(&runner, "other.test:80", "lookup of other.test refused").await;
    runner.sh("p/db", "nc 11.1.0.2 80").await;
    runner.expect_log("p", "internal networks only").await;
    assert_eq!(connections.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn the_operator_can_turn_outbound_off() {
    let runner = Runner::with("offline", None).await;
    surroundings().await;
    runner.start(web("p", SERVE)).await;
    expect_refusal(&runner, "11.1.0.1:80", "allows no outbound traffic").await;
    expect_refusal(&runner, "api.test:80", "lookup of api.test refused").await;
}
