//! Needs `dig`, `curl` and `pebble-challtestsrv` (Debian: dnsutils, curl, pebble). All traffic stays on loopback.

mod names;
mod server;
mod proof;

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU8, Ordering};

use proptest::test_runner::{Config, RngSeed};
use tokio::net::{TcpListener, UdpSocket};
use tokio::process::Command;

/// One port for both protocols, on a loopback address of its own so that no other test takes it once it is released.
async fn sockets() -> (UdpSocket, TcpListener) {
    static NEXT: AtomicU8 = AtomicU8::new(2);
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, high, low, NEXT.fetch_add(1, Ordering::Relaxed));
    loop {
        let tcp = TcpListener::bind((ip, 0)).await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            return (udp, tcp);
        }
    }
}

async fn run(command: &mut Command) -> String {
    let output = command.output().await.unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn seeded() -> Config {
    Config { cases: 1000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}
