//! A firewall that drops UDP for a while.

use std::{thread::sleep, time::Duration};

use super::PATIENT;
use crate::common::{
    hedge::{Demo, through},
    nodes::within,
};

const BLOCK_UDP: &str =
    "nft 'table inet wall { chain in { type filter hook input priority 0; ip protocol udp drop; }; }'";
/// Longer than a QUIC handshake may take. A dial that began under the block could otherwise succeed after it.
const QUIC_DIALS_END: Duration = Duration::from_secs(6);

impl Demo {
    fn all_links_use(&self, path: &str) -> bool {
        self.indices().all(|node| {
            let said = self.tries(&format!("bocage doctor --node {} -o json", self.field(node, "control")));
            let health: serde_json::Value = serde_json::from_str(&said.out).unwrap();
            (0..2).all(|peer| health["peers"][peer]["path"] == path)
        })
    }

    fn has_tcp_links(&self) -> bool {
        self.indices().any(|node| {
            let status = self.json(&format!("node status --node {}", self.field(node, "control")));
            let mut addresses = status["addresses"].as_array().unwrap().iter();
            let port = addresses.find_map(|it| Some(it.as_str()?.split_once("/tcp/")?.1)).unwrap();
            !self.sh(&format!("ss -tnH state established sport = :{port}")).is_empty()
        })
    }
}

#[test]
fn links_return_from_tcp_to_quic_and_no_request_fails() {
    let mesh = Demo::isolated(3);
    mesh.sh("cp $ROOT/examples/guestbook/guestbook.wasm .");
    mesh.has("app.toml", "app = 'guestbook'\ncomponent.path = 'guestbook.wasm'\nscale = { min = 1, max = 1 }");
    let deployed = mesh.json("deploy app.toml");
    let all_serve = || {
        mesh.nodes().iter().all(|node| through(node, deployed["host"].as_str().unwrap(), "GET", "/entries").is_some())
    };

    mesh.sh(BLOCK_UDP);
    within(PATIENT, "the links fall back", || all_serve() && mesh.all_links_use("tcp") && all_serve());
    sleep(QUIC_DIALS_END);
    assert!(mesh.has_tcp_links());

    mesh.sh("nft delete table inet wall");
    within(PATIENT * 3, "only QUIC is left", || {
        assert!(all_serve());
        sleep(Duration::from_millis(200));
        mesh.all_links_use("quic") && !mesh.has_tcp_links()
    });
}
